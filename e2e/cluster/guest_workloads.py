"""Workloads on the guest of guest_cluster.py, and the judges of their NUMA nodes."""

import json
import re
from collections import Counter

from cluster import kep_rule
from cluster.api import Json
from cluster.guest_cluster import MACHINE, NUMA_NODE, SLOW_SECONDS, VFS, WORKER, GuestCluster, wait
from cluster.multus_setup import network_status
from cluster.runtime import SANDBOX_IMAGE
from guest.boot import VFS_PER_PORT
from guest.node import GuestNode
from guest.testpmd import MARKER, PAGES, VF, Output
from guest.wire import reflected
from harness.podresources import Held
from harness.pods import Pod
from numaplace.adapters.host.host import parse_cpulist

PODS = "/api/v1/namespaces/default/pods"
_APPS = "/apis/apps/v1/namespaces/default"
_RESERVED_CPUS_EACH, _RESERVED_MIB_EACH = 1, 1024
_FRAMES = 20
_POLLING_QUOTA = "4000 200000"
"""All emulated CPUs share one thread, of which each polling core would take as much as the whole kubelet."""


def idle_pod(name: str, *, memory: str) -> Json:
    """Return a Guaranteed pod with one CPU, for the guest."""
    container = {
        "name": "main",
        "image": SANDBOX_IMAGE,
        "resources": {"limits": {"cpu": 1, "memory": memory}},
    }
    spec = {"containers": [container], "nodeSelector": {"kubernetes.io/hostname": WORKER.name}}
    return {"metadata": {"name": name}, "spec": spec}


def limits_of(pod: Json) -> dict[str, str]:
    return pod["spec"]["containers"][0]["resources"]["limits"]


def _slice(pod: Json) -> str:
    return f"/sys/fs/cgroup/kubepods.slice/kubepods-pod{pod['metadata']['uid'].replace('-', '_')}.slice"


def cgroup_of(pod: Json) -> str:
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    return f"{_slice(pod)}/cri-containerd-{container}.scope"


def _app(name: str) -> str:
    return name.partition("-")[0]


class Workloads:
    """The pods of the namespace ``default``. A pod's *app* is its name up to the first hyphen."""

    def __init__(self, cluster: GuestCluster) -> None:
        self._api, self._guest, self._cluster = cluster.plane.api, cluster.guest, cluster
        self._rule = kep_rule.Machine([self._allocatable(numa) for numa in range(len(MACHINE.nodes))])
        self._running: dict[str, Json] = {}
        self._macs: dict[str, str] = {}

    def _allocatable(self, numa: int) -> dict[str, int]:
        meminfo = self._guest.agent.read(f"/sys/devices/system/node/node{numa}/meminfo")
        (total_kib,), pages_mib = re.findall(r"MemTotal: +(\d+)", meminfo), 2 * NUMA_NODE.hugepages
        return {
            "cpu": NUMA_NODE.cpus - _RESERVED_CPUS_EACH,
            "memory": int(total_kib) // 1024 - pages_mib - _RESERVED_MIB_EACH,
            PAGES: pages_mib,
            VF: VFS_PER_PORT,
        }

    def deploy(self, plural: str, pod: Json, *, replicas: int) -> None:
        """Create a controller, whose pods wait until ``wait_for`` lets them go to the scheduler.

        The gate waits two seconds for a turn, and an emulated admission takes most of that. So a burst would
        be steered only by chance.
        """
        app, held_back = pod["metadata"]["name"], {"schedulingGates": [{"name": "example.com/one-by-one"}]}
        template = {"metadata": pod["metadata"] | {"labels": {"app": app}}, "spec": pod["spec"] | held_back}
        spec = {"replicas": replicas, "selector": {"matchLabels": {"app": app}}, "template": template}
        self._api.create(f"{_APPS}/{plural}", {"metadata": {"name": app}, "spec": spec})

    def pods(self) -> dict[str, Json]:
        return {pod["metadata"]["name"]: pod for pod in self._api.items(PODS)}

    def wait_for(self, **replicas: int) -> None:
        """Wait until exactly these numbers of each app's pods run, and all others have failed."""

        def run() -> bool:
            live = {name: pod for name, pod in self.pods().items() if pod["status"]["phase"] != "Failed"}
            waiting = [name for name, pod in live.items() if pod["spec"].get("schedulingGates")]
            self._running = {name: pod for name, pod in live.items() if name not in waiting}
            if not all(self._has_started(name, pod) for name, pod in self._running.items()):
                return False
            if waiting:
                self._cluster.wait_until_calm()
                self._api.patch(f"{PODS}/{waiting[0]}", {"spec": {"schedulingGates": None}})
            return not waiting and Counter(map(_app, live)) == replicas

        wait(run, f"the pods {replicas}", detail=lambda: self._cluster.shell("kubectl get pods,events").out)

    def _has_started(self, name: str, pod: Json) -> bool:
        if VF in limits_of(pod) and name not in self._macs:
            if (output := self._testpmd(name)).packets is None:
                return False
            self._guest.agent.write(f"{_slice(pod)}/cpu.max", _POLLING_QUOTA)
            self._macs[name] = output.mac
        statuses = pod["status"].get("containerStatuses", ())
        return any(one["ready"] for one in statuses) and "deletionTimestamp" not in pod["metadata"]

    def _testpmd(self, name: str) -> Output:
        return Output(self._cluster.log(self._running[name]))

    def expect(self, sign: int, **replicas: int) -> None:
        """Wait for these pods. Each new one must be where the KEP's rule with this ``sign`` puts it."""
        self.wait_for(**replicas)
        uids = {name: pod["metadata"]["uid"] for name, pod in self._running.items()}
        self._rule.pods = {uid: placed for uid, placed in self._rule.pods.items() if uid in uids.values()}
        for name in sorted(uids, key=lambda name: self._running[name]["status"]["startTime"]):
            if uids[name] not in self._rule.pods:
                limits = limits_of(self._running[name])
                pod = Pod.of(name, {key: amount for key, amount in limits.items() if key != MARKER})
                self._rule.pods[uids[name]] = self._rule.choice(pod, sign), pod
        print(f"the KEP's rule: {self.homes()}")
        held = GuestNode(self._guest).held()
        for name, numa in self.homes().items():
            self._check_pod(name, numa, held[name]["main"])
        free = self._guest.free_hugepages()
        in_use = {numa for numa, count in enumerate(free) if count < NUMA_NODE.hugepages}
        assert in_use == {numa for name, numa in self.homes().items() if name in self._macs}, free
        self.check_forwarding()

    def homes(self, app: str = "") -> dict[str, int]:
        """Return the NUMA node of each pod that ``expect`` has checked, or of one app's pods."""
        return {pod.name: numa for numa, pod in self._rule.pods.values() if app in ("", _app(pod.name))}

    def _check_pod(self, name: str, numa: int, held: Held) -> None:
        pod, read = self._running[name], self._guest.agent.read
        cpus, memory = (
            parse_cpulist(read(f"{cgroup_of(pod)}/cpuset.{one}.effective")) for one in ("cpus", "mems")
        )
        vfs = [
            one["device-info"]["pci"]["pci-address"] for one in network_status(pod) if not one.get("default")
        ]
        assert cpus == held.cpus, (name, cpus, held)
        assert len(cpus) == int(limits_of(pod)["cpu"]), (name, cpus)
        assert set(vfs) == held.devices.get(VF, set()), (name, vfs, held)
        verdicts = {
            "cpuset.cpus": {one for one, own in self._guest.numa_nodes().items() if own & cpus},
            "cpuset.mems": memory,
            "PodResources": set().union(*held.memory.values()),
        }
        if VF in limits_of(pod):
            output, pages = self._testpmd(name), read(f"{cgroup_of(pod)}/hugetlb.2MB.numa_stat")
            assert all(f"device: {vf} " in output.text for vf in vfs), (vfs, output.text)
            verdicts["network-status"] = {VFS[vf] for vf in vfs}
            verdicts["hugepages"] = set(map(int, re.findall(r"N(\d+)=[1-9]", pages)))
            verdicts |= {f"testpmd's {part}": set(sockets) for part, sockets in output.sockets.items()}
        assert all(one == {numa} for one in verdicts.values()), (
            f"{name} belongs on NUMA {numa}: {verdicts}\n"
            + self._cluster.shell("kubectl get events --field-selector source=numaplace").out
        )

    def check_forwarding(self) -> None:
        for name, numa in self.homes().items():
            if mac := self._macs.get(name):
                back = reflected(self._guest, (numa, 0), mac, count=_FRAMES, limit_seconds=SLOW_SECONDS)
                assert back == _FRAMES, f"{name} returned {back} of {_FRAMES} frames"

    def check_inspect(self) -> None:
        """``inspect`` must show the NUMA nodes, CPUs and VFs on which the other judges agree."""
        shown = {
            pod["name"]: (
                container["numaNodes"],
                set(container["cpus"]),
                {vf for one in container["devices"] if one["resource"] == VF for vf in one["ids"]},
            )
            for pod in json.loads(self._cluster.inspect("-o json"))["pods"]
            for container in pod["containers"]
            if pod["namespace"] == "default"
        }
        held = GuestNode(self._guest).held()
        expected = {
            name: ([numa], held[name]["main"].cpus, held[name]["main"].devices.get(VF, set()))
            for name, numa in self.homes().items()
        }
        assert shown == expected, (shown, expected)
