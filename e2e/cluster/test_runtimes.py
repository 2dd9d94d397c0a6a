"""Exclusive CPUs on real container runtimes, over the lives of many containers and restarts of everyone.

numaplace, the runtime and its containers are real; the kubelet is the package's emulator. The node has more
CPUs than this machine: the kernel is not told of them, and what the runtime tells runc is in simulated
cgroups (noting_runc.sh). ``NUMAPLACE_CLUSTER_RUNTIME_STEPS`` is the number of steps, ``…_SEED`` another
order.
"""

import contextlib
import json
import operator
import os
import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

import grpc
import pytest
from cluster.large_node import RUNTIMES, TOPOLOGY, LargeNode, is_connected, large_node
from cluster.runtime import DEBIANS_VERSION
from expected_variables import expected, ours
from harness.daemon import Daemon
from harness.emulated import EmulatedKubelet, emulated_kubelet
from harness.hardware import NVIDIA, SOURCES, VF
from harness.waiters import until
from numaplace.adapters.kubelet.constants import CHECKPOINT
from numaplace.core.model.names import ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import ContainerSpec, EmulatedNode, PodSpec

if TYPE_CHECKING:
    from harness.cri_client import CriClient, Sandbox

pytestmark = pytest.mark.skipif(
    "NUMAPLACE_CLUSTER_CRI" not in os.environ, reason="on kind no container runtime stands alone"
)

STEPS = int(os.environ.get("NUMAPLACE_CLUSTER_RUNTIME_STEPS", "60"))
SEED = int(os.environ.get("NUMAPLACE_CLUSTER_RUNTIME_SEED", "7"))

MOST_EXCLUSIVE = 14
"""Each NUMA node keeps one CPU for all."""

MOST_CONTAINERS = 10

BURSTS = int(os.environ.get("NUMAPLACE_CLUSTER_RUNTIME_BURSTS", "3"))
BURST = (0, 0, 2, 0, 0, 3)
"""The whole CPUs of each pod of a burst."""


@dataclass
class Running:
    """A container, with its whole CPUs; 0 for one that shares. ``numa`` is its VF's NUMA node."""

    id: str
    pod: PodSpec
    sandbox: Sandbox
    cpus: int
    numa: int | None


@dataclass
class Node:
    """numaplace and a kubelet on the runtime's node."""

    large: LargeNode
    cri: CriClient
    kubelet: EmulatedKubelet
    daemon: Daemon
    containers: list[Running] = field(default_factory=list)

    def start(self, name: str, cpus: int, *, vfs: int = 0) -> None:
        self.admit(name, cpus, vfs=vfs)()

    def admit(self, name: str, cpus: int, *, vfs: int = 0) -> Callable[[], None]:
        """Admit a pod, and return the function that starts it."""
        devices = {ResourceName(VF): vfs} if vfs else {}
        pod = PodSpec(
            "default",
            name,
            (ContainerSpec("main", devices, cpus=cpus, memory_bytes=64 << 20 if cpus else 0),),
        )
        admission = self.kubelet.admit_spec(pod)
        numa = self.large.hardware.node_of[admission.containers["main"][ResourceName(VF)][0]] if vfs else None

        def start() -> None:
            sandbox = self.cri.run_pod(name, admission.uid, guaranteed=cpus > 0)
            made = self.cri.run_container(sandbox, "main", cpus=cpus)
            self.containers.append(Running(made, pod, sandbox, cpus, numa))

        return start

    def end(self, one: Running) -> None:
        self.containers.remove(one)
        self.cri.end_container(one.id)
        self.cri.end_pod(one.sandbox)
        self.kubelet.remove(one.pod)

    def end_all(self) -> None:
        """End the shared containers first, so that the others' ends update none."""
        with ThreadPoolExecutor(MOST_CONTAINERS) as pool:
            for has_cpus in (False, True):
                list(pool.map(self.end, [one for one in self.containers if bool(one.cpus) == has_cpus]))

    def restart(self, one: Running) -> None:
        """Let a container end and make it again, as the kubelet does with one that has crashed."""
        self.cri.end_container(one.id)
        one.id = self.cri.run_container(one.sandbox, "main", cpus=one.cpus)

    def resize(self, one: Running, cpus: int, *, known: bool = True) -> None:
        """Resize a pod's container; unless ``known``, the kubelet's APIs do not tell of it."""
        [container] = one.pod.containers
        one.pod = replace(one.pod, containers=(replace(container, cpus=cpus),))
        if known:
            self.kubelet.resize(one.pod)
        self.cri.resize(one.id, cpus=cpus)
        one.cpus = cpus

    def restart_daemon(self, meanwhile: Callable[[], None]) -> None:
        self.daemon.kill()
        meanwhile()
        self.daemon.start()

    def restart_runtime(self) -> None:
        self.large.runtime.end()
        self.large.runtime.start()
        self.cri.connect()
        until(self.cri.version, "the runtime to answer", limit_seconds=60)

    def connected(self) -> bool:
        return is_connected(self.daemon)

    @property
    def exclusive(self) -> int:
        return sum(one.cpus for one in self.containers)

    def trouble(self) -> list[str]:
        beside = {one.id: one.numa for one in self.containers if one.numa is not None}
        return self.large.cpu_trouble({one.id: one.cpus for one in self.containers}, beside)

    def overlaps(self) -> int:
        """Return the number of shared containers that run on another container's exclusive CPUs."""
        exclusive = {cpu for one in self.containers if one.cpus for cpu in self.large.cpus(one.id)}
        return sum(bool(exclusive & self.large.cpus(one.id)) for one in self.containers if not one.cpus)

    def settle(self, what: str) -> None:
        """Wait until nothing is wrong: a runtime tells of a container's end a moment later."""
        until(
            lambda: not self.trouble(),
            f"each container to have its CPUs after {what}",
            limit_seconds=60,
            every_seconds=0.02,
            detail=lambda: (self.trouble(), self.daemon.tail()),
        )


@pytest.fixture(scope="module", params=["containerd"] if DEBIANS_VERSION else RUNTIMES)
def running(request: pytest.FixtureRequest) -> Iterator[Node]:
    cpus = {one.id: frozenset(one.cpus) for one in TOPOLOGY.nodes}
    machine = EmulatedNode(NumaTopology(tuple(cpus), cpus), static_cpus=False, static_memory=False)
    scratch = Path(os.environ["NUMAPLACE_CLUSTER_SCRATCH"])
    with contextlib.ExitStack() as stack:
        number = 3 + list(RUNTIMES).index(request.param)
        large = stack.enter_context(large_node(request.param, scratch, number=number))
        kubelet = stack.enter_context(emulated_kubelet(large.folder / "k", machine))
        sockets = {
            "devicePluginDirectory": str(kubelet.device_plugins),
            "podResourcesSocket": str(kubelet.pod_resources),
            "podsSocket": str(kubelet.pods_api),
        }
        resources = [{"name": name, **SOURCES[name]} for name in (VF, NVIDIA)]
        config = large.configuration(sockets, nri={"mode": "exclusive"})
        daemon = Daemon(large.folder / "numaplace", config | {"resources": resources, "variables": True})
        stack.callback(daemon.kill)
        daemon.start()
        found = Node(large, large.cri(), kubelet, daemon)
        kubelet.wait_for_devices(VF, large.hardware.count(VF))
        until(found.connected, "the runtime to be connected", limit_seconds=90, detail=daemon.tail)
        print(found.cri.version())
        yield found


@pytest.fixture
def node(running: Node) -> Iterator[Node]:
    yield running
    running.end_all()


def test_a_container_gets_its_missing_variables_together_with_its_cpus(node: Node) -> None:
    """The runtime gets none of Allocate's variables here, so all must come through NRI."""
    node.kubelet.wait_for_devices(NVIDIA, node.large.hardware.count(NVIDIA))
    pod = PodSpec("default", "gpus", (ContainerSpec("main", {NVIDIA: 2}, cpus=2, memory_bytes=64 << 20),))
    admission = node.kubelet.admit_spec(pod)
    gpus = admission.containers["main"][NVIDIA]
    entry = {
        "PodUID": admission.uid,
        "ContainerName": "main",
        "ResourceName": NVIDIA,
        "DeviceIDs": {"-1": gpus},
    }
    checkpoint = node.kubelet.device_plugins / CHECKPOINT
    checkpoint.write_text(json.dumps({"Data": {"PodDeviceEntries": [entry]}}))
    sandbox = node.cri.run_pod(pod.name, admission.uid, guaranteed=True)
    made = node.cri.run_container(sandbox, "main", cpus=2)
    node.containers.append(Running(made, pod, sandbox, 2, None))
    checkpoint.unlink()
    assert ours(node.cri.env(made)) == expected(node.large.hardware.root, gpus)
    assert len(node.large.first_cpus(made)) == 2


@dataclass
class Lives:
    """What happens to the node's pods, at random."""

    node: Node
    chance: random.Random
    _names: Iterator[int] = field(default_factory=count)

    def step(self) -> str:
        """Do something, and say what."""
        node, kind = self.node, self.chance.random()
        if len(node.containers) < 2 or (len(node.containers) < MOST_CONTAINERS and kind < 0.45):
            self.start_pod()
            return "a pod's start"
        one = self.chance.choice(node.containers)
        if kind < 0.75:
            node.end(one)
            return "a pod's end"
        if kind < 0.9:
            node.restart(one)
            return "a container's restart"
        if one.cpus:
            node.resize(one, self.chance.randint(1, min(6, one.cpus + MOST_EXCLUSIVE - node.exclusive)))
        return "a resize"

    def start_pod(self, *, vfs: int | None = None) -> None:
        room = min(5, MOST_EXCLUSIVE - self.node.exclusive)
        cpus = self.chance.randint(0, room)
        self.node.start(f"p{next(self._names)}", cpus, vfs=self.chance.randint(0, 1) if vfs is None else vfs)

    def restart(self) -> str:
        """Restart numaplace, the runtime or the kubelet, and say which."""
        node = self.node
        restarts = {
            "numaplace": lambda: node.restart_daemon(lambda: None),
            "numaplace, with a new pod meanwhile": lambda: node.restart_daemon(lambda: self.start_pod(vfs=0)),
            "the runtime": node.restart_runtime,
            "the kubelet": node.kubelet.restart,
        }
        what = self.chance.choice(list(restarts))
        restarts[what]()
        node.kubelet.wait_for_devices(VF, 16)
        until(node.connected, f"a connection after a restart of {what}", limit_seconds=90)
        return f"a restart of {what}"


@pytest.mark.timeout(60 + 6 * STEPS)
def test_no_cpu_twice_and_none_lost(node: Node) -> None:
    lives = Lives(node, random.Random(SEED))
    happened: Counter[str] = Counter()
    took: Counter[str] = Counter()
    for step in range(STEPS):
        started = time.monotonic()
        what = lives.restart() if step % 8 == 7 else lives.step()
        happened[what] += 1
        node.settle(f"step {step}, {what}")
        took[what] += time.monotonic() - started
    for what, times in happened.most_common():
        print(f"{what}: {times} times, {took[what] / times:.2f} s each")


@pytest.mark.timeout(120 + 120 * BURSTS)
def test_containers_that_start_at_once_keep_off_exclusive_cpus(node: Node) -> None:
    """containerd loses an update of a container that is starting. No later container may be needed."""
    overlaps = []
    for burst in range(BURSTS):
        starts = [node.admit(f"b{burst}-{number}", cpus) for number, cpus in enumerate(BURST)]
        with ThreadPoolExecutor(len(starts)) as pool:
            list(pool.map(operator.call, starts))
        if not DEBIANS_VERSION:
            node.settle("a burst")
        overlaps.append(node.overlaps())
        if not overlaps[-1]:
            assert not node.trouble()
        node.end_all()
    print(f"shared containers on exclusive CPUs after each burst: {overlaps}")
    assert not any(overlaps)


@pytest.mark.skipif(not DEBIANS_VERSION, reason="measures the overlaps that only an older containerd leaves")
@pytest.mark.timeout(120 + 120 * BURSTS)
def test_the_next_container_ends_the_overlaps_of_a_burst(node: Node) -> None:
    """The pods arrive within a second. Without an API server, the daemon opens no second connection."""
    chance, overlaps = random.Random(SEED), []
    for burst in range(BURSTS):
        with ThreadPoolExecutor(len(BURST)) as pool:
            starts = []
            for number, cpus in enumerate(chance.sample(BURST, len(BURST))):
                starts.append(pool.submit(node.start, f"late{burst}-{number}", cpus))
                time.sleep(chance.uniform(0, 2 / len(BURST)))
            for start in starts:
                start.result()
        overlaps.append(node.overlaps())
        node.start(f"late{burst}", 0)
        node.settle("the next container's start")
        node.end_all()
    print(f"shared containers on exclusive CPUs after each burst: {overlaps}")


def test_a_container_that_is_starting_keeps_off_the_cpus_of_an_admitted_pod(node: Node) -> None:
    shared, exclusive = node.admit("shared", 0), node.admit("exclusive", 3)
    with ThreadPoolExecutor(1) as pool, node.large.holding(lambda: pool.submit(shared)):
        exclusive()
    assert len(node.containers) == 2
    node.settle("both starts")


def test_a_cpuset_that_the_kernel_refuses_costs_no_pod(node: Node) -> None:
    """The runtime does not say so; the kubelet tries again, and the container runs without."""
    sandbox = node.cri.run_pod("refused", "refused", guaranteed=True)
    with node.large.refusing():
        for _ in range(2):
            with pytest.raises(grpc.RpcError, match="cpuset"):
                node.cri.run_container(sandbox, "main", cpus=2)
        node.cri.run_container(sandbox, "main", cpus=2)
    node.cri.end_pod(sandbox)
    node.start("next", 2)
    node.settle("a refusal")


def test_a_runtime_that_restarts_leaves_everyone_their_cpus(node: Node) -> None:
    """CRI-O forgets what has been changed since a container's creation, and nobody else knows of it."""
    for name, cpus in (("shrinks", 4), ("grows", 1), ("shares", 0)):
        node.start(name, cpus)
    shrinks, grows, _ = node.containers
    node.resize(shrinks, 2, known=False)
    node.resize(grows, 3, known=False)
    node.start("late", 4)
    node.settle("resizes")
    node.restart_runtime()
    until(node.connected, "a connection after the restart", limit_seconds=90)
    node.settle("the runtime's restart")
    node.start("new", 3)
    node.settle("a pod's start")
