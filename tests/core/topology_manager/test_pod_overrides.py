import pytest
from numaplace.core.model.names import Strategy
from numaplace.core.model.pod import PodOverride
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.pod_overrides import for_pod
from numaplace.core.topology_manager.weights import parse_weights

NODE = PolicyOptions(strategy=Strategy.LEAST_ALLOCATED, weights=parse_weights("cpu=3"))
STRATEGY, WEIGHTS = "numaplace.io/strategy", "numaplace.io/weights"


def test_annotations_change_what_they_name() -> None:
    asked = {STRATEGY: " most-allocated\n", WEIGHTS: "cpu=0, x/y=2", "numaplace.io/allocation": "{}"}
    found = for_pod(NODE, asked, tuple(PodOverride))
    assert found.ignored == ()
    assert (found.options.strategy, found.options.weights.text) == ("most-allocated", "cpu=0,x/y=2")
    only = for_pod(NODE, {STRATEGY: "none"}, tuple(PodOverride)).options
    assert (only.strategy, only.weights) == (Strategy.NONE, NODE.weights)


@pytest.mark.parametrize(
    ("annotations", "allowed", "says"),
    [
        ({STRATEGY: "most-allocated"}, (), "numaplace.io/strategy: placement.podOverrides does not allow it"),
        ({WEIGHTS: "cpu=1"}, (PodOverride.STRATEGY,), "numaplace.io/weights: placement.podOverrides"),
        ({STRATEGY: "most"}, tuple(PodOverride), "none, most-allocated, least-allocated"),
        ({STRATEGY: ""}, tuple(PodOverride), "none, most-allocated, least-allocated"),
        ({WEIGHTS: "cpu=-1"}, tuple(PodOverride), "is negative"),
        ({WEIGHTS: "x" * 2_000}, tuple(PodOverride), '"=" is missing'),
        ({WEIGHTS: "x" * 10_000}, tuple(PodOverride), "at most 2048 characters"),
    ],
)
def test_what_does_not_count_is_said_and_changes_nothing(annotations, allowed, says) -> None:
    found = for_pod(NODE, annotations, allowed)
    assert found.options == NODE
    (sentence,) = found.ignored
    assert says in sentence
