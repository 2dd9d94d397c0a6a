"""The managers build their preferred hints before the others. Both must describe the same state."""

from never_worse import case
from numaplace.core.topology_manager.hint import LazyHints


def test_hints_that_are_built_after_the_allocation_have_the_same_preferred_ones() -> None:
    seen = set()
    for seed in range(60):
        machine, requests, _ = case(seed, even=False)
        outcomes = [machine.create(f"new{number}", request) for number, request in enumerate(requests)]
        for provider in (one for outcome in outcomes for made in outcome.decisions for one in made.hints):
            for resource, hints in provider.items():
                if isinstance(hints, LazyHints):
                    seen.add(resource)
                    assert list(hints.preferred) == [hint for hint in hints if hint.preferred], seed
    assert {"cpu", "memory"} < seen
