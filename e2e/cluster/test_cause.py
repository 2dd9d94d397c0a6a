"""Rejections by real kubelets: each gets an Event with its cause, and each advised change is made and helps.

The daemons only observe, and the devices are another plugin's. ``NUMAPLACE_E2E_REJECTIONS=200`` is the long
run; from 20 on, all four combinations of strict policy and scope get a node.
"""

import contextlib
import itertools
import json
import os
import random
import re
import subprocess
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest
from cluster.api import Json
from cluster.builds import built
from cluster.controlplane import ControlPlane, control_plane
from cluster.helm import CHART
from cluster.kubelet import DEVICE_PLUGINS, POD_RESOURCES, Kubelet
from cluster.nodes import NodeSpec, space
from harness import podresources
from harness.cri import StubRuntime
from harness.daemon import COMMAND, Daemon
from harness.kubelet import KubeletOptions
from harness.pages import samples_of
from harness.plugin import SmallPlugin
from harness.pods import Container, Pod
from harness.rejections import Rejected
from harness.waiters import until
from kubectl_plugin.api_objects import daemon

REJECTIONS = int(os.environ.get("NUMAPLACE_E2E_REJECTIONS", "6"))
SETTINGS = [
    ("single-numa-node", "container"),
    ("restricted", "pod"),
    ("single-numa-node", "pod"),
    ("restricted", "container"),
][: 4 if REJECTIONS >= 20 else 2]
NUMA_NODES, CPUS_EACH, MOST_RUNNING = 3, 8, 5
DEVICES_EACH = {"vendor.example/gpu": 3, "vendor.example/nic": 4}
PODS, EVENTS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/events"
REASONS = ("TopologyAffinityError", "UnexpectedAdmissionError")

pytestmark = pytest.mark.timeout(300 + 10 * REJECTIONS)


def _wait(condition, what: str):
    return until(condition, what, limit_seconds=180, every_seconds=0.2)


class Worker:
    """A node with the static CPU and memory managers, a vendor's plugins and an observing daemon."""

    def __init__(self, stack: contextlib.ExitStack, plane: ControlPlane, number: int) -> None:
        self.name, self.api, self.running = f"n{number}", plane.api, list[str]()
        self._numbers = itertools.count()
        spec = NodeSpec(self.name, number, NUMA_NODES, CPUS_EACH, built("kubelet"))
        self._where = where = stack.enter_context(space(spec, built("scratch")))
        runtime = StubRuntime(where.folder / "cri.sock")
        stack.callback(runtime.stop)
        options = KubeletOptions(*SETTINGS[number - 1], static_cpu_manager=True, static_memory_manager=True)
        self._kubelet = Kubelet(
            where, plane=plane, runtime_socket=runtime.socket, settings=options.configuration()
        )
        stack.callback(self._kubelet.kill)
        self._plugins = [
            SmallPlugin(
                where.outside(DEVICE_PLUGINS),
                resource,
                {f"{numa}-{index}": (numa,) for numa in range(NUMA_NODES) for index in range(count)},
            )
            for resource, count in DEVICES_EACH.items()
        ]
        for plugin in self._plugins:
            stack.callback(plugin.stop)
        configuration = {
            "kubelet": self._kubelet.paths,
            "host": {f"{tree}fs": str(where.folder / "host" / tree) for tree in ("sys", "proc", "dev")},
            "cluster": {"enabled": True},
        }
        env = {"KUBECONFIG": str(plane.kubeconfig("admin")), "NODE_NAME": self.name}
        self.daemon = Daemon(where.folder / "daemon", configuration, env=env)
        stack.callback(self.daemon.kill)

    def start(self) -> None:
        self._kubelet.start()
        for plugin in self._plugins:
            plugin.register()
        self.daemon.start()
        node = f"/api/v1/nodes/{self.name}"
        _wait(lambda: self.api.get(node)["status"]["allocatable"].keys() >= DEVICES_EACH.keys(), "devices")
        _wait(lambda: self.metric("cluster_watch_connected").total(), "the daemon to watch pods")

    def metric(self, name: str) -> Counter[str]:
        found = Counter[str]()
        for labels, value in samples_of(self.daemon.metrics(), f"numaplace_{name}"):
            found[labels.get("result", "")] += int(value)
        return +found

    def create(self, pod: Pod) -> tuple[str, str]:
        """Return the new pod's name, and the kubelet's reason if it rejects the pod."""
        manifest = replace(pod, name=f"{self.name}-{next(self._numbers)}").manifest()
        manifest["spec"]["nodeName"] = self.name
        name = self.api.create(PODS, manifest)["metadata"]["name"]

        def decided() -> Json | None:
            status = self.api.get(f"{PODS}/{name}")["status"]
            return status if status["phase"] == "Failed" or status.get("containerStatuses") else None

        rejected = Rejected.of(_wait(decided, f"the admission of {name}"))
        reason = rejected.reason if rejected else ""
        if not reason:
            self.running.append(name)
        return name, reason

    def delete(self, *names: str) -> None:
        for name in names:
            self.api.delete(f"{PODS}/{name}", grace_seconds=0)
        self.running = [name for name in self.running if name not in names]
        socket = self._where.outside(POD_RESOURCES)
        _wait(lambda: podresources.list_pods(socket).keys().isdisjoint(names), f"{names} to be gone")

    def event(self, name: str) -> Json:
        path = f"{EVENTS}?fieldSelector=reason=NUMARejected,involvedObject.name={name}"
        (event,) = _wait(lambda: self.api.items(path), f"the Event of {name}")
        return event


@pytest.fixture(scope="module")
def cluster() -> Iterator[tuple[ControlPlane, list[Worker]]]:
    numbers = range(1, len(SETTINGS) + 1)
    with contextlib.ExitStack() as stack:
        folder, names = built("scratch") / "plane", [f"n{number}" for number in numbers]
        plane = stack.enter_context(control_plane(built("controlplane"), built("etcd"), folder, nodes=names))
        workers = [Worker(stack, plane, number) for number in numbers]
        # A process ends with the thread that started it, so the pool stays.
        list(stack.enter_context(ThreadPoolExecutor()).map(Worker.start, workers))
        yield plane, workers


def _generated(chance: random.Random) -> Pod:
    """Return a pod. Only the last container's devices may span NUMA nodes: a plugin chooses the split."""

    def limits(*, last: bool) -> dict[str, str | int]:
        wide = last and chance.random() < 0.3
        found: dict[str, str | int] = {
            "cpu": chance.randint(1, 12 if wide else 5) if chance.random() < 0.9 else "500m",
            "memory": f"{chance.choice([1, 2, 5, 9] if wide else [1, 1, 2, 4])}Gi",
        }
        for resource, count in DEVICES_EACH.items():
            if chance.random() < 0.5:
                found[resource] = chance.randint(1, count + 2 if wide else count - 1)
        return found

    count, kind = chance.choice([1, 1, 2, 3]), chance.choice(["", "", "", "", "init", "sidecar"])
    first = Container(kind, limits(last=False), ends=kind == "init", sidecar=kind == "sidecar")
    containers = tuple(Container(f"c{index}", limits(last=index == count - 1)) for index in range(count))
    return Pod("", containers, (first,) if kind else ())


def _resized(pod: Pod, advice: str) -> Pod:
    changes = re.findall(r"(\S+): (\S+) for container (\w+)", advice)

    def changed(container: Container) -> Container:
        amounts = {resource: amount for resource, amount, name in changes if name == container.name}
        return replace(container, limits={**container.limits, **amounts})

    return Pod("", tuple(map(changed, pod.containers)), tuple(map(changed, pod.init_containers)))


def _exercise(worker: Worker) -> Counter[str]:
    chance, seen = random.Random(worker.name), Counter[str]()
    while seen["rejections"] < REJECTIONS // len(SETTINGS):
        pod = _generated(chance)
        name, reason = worker.create(pod)
        if reason in REASONS:
            event = worker.event(name)
            text = event["message"]
            assert (event["type"], text.partition(": for ")[0]) == ("Warning", reason), (pod, text)
            seen.update(["rejections", reason])
            if advice := re.search(r"It would be admitted with (.*?)\.( |$)", text):
                resized, reason = worker.create(_resized(pod, advice[1]))
                assert not reason, (pod, text, reason)
                worker.delete(resized)
                seen["admitted after a resize"] += 1
            if evict := re.search(r"It would be admitted without (.*?)\.( |$)", text):
                worker.delete(*re.findall(r"default/([\w-]+)", evict[1]))
                name, reason = worker.create(pod)
                assert not reason, (pod, text, reason)
                seen["admitted after evictions"] += 1
            seen["without advice"] += not (advice or evict)
        # PodResources does not show what an init container keeps.
        if not reason and any(container.ends for container in pod.init_containers):
            worker.delete(name)
        if len(worker.running) > MOST_RUNNING:
            worker.delete(chance.choice(worker.running))
    return seen


def test_each_rejection_gets_a_cause_and_the_advice_helps(cluster) -> None:
    _, workers = cluster
    with ThreadPoolExecutor() as pool:
        results = list(pool.map(_exercise, workers))
    for worker, settings, seen in zip(workers, SETTINGS, results, strict=True):
        print(f"\n{', '.join(settings)}: {dict(seen)}", end="")
        assert worker.metric("rejections_total") == {"explained": seen["rejections"]}
    total = sum(results, Counter())
    print(f"\nin all: {dict(total)}")
    assert total["admitted after a resize"] + total["admitted after evictions"] >= total["rejections"] / 2


def test_kubectl_explains_a_rejected_pod_and_says_when_the_node_has_changed(cluster, tmp_path: Path) -> None:
    plane, (worker, *_) = cluster
    # The daemon is a process here, so this kubectl answers for its pod.
    pods = tmp_path / "pods.json"
    pods.write_text(json.dumps({"items": [daemon("n1", args=["--config", str(worker.daemon.config_file)])]}))
    kubectl = tmp_path / "kubectl"
    kubectl.write_text(f"""#!/bin/sh
case "$*" in
*labelSelector=*) cat {pods} ;;
exec*) while [ "$1" != numaplace ] || [ "$2" != explain ]; do shift; done; shift
    NODE_NAME=n1 exec {COMMAND} "$@" ;;
*) exec {built("kubectl")} "$@" ;;
esac
""")
    kubectl.chmod(0o755)

    def explain(name: str) -> str:
        command = [str(CHART.parents[1] / "kubectl-plugin/kubectl-numaplace"), "explain", name]
        env = {
            "PATH": os.environ["PATH"],
            "TMPDIR": str(kubectl.parent),  # The rest of the machine is read-only.
            "KUBECTL": str(kubectl),
            "KUBECONFIG": str(plane.kubeconfig("admin")),
        }
        done = subprocess.run(command, env=env, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
        return done.stdout

    worker.delete(*worker.running)
    holder, _ = worker.create(Pod.of("", {"vendor.example/gpu": 1}))
    name, _ = worker.create(Pod.of("", {"vendor.example/gpu": 4}))
    worker.event(name)
    said = explain(name)
    assert "It would be admitted with vendor.example/gpu: 3 for container main." in said
    assert "changed" not in said
    worker.delete(holder)
    # Another rejection makes the daemon list the pods at once.
    worker.event(worker.create(Pod.of("", {"vendor.example/gpu": 4}))[0])
    assert "The node has changed since the rejection." in explain(name)


def test_a_developer_gets_the_cause_from_the_event(cluster) -> None:
    plane, (worker, *_) = cluster
    env = {
        "PATH": os.environ["PATH"],
        "KUBECTL": str(built("kubectl")),
        "KUBECONFIG": str(plane.kubeconfig("admin")),
    }

    def run(*command: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(command, env=env, capture_output=True, text=True, check=True)

    run(env["KUBECTL"], "create", "role", "developer", "--verb=get,list", "--resource=pods,events")
    run(env["KUBECTL"], "create", "rolebinding", "developer", "--role=developer", "--user=developer")
    worker.delete(*worker.running)
    worker.create(Pod.of("", {"vendor.example/gpu": 1}))
    name, _ = worker.create(Pod.of("", {"vendor.example/gpu": 4}))
    worker.event(name)
    done = run(str(CHART.parents[1] / "kubectl-plugin/kubectl-numaplace"), "explain", name, "--as=developer")
    assert done.stderr == ""
    assert done.stdout.startswith(f"Pod {name}: Failed TopologyAffinityError\n\nNUMARejected: ")
    assert "It would be admitted with vendor.example/gpu: 3 for container main." in done.stdout
