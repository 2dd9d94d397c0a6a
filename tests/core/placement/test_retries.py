"""A retry escapes a broken device, and no pod is placed worse for it."""

import random
from collections import Counter
from dataclasses import replace

import pytest
from deciding_node import GPU, VF, DecidingNode
from effort import part
from label_amounts import aligned_of, leftover_of
from numaplace.core.model.device import Device
from numaplace.core.model.names import MARKER
from numaplace.core.model.observation import Observation
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.pod import Container, Pod
from numaplace.core.model.podresources import Allocatable, ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.sharing import Sharing
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.text import why
from numaplace.core.scheduling.labels import fit_labels
from numaplace.core.state.attribution import Specs
from numaplace.core.state.doubts import DOUBT_SECONDS
from numaplace.core.state.node_state import NodeState
from numaplace.core.state.view import NodeView
from servers import XE9680

TWO_BY_FOUR = ["G G G G", "G G G G"]
PAIRED = ["(GN) (GN)", "(GN) (GN)"]
BESIDE_G0 = {"allocated": {GPU: frozenset({"G0"})}, "allocated_mask": 1}
GOALS = pytest.mark.parametrize("strategy", ["most-allocated", "least-allocated"])


class Node(DecidingNode):
    """A node on which pods start and end. ``used`` are the devices of a pod that keeps running."""

    def __init__(self, layout, *, used="", slices=0, **more):
        super().__init__(layout, **more)
        if slices:
            self.devices[GPU] = {
                f"GPU-{name[1:]}::{n}": replace(one, id=f"GPU-{name[1:]}::{n}")
                for name, one in self.devices[GPU].items()
                for n in range(slices)
            }
        self.state, self.pods, self.now = NodeState(self.facts.topology), {}, 0.0
        for name, devices in self.devices.items():
            self.state = self.state.with_devices(name, devices.values())
        gpus = replace(
            self.facts.resources[GPU],
            index=index_devices(self.devices[GPU].values()),
            sharing=self.state.located[GPU].sharing,
        )
        self.facts = replace(self.facts, resources={**self.facts.resources, GPU: gpus})
        self.hold("other", used)

    def list(self, *, after=1.0):
        self.now += after
        pods = tuple(
            PodUse("default", name, (ContainerUse("main", held),)) for name, held in self.pods.items()
        )
        self.state = self.state.observed(Observation(pods, Allocatable(), self.now))
        self.facts = replace(self.facts, snapshot=self.state.snapshot(), located=self.state.located)

    def hold(self, name, ids):
        held = {resource: sorted(self.devices[resource].keys() & ids.split()) for resource in self.devices}
        self.pods[name] = tuple(DeviceBlock(resource, tuple(ids)) for resource, ids in held.items() if ids)
        self.list()

    def end(self, name, *, failed=True, requested=(), workload=""):
        self.pods.pop(name, None)
        self.list()
        key = ("default", name)
        self.state = self.state.pod_ended(
            key, failed=failed, requested=requested, workload=workload, now_seconds=self.now
        )
        self.list()

    def fails_on(self, ids, name="failed"):
        self.hold(name, ids)
        self.end(name)

    def attempts(self, resource, size, *, broken, **more):
        """Return the devices of a Job's attempts, up to the first that runs. Its pods have the same name."""
        found = []
        while len(found) < 7:
            found.append(self.ids(resource, size, **more))
            if not any(one.startswith(tuple(broken.split())) for one in found[-1].split()):
                break
            self.state = self.state.granted(resource, found[-1].split(), now_seconds=self.now)
            self.fails_on(found[-1])
        return found

    def start(self, job, resource=GPU, size=1, **more):
        """Admit a pod of this Job as the daemon does. Return the pod and its devices."""
        name, limits = f"{job}-{self.now}", {resource: size}
        pod = Pod(name, "default", name, (Container("main", limits, limits),), controller=f"Job/{job}")
        self.hold(name, "")
        attribution = self.state.attribute_preference(resource, size, specs=Specs({pod.key: pod}))
        self.placement = self.decide(resource, size, pod=pod, **more)
        ids, now = self.placement.ids, self.now
        self.state = self.state.preferred(
            resource, ids, attribution=attribution, called_at_seconds=now, now_seconds=now
        )
        self.state = self.state.granted(resource, ids, now_seconds=now)
        self.hold(name, " ".join(ids))
        return pod, " ".join(sorted(ids))

    def run(self, job, resource=GPU, size=1, *, broken, **more):
        """Return the devices of a Job's attempts, up to the first that runs. ``broken`` are id prefixes."""
        found = []
        while len(found) < 7:
            pod, ids = self.start(job, resource, size, **more)
            found.append(ids)
            if not any(one.startswith(broken) for one in ids.split()):
                break
            self.end(pod.name, workload=pod.workload)
        return found

    def fails(self, job, resource=GPU, size=1, **more):
        pod, ids = self.start(job, resource, size, **more)
        self.end(pod.name, workload=pod.workload)
        return ids

    def labels(self):
        return fit_labels(NodeView.of_state(self.state))


@pytest.mark.parametrize(
    ("strategy", "used", "size", "broken", "attempts"),
    [
        pytest.param("most-allocated", "G0 G1 G2", 1, "G3", ["G3", "G4"], id="the tightest gap"),
        pytest.param("least-allocated", "G0 G1 G2 G4 G5 G6", 1, "G3", ["G3", "G7"], id="a tie under spread"),
        pytest.param("most-allocated", "G0 G1", 1, "G2 G3", ["G2", "G3", "G4"], id="two broken GPUs"),
        pytest.param("most-allocated", "G0 G1", 2, "G3", ["G2 G3", "G4 G5"], id="one of two GPUs"),
        pytest.param(
            "most-allocated", "G3 G4 G5 G6", 2, "G1", ["G0 G1", "G1 G2", "G0 G2"], id="only one spare GPU"
        ),
        pytest.param("most-allocated", "G0 G1 G4 G5 G6", 2, "G3", ["G2 G3"] * 7, id="no pod is split"),
        pytest.param("most-allocated", "G0 G1 G2 G4 G5 G6 G7", 1, "G3", ["G3"] * 7, id="nothing is refused"),
    ],
)
def test_gpus(strategy, used, size, broken, attempts):
    assert Node(TWO_BY_FOUR, used=used, strategy=strategy).attempts(GPU, size, broken=broken) == attempts


def test_a_retry_leaves_the_port_of_its_vf():
    assert Node(["N N", "N N"]).attempts(VF, 1, broken="N0") == ["N0.0", "N1.0"]


def test_a_bond_keeps_its_two_ports():
    node = Node(["N N"])
    node.fails_on("N0.0")
    assert node.ids(VF, 2) == "N0.1 N1.0"


@GOALS
@pytest.mark.parametrize("has_preference", [False, True])
def test_a_retry_leaves_the_card_of_its_time_slice(strategy, has_preference):
    """The failed pod's card is the least busy one, and the plugin insists on that."""
    node = Node(["G G"], slices=3, used="GPU-1::0", strategy=strategy, plugins={GPU: "vendor"})
    respond = (lambda call: sorted(call.available)[:1]) if has_preference else lambda _: None
    assert node.attempts(GPU, 1, broken="GPU-0", respond=respond) == ["GPU-0::0", "GPU-1::1"]


def test_a_plugin_that_ignores_the_order_is_called_again_without_the_doubtful_gpus():
    node = Node(TWO_BY_FOUR, plugins={GPU: "vendor"})
    found = node.attempts(GPU, 2, broken="G0", respond=lambda call: sorted(call.available)[:2])
    assert found == ["G0 G1", "G2 G3"]


def test_a_plugin_may_not_split_a_pod_for_it():
    node = Node(TWO_BY_FOUR, used="G2", plugins={GPU: "vendor"})
    node.fails_on("G0 G1")
    assert node.ids(GPU, 2, respond=lambda call: sorted(call.available)[:2]) == "G0 G1"


def test_a_plugin_keeps_its_choice_where_it_may_know_a_bridge_that_numaplace_does_not():
    node = Node(TWO_BY_FOUR, used="G1 G3 G6 G7", strategy="least-allocated", plugins={GPU: "vendor"})
    gpus = replace(node.facts.resources[GPU], sharing=Sharing(may_have_bridges=True))
    node.facts = replace(node.facts, resources={**node.facts.resources, GPU: gpus})

    def bridged_first(call):
        return ["G4", "G5"] if {"G4", "G5"} <= set(call.available) else call.available[:2]

    assert node.run("train", size=2, broken="G4", respond=bridged_first) == ["G4 G5", "G4 G5", "G0 G2"]
    assert node.placement.worse_for


def test_linked_gpus_count_more():
    node = Node(["G G G G G G"], hives=["G0 G1", "G2 G3", "G4 G5"], used="G2 G4")
    node.fails_on("G0 G1")
    assert node.ids(GPU, 2) == "G0 G1"


def test_a_gpu_and_its_vf_move_together_whichever_is_requested_first():
    node = Node(PAIRED, used="G0 N0.0")
    node.fails_on("G1 N1.0")
    assert (node.ids(GPU, 1, pending={VF: 1}), node.ids(VF, 1, pending={GPU: 1})) == ("G2", "N2.0")


def test_a_vf_stays_beside_its_gpu():
    node = Node(PAIRED)
    node.fails_on("N0.0")
    assert node.ids(VF, 1, allocated={GPU: frozenset({"G0"})}, allocated_mask=1) == "N0.1"


def test_a_gpu_stays_beside_its_nic():
    node = Node(["(GN) G"])
    node.fails_on("G0")
    placement = node.decide(GPU, 1, pending={VF: 1})
    assert placement.ids == ("G0",)
    assert why(placement).endswith("a pod has just failed, because no other was as well placed")


def test_the_reason():
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.fails_on("G3")
    assert why(node.decide(GPU, 1)) == "NUMA 1, because hardware on which a pod has just failed came last"


def test_the_gap_attracts_no_pod_until_the_time_runs_out():
    node = Node(TWO_BY_FOUR, used="G0 G1 G2 G4 G5 G6 G7")
    before = node.labels()
    assert leftover_of(before, GPU) == 1
    node.fails_on("G3")
    assert leftover_of(node.labels(), GPU) is None
    node.list(after=DOUBT_SECONDS)
    assert node.labels() == before


def test_a_node_with_a_doubtful_gpu_still_ranks_above_those_that_split_a_pod():
    node = Node(TWO_BY_FOUR, used="G0 G1 G4 G5 G6")
    node.fails_on("G2")
    assert aligned_of(node.labels(), GPU) == 2


def test_an_earlier_failure_attracts_no_pod_either():
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.fails_on("G3")
    node.fails_on("G4", "later")
    node.hold("next", "G4")
    assert leftover_of(node.labels(), GPU) is None


def test_a_failed_vf_attracts_no_pod_and_its_port_still_counts_as_free():
    node = Node(["N N", "N N"], used="N0.0 N2.0 N2.1 N3.0")
    assert (aligned_of(node.labels(), VF), leftover_of(node.labels(), VF)) == (3, 3)
    node.fails_on("N0.1")
    assert (aligned_of(node.labels(), VF), leftover_of(node.labels(), VF)) == (3, None)


def test_a_pod_that_has_used_the_devices_again_clears_them():
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.fails_on("G3")
    node.hold("next", "G3")
    node.end("next", failed=False)
    assert node.ids(GPU, 1) == "G3"


def test_a_pod_is_not_blamed_for_the_devices_of_an_earlier_pod_of_its_name():
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.hold("worker", "G3")
    node.end("worker", failed=False)
    node.fails_on("G7", "worker")
    assert node.ids(GPU, 1) == "G3"


def test_the_api_server_may_report_the_failure_before_the_kubelet_releases_the_devices():
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.hold("failed", "G3")
    node.state = node.state.pod_ended(("default", "failed"), failed=True, requested=(), now_seconds=node.now)
    node.state = node.state.kubelet_restarted(now_seconds=node.now)
    node.list()
    del node.pods["failed"]
    node.list()
    assert node.ids(GPU, 1) == "G4"


def test_a_pod_that_no_list_has_shown_gets_the_latest_grant_without_a_pod():
    """The kubelet lists no init container, and may call Allocate without GetPreferredAllocation."""
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.state = node.state.granted(GPU, ["G3"], now_seconds=node.now)
    node.list(after=60)
    node.end("quick", requested=[GPU])
    assert node.ids(GPU, 1) == "G4"


def test_a_pod_that_was_admitted_before_a_grant_is_not_blamed_for_it():
    """The daemon has seen none of the old pod's devices, as when only its init container had some."""
    node = Node(TWO_BY_FOUR, used="G0 G1")
    node.hold("old", "")
    node.start("later")
    assert ("default", "old") in node.state.complete
    node.state = node.state.granted(GPU, ["G3"], now_seconds=node.now)
    node.list(after=60)
    node.end("old", requested=[GPU])
    assert node.ids(GPU, 1) == "G3"


@pytest.mark.parametrize(("resource", "nodes"), [(MARKER, (0,)), ("example.com/fuse", ())])
def test_a_pod_without_hardware_does_not_count(resource, nodes):
    node = Node(TWO_BY_FOUR, used="G0 G1 G2")
    node.devices[resource] = {"x": Device("x", nodes, kind=DeviceKind.OTHER)}
    node.state = node.state.with_devices(resource, node.devices[resource].values())
    node.fails_on("G3")
    node.fails_on("x", "database")
    assert node.state.snapshot().doubts.ranked == {GPU: (("G3", 1),)}


@GOALS
@pytest.mark.parametrize("seed", range(part(60)))
def test_no_pod_spans_more_numa_nodes_and_a_retry_escapes_if_it_can(strategy, seed):
    chance = random.Random(seed)
    gpus = [f"G{n}" for n in range(8)]
    used, size = chance.sample(gpus, chance.randint(0, 4)), chance.choice([1, 1, 2, 3])
    node = Node(TWO_BY_FOUR, used=" ".join(used), strategy=strategy)

    def numa_nodes(ids):
        return {gpus.index(one) // 4 for one in ids.split()}

    first = node.ids(GPU, size)
    broken = chance.choice(first.split())
    attempts = node.attempts(GPU, size, broken=broken)
    assert {len(numa_nodes(one)) for one in attempts} == {len(numa_nodes(first))}
    sound = [set(half) - {*used, broken} for half in (gpus[:4], gpus[4:])]
    if max(map(len, sound)) >= size:
        assert len(attempts) <= size + 1


def card(ids):
    return ids.split("::")[0]


def sliced(cards, **more):
    return Node([" ".join("G" * (cards // 2))] * 2, slices=40, plugins={GPU: "vendor"}, **more)


@GOALS
@pytest.mark.parametrize("cards", [2, 4])
@pytest.mark.parametrize("attempts", [1, 3, 7])
@pytest.mark.parametrize("later", ["service", "buggy"])
def test_a_buggy_job_crowds_no_card(strategy, cards, attempts, later):
    node = sliced(cards, strategy=strategy)
    for _ in range(attempts):
        node.fails("buggy")
    load = Counter(card(node.start(later)[1]) for _ in range(3 * cards))
    assert len(load) == cards
    assert max(load.values()) == min(load.values())


def test_a_job_that_fails_often_on_one_card_turns_only_one_other_pod_away():
    node = sliced(2)
    for n in range(5):
        node.fails("buggy", offered=f"GPU-0::{n}")
    assert [card(node.start("service")[1]) for _ in range(2)] == ["GPU-1", "GPU-0"]


@pytest.mark.parametrize("job", [lambda _: "indexed", "sweep-{}".format], ids=["one Job", "many Jobs"])
def test_each_failure_on_a_card_triples_the_requests_that_avoid_it(job):
    node, failed = sliced(2), []
    for number in range(30):
        pod, ids = node.start(job(number))
        if card(ids) == "GPU-0":
            node.end(pod.name, workload=pod.workload)
            failed.append(number)
    assert failed == [0, 2, 6, 16]


def test_a_retry_leaves_its_card_after_other_pods_have_returned_there():
    node = sliced(2, used="GPU-1::0 GPU-1::1 GPU-1::2")
    assert card(node.fails("train")) == "GPU-0"
    assert [card(node.start("service")[1]) for _ in range(2)] == ["GPU-1", "GPU-0"]
    assert card(node.start("train")[1]) == "GPU-1"


def test_a_retry_leaves_both_ports_of_a_broken_nic():
    node = Node(["N N", "N N"], used="N2.0 N3.0", strategy="least-allocated")
    assert node.run("train", VF, broken=("N0", "N1")) == ["N0.0", "N1.0", "N2.1"]


def test_a_burst_uses_up_the_requests_of_its_own_resource():
    node = sliced(2)
    node.fails_on("GPU-0::0")
    doubts = node.state.snapshot().doubts
    with_vf, with_gpu = (Pod("u", "default", "p", (Container("main", limits={one: 1}),)) for one in (VF, GPU))
    assert len(doubts.after(with_vf).ranked[GPU]) == 40
    assert doubts.after(with_gpu).ranked == {}


def lowest_two(call):
    """Like NVIDIA's plugin, this prefers the linked pair G2 G3."""
    return sorted(call.available)[:2]


@GOALS
@pytest.mark.parametrize("plugins", [None, {GPU: "vendor"}], ids=["alone", "with a plugin"])
@pytest.mark.parametrize(
    ("broken", "last"), [("G2", ["G3 G7"]), ("G3", ["G3 G7", "G2 G7"])], ids=["the first", "the second"]
)
def test_after_two_failures_a_job_takes_other_gpus_although_it_is_split(strategy, plugins, broken, last):
    node = Node(TWO_BY_FOUR, used="G0 G1 G4 G5 G6", strategy=strategy, plugins=plugins)
    assert node.run("train", size=2, broken=broken, respond=lowest_two) == ["G2 G3", "G2 G3", *last]
    assert why(node.placement).count("after two failures of its workload there") == 1


@pytest.mark.parametrize("jobs", [("train", "train"), ("train", "other")], ids=["twice", "once each"])
def test_no_other_pod_is_split_for_it(jobs):
    node = Node(TWO_BY_FOUR, used="G0 G1 G4 G5 G6")
    assert [node.fails(job, size=2) for job in jobs] == ["G2 G3"] * 2
    assert node.start("other", size=2)[1] == "G2 G3"


def test_a_job_that_fails_on_any_gpus_is_not_split():
    node = Node(TWO_BY_FOUR, used="G0 G1 G4 G5")
    assert set(node.run("buggy", size=2, broken="G")) == {"G2 G3", "G6 G7"}


def test_after_two_failures_a_job_takes_a_farther_nic():
    assert [one[:2] for one in Node(PAIRED).run("train", VF, broken="N0", **BESIDE_G0)] == ["N0", "N0", "N1"]


@pytest.mark.parametrize("second_fails", [True, False], ids=["both fail", "the other is deleted"])
def test_pods_that_ran_side_by_side_are_one_attempt(second_fails):
    node, ports = Node(PAIRED), []
    for _ in range(3):
        ranks = sorted((node.start("train", VF, **BESIDE_G0) for _ in range(2)), key=lambda one: one[1])
        ports.append({ids[:2] for _, ids in ranks})
        for (pod, _), failed in zip(ranks, (True, second_fails), strict=True):
            node.end(pod.name, failed=failed, workload=pod.workload)
    assert ports == [{"N0"}, {"N0"}, {"N1"}]


@pytest.mark.parametrize(("between", "port"), [("N0.1", "N0"), ("N2.0", "N1")])
def test_only_a_success_on_the_same_port_ends_a_row_of_failures(between, port):
    node = Node(PAIRED)
    node.fails("sweep", VF, offered="N0.0")
    node.end(node.start("sweep", VF, offered=between)[0].name, failed=False)
    node.fails("sweep", VF, offered="N0.0")
    assert node.start("sweep", VF, **BESIDE_G0)[1][:2] == port


def test_failures_before_a_success_do_not_prolong_a_later_row():
    node = Node(["(GN) (GN) (GN)"])
    for failed, vf in ((True, "N0.0"), (False, "N0.1"), (True, "N0.0"), (True, "N0.0")):
        pod, _ = node.start("sweep", VF, offered=vf)
        node.end(pod.name, failed=failed, workload=pod.workload)
    assert [node.start("sweep", VF, **BESIDE_G0)[1][:2] == "N0" for _ in range(4)] == [False] * 3 + [True]


class PortNode(Node):
    """Each port has eight VFs, and a Job holds all GPUs. ``others`` are the VFs of a neighbour."""

    def __init__(self, layout, *, others=""):
        super().__init__(layout, used=others, vfs=8)
        self.gpus = {"allocated": {GPU: frozenset(self.devices[GPU])}, "allocated_mask": 0b11}

    def ports(self, size, *, broken):
        """Return each attempt's VFs by port, up to the first attempt that runs."""
        attempts = self.run("train", VF, size, broken=tuple(f"{one}." for one in broken.split()), **self.gpus)
        return [Counter(one.partition(".")[0] for one in ids.split()) for ids in attempts]


DUAL_PORTS = ["(GGNn) (GGNn)"] * 2


@pytest.mark.parametrize("others", ["", "N4.0 N5.0 N6.0"], ids=["alone", "beside a neighbour"])
def test_a_job_that_crashes_twice_spreads_evenly_over_half_of_the_ports(others):
    node = PortNode(XE9680, others=others)
    for _ in range(2):
        assert len({one[:2] for one in node.fails("train", VF, 8, **node.gpus).split()}) == 8
        assert not node.placement.worse_for
    assert node.ports(8, broken="") == [dict.fromkeys(("N4", "N5", "N6", "N7"), 2)]
    assert [one.name for one in node.placement.worse_for] == ["N0", "N1", "N2", "N3"]


@pytest.mark.parametrize("by", ["the kubelet", "placement.policy"])
def test_an_aligned_job_avoids_only_half_of_the_ports_of_its_numa_node(by):
    node = PortNode(XE9680)
    node.gpus = {"allocated": {GPU: frozenset({"G4", "G5", "G6", "G7"})}, "allocated_mask": 0b10}
    if by == "the kubelet":
        node.gpus["offered"] = " ".join(id_ for id_, one in node.devices[VF].items() if one.nodes == (1,))
    else:
        request = node.request
        node.request = lambda *what, **more: replace(request(*what, **more), strict_mask=0b10)
    assert node.ports(4, broken="N7")[2:] == [{"N6": 2, "N7": 2}, {"N4": 2, "N5": 2}]


def test_vfs_that_leave_their_only_near_port_spread_evenly_beside_a_neighbour():
    node = PortNode(["(GN) (GN)", "G (GN) G"], others="N1.0")
    node.gpus["allocated"] = {GPU: frozenset({"G2", "G3", "G4"})}
    assert node.ports(4, broken="N2") == [{"N2": 4}, {"N2": 4}, {"N0": 2, "N1": 2}]


def test_vfs_do_not_crowd_onto_the_last_port_of_their_numa_node():
    node = PortNode(XE9680)
    node.gpus["allocated"] = {GPU: frozenset(f"G{n}" for n in range(3, 8))}
    assert [max(one.values()) for one in node.ports(5, broken="N3")] == [1, 1, 2]


@pytest.mark.parametrize("layout", [XE9680, DUAL_PORTS], ids=["single ports", "dual ports"])
@pytest.mark.parametrize("broken", [f"N{n}" for n in range(8)] + [f"N{n} N{n + 1}" for n in range(0, 8, 2)])
def test_a_whole_node_job_leaves_a_broken_port_or_card_by_its_fourth_attempt(layout, broken):
    attempts = PortNode(layout).ports(8, broken=broken)
    assert len(attempts) <= 4
    assert max(count for one in attempts for count in one.values()) <= 2


@pytest.mark.parametrize("broken", ["N0 N1", "N2 N3", "N4 N5"])
def test_a_job_leaves_a_dead_card_where_half_of_the_ports_would_divide_it(broken):
    assert len(PortNode(["(GGNn) (GGNn)", "(GGNn)"]).ports(6, broken=broken)) <= 5


def test_a_job_leaves_a_dead_card_that_has_two_of_the_three_ports():
    assert PortNode(["(GNn)", "(GN)"]).ports(3, broken="N0 N1")[2:] == [{"N2": 3}]


def test_a_job_keeps_half_of_the_ports_of_a_card_with_four():
    node = PortNode(["(GGNnnn)"])
    for _ in range(2):
        node.fails("train", VF, 4, **node.gpus)
    assert node.ports(4, broken="") == [{"N2": 2, "N3": 2}]


def test_a_job_leaves_a_broken_port_whose_neighbour_it_cannot_do_without():
    node = PortNode(["(GN)", "(GN)"], others=" ".join(f"N1.{n}" for n in range(7)))
    assert node.ports(2, broken="N1")[2:] == [{"N0": 2}]


def test_a_retry_that_loses_nothing_is_not_reported_as_worse():
    node = Node(["(GNN)"])
    for _ in range(2):
        node.fails("train", VF, offered="N0.0")
    assert node.start("train", VF, **BESIDE_G0)[1][:2] == "N1"
    assert not node.placement.worse_for


def test_gpus_that_are_planned_in_the_call_for_a_vf_report_their_price_there():
    node = Node(["(GN) (GN) (GN)"] * 2, used="G0 G3 G4")
    for _ in range(2):
        assert node.fails("train", size=2) == "G1 G2"
    node.start("train", VF, 2, pending={GPU: 2})
    assert len(node.placement.worse_for) == 1


def test_a_bond_keeps_its_two_ports_after_any_number_of_failures():
    for ids in Node(["N N"]).run("router", VF, 2, broken="N0"):
        assert [one[:2] for one in ids.split()] == ["N0", "N1"]


def test_a_strict_policy_keeps_a_job_aligned_after_any_number_of_failures():
    node = Node(TWO_BY_FOUR, used="G0 G1 G4 G5 G6")
    request = node.request
    node.request = lambda *what, **more: replace(request(*what, **more), strict_mask=0b01)
    assert node.run("train", size=2, broken="G2") == ["G2 G3"] * 7


@GOALS
@pytest.mark.parametrize("seed", range(part(60)))
def test_a_job_escapes_one_broken_gpu_within_its_retries_whenever_enough_others_are_free(strategy, seed):
    chance = random.Random(seed)
    gpus, size = [f"G{n}" for n in range(8)], chance.randint(1, 4)
    node = Node(
        TWO_BY_FOUR, used=" ".join(chance.sample(gpus, chance.randint(0, 7 - size))), strategy=strategy
    )
    broken = chance.choice(node.ids(GPU, size).split())
    attempts = node.run("train", size=size, broken=broken)
    assert broken not in attempts[-1].split()
    assert len(attempts) <= size + 2
