"""``helm upgrade`` with the manual's values for NRI.

The first tests add the relay and NodeResourceTopology, under a stream of pods. The others add nothing.
"""

import contextlib
import os
import re
import signal
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from itertools import pairwise
from pathlib import Path

import pytest
from cluster.anycluster import IMAGE, IMAGE_REPOSITORY, IMAGE_TAG
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.exporter import OBJECTS
from cluster.helm import Helm
from cluster.kubelet import KUBELET_CONFIGURATION, POD_RESOURCES, kubelet
from cluster.large_node import ALL, TOPOLOGY, large_node
from cluster.runtime import DEBIANS_VERSION
from cluster.shell import Bash
from cluster.testsite import DAEMON_PODS, NAMESPACE, RELEASE, merged
from docs.stories_page import nri_config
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
STOP_SECONDS = 80
MOST_DELAY_SECONDS = 5


DEVICES = {
    "nodeResourceTopologyCRD": {"create": True},
    "config": {
        "strategy": "least-allocated",
        "deadline": "1s",
        "resources": [{"name": VF, **SOURCES[VF]}, {"name": GPU, "relay": {}}],
        "cluster": {"nodeResourceTopology": True},
    },
}


def values_for(large):
    """Return the manual's values, with this node's image, files and first CPU of each NUMA node."""
    reserved = ",".join(str(min(numa.cpus)) for numa in TOPOLOGY.nodes)
    # The daemon reads the simulated cgroups, in which the runtime's cpusets are noted.
    sysfs = {"name": "simulated", "hostPath": {"path": str(large.hardware.root / "sys")}}
    own = {
        "image": {"repository": IMAGE_REPOSITORY, "tag": IMAGE_TAG, "pullPolicy": "Never"},
        "nodeLabel": "",
        "nodeSelector": {"kubernetes.io/hostname": "n1"},
        "extraVolumes": [sysfs],
        "extraVolumeMounts": [{"name": "simulated", "mountPath": "/simulated/sys", "readOnly": True}],
        "extraArgs": ["--host-sysfs=/simulated/sys"],
        "config": {"nri": {"reservedCPUs": reserved}, "kubelet": {"configFile": KUBELET_CONFIGURATION}},
    }
    return merged({"config": nri_config()}, own)


class Site:
    """The node, its pods with their numbers of CPUs, and what was counted."""

    def __init__(self, plane, large, helm):
        self.plane, self.api = plane, plane.api
        self.large, self.helm, self.values = large, helm, None
        self.shell = Bash(large.folder, {"kubectl": built("kubectl")}, helm.env)
        self.cpus, self.streaming, self.counts = {}, set(), Counter()
        self._numa_node = {
            **large.hardware.devices[VF],
            **{one.id: one.nodes[0] for one in NVIDIA.devices(SPREAD)},
        }

    def install(self, values):
        """Install the chart, or change its values, unless it has them. Wait for the new daemon."""
        if values == self.values:
            return
        old = self.daemons().keys()
        (self.helm.upgrade if self.values else self.helm.install)(values)
        self.values = values
        until(
            lambda: self.has_only_a_ready_daemon(but=old),
            "the daemon",
            limit_seconds=300,
            detail=self.daemons,
        )

    def has_only_a_ready_daemon(self, *, but):
        daemons = self.daemons()
        return daemons.keys().isdisjoint(but) and [one.get("ready") for one in daemons.values()] == [True]

    def delete_pods(self):
        for name in self.pods():
            self.api.delete(f"{PODS}/{name}")
        until(lambda: not self.pods(), "the pods' deletion", limit_seconds=150)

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

    def plugin_connections(self):
        """Return how often the only daemon has connected to the GPU plugin."""
        [daemon] = self.daemons()
        log = self.api.text(f"/api/v1/namespaces/{NAMESPACE}/pods/{daemon}/log")
        return log.count("connected to a vendor's device plugin")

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
def bare():
    """The node, at first without the chart."""
    scratch = built("scratch")
    with contextlib.ExitStack() as stack:
        plane = stack.enter_context(
            control_plane(built("controlplane"), built("etcd"), scratch / "plane", nodes=("n1", "n2"))
        )
        large = stack.enter_context(large_node("containerd", scratch, number=1))
        large.runtime.import_image(built("image"))
        large.install_driver(NVIDIA, NVIDIA.devices(SPREAD))
        stack.enter_context(kubelet(large.space, plane=plane, runtime_socket=large.runtime.socket))
        helm = Helm(
            built("helm"), plane.kubeconfig("admin"), scratch / "helm", release=RELEASE, namespace=NAMESPACE
        )
        yield Site(plane, large, helm)


@pytest.fixture
def node(bare):
    """The node with devices."""
    relay = bare.large.space.outside(Path("/var/lib/numaplace/device-plugins"))
    relay.mkdir(mode=0o700, parents=True, exist_ok=True)
    bare.install(merged(values_for(bare.large), DEVICES))
    until((relay / "kubelet.sock").exists, "the relay", limit_seconds=300, detail=bare.daemons)
    plugin = PersonaProcess(NVIDIA, relay, bare.large.space.folder)
    # The GPUs of the previous test's plugin are still on offer for some seconds, but cannot be allocated.
    earlier = bare.plugin_connections()
    try:
        plugin.start()
        until(lambda: bare.plugin_connections() > earlier, "the new plugin", every_seconds=0.2)
        bare.check()
        yield bare
    finally:
        plugin.kill()


@pytest.fixture
def plain(bare):
    """The node with only the manual's values: no goal and no resources."""
    bare.install(values_for(bare.large))
    return bare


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
    node.delete_pods()
    node.create("whole", cpus=EXCLUSIVE_CPUS, devices=len(SPREAD))
    node.check()
    node.delete_pods()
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
    node.delete_pods()


class PlainPods:
    """Pods without devices on one node, with or without numaplace."""

    def __init__(self, api, large):
        self._api, self._large = api, large

    def create(self, prefix, *, grace_seconds=1, limits=None):
        manifest = Pod.of(unique(prefix), limits or {}).manifest()
        manifest["spec"] |= {
            "nodeName": self._large.space.spec.name,
            "terminationGracePeriodSeconds": grace_seconds,
        }
        return self._api.create(PODS, manifest)["metadata"]["name"]

    def container(self, pod, *, other_than=None):
        """Wait until the pod's container runs, and return its id."""

        def running():
            found = self._large.cri().running().get((pod, "main"))
            return found if found != other_than else None

        return until(running, f"the container of {pod}", limit_seconds=60, every_seconds=0.1)

    def probe(self):
        """Return the seconds until a new pod runs, its killed container is back, and the pod is gone."""
        times = [time.monotonic()]
        pod = self.create("probe")
        first = self.container(pod)
        times.append(time.monotonic())
        self._large.runtime.kill(first)
        self.container(pod, other_than=first)
        times.append(time.monotonic())
        self._api.delete(f"{PODS}/{pod}")
        until(lambda: not self._api.exists(f"{PODS}/{pod}"), f"the end of {pod}", every_seconds=0.1)
        times.append(time.monotonic())
        return [after - before for before, after in pairwise(times)]

    @contextlib.contextmanager
    def terminating(self):
        """Delete a pod whose container exits only after the block. Yield the pod's name."""
        pod = self.create("database", grace_seconds=900)
        container = self.container(pod)
        self._large.runtime.kill(container, signal.SIGSTOP)
        self._api.delete(f"{PODS}/{pod}")
        try:
            yield pod
        finally:
            self._large.runtime.kill(container, signal.SIGCONT)


@pytest.fixture
def twin(bare):
    """A second node, without numaplace."""
    with (
        large_node("containerd", built("scratch"), number=2) as large,
        kubelet(large.space, plane=bare.plane, runtime_socket=large.runtime.socket),
    ):
        yield PlainPods(bare.api, large)
        until(lambda: not bare.pods(), "the pods' deletion", limit_seconds=150)


def doctor(node, flags=""):
    said = node.shell(f"kubectl numaplace doctor n1 {flags} 2>&1 || true").out
    return re.sub(r"\n +(?! |kubectl)", " ", said)


def begin_upgrade(node, values):
    """Change the daemon's pod, and return the name of the old one."""
    [old] = node.daemons()
    node.helm.upgrade(merged(node.values, {"podAnnotations": {"replaces": old}, **values}))
    return old


@pytest.mark.timeout(900)
def test_an_upgrade_beside_a_slowly_stopping_pod_delays_no_other_pod(plain, twin):
    node = plain
    both, rounds = (PlainPods(node.api, node.large), twin), []

    def probe_until(condition, what):
        def probed():
            with ThreadPoolExecutor(len(both)) as pool:
                rounds.append(list(pool.map(PlainPods.probe, both)))
            return condition()

        until(probed, what, limit_seconds=300, detail=node.daemons)

    with both[0].terminating() as database, twin.terminating():
        stops_at = time.monotonic() + STOP_SECONDS
        old = begin_upgrade(node, {})
        probe_until(lambda: all(one.get("started") for one in node.daemons().values()), "the new daemon")
        waits = f"the rollout waits on this node: pod default/{database} is terminating"
        probe_until(lambda: waits in doctor(node), "doctor to name the pod")
        node.shell(f"kubectl delete pod {database} --now --wait=false")
        stops_at = max(stops_at, time.monotonic() + STOP_SECONDS / 4)
        probe_until(lambda: time.monotonic() > stops_at, "the end of the stop")
        assert node.daemons()[old]["ready"]
        assert waits in doctor(node)
    probe_until(lambda: node.has_only_a_ready_daemon(but=[old]), "the end of the rollout")
    node.shell(f"kubectl -n {NAMESPACE} rollout status ds/{RELEASE} --timeout=60s")
    delays = []
    for step, what in enumerate(("a new pod runs", "a crashed container is back", "a deleted pod is gone")):
        ours, twins = (max(times[which][step] for times in rounds) for which in range(2))
        delays.append(max(times[0][step] - times[1][step] for times in rounds))
        print(
            f"{what}: at most {ours:.1f} s, twin {twins:.1f} s, delay {delays[-1]:.1f} s, {len(rounds)} times"
        )
    assert max(delays) <= MOST_DELAY_SECONDS


@pytest.mark.skipif(
    DEBIANS_VERSION == "1.7", reason="containerd 1.7.24 does not wait for stopping containers"
)
@pytest.mark.timeout(600)
def test_deleting_the_old_daemon_ends_a_rollout_that_waits(plain):
    """The new daemon stalls no pod, nor does it after a crash."""
    node, pods = plain, PlainPods(plain.api, plain.large)
    with pods.terminating() as database:
        old = begin_upgrade(node, {})
        until(lambda: "the rollout waits" in doctor(node), "the rollout to wait", limit_seconds=200)
        node.shell(f"kubectl -n {NAMESPACE} delete pod {old} --wait=false")
        reason = f"would stall the node's containers; pod default/{database} is terminating"
        until(lambda: reason in doctor(node), "the reason", limit_seconds=120, detail=lambda: doctor(node))
        pods.probe()
        until(lambda: node.has_only_a_ready_daemon(but=[old]), "the end of the rollout", limit_seconds=150)
        ((new, status),) = node.daemons().items()
        node.large.runtime.kill(status["containerID"].removeprefix("containerd://"), signal.SIGKILL)
        until(lambda: node.daemons()[new]["restartCount"], "the daemon's restart", limit_seconds=120)
        until(lambda: reason in doctor(node), "the reason", limit_seconds=120, detail=lambda: doctor(node))
        pods.probe()
    until(lambda: "is connected" in doctor(node, "--verbose"), "the connection", limit_seconds=150)
    until(lambda: not node.pods(), "the pod's deletion", limit_seconds=150)


@pytest.mark.skipif(not DEBIANS_VERSION, reason="containerd 2.4 gets a lost update again at once")
@pytest.mark.timeout(600)
def test_an_overlap_is_ended(plain):
    """The exclusive pod arrives only while the shared container is starting.

    containerd 2.1 gets a second connection. 1.7.24 could deadlock on it, and needs the command of doctor.
    """
    node = plain
    pods, names = PlainPods(node.api, node.large), []
    until(lambda: "is connected" in doctor(node, "--verbose"), "the connection", limit_seconds=120)
    with node.large.holding(lambda: names.append(pods.create("shared"))):
        names.append(pods.create("exclusive", limits={"cpu": 2, "memory": "32Mi"}))
        exclusive = node.large.cpus(pods.container(names[1]))
    shared = pods.container(names[0])
    assert exclusive < node.large.first_cpus(shared)
    if DEBIANS_VERSION == "1.7":
        node.large.runtime.tag_image(IMAGE, "docker.io/library/busybox:1.37")
        [command] = until(
            lambda: re.findall(r"kubectl run .*", doctor(node)), "the remedy", limit_seconds=120
        )
        assert exclusive < node.large.cpus(shared)
        node.shell(command)
    until(lambda: node.large.cpus(shared) == ALL - exclusive, "the end of the overlap", limit_seconds=60)
    until(lambda: "not-applied" not in doctor(node), "the warning to end", limit_seconds=120)
    node.delete_pods()
