"""The words of Events, and that an Event says what List showed, whoever chose it."""

from dataclasses import replace

import pytest
from numaplace.core.explain.split import split_text
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId, ResourceName, Strategy
from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, MemoryBlock, PodUse
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.call import DeviceRequest, PlacementContext
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.place import choose_devices
from numaplace.core.state.misaligned import misaligned_in
from numaplace.core.state.snapshot import build_snapshot
from numaplace.core.state.view import NodeView
from numaplace.core.steering.decision import WithoutSteering
from numaplace.core.steering.text import steered_text
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.daemon.features.events.texts import REMEMBERED_SECONDS, Answers, notes_of

VF, NIC = ResourceName("intel.com/vf"), ResourceName("vendor.com/nic")
TOPOLOGY = NumaTopology((0, 1), {0: frozenset({0}), 1: frozenset({1})})
DEVICES = {DeviceId(f"vf-{i}"): Device(DeviceId(f"vf-{i}"), nodes=(i // 4,)) for i in range(8)}
SPEC = Pod(PodUid("uid"), "ns", "p", ())
BUSY = PodUse("ns", "busy", (ContainerUse("c", (DeviceBlock(VF, ("vf-0", "vf-1")),)),))


def snapshot(*pods: PodUse, cpus=frozenset()):
    foreign = Allocatable(
        cpus=cpus, devices=(DeviceBlock(NIC, ("nic-0",), (0,)), DeviceBlock(NIC, ("nic-1",), (1,)))
    )
    return build_snapshot(
        topology=TOPOLOGY, allocatable=foreign, pods=pods, devices={VF: DEVICES}, taken_at_seconds=0
    )


def use(*blocks: tuple[ResourceName, tuple[str, ...]]) -> PodUse:
    # Without NUMA nodes, as List shows devices whose topology is withheld.
    devices = tuple(DeviceBlock(name, tuple(map(DeviceId, ids))) for name, ids in blocks)
    return PodUse("ns", "p", (ContainerUse("main", devices), ContainerUse("helper")))


def told(pod: PodUse, answers: Answers, *others: PodUse):
    state = snapshot(BUSY, pod, *others, cpus=frozenset({0, 1}))
    return list(
        notes_of(
            pod,
            SPEC,
            ours={VF},
            not_chosen={},
            snapshot=state,
            answers=answers,
            steered=lambda *_: "",
            pairs_of=lambda _: (),
            splits=misaligned_in(pod, state, kinds={}),
        )
    )


def answered(answers: Answers, strategy: Strategy) -> tuple[str, ...]:
    placement = choose_devices(
        DeviceRequest(VF, frozenset(DEVICES) - {"vf-0", "vf-1"}, (), 1),
        PlacementContext(
            index=index_devices(DEVICES.values()),
            topology=TOPOLOGY,
            snapshot=snapshot(BUSY),
            options=PolicyOptions(strategy=strategy),
        ),
    )
    answers.note(VF, placement)
    return placement.ids


def test_where_and_why_and_what_it_would_have_been() -> None:
    answers = Answers(lambda: 0.0)
    (note,) = told(use((VF, answered(answers, Strategy.LEAST_ALLOCATED))), answers)
    assert (note.reason, note.warning, note.container) == ("NUMAPlaced", False, "main")
    assert note.message == (
        "Container main: 1 intel.com/vf (vf-4) on NUMA 1. intel.com/vf: spread: NUMA 1 scores 1, "
        "NUMA 0 scores 25; without scores it would be NUMA 0"
    )


def test_the_strategy_is_named_where_it_did_not_decide() -> None:
    answers = Answers(lambda: 0.0)
    (note,) = told(use((VF, answered(answers, Strategy.NONE))), answers)
    assert note.message.endswith("lowest id: NUMA 0 (no goal)")


def test_what_the_kubelet_chose_is_told_as_such() -> None:
    answers = Answers(lambda: 0.0)
    answered(answers, Strategy.NONE)
    (note,) = told(use((VF, ("vf-7",))), answers)
    assert (
        note.message == "Container main: 1 intel.com/vf (vf-7) on NUMA 1. intel.com/vf: chosen by the kubelet"
    )


def test_an_answer_counts_once_and_not_for_ever() -> None:
    now = 0.0
    answers = Answers(lambda: now)
    pod = use((VF, answered(answers, Strategy.NONE)))
    assert "lowest id" in told(pod, answers)[0].message
    assert "chosen by the kubelet" in told(pod, answers)[0].message
    answered(answers, Strategy.NONE)
    now = REMEMBERED_SECONDS
    assert "chosen by the kubelet" in told(pod, answers)[0].message


def test_devices_on_several_nodes_are_a_warning() -> None:
    (note,) = told(use((VF, ("vf-2", "vf-5"))), Answers(lambda: 0.0))
    assert (note.reason, note.warning) == ("NUMASplit", True)
    assert "2 intel.com/vf (vf-2, vf-5) on NUMA 0,1" in note.message
    assert "Cause: there is room on NUMA 0, but it was not chosen" in note.message


def test_a_fragmented_node_is_the_cause_with_its_free_devices() -> None:
    other = replace(use((VF, ("vf-2", "vf-4", "vf-5", "vf-6"))), name="other")
    (note,) = told(use((VF, ("vf-3", "vf-7"))), Answers(lambda: 0.0), other)
    assert note.message.startswith(
        "Container main: on 2 NUMA nodes, but needs only 1. Cause: no NUMA node has room for it (other "
        "pods leave 1 intel.com/vf on NUMA 0, 1 on NUMA 1). Remedy: "
    )


def test_exclusive_cpus_count_for_a_split() -> None:
    container = ContainerUse("main", (DeviceBlock(VF, ("vf-5",)),), frozenset({0}))
    (note,) = told(PodUse("ns", "p", (container,)), Answers(lambda: 0.0))
    assert note.reason == "NUMASplit"
    assert "the kubelet took CPUs" in note.message


def nri_cause(*, taken: tuple[int, ...], cpus: set[int], gib: int, on: tuple[int, ...], unbound: bool) -> str:
    """Explain a split on NUMA nodes of 2 CPUs and 30 GiB, of which other pods have ``taken`` some GiB."""

    def pod(name: str, gib: int, nodes: tuple[int, ...], cpus: set[int]) -> PodUse:
        container = ContainerUse(
            "main", cpus=frozenset(cpus), memory=(MemoryBlock("memory", gib << 30, nodes),)
        )
        return PodUse("ns", name, (container,))

    nodes = tuple(range(len(taken)))
    own = pod("p", gib, on, cpus)
    # Each NUMA node but the first has only one free CPU.
    others = [pod(f"o{n}", taken[n], (n,), {2 * n} if n else set()) for n in nodes]
    view = NodeView.of(
        NumaTopology(nodes, {n: frozenset({2 * n, 2 * n + 1}) for n in nodes}),
        Allocatable(
            cpus=frozenset(range(2 * len(nodes))),
            memory=tuple(MemoryBlock("memory", 30 << 30, (n,)) for n in nodes),
        ),
        [own, *others],
    ).under_nri(unbound_memory=unbound)
    [split] = misaligned_in(own, view.snapshot, kinds={})
    return split_text(split, view.snapshot, ours={"cpu"}, view=view)


@pytest.mark.parametrize("unbound", [False, True])
def test_a_containers_own_memory_is_not_free_on_each_of_its_numa_nodes(unbound: bool) -> None:
    assert nri_cause(taken=(12, 10), cpus={0}, gib=28, on=(0, 1), unbound=unbound).startswith(
        "Cause: no NUMA node has room for it (other pods leave "
        "18432 MiB memory on NUMA 0, 20480 MiB on NUMA 1)"
    )


@pytest.mark.parametrize(
    ("unbound", "words"), [(False, "there is room on NUMA 1,2"), (True, "lack free memory")]
)
def test_room_that_would_split_the_cpus_is_no_remedy_for_unbound_memory(unbound: bool, words: str) -> None:
    assert words in nri_cause(taken=(28, 5, 5), cpus={0, 1}, gib=40, on=(0, 1, 2), unbound=unbound)


def test_room_that_would_divide_the_devices_is_no_remedy() -> None:
    """NUMA nodes 1 and 2 have a VF and two of the four CPUs each. NUMA node 0 has two VFs and one CPU."""
    cpus = {0: {0}, 1: {1, 2}, 2: {3, 4}, 3: {5}}
    topology = NumaTopology(tuple(cpus), {node: frozenset(own) for node, own in cpus.items()})
    vfs = [DeviceBlock(VF, (f"vf-{number}",), (node,)) for number, node in enumerate((0, 0, 1, 2))]
    own = PodUse("ns", "p", (ContainerUse("main", tuple(vfs[:2]), frozenset({0, 1, 2, 3})),))
    view = NodeView.of(topology, Allocatable(cpus=frozenset(range(6)), devices=tuple(vfs)), [own])
    [split] = misaligned_in(own, view.snapshot, kinds={})
    assert split_text(split, view.snapshot, ours={"cpu", VF}, view=view).startswith(
        "Cause: there is room on NUMA 1,2, but its devices would be divided there, so they stay together on "
        "NUMA 0."
    )


def test_devices_of_other_plugins_count_for_a_split() -> None:
    (note,) = told(use((VF, ("vf-5",)), (NIC, ("nic-0",))), Answers(lambda: 0.0))
    assert note.reason == "NUMASplit"
    assert "1 vendor.com/nic (nic-0) on NUMA 0" in note.message
    assert "numaplace does not choose vendor.com/nic" in note.message
    (note,) = told(use((VF, ("vf-5",)), (NIC, ("nic-1",))), Answers(lambda: 0.0))
    assert note.reason == "NUMAPlaced"


def test_pods_without_our_devices_are_not_told_of() -> None:
    assert told(use((NIC, ("nic-0",))), Answers(lambda: 0.0)) == []
    assert told(use(), Answers(lambda: 0.0)) == []


def test_many_devices_are_not_all_named() -> None:
    (note,) = told(use((VF, tuple(f"vf-{i}" for i in range(7)))), Answers(lambda: 0.0))
    assert "7 intel.com/vf (vf-0, vf-1, vf-2, vf-3 and 3 more) on NUMA 0,1" in note.message


def test_what_steering_changed_comes_before_what_was_left_to_choose() -> None:
    answers = Answers(lambda: 0.0)
    ids = answered(answers, Strategy.LEAST_ALLOCATED)

    def steered(resource: ResourceName, found: object, mask: int) -> str:
        assert (resource, found) == (VF, ids)
        return steered_text(
            mask, instead_of=WithoutSteering(0b01, {0b10: 12, 0b01: 37}, Strategy.LEAST_ALLOCATED)
        )

    pod = use((VF, ids))
    (note,) = notes_of(
        pod,
        SPEC,
        ours={VF},
        not_chosen={},
        snapshot=snapshot(BUSY, pod),
        answers=answers,
        steered=steered,
        pairs_of=lambda _: (),
        splits=(),
    )
    assert note.message.endswith(
        "intel.com/vf: steered: NUMA 1 instead of NUMA 0 (spread: NUMA 1 scores 12, NUMA 0 scores 37)"
    )
