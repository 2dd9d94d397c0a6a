"""A cluster with the binding gate: real control plane and kubelets, stub runtimes, and the rendered chart.

The gate's replicas and the daemons are processes with the chart's service accounts. Pods that run nothing
stand in for them at the API server, since they find and authenticate each other by their pods.
"""

import contextlib
import functools
import json
import os
import re
import signal
import subprocess
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import yaml
from cluster.api import Json
from cluster.builds import built
from cluster.controlplane import ControlPlane, webhook_control_plane
from cluster.helm import CHART
from cluster.kubelet import POD_RESOURCES, Kubelet
from cluster.nodes import NodeSpec, Space, space
from cluster.trees import simulated_hardware
from harness import podresources
from harness.cri import StubRuntime
from harness.daemon import COMMAND, Daemon
from harness.hardware import NVIDIA, SOURCES, VF
from harness.kubelet import KubeletOptions, kubelet_minor
from harness.pages import get_page, samples_of
from harness.pods import Pod, StaticPodFolder, unique
from harness.process import Process
from harness.waiters import until
from life.programs import start_scripted
from numaplace.gate.decide import PROBE_POD

NUMA_NODES, CPUS_EACH, VFS_EACH = 4, 16, 8
MARKER = "numaplace.io/numa"
NAMESPACE = "numaplace"
PODS = "/api/v1/namespaces/default/pods"
LIMIT_SECONDS = 90.0


def setting(name: str, default: str) -> str:
    return os.environ.get(f"NUMAPLACE_E2E_GATE_{name}", default)


POLICY, STRATEGY = setting("POLICY", "single-numa-node"), setting("STRATEGY", "least-allocated")

_OWN_PODS = f"/api/v1/namespaces/{NAMESPACE}/pods"
_POD_ADDRESS = "192.0.2.1"
"""The stub runtime reports it for every pod. It is added to the cluster's bridge."""

_EVENTS = re.compile("SyncLoop ADD|Pod admission denied")
_MOST_NODES = 9

_VALUES = {
    "image": {"repository": "none"},
    "config": {"strategy": "least-allocated"},
    "gate": {"enabled": True, "marker": True},
}

REPLICAS = ("10.88.0.21", "10.88.0.22")


@dataclass(frozen=True, slots=True)
class WorkerOptions:
    """How a worker differs from the usual one.

    ``settings`` replace the kubelet's policies and reservations. ``hugepages`` maps a page's KiB to the pages
    of each NUMA node. With ``vendors``, scripted plugins serve the VFs and GPUs instead of the daemon, which
    has the chart's whole configuration.
    """

    kubelet: Path | None = None
    settings: Mapping[str, object] | None = None
    hugepages: Mapping[int, int] = field(default_factory=dict)
    vendors: bool = False


def denial_of(pod: Json) -> str:
    messages = (one.get("message", "") for one in pod["status"].get("conditions", ()))
    return next((one for one in messages if "numaplace gate: " in one), "")


def _run(*command: object, text: str = "") -> str:
    done = subprocess.run(list(map(str, command)), input=text, capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{command}: {done.stderr}"
    return done.stdout


class Worker:
    """A node with the static CPU and memory managers, and its daemon.

    ``vendors`` has each resource's scripted plugin, unless the daemon serves the devices.
    """

    def __init__(
        self,
        where: Space,
        kubelet: Kubelet,
        daemon: Daemon,
        runtime: StubRuntime,
        vendors: Mapping[str, Process],
    ) -> None:
        self.name = where.spec.name
        self.numa_count = where.spec.numa_nodes
        self.kubelet = kubelet
        self.daemon = daemon
        self.runtime = runtime
        self.vendors = vendors
        self._where = where
        self._cpus_each = where.spec.cpus_each
        self._log_bytes, self._log_lines = 0, list[str]()
        self._numa_of = simulated_hardware(where.folder / "host").node_of

    @property
    def static_pods(self) -> StaticPodFolder:
        return StaticPodFolder(self._where.folder / "manifests")

    def containers(self) -> dict[str, dict[str, podresources.Held]]:
        """Return the resources of each test pod's app containers and sidecars."""
        listed = podresources.list_pods(self._where.outside(POD_RESOURCES))
        return {pod: boxes for pod, boxes in listed.items() if not pod.startswith("daemon-")}

    def held(self) -> dict[str, podresources.Held]:
        """Return the resources of each test pod's container ``main``."""
        return {pod: boxes["main"] for pod, boxes in self.containers().items()}

    def numa_nodes(self) -> dict[str, list[int]]:
        """Return the NUMA nodes of each pod's container ``main``."""
        return {pod: self.numa_nodes_of(held) for pod, held in self.held().items()}

    def numa_nodes_of(self, *containers: podresources.Held) -> list[int]:
        """Return the NUMA nodes of these containers' CPUs, memory, hugepages and devices together."""
        found: set[int] = set()
        for held in containers:
            found |= {cpu // self._cpus_each for cpu in held.cpus}.union(*held.memory.values())
            found |= {self._numa_of[one] for name in (VF, NVIDIA) for one in held.devices.get(name, ())}
        return sorted(found)

    def free(self) -> list[tuple[int, int]]:
        """Return the free CPUs and VFs of each NUMA node. CPU 0 is reserved."""
        held = self.held().values()
        cpus = Counter(cpu // self._cpus_each for one in held for cpu in one.cpus) + Counter([0])
        vfs = Counter(self._numa_of[vf] for one in held for vf in one.devices.get(VF, ()))
        return [(self._cpus_each - cpus[n], VFS_EACH - vfs[n]) for n in range(self.numa_count)]

    def shown_devices(self):
        """Return the NUMA nodes of each healthy device, by resource, as the kubelet has them now."""
        return podresources.shown_devices(self._where.outside(POD_RESOURCES))

    def has_true_topology(self) -> bool:
        """Return whether the kubelet has each VF with its NUMA node, and each marker without one."""
        shown = self.shown_devices()
        vfs, markers = shown.get(VF, {}), shown.get(MARKER, {})
        true = sum(nodes == {self._numa_of[vf]} for vf, nodes in vfs.items())
        return true == self.numa_count * VFS_EACH and bool(markers) and not any(markers.values())

    def metric(self, name: str) -> Counter[str]:
        """Return the daemon's samples by their label values."""
        samples = samples_of(self.daemon.metrics(), f"numaplace_{name}")
        return +Counter({" ".join(labels.values()).strip(): int(value) for labels, value in samples})

    def reload(self, **changes: object) -> None:
        before = self.metric("reloads_total")["accepted"]
        self.daemon.configure(yaml.safe_load(self.daemon.config_file.read_text()) | changes)
        self.daemon.reload()
        until(
            lambda: self.metric("reloads_total")["accepted"] > before, "the reload", detail=self.daemon.tail
        )

    def arrivals(self, pods: Container[str]) -> list[str]:
        """Return those of the pods that the kubelet has received, in that order."""
        batches = self._logged('"SyncLoop ADD" source="api"')
        return [name for one in batches for name in re.findall(r'default/([^",\s]+)', one) if name in pods]

    def rejections(self) -> list[str]:
        """Return the kubelet's log lines about rejected pods, which a controller may have deleted since."""
        return self._logged('"Pod admission denied"')

    def _logged(self, event: str) -> list[str]:
        self._log_lines += (line for line in self._new_log_lines() if _EVENTS.search(line))
        return [line for line in self._log_lines if event in line]

    def _new_log_lines(self) -> list[str]:
        with (self._where.folder / "kubelet/kubelet.log").open("rb") as log:
            log.seek(self._log_bytes)
            text = b"".join(log.read().rpartition(b"\n")[:2])
        self._log_bytes += len(text)
        return text.decode(errors="replace").splitlines()


class GatedCluster:
    """Each NUMA node of the ``workers`` has 8 cores of 2 CPUs, 8 GiB, 8 VFs and 4 GPUs."""

    def __init__(self, plane: ControlPlane, stack: contextlib.ExitStack, values: Json = _VALUES) -> None:
        self._stack = stack
        self.values = values
        self.plane = plane
        self.api = plane.api
        self.workers: list[Worker] = []
        self.replicas: list[Process] = []
        self.chart: list[Json] = []

    def kubectl(self, *arguments: str, text: str = "") -> str:
        return _run(built("kubectl"), "--kubeconfig", self.plane.kubeconfig("admin"), *arguments, text=text)

    def add_worker(
        self,
        numa_nodes: int = NUMA_NODES,
        *,
        cpus_each: int = CPUS_EACH,
        options: WorkerOptions | None = None,
    ) -> Worker:
        number, options = len(self.workers) + 1, options or WorkerOptions()
        spec = NodeSpec(f"n{number}", number, numa_nodes, cpus_each, options.kubelet or built("kubelet"))
        where = self._stack.enter_context(space(spec, self.plane.folder.parent))
        worker = _worker(self._stack, self, where, options)
        self.workers.append(worker)
        if self.replicas:
            self.wait_for_devices()
            self.wait_for_gate()
        return worker

    def wait_for_devices(self) -> None:
        def registered() -> bool:
            nodes = [one["status"]["allocatable"] for one in self.api.items("/api/v1/nodes")]
            served = sum(all(one.get(name, "0") != "0" for name in (VF, NVIDIA, MARKER)) for one in nodes)
            return served == len(self.workers)

        self.wait(registered, "the nodes to have their devices", detail=self.workers[-1].daemon.tail)

    def install(self, **gate: object) -> None:
        """Apply the chart without its workloads, with ``values`` and these of the gate."""
        values = self.values | {"gate": self.values.get("gate", {}) | gate}
        helm = (built("helm"), "template", "numaplace", CHART, "--namespace", NAMESPACE, "--values", "-")
        self.chart = [one for one in yaml.safe_load_all(_run(*helm, text=json.dumps(values))) if one]
        objects = [one for one in self.chart if one["kind"] not in ("DaemonSet", "Deployment")]
        self.kubectl("apply", "--filename", "-", text=yaml.safe_dump_all(objects))

    def rendered(self, kind: str) -> Json:
        return next(one for one in self.chart if one["kind"] == kind)

    def daemon_configuration(self) -> Json:
        (text,) = self.rendered("ConfigMap")["data"].values()
        return yaml.safe_load(text)

    def kubeconfig(self, workload: str) -> str:
        """Return a kubeconfig file for the service account of the chart's DaemonSet or Deployment."""
        account = self.rendered(workload)["spec"]["template"]["spec"]["serviceAccountName"]
        config = yaml.safe_load(self.plane.kubeconfig("admin").read_text())
        config["users"][0]["user"]["token"] = self._token(account)
        self.plane.kubeconfig(account).write_text(yaml.safe_dump(config))
        return str(self.plane.kubeconfig(account))

    def _token(self, account: str, *audiences: str) -> str:
        path = f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts/{account}/token"
        request = {"spec": {"expirationSeconds": 86400, "audiences": audiences}}
        return self.api.create(path, request)["status"]["token"]

    def stand_in(
        self,
        workload: str,
        name: str,
        *,
        ports: Sequence[Json] = (),
        args: Sequence[str] = (),
        **spec: object,
    ) -> None:
        template, pod = self.rendered(workload)["spec"]["template"], Pod.of(name, {}).manifest()
        pod["metadata"] = {"name": name, "labels": template["metadata"]["labels"]}
        pod["spec"] |= {
            "hostNetwork": False,
            "serviceAccountName": template["spec"]["serviceAccountName"],
            **spec,
        }
        pod["spec"]["containers"][0] |= {"ports": list(ports), "args": list(args)}
        self.api.create(_OWN_PODS, pod)

    def stand_in_for_daemon(self, daemon: Daemon, name: str, *, node: str) -> None:
        """Create the pod that tells the gate a daemon's port, and the kubectl plugin its configuration."""
        ports, args = [{"name": "http", "containerPort": daemon.port}], ["--config", str(daemon.config_file)]
        self.stand_in("DaemonSet", name, ports=ports, args=args, nodeName=node)

    def start_gate(self, **values: object) -> None:
        """Start both replicas anew, and wait until the API server reaches them and they reach the daemons."""
        self.stop_gate()
        self.install(**values)
        self.replicas = [self.start_replica(number) for number in range(len(REPLICAS))]
        self.wait_for_gate()

    def start_replica(self, number: int, *flags: str) -> Process:
        spec = self.rendered("Deployment")["spec"]["template"]["spec"]
        arguments = [*spec["containers"][0]["args"], *flags]
        if spec.get("hostNetwork"):
            audience = spec["volumes"][0]["projected"]["sources"][0]["serviceAccountToken"]["audience"]
            file = self.plane.folder / f"gate{number}.token"
            file.write_text(self._token(spec["serviceAccountName"], audience))
            arguments.append(f"--token-file={file}")
        listen = (f"--listen={REPLICAS[number]}:10250", f"--metrics-listen={REPLICAS[number]}:9402")
        env = {**os.environ, "KUBECONFIG": self._gate_kubeconfig}
        return Process([str(COMMAND), *arguments, *listen], self.plane.folder / f"gate{number}.log", env=env)

    @functools.cached_property
    def _gate_kubeconfig(self) -> str:
        return self.kubeconfig("Deployment")

    def wait_for_gate(self) -> None:
        pods = self.api.items(f"/api/v1/namespaces/{NAMESPACE}/pods")
        count = len(REPLICAS) * sum(one["metadata"]["name"].startswith("daemon-") for one in pods)
        self.wait(lambda: self.metric("daemons").total() == count, "the gate to find the daemons")
        for address in REPLICAS:
            url = f"http://{address}:9402/readyz"
            self.wait(lambda url=url: get_page(url, limit_seconds=5)[0] == 200, "the gate to be ready")
        self.wait(lambda: "numaplace gate: ok" in self.probe(), "the probe", detail=self.probe)
        self.wait(lambda: not self.metric("failing_daemons").total(), "the daemons to accept the gate")

    def probe(self) -> str:
        """Return the response to doctor's dry-run binding."""
        binding = {"metadata": {"name": PROBE_POD}, "target": {"name": "n1"}}
        command = [built("kubectl"), "--kubeconfig", self.plane.kubeconfig("admin"), "create", "--filename=-"]
        command += ["--raw", f"{PODS}/{PROBE_POD}/binding?dryRun=All"]
        done = subprocess.run(command, input=json.dumps(binding), capture_output=True, text=True, check=False)
        return done.stderr

    def stop_gate(self) -> None:
        while self.replicas:
            self.replicas.pop().kill()

    @contextlib.contextmanager
    def frozen_gate(self) -> Iterator[None]:
        for one in self.replicas:
            one.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for one in self.replicas:
                one.signal(signal.SIGCONT)

    @contextlib.contextmanager
    def without_webhook(self) -> Iterator[None]:
        def match(operation: str) -> None:
            patch = [{"op": "replace", "path": "/webhooks/0/rules/0/operations", "value": [operation]}]
            name = self.rendered("ValidatingWebhookConfiguration")["metadata"]["name"]
            self.kubectl(
                "patch", "validatingwebhookconfiguration", name, "--type=json", "-p", json.dumps(patch)
            )

        match("DELETE")
        try:
            yield
        finally:
            match("CREATE")

    @contextlib.contextmanager
    def dropping(self, *match: str) -> Iterator[None]:
        """Drop the TCP packets of an iptables match, in the cluster's own network namespace."""
        rule = ("INPUT", "--protocol", "tcp", *match, "--jump", "DROP")
        _run("iptables", "--insert", *rule)
        try:
            yield
        finally:
            _run("iptables", "--delete", *rule)

    @property
    def plugin_env(self) -> dict[str, str]:
        """The environment in which the kubectl plugin reaches the daemons."""
        return os.environ | {
            "KUBECTL": str(Path(__file__).with_name("kubectl_exec_here.sh")),
            "REAL_KUBECTL": str(built("kubectl")),
            "DAEMON_PATH": str(COMMAND.parent),
            "KUBECONFIG": str(self.plane.kubeconfig("admin")),
        }

    def plugin(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run ``kubectl numaplace``."""
        command = [str(CHART.parents[1] / "kubectl-plugin/kubectl-numaplace"), "--container=main", *arguments]
        return subprocess.run(command, env=self.plugin_env, capture_output=True, text=True, check=False)

    def doctor(self) -> str:
        """Return the findings of ``kubectl numaplace doctor`` as JSON, whose lines are not wrapped."""
        done = self.plugin("doctor", "n1", "-o", "json")
        return done.stdout + done.stderr

    def metric(self, name: str) -> Counter[str]:
        """Return the sum of the replicas by label value."""
        found: Counter[str] = Counter()
        for address in REPLICAS:
            page = get_page(f"http://{address}:9402/metrics", limit_seconds=5)[1]
            for labels, value in samples_of(page, f"numaplace_gate_{name}"):
                found["".join(labels.values())] += int(value)
        return +found

    def wait(self, condition, what: str, **more):
        return until(condition, what, limit_seconds=LIMIT_SECONDS, every_seconds=0.25, **more)

    def create(self, name: str, limits: Mapping[str, str | int], *, node: str = "") -> None:
        pod = Pod.of(name, limits).manifest()
        pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": node} if node else {}
        self.api.create(PODS, pod)

    def burst(self, pods: Mapping[str, Mapping[str, str | int]], *, node: str = "") -> None:
        with ThreadPoolExecutor(min(len(pods), 16)) as pool:
            list(pool.map(lambda one: self.create(*one, node=node), pods.items()))

    def deploy(self, name: str, limits: Mapping[str, str | int], *, replicas: int, **spec: object) -> None:
        labels = {"app": name}
        template = {"metadata": {"labels": labels}, "spec": Pod.of(name, limits).manifest()["spec"] | spec}
        body = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
        self.api.create(
            "/apis/apps/v1/namespaces/default/deployments", {"metadata": {"name": name}, "spec": body}
        )

    def bound_claim(self) -> str:
        """Create a claim with its volume; return the name. No container mounts it in a stub runtime."""
        name = unique("data")
        size, metadata = {"storage": "1Gi"}, {"name": name}
        shared = {"accessModes": ["ReadWriteMany"], "storageClassName": ""}
        volume = shared | {"capacity": size, "hostPath": {"path": "/nonexistent"}}
        claim = shared | {"volumeName": name, "resources": {"requests": size}}
        for path, storage, phase in (
            ("/api/v1/persistentvolumes", volume, "Available"),
            ("/api/v1/namespaces/default/persistentvolumeclaims", claim, "Bound"),
        ):
            self.api.create(path, {"metadata": metadata, "spec": storage})
            self.wait(
                lambda at=f"{path}/{name}", is_=phase: self.api.get(at)["status"]["phase"] == is_, phase
            )
        return name

    def stateful_set(
        self, name: str, spec: Json, *, replicas: int, labels: Mapping[str, str], claim: str
    ) -> None:
        volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
        template = {"metadata": {"labels": labels}, "spec": spec | {"volumes": volumes}}
        body = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
        self.api.create(
            "/apis/apps/v1/namespaces/default/statefulsets",
            {"metadata": {"name": name}, "spec": body | {"podManagementPolicy": "Parallel"}},
        )

    def pods(self) -> dict[str, Json]:
        return {one["metadata"]["name"]: one for one in self.api.items(PODS)}

    def phases(self) -> Counter[str]:
        return Counter(one["status"]["phase"] for one in self.pods().values())

    def wait_running(self, count: int) -> None:
        def running() -> bool:
            phases = self.phases()
            assert not phases["Failed"], [one["status"].get("message") for one in self.pods().values()]
            return phases["Running"] == count

        self.wait(running, f"{count} pods to run", detail=self.phases)

    def clear(self) -> None:
        for kind in ("deployments", "replicasets", "statefulsets"):
            self.api.delete(f"/apis/apps/v1/namespaces/default/{kind}")
        self.api.delete("/apis/batch/v1/namespaces/default/jobs?propagationPolicy=Background")

        def gone() -> bool:
            self.api.delete(PODS, grace_seconds=0)
            return not self.pods() and not any(one.held() for one in self.workers)

        self.wait(gone, "all pods to be gone")


@contextlib.contextmanager
def gated_cluster(
    scratch: Path, *, values: Json = _VALUES, workers: Sequence[Mapping[str, object]] = ()
) -> Iterator[GatedCluster]:
    """Run the cluster until the block ends. The gate is not started yet.

    ``values`` are the chart's. ``workers`` are arguments of ``add_worker``, instead of the usual workers.
    """
    names = [f"n{number}" for number in range(1, _MOST_NODES + 1)]
    add_addresses()
    with contextlib.ExitStack() as stack:
        plane = stack.enter_context(webhook_control_plane(scratch, names))
        cluster = GatedCluster(plane, stack, values)
        stack.callback(cluster.stop_gate)
        plane.api.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        cluster.install()
        _announce_gate(cluster)
        for arguments in workers or [{}] * int(setting("NODES", "2")):
            cluster.add_worker(**arguments)
        cluster.wait_for_devices()
        yield cluster


def node_kubeconfig(cluster: GatedCluster, node: str) -> str:
    """Return a kubeconfig file with the token that the kubelet would give to the daemon's pod."""
    account = cluster.rendered("DaemonSet")["spec"]["template"]["spec"]["serviceAccountName"]
    bound = {"apiVersion": "v1", "kind": "Pod", "name": f"daemon-{node}"}
    path = f"/api/v1/namespaces/{NAMESPACE}/serviceaccounts/{account}/token"
    config = yaml.safe_load(cluster.plane.kubeconfig("admin").read_text())
    granted = cluster.api.create(path, {"spec": {"expirationSeconds": 86400, "boundObjectRef": bound}})
    config["users"][0]["user"]["token"] = granted["status"]["token"]
    file = cluster.plane.kubeconfig(f"daemon-{node}")
    file.write_text(yaml.safe_dump(config))
    return str(file)


def add_addresses() -> None:
    for address in (_POD_ADDRESS, *REPLICAS):
        _run("ip", "address", "replace", f"{address}/32", "dev", "nodes")


def _announce_gate(cluster: GatedCluster) -> None:
    cluster.stand_in("Deployment", "gate", schedulerName="none")
    cluster.api.patch(f"{_OWN_PODS}/gate/status", {"status": {"phase": "Running", "podIP": _POD_ADDRESS}})
    service = cluster.rendered("ValidatingWebhookConfiguration")["webhooks"][0]["clientConfig"]["service"]
    cluster.api.create(
        f"/apis/discovery.k8s.io/v1/namespaces/{NAMESPACE}/endpointslices",
        {
            "metadata": {"name": "replicas", "labels": {"kubernetes.io/service-name": service["name"]}},
            "addressType": "IPv4",
            "ports": [{"name": "webhook", "port": 10250}],
            "endpoints": [{"addresses": [one], "conditions": {"ready": True}} for one in REPLICAS],
        },
    )


def _pair_threads(host: Path) -> None:
    """Make each two CPUs the threads of one core."""
    for topology in (host / "sys/devices/system").glob("**/cpu*/topology"):
        first = int(topology.parent.name.removeprefix("cpu")) // 2 * 2
        (topology / "core_id").write_text(f"{first}\n")
        (topology / "thread_siblings_list").write_text(f"{first},{first + 1}\n")


def _reserve_hugepages(host: Path, pages_by_kib: Mapping[int, int]) -> None:
    numa_nodes = list((host / "sys/devices/system/node").glob("node[0-9]*"))
    for kib, pages in pages_by_kib.items():
        counts = dict.fromkeys(numa_nodes, pages) | {host / "sys/kernel/mm": pages * len(numa_nodes)}
        for parent, count in counts.items():
            pool = parent / f"hugepages/hugepages-{kib}kB"
            pool.mkdir(exist_ok=True)
            (pool / "nr_hugepages").write_text(f"{count}\n")


def _start_vendors(stack: contextlib.ExitStack, where: Space, directory: Path) -> dict[str, Process]:
    devices, started = simulated_hardware(where.folder / "host").devices, {}
    for vendor, resource in (("sriov", VF), ("nvidia", NVIDIA)):
        served = {resource: devices[resource]}
        started[resource] = start_scripted(
            vendor, served, directory=directory, folder=where.folder / "kubelet"
        )
        stack.callback(started[resource].kill)
    return started


def _worker(
    stack: contextlib.ExitStack, cluster: GatedCluster, where: Space, options: WorkerOptions
) -> Worker:
    name, host = where.spec.name, where.folder / "host"
    _pair_threads(host)
    _reserve_hugepages(host, options.hugepages)
    runtime = StubRuntime(where.folder / "cri.sock")
    stack.callback(runtime.stop)
    extra: dict[str, object] = {"maxPods": 250}
    if kubelet_minor(where.spec.kubelet) in (33, 34):
        # Their resize panics without pod cgroups (doPodResizeAction). Later, the feature is locked.
        extra["featureGates"] = {"InPlacePodVerticalScaling": False}
    usual = KubeletOptions(POLICY, static_cpu_manager=True, static_memory_manager=True).configuration()
    settings = {**(options.settings or usual), **extra}
    kubelet = Kubelet(where, plane=cluster.plane, runtime_socket=runtime.socket, settings=settings)
    stack.callback(kubelet.kill)
    kubelet.start()
    vendors = {}
    if options.vendors:
        vendors = _start_vendors(stack, where, Path(kubelet.paths["devicePluginDirectory"]))
        configuration = cluster.daemon_configuration()
    else:
        configuration = {
            "strategy": STRATEGY,
            "variables": True,
            "gate": cluster.daemon_configuration()["gate"],
            "resources": [{"name": name, **SOURCES[name]} for name in (VF, NVIDIA)],
            "cluster": {"enabled": True},
        }
    configuration["kubelet"] = kubelet.paths
    configuration["host"] = {f"{tree}fs": str(host / tree) for tree in ("sys", "proc", "dev")}
    configuration["host"]["deviceInfoDirectory"] = str(host / "devinfo")
    env = {"KUBECONFIG": cluster.kubeconfig("DaemonSet"), "NODE_NAME": name}
    daemon = Daemon(where.folder / "daemon", configuration, env=env, host="")
    cluster.stand_in_for_daemon(daemon, f"daemon-{name}", node=name)
    if options.vendors:
        # The chart's policy lets only this token write the node's fit labels.
        daemon.env["KUBECONFIG"] = node_kubeconfig(cluster, name)
    stack.callback(daemon.kill)
    daemon.start()
    return Worker(where, kubelet, daemon, runtime, vendors)
