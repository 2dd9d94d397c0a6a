"""The running pods that the daemon reports as not steered, or as lacking the marker."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
from core.steering.specified_node import HARDWARE, SPREAD, Node, pod
from numaplace.core.model.names import MARKER
from numaplace.core.steering.decision import Reason, Refusal
from numaplace.core.steering.remedies import marker_remedy
from numaplace.daemon.features.steering.turns.unmarked import Unmarked
from numaplace.daemon.features.steering.turns.unsteered import Unsteered
from steering_machine import GPU

WITH_GPU, CPUS_ONLY, MEMORY_ONLY = (1, 1, 1), (1, 1, 0), (0.5, 1, 0)


class Daemon:
    """Runs pods, which all land on NUMA node 0 if they fit there, and records the results of their turns."""

    def __init__(self):
        self.node, self.context = Node(), SimpleNamespace(snapshot=None, specs=Node().specs())
        self.unsteered = Unsteered(self.context)

    def run_without_turn(self, new):
        assert self.node.run(new).admitted
        self.context.snapshot, self.context.specs = self.node.snapshot(), self.node.specs()

    def run(self, new, refusal):
        self.run_without_turn(new)
        self.unsteered.admitted(new, refusal, self.context.snapshot)

    def named(self, *, in_turn=""):
        groups = self.unsteered.running(self.node.model, is_in_turn=lambda one: one.name == in_turn)
        return [(one.reason, one.pods) for one in groups]


@pytest.fixture
def daemon():
    return Daemon()


def tied(name, app=WITH_GPU):
    return pod(name, app, init=[CPUS_ONLY])


@pytest.mark.parametrize(
    ("refusal", "is_named"),
    [
        pytest.param(None, False, id="steered"),
        pytest.param(Refusal(Reason.TOO_MANY, mask=0b01), True, id="on the preferred NUMA node by chance"),
        pytest.param(Refusal(Reason.UNSEEN, mask=0b10), True, id="doubts that mattered"),
        pytest.param(Refusal(Reason.UNSEEN, mask=0b01), False, id="doubts that did not matter"),
        pytest.param(Refusal(Reason.OUT_OF_TIME), False, id="no remedy"),
        pytest.param(Refusal(Reason.NOTHING_STEERABLE), False, id="reported as a missing marker"),
    ],
)
def test_a_pod_is_named_for_a_reason_that_an_operator_can_remove(daemon, refusal, is_named):
    daemon.run_without_turn(pod("filler", (8, 1, 0)))
    daemon.run_without_turn(pod("on-numa-1", CPUS_ONLY))
    daemon.node.delete("filler")
    daemon.run(pod("a", WITH_GPU), refusal)
    assert daemon.named() == ([(refusal.reason.value, ("default/a",))] if is_named else [])


def test_pods_are_grouped_by_their_reason_whichever_numa_node_they_missed(daemon):
    daemon.run(pod("e", CPUS_ONLY), Refusal(Reason.TOO_MANY))
    daemon.run(pod("c", WITH_GPU), Refusal(Reason.UNSEEN, mask=0b10))
    daemon.run(pod("b", WITH_GPU), Refusal(Reason.UNSEEN, mask=0b11))
    daemon.run(pod("a", WITH_GPU), Refusal(Reason.INIT_CONTAINER, what="prepare"))
    daemon.run(pod("d", WITH_GPU), Refusal(Reason.UNSEEN, mask=0b10))
    expected = [
        (Reason.TOO_MANY.value, ("default/e",)),
        (Reason.UNSEEN.value, ("default/b", "default/c")),
        (Reason.INIT_CONTAINER.value, ("default/a",)),
    ]
    assert daemon.named(in_turn="d") == sorted(expected)


def test_without_a_record_only_an_init_container_before_a_steerable_container_is_a_reason(daemon):
    for new in (tied("tied"), tied("unmarked", CPUS_ONLY), pod("plain", WITH_GPU)):
        daemon.run_without_turn(new)
    assert daemon.named() == [(Reason.INIT_CONTAINER.value, ("default/tied",))]


@pytest.mark.parametrize("refusal", [None, Refusal(Reason.NOTHING_TO_GAIN)])
def test_an_init_container_is_not_blamed_if_its_pod_has_followed_the_strategy(daemon, refusal):
    daemon.run(tied("a"), refusal)
    assert daemon.named() == []


def test_a_record_does_not_apply_to_a_later_pod_of_the_same_name(daemon):
    daemon.run(pod("a", WITH_GPU), Refusal(Reason.TOO_MANY))
    daemon.node.delete("a")
    daemon.run_without_turn(replace(pod("a", WITH_GPU), uid="later"))
    assert daemon.named() == []


def test_nothing_is_named_without_a_list_or_the_pods_spec(daemon):
    assert daemon.named() == []
    daemon.run(pod("a", WITH_GPU), Refusal(Reason.TOO_MANY))
    daemon.context.specs = Node().specs()
    assert daemon.named() == []


def unmarked(node, specs, *, gate_namespace="infra"):
    settings = SimpleNamespace(choice=SPREAD, gate_namespace=gate_namespace)
    context = SimpleNamespace(announced=specs, settings=settings, model=node.model)
    return Unmarked(context, node.snapshot()).running()


@pytest.mark.parametrize("is_served", [True, False])
def test_pods_without_the_marker_are_grouped_by_their_remedy(is_served):
    node = Node(replace(HARDWARE, steerable=frozenset({GPU, MARKER} if is_served else {GPU})))
    for name, size in {"memory": MEMORY_ONLY, "b": CPUS_ONLY, "a": CPUS_ONLY, "steered": WITH_GPU}.items():
        node.run(pod(name, size))
    specs = node.specs()
    node.run(pod("without-spec", CPUS_ONLY))
    assert [(one.pods, "memory" in one.text, one.remedy) for one in unmarked(node, specs)] == [
        (("default/a", "default/b"), False, marker_remedy(is_served=is_served)),
        (("default/memory",), True, marker_remedy(is_served=is_served, is_injected=False)),
    ]
    assert unmarked(node, specs, gate_namespace="default") == ()
