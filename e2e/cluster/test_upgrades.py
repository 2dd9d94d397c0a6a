"""``helm upgrade`` under a stream of pods, with the relay, exclusive CPUs and NodeResourceTopology."""

from __future__ import annotations

import contextlib
import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from cluster.anycluster import IMAGE_REPOSITORY, IMAGE_TAG, KUBELET_CONFIGURATION
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.exporter import OBJECTS
from cluster.helm import Helm
from cluster.kubelet import POD_RESOURCES, kubelet
from cluster.large_node import ALL, TOPOLOGY, large_node
from cluster.testsite import DAEMON_PODS, NAMESPACE, RELEASE, merged
from harness import podresources
from harness.hardware import SOURCES, VF
from harness.personas import SPREAD, PersonaProcess
from harness.pods import Pod, unique
from harness.waiters import until
from personas import NVIDIA

UPGRADES = int(os.environ.get("NUMAPLACE_E2E_UPGRADES", "10"))
GPU = NVIDIA.resource
PODS = "/api/v1/namespaces/default/pods"
RAN = "pods ran with VF, GPU and CPU on one NUMA node"
PODS_AT_ONCE = 4
"""With the two resident pods, a NUMA node always has room: no pod has a reason to be split."""
EXCLUSIVE_CPUS = len(ALL) - len(TOPOLOGY.nodes)


def values_for(large):
    # The daemon reads the simulated cgroups, in which the runtime's cpusets are noted.
    sysfs = {"name": "simulated", "hostPath": {"path": str(large.hardware.root / "sys")}}
    return {
        "image": {"repository": IMAGE_REPOSITORY, "tag": IMAGE_TAG, "pullPolicy": "Never"},
        "nodeLabel": "",
        "nodeResourceTopologyCRD": {"create": True},
        "extraVolumes": [sysfs],
        "extraVolumeMounts": [{"name": "simulated", "mountPath": "/simulated/sys", "readOnly": True}],
        "extraArgs": ["--host-sysfs=/simulated/sys"],
        "config": {
            "strategy": "least-allocated",
            "deadline": "1s",
            "resources": [{"name": VF, **SOURCES[VF]}, {"name": GPU, "relay": {}}],
            "nri": {"mode": "exclusive", "sharedMin": 1},
            "cluster": {"nodeResourceTopology": True},
            "kubelet": {"configFile": KUBELET_CONFIGURATION},
        },
    }


class Site:
    """The node, its pods with their numbers of CPUs, and what was counted."""

    def __init__(self, api, large, helm):
        self.api, self.large, self.helm, self.values = api, large, helm, values_for(large)
        self.cpus, self.streaming, self.counts = {}, set(), Counter()
        self._numa_node = {
            **large.hardware.devices[VF],
            **{one.id: one.nodes[0] for one in NVIDIA.devices(SPREAD)},
        }

    def create(self, prefix, *, cpus=1, devices=1):
        pod = Pod.of(unique(prefix), {"cpu": cpus, "memory": "32Mi", VF: devices, GPU: devices})
        self.api.create(PODS, pod.manifest())
        self.cpus[pod.name] = cpus
        return pod.name

    def pods(self):
        """Return the names of the pods; none of them was rejected."""
        found = {pod["metadata"]["name"]: pod for pod in self.api.items(PODS)}
        rejected = {
            name: pod["status"]
            for name, pod in found.items()
            if pod["status"]["phase"] == "Failed" and pod["status"].get("reason")
        }
        assert not rejected
        return found.keys()

    def containers(self):
        return {pod: container for (pod, _), container in self.large.cri().running().items()}

    def devices(self):
        held = podresources.list_pods(self.large.space.outside(POD_RESOURCES))
        return {pod: containers["main"].devices for pod, containers in held.items() if pod in self.cpus}

    def stream(self, *, more=True):
        """Judge and delete each pod that has its CPU, and create another one if there is room."""
        containers, devices = self.containers(), self.devices()
        for name in self.streaming & containers.keys() & devices.keys():
            cpus = self.large.cpus(containers[name])
            if len(cpus) == 1:
                assert {resource: len(ids) for resource, ids in devices[name].items()} == {VF: 1, GPU: 1}
                nodes = {self._numa_node[one] for ids in devices[name].values() for one in ids}
                assert nodes == {TOPOLOGY.node_of_cpu()[cpu] for cpu in cpus}, (name, devices[name], cpus)
                self.counts[RAN] += 1
                late = self.large.first_cpus(containers[name]) != cpus
                self.counts["of them got their CPU after their start"] += late
                self.streaming.remove(name)
                self.api.delete(f"{PODS}/{name}")
        if len([name for name in self.pods() if name.startswith("stream")]) < PODS_AT_ONCE and more:
            self.streaming.add(self.create("stream"))

    def stream_until(self, condition, what, *, more=True):
        until(
            lambda: self.stream(more=more) or condition(),
            what,
            limit_seconds=300,
            every_seconds=0.1,
            detail=lambda: (self.streaming, self.daemons()),
        )

    def daemons(self):
        """Return the state of each daemon's container, by the pod's name."""
        return {
            pod["metadata"]["name"]: (pod["status"].get("containerStatuses") or [{}])[0]
            for pod in self.api.items(DAEMON_PODS)
        }

    def upgrade(self, over, *, until_daemons, what):
        with ThreadPoolExecutor(1) as pool:
            helm = pool.submit(self.helm.upgrade, merged(self.values, over))
            self.stream_until(helm.done, "helm")
            helm.result()
        self.stream_until(lambda: until_daemons(self.daemons()), what)

    def check(self):
        """Wait until the cpusets, and the free amounts of NodeResourceTopology, are those of the pods."""

        def trouble():
            pods, containers = self.pods(), self.containers()
            if pods - containers.keys():
                return f"not running: {pods - containers.keys()}"
            found = self.large.cpu_trouble({id_: self.cpus.get(pod, 0) for pod, id_ in containers.items()})
            free = Counter({"cpu": EXCLUSIVE_CPUS, GPU: len(SPREAD), VF: self.large.hardware.count(VF)})
            for pod, devices in self.devices().items():
                free.subtract({"cpu": self.cpus[pod], **{name: len(ids) for name, ids in devices.items()}})
            written = self.written(free.keys())
            return found or (written != free and f"NodeResourceTopology has {written} free, not {free}")

        until(lambda: not trouble(), "cpusets and NodeResourceTopology", limit_seconds=150, detail=trouble)

    def written(self, resources):
        """Return the free amounts in the NodeResourceTopology object."""
        zones = self.api.get(f"{OBJECTS}/n1")["zones"] if self.api.exists(f"{OBJECTS}/n1") else ()
        free = Counter()
        for entry in (entry for zone in zones for entry in zone["resources"] if entry["name"] in resources):
            free[entry["name"]] += int(entry["available"])
        return free

    def holdings(self, names):
        containers, devices = self.containers(), self.devices()
        return [(containers[name], self.large.cpus(containers[name]), devices[name]) for name in names]

    def drain(self):
        self.stream_until(lambda: not any("stream" in name for name in self.pods()), "no pods", more=False)


@pytest.fixture(scope="module")
def node():
    scratch = built("scratch")
    with contextlib.ExitStack() as stack:
        plane = stack.enter_context(
            control_plane(built("controlplane"), built("etcd"), scratch / "plane", nodes=("n1",))
        )
        large = stack.enter_context(large_node("containerd", scratch, number=1))
        large.runtime.import_image(built("image"))
        large.install_driver(NVIDIA, NVIDIA.devices(SPREAD))
        stack.enter_context(kubelet(large.space, plane=plane, runtime_socket=large.runtime.socket))
        relay = large.space.outside(Path("/var/lib/numaplace/device-plugins"))
        relay.mkdir(mode=0o700, parents=True)
        plugin = PersonaProcess(NVIDIA, relay, large.space.folder)
        stack.callback(plugin.kill)
        helm = Helm(
            built("helm"), plane.kubeconfig("admin"), scratch / "helm", release=RELEASE, namespace=NAMESPACE
        )
        site = Site(plane.api, large, helm)
        helm.install(site.values)
        until((relay / "kubelet.sock").exists, "the relay", limit_seconds=300, detail=site.daemons)
        plugin.start()
        yield site


@pytest.mark.timeout(600 + 180 * UPGRADES)
def test_upgrades_reject_no_pod_and_lose_no_cpu(node):
    residents = [node.create("resident") for _ in TOPOLOGY.nodes]
    node.check()
    before = node.holdings(residents)
    for number in range(UPGRADES):
        [old] = node.daemons()
        node.upgrade(
            {"podAnnotations": {"upgrade": str(number)}},
            until_daemons=lambda now, old=old: (
                old not in now and [one.get("ready") for one in now.values()] == [True]
            ),
            what=f"upgrade {number + 1}",
        )
        node.counts["upgrades"] += 1
        # A further pod changes the amounts, so only the new daemon can have written them.
        node.drain()
        probe = node.create("probe")
        node.check()
        node.api.delete(f"{PODS}/{probe}")
        until(lambda probe=probe: probe not in node.pods(), "the pod's deletion", limit_seconds=150)
        assert node.holdings(residents) == before
        print(f"upgrade {number + 1}: {node.counts[RAN]} pods so far", flush=True)
    for name in residents:
        node.api.delete(f"{PODS}/{name}")
    until(lambda: not node.pods(), "the pods' deletion", limit_seconds=150)
    whole = node.create("whole", cpus=EXCLUSIVE_CPUS, devices=len(SPREAD))
    node.check()
    node.api.delete(f"{PODS}/{whole}")
    until(lambda: not node.pods(), "the pod's deletion", limit_seconds=150)
    print()
    for what, count in node.counts.items():
        print(f"{count:5} {what}")
    print(f"    0 pods were rejected; the last pod got all {EXCLUSIVE_CPUS} exclusive CPUs")


@pytest.mark.timeout(600)
def test_a_daemon_that_cannot_start_leaves_the_old_one_serving(node):
    [old] = node.daemons()
    node.upgrade(
        {"extraArgs": ["--deadline=never"]},
        until_daemons=lambda now: any(one.get("restartCount") for one in now.values()),
        what="the new daemon to fail",
    )
    assert node.daemons()[old]["ready"]
    node.drain()
    node.create("after")
    node.check()
