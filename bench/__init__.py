"""Speed and size beside a reference in the same run (``make bench``). See docs/internals/benchmarks.md."""
