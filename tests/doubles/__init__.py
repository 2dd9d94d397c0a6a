"""A fake API server and a fake container runtime, for tests and benchmarks."""
