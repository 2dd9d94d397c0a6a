"""GetPreferredAllocation with ``nri.mode: exclusive`` on a usual node, and on one of ten times the size.

Each decision plans CPUs, memory and devices of a new pod, whose spec comes from the Pods API. Every pod has
two devices, and a fifth of the pods have two exclusive CPUs. The nodes are called in turn.
"""

import contextlib
import random
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml
from numaplace.adapters.kubelet.api import deviceplugin_pb2, deviceplugin_pb2_grpc, pods_pb2
from numaplace.adapters.kubelet.api import podresources_pb2 as pb

from bench.latency import CALLS_PER_SECOND
from bench.nri import RESOURCE, ROUNDS, WARM_UP, GoRuntime, go_program
from bench.parts import KUBELET_DIAL_OPTIONS, Child, Daemon, PodResources, channel
from bench.stats import Row, middle_round
from tests.doubles.host import FakeHost

MAX_RATIO = 4.0
DEVICES_PER_POD = CPUS_PER_POD = 2


@dataclass(frozen=True, slots=True)
class Size:
    """NUMA nodes, and the CPUs, pods and devices of all of them."""

    nodes: int
    cpus: int
    pods: int
    devices: int

    def __str__(self) -> str:
        return f"{self.nodes} NUMA nodes, {self.cpus} CPUs, {self.pods} pods, {self.devices} devices"


USUAL, LARGE = Size(2, 76, 110, 500), Size(8, 768, 1100, 5000)


def measure_exclusive(folder: Path, *, calls: int) -> Iterator[Row]:
    """Yield the median decision of the large node beside that of the usual one."""
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        nodes = [_Node(size, folder / str(size.nodes), stack) for size in (LARGE, USUAL)]
        samples = [[node.admit() * 1000 for node in nodes] for _ in range(WARM_UP + calls)]
    large, usual = zip(*samples[WARM_UP:], strict=True)
    name = f"exclusive decision, {LARGE}, beside a tenth of that: p50"
    yield Row(name, "ms", *middle_round(large, usual, 50, rounds=ROUNDS), max_ratio=MAX_RATIO)


class _Node:
    """A kubelet, a container runtime and a daemon. A new pod replaces the previous one."""

    def __init__(self, size: Size, folder: Path, stack: contextlib.ExitStack) -> None:
        folder.mkdir()
        self._random = random.Random(1)
        self._numa = {f"vf-{index}": index // DEVICES_PER_POD % size.nodes for index in range(size.devices)}
        self._free = list(self._numa)
        self._listed: list[bytes] = []
        self._specs = b""
        self._admitted = 0
        self._previous: tuple[str, Sequence[str]] | None = None
        self._runtime = GoRuntime(go_program(), folder / "nri.sock")
        stack.callback(self._runtime.end)
        pods = {f"pod-{number:04d}": 0.25 if number % 5 else CPUS_PER_POD for number in range(size.pods)}
        for name, cores in pods.items():
            self._listed.append(self._entry(name, [self._free.pop() for _ in range(DEVICES_PER_POD)]))
            self._specs += _spec(name, cores)
        kubelet = Child("kubelet", folder, RESOURCE)
        stack.callback(kubelet.stop)
        kubelet.fact()
        self._kubelet = PodResources(stack.enter_context(channel(folder / "list.sock")))
        self._kubelet.set_allocatable(
            pb.AllocatableResourcesResponse(devices=map(self._block, self._numa)).SerializeToString()
        )
        self._kubelet.show(b"".join(self._listed))
        self._kubelet.set_pods(self._specs)
        daemon = Daemon(folder, self._config(size, folder), pods_api=True)
        stack.callback(daemon.stop)
        sockets = kubelet.fact(hint=daemon.log)["sockets"]
        assert isinstance(sockets, dict)
        plugin = stack.enter_context(channel(Path(sockets[RESOURCE]), KUBELET_DIAL_OPTIONS))
        self._plugin = deviceplugin_pb2_grpc.DevicePluginStub(plugin)
        self._runtime.until_connected()
        for name, cores in pods.items():
            self._runtime.create(cores, pod=name)

    def admit(self) -> float:
        """Admit and start a pod; return the seconds of its decision."""
        if self._previous is not None:
            self._runtime.stop(self._previous[0])
            self._free += self._previous[1]
        self._admitted += 1
        name = f"pod-new-{self._admitted}"
        self._show(self._entry(name, ()))
        self._kubelet.set_pods(self._specs + _spec(name, CPUS_PER_POD))
        request = deviceplugin_pb2.PreferredAllocationRequest()
        offered = self._random.sample(self._free, len(self._free))
        request.container_requests.add(available_deviceIDs=offered, allocation_size=DEVICES_PER_POD)
        time.sleep(1 / CALLS_PER_SECOND)
        started = time.perf_counter()
        ids = list(self._plugin.GetPreferredAllocation(request).container_responses[0].deviceIDs)
        seconds = time.perf_counter() - started
        allocation = deviceplugin_pb2.ContainerAllocateRequest(devices_ids=ids)
        self._plugin.Allocate(deviceplugin_pb2.AllocateRequest(container_requests=[allocation]))
        self._free = [id_ for id_ in self._free if id_ not in ids]
        self._show(self._entry(name, ids))
        container, _ = self._runtime.create(CPUS_PER_POD, pod=name)
        assert len(self._runtime.cpus[container]) == CPUS_PER_POD
        self._previous = container, ids
        return seconds

    def _show(self, newest: bytes) -> None:
        """List the pods in a random order, as a kubelet does."""
        self._kubelet.show(b"".join(self._random.sample([*self._listed, newest], len(self._listed) + 1)))

    def _entry(self, name: str, ids: Sequence[str]) -> bytes:
        container = pb.ContainerResources(name="main", devices=map(self._block, ids))
        pod = pb.PodResources(namespace="default", name=name, containers=[container])
        return pb.ListPodResourcesResponse(pod_resources=[pod]).SerializeToString()

    def _block(self, id_: str) -> pb.ContainerDevices:
        topology = pb.TopologyInfo(nodes=[pb.NUMANode(ID=self._numa[id_])])
        return pb.ContainerDevices(resource_name=RESOURCE, device_ids=[id_], topology=topology)

    def _config(self, size: Size, folder: Path) -> dict[str, object]:
        host, per_node = FakeHost(folder / "host"), size.cpus // size.nodes
        for node in range(size.nodes):
            cpus = f"{node * per_node}-{(node + 1) * per_node - 1}"
            host.numa_node(node, cpus=cpus, memory_bytes=256 << 30)
        devices = folder / "devices.yaml"
        listed = [{"id": id_, "numaNode": node} for id_, node in self._numa.items()]
        devices.write_text(yaml.safe_dump({"devices": listed}))
        return {
            "strategy": "least-allocated",
            "resources": [{"name": RESOURCE, "declared": {"file": str(devices)}}],
            "host": {"sysfs": str(host.roots.sysfs), "procfs": str(host.roots.procfs)},
            "nri": {"mode": "exclusive", "memory": True, "socket": str(folder / "nri.sock")},
        }


def _spec(name: str, cores: float) -> bytes:
    """Return a ListPods reply of one pod; such replies can be concatenated."""
    amounts = {"cpu": str(cores), "memory": "1Gi", RESOURCE: str(DEVICES_PER_POD)}
    quantities = {resource: pods_pb2.Quantity(string=amount) for resource, amount in amounts.items()}
    resources = pods_pb2.ResourceRequirements(limits=quantities, requests=quantities)
    pod = pods_pb2.Pod(
        metadata=pods_pb2.ObjectMeta(name=name, namespace="default", uid=f"uid-{name}"),
        spec=pods_pb2.PodSpec(containers=[pods_pb2.Container(name="main", resources=resources)]),
    )
    return pods_pb2.ListPodsResponse(pods=[pod.SerializeToString(deterministic=True)]).SerializeToString()
