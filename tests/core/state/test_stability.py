"""Which pods may still be under admission."""

from dataclasses import replace

from core.state.lists import then
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse
from numaplace.core.state.ledger import GRANT_GRACE_SECONDS
from numaplace.core.state.list_change import ListChange
from numaplace.core.state.stability import QUIET_SECONDS, StabilityLog

GPU = ResourceName("example.com/gpu")


def use(name, *ids, cpus=()):
    blocks = (DeviceBlock(GPU, tuple(DeviceId(one) for one in ids)),) if ids else ()
    return PodUse("default", name, (ContainerUse("main", blocks, frozenset(cpus)),))


class Node:
    """A log with its Lists."""

    def __init__(self):
        self.log, self.list = StabilityLog(), ListChange()

    def changing_pods(self, *pods, at, complete=()):
        self.list = then(self.list, pods, at=at)
        self.log = self.log.after_list(self.list, frozenset(("default", name) for name in complete))
        return {name for _, name in self.log.changing_pods(at)}


def test_a_pod_moves_until_it_has_looked_the_same_for_a_while():
    node, pod = Node(), use("a", "g0")
    assert node.changing_pods(pod, at=10) == {"a"}
    assert node.changing_pods(replace(pod), at=10 + QUIET_SECONDS / 2) == {"a"}
    assert node.changing_pods(pod, at=10 + QUIET_SECONDS) == set()


def test_more_that_it_gets_makes_it_move_again():
    node = Node()
    node.changing_pods(use("a", "g0"), at=10)
    assert node.changing_pods(use("a", "g0", cpus={1}), at=12) == {"a"}


def test_complete_pods_and_pods_that_are_gone_do_not_move():
    node = Node()
    assert node.changing_pods(use("a"), use("b"), at=10, complete=["a"]) == {"b"}
    assert node.changing_pods(use("a"), at=10.1, complete=["a"]) == set()


def test_only_a_pod_that_may_request_more_devices_counts_as_under_admission():
    node = Node()
    node.changing_pods(use("served", "g0"), use("slow"), at=10)
    found = node.log.admitting_pods(node.list, may_request=lambda pod: not pod.containers[0].devices)
    assert found == {("default", "slow"): 10 + GRANT_GRACE_SECONDS}


def test_two_of_one_name_are_compared_in_any_order():
    node, pods = Node(), [use("a", "g0"), use("a", "g1")]
    node.changing_pods(*pods, at=10)
    assert node.changing_pods(*pods[::-1], at=11.5) == set()


def test_two_that_are_alike_are_two_all_the_same():
    """The reader of Lists gives one object for both."""
    node, pod = Node(), use("a")
    node.changing_pods(pod, at=10)
    assert node.changing_pods(pod, pod, at=11.5) == {"a"}
    assert node.changing_pods(pod, pod, at=13) == set()
    assert node.changing_pods(pod, at=13.5) == {"a"}
