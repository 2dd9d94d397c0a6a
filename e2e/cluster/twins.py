"""Two equal nodes of one cluster: one with numaplace, and its twin without.

Both have a real kubelet and containerd, 16 simulated CPUs (large_node.py), and fake vendor plugins
(tests/personas). numaplace relays five of these plugins, serves the VFs itself, and assigns exclusive CPUs.
"""

import contextlib
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from cluster.api import Api
from cluster.controlplane import ControlPlane, control_plane
from cluster.kubelet import DEVICE_PLUGINS, POD_RESOURCES, Kubelet, kubelet
from cluster.large_node import LargeNode, large_node
from harness import podresources
from harness.daemon import Daemon
from harness.hardware import VF
from harness.personas import SPREAD, PersonaProcess
from harness.pods import Pod, StaticPodFolder
from personas import VENDORS, Vendor

_PODS = "/api/v1/namespaces/default/pods"


class Worker:
    """One of the two nodes.

    Its pods' names end with the node's name, as those of static pods do. The methods omit that suffix.
    """

    def __init__(self, large: LargeNode, kubelet: Kubelet, api: Api) -> None:
        self.large = large
        self.kubelet = kubelet
        self.name = large.space.spec.name
        self.personas: dict[str, PersonaProcess] = {}
        self.capacity = {vendor.resource: len(SPREAD) for vendor in VENDORS.values()}
        self._api = api
        self._static = StaticPodFolder(large.space.folder / "manifests")
        self._pod_resources = large.space.outside(POD_RESOURCES)

    def create(self, pod: Pod, *, static: bool) -> None:
        if static:
            self._static.create(pod)
            return
        manifest = pod.manifest()
        manifest["metadata"]["name"] += f"-{self.name}"
        manifest["spec"]["nodeName"] = self.name
        self._api.create(_PODS, manifest)

    def delete(self, name: str, *, static: bool) -> None:
        if static:
            self._static.delete(name)
        else:
            self._api.delete(f"{_PODS}/{name}-{self.name}")

    def running(self) -> dict[str, str]:
        """Return the id of each pod's container."""
        return {self.short(pod): id_ for (pod, _), id_ in self.large.cri().running().items()}

    def refused(self) -> dict[str, str]:
        """Return the kubelet's reason and message for each failed pod."""
        return {
            self.short(pod): f"{status.get('reason')}: {status.get('message')}"
            for pod, status in self.kubelet.pods().items()
            if status.get("phase") == "Failed"
        }

    def devices(self) -> dict[str, Mapping[str, frozenset[str]]]:
        """Return each pod's device ids per resource, by PodResources."""
        listed = podresources.list_pods(self._pod_resources)
        return {self.short(pod): held["main"].devices for pod, held in listed.items()}

    def listed(self) -> set[str]:
        """Return the pods that PodResources lists."""
        return {self.short(pod) for _, pod in podresources.pod_keys(self._pod_resources)}

    def exclusive_cpus(self) -> dict[str, frozenset[int]]:
        """Return the CPUs that the kubelet has assigned to each pod's container, by PodResources."""
        listed = podresources.list_pods(self._pod_resources)
        return {self.short(pod): held["main"].cpus for pod, held in listed.items() if held["main"].cpus}

    def lacking(self) -> list[str]:
        """Restart plugins that have exited, and return the resources whose device count is wrong."""
        for one in self.personas.values():
            one.keep()
        known = podresources.allocatable_devices(self._pod_resources)
        return [name for name, count in self.capacity.items() if len(known.get(name, ())) != count]

    def short(self, pod: str) -> str:
        """Return a pod's name without the node's."""
        return pod.removesuffix(f"-{self.name}")


@dataclass(frozen=True, slots=True)
class Twins:
    """The cluster. ``daemon`` runs on ``ours``, with ``configuration``."""

    plane: ControlPlane
    ours: Worker
    twin: Worker
    daemon: Daemon
    configuration: Mapping[str, object]

    @property
    def both(self) -> tuple[Worker, Worker]:
        return (self.ours, self.twin)


@contextlib.contextmanager
def twins(scratch: Path, *, binaries: Path, etcd: Path) -> Iterator[Twins]:
    """Run the cluster until the block ends; its device plugins may not have registered yet."""
    with contextlib.ExitStack() as stack:
        plane = stack.enter_context(control_plane(binaries, etcd, scratch / "plane", nodes=("n1", "n2")))
        ours, twin = (_worker(stack, scratch, plane, number=number) for number in (1, 2))
        folder = ours.large.space.folder
        relay = folder / "np/device-plugins"
        configuration = {
            **ours.large.configuration(ours.kubelet.paths, nri={"mode": "exclusive"}),
            "relay": {"directory": str(relay), "accept": ["*"]},
            "cluster": {"enabled": True},
        }
        env = {"KUBECONFIG": str(plane.kubeconfig("admin")), "NODE_NAME": ours.name}
        daemon = Daemon(folder / "daemon", configuration, env=env)
        stack.callback(daemon.kill)
        daemon.start()
        daemon.wait_ready()
        ours.capacity[VF] = ours.large.hardware.count(VF)
        _start_plugins(stack, ours, (one for one in VENDORS.values() if one.resource != VF), directory=relay)
        _start_plugins(stack, twin, VENDORS.values(), directory=twin.large.space.outside(DEVICE_PLUGINS))
        yield Twins(plane, ours, twin, daemon, configuration)


def _worker(stack: contextlib.ExitStack, scratch: Path, plane: ControlPlane, *, number: int) -> Worker:
    large = stack.enter_context(large_node("containerd", scratch, number=number))
    for vendor in VENDORS.values():
        large.install_driver(vendor, vendor.devices(SPREAD))
    running = stack.enter_context(kubelet(large.space, plane=plane, runtime_socket=large.runtime.socket))
    return Worker(large, running, plane.api)


def _start_plugins(
    stack: contextlib.ExitStack, worker: Worker, vendors: Iterable[Vendor], *, directory: Path
) -> None:
    logs = worker.large.space.folder / "plugins"
    logs.mkdir()
    for vendor in vendors:
        persona = worker.personas[vendor.name] = PersonaProcess(vendor, directory, logs)
        stack.callback(persona.kill)
        persona.start()
