"""Claimed devices with the real scheduler, claim controller and kubelet, and the chart's default RBAC.

The DRA drivers are mocks. The stub runtime passes each new container to the fake NRI runtime. NUMA node 0 has
CPUs 0-15 and ``gpu-0`` to ``gpu-3``. NUMA node 1's GPUs are listed first, because ties go to NUMA node 0.
"""

import asyncio
import contextlib
import json
import os
import re
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml
from cluster.api import Json
from cluster.builds import built
from cluster.controlplane import control_plane
from cluster.dra_driver import DRA, DraDriver
from cluster.gated import NAMESPACE, PODS, GatedCluster
from cluster.helm import CHART
from cluster.kubelet import POD_RESOURCES, Kubelet
from cluster.nodes import NodeSpec, Space, space
from cluster.trees import simulated_hardware
from doubles.runtime import FakeRuntime
from harness import podresources
from harness.cri import StubRuntime
from harness.daemon import Daemon, run_command
from harness.hardware import NVIDIA, SOURCES, VF
from harness.pods import Container, Pod
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri import values as nri

GPUS, NICS = "gpu.example.com", "dra.net"
CLAIMS = f"{DRA}/namespaces/default/resourceclaims"
CPUS = {0: frozenset(range(16)), 1: frozenset(range(16, 32))}
GUARANTEED = {"cpu": 2, "memory": "64Mi"}


class Nri:
    """The fake NRI runtime, on an event loop in a thread."""

    def __init__(self, stack: contextlib.ExitStack, socket: Path) -> None:
        self.runtime, self._loop = FakeRuntime(socket), asyncio.new_event_loop()
        thread = threading.Thread(target=self._loop.run_forever)
        thread.start()
        stack.callback(self._loop.close)
        stack.callback(thread.join)
        stack.callback(self._loop.call_soon_threadsafe, self._loop.stop)
        listening = contextlib.AsyncExitStack()
        self.run(listening.enter_async_context(self.runtime.running()))
        stack.callback(lambda: self.run(listening.aclose()))

    def run(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(60)

    def create(self, container_id: str, request) -> None:
        meta, limits = request.sandbox_config.metadata, request.config.linux.resources
        sandbox = nri.Pod(request.pod_sandbox_id, meta.namespace, meta.name, meta.uid, {}, "/kubepods/x")
        self.runtime.pods[sandbox.id] = sandbox
        resources = nri.Resources(
            limits.cpu_shares, limits.cpu_quota, limits.cpu_period, limits.memory_limit_in_bytes
        )
        container = nri.Container(container_id, sandbox.id, request.config.metadata.name, resources=resources)
        self.run(self.runtime.create_container(container))

    def cpus(self, pod: str, name: str = "main") -> frozenset[int]:
        [found] = [
            container
            for container in self.runtime.containers.values()
            if (self.runtime.pods[container.pod_id].name, container.name) == (pod, name)
        ]
        return parse_cpulist(found.resources.cpus)


class DraCluster(GatedCluster):
    """One node without the gate. numaplace serves its VFs, and DRA its GPUs and one NIC."""

    def start(self, stack: contextlib.ExitStack, where: Space) -> None:
        self.where, self.mode = where, ""
        self.api.create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE}})
        helm = [
            built("helm"),
            "template",
            "numaplace",
            CHART,
            "-n",
            NAMESPACE,
            "--set=image.repository=none",
        ]
        self.chart = list(filter(None, yaml.safe_load_all(subprocess.check_output(helm))))
        objects = [item for item in self.chart if item["kind"] != "DaemonSet"]
        self.kubectl("apply", "--filename", "-", text=yaml.safe_dump_all(objects))
        self.nri = Nri(stack, where.folder / "nri.sock")
        runtime = StubRuntime(where.folder / "cri.sock", self.nri.create)
        stack.callback(runtime.stop)
        self.kubelet = Kubelet(where, plane=self.plane, runtime_socket=runtime.socket)
        stack.callback(self.kubelet.kill)
        self.kubelet.start()
        env = {"KUBECONFIG": self.kubeconfig("DaemonSet"), "NODE_NAME": where.spec.name}
        self.daemon = Daemon(where.folder / "daemon", {}, env=env)
        stack.callback(self.daemon.kill)
        # The GPUs' NUMA nodes come from their attribute, the NIC's from sysfs.
        gpus = {
            f"gpu-{n}": {"resource.kubernetes.io/numaNode": {"int": n // 4}} for n in (4, 5, 6, 7, 0, 1, 2, 3)
        }
        self._add_driver(stack, GPUS, gpus, extendedResourceName=NVIDIA)
        self._add_driver(stack, NICS, {"nic-1": {"dra.net/pciAddress": {"string": "0000:38:00.0"}}})

    def _add_driver(self, stack: contextlib.ExitStack, name: str, devices: Json, **class_spec: str) -> None:
        driver = DraDriver(name, self.where, self.api, returns_devices=name != NICS)
        stack.callback(driver.stop)
        assert driver.registered.wait(60)
        selectors = [{"cel": {"expression": f"device.driver == '{name}'"}}]
        spec = {
            "driver": name,
            "nodeName": self.where.spec.name,
            "pool": {"name": "pool", "generation": 1, "resourceSliceCount": 1},
            "devices": [{"name": device, "attributes": found} for device, found in devices.items()],
        }
        metadata = {"name": name}
        self.api.create(
            f"{DRA}/deviceclasses", {"metadata": metadata, "spec": {"selectors": selectors, **class_spec}}
        )
        self.api.create(f"{DRA}/resourceslices", {"metadata": metadata, "spec": spec})
        requests = [{"name": "device", "exactly": {"deviceClassName": name}}]
        self.template(name, {"devices": {"requests": requests}})

    def template(self, name: str, claim: Json) -> None:
        body = {"metadata": {"name": name}, "spec": {"spec": claim}}
        self.api.create(f"{DRA}/namespaces/default/resourceclaimtemplates", body)

    def serve(self, mode: str) -> None:
        """Run the daemon in this NRI mode."""
        if mode == self.mode:
            return
        self.daemon.kill()
        self.nri.run(self.nri.runtime.until_connected(connected=False))
        host = self.where.folder / "host"
        self.daemon.configure(
            {
                "strategy": "most-allocated",
                "resources": [{"name": VF, **SOURCES[VF]}],
                "kubelet": self.kubelet.paths,
                "host": {f"{tree}fs": str(host / tree) for tree in ("sys", "proc", "dev")}
                | {"deviceInfoDirectory": str(host / "devinfo")},
                "nri": {"mode": mode, "socket": str(self.nri.runtime.socket)},
            }
        )
        self.daemon.start()
        self.daemon.wait_ready(limit_seconds=60)
        self.nri.run(self.nri.runtime.until_connected())
        self.wait(
            lambda: self.api.get("/api/v1/nodes/n1")["status"]["allocatable"].get(VF, "0") != "0", "VFs"
        )
        self.wait(lambda: NVIDIA in str(self.daemon.page("/claims")), "the GPUs", detail=self.daemon.tail)
        self.mode = mode

    def submit(self, pod: Pod, template: str = "", *, used_by: str = "main") -> None:
        """Create the pod, with a claim from the template that this container names."""
        manifest = pod.manifest()
        spec = manifest["spec"]
        if template:
            spec["resourceClaims"] = [{"name": "claim", "resourceClaimTemplateName": template}]
            for container in (*spec["initContainers"], *spec["containers"]):
                if container["name"] == used_by:
                    container["resources"]["claims"] = [{"name": "claim"}]
        self.api.create(PODS, manifest)

    def held(self) -> dict[str, dict[str, podresources.Held]]:
        return podresources.list_pods(self.where.outside(POD_RESOURCES))

    def vf_nodes(self, pod: str, container: str = "main") -> set[int]:
        node_of = simulated_hardware(self.where.folder / "host").node_of
        return {node_of[vf] for vf in self.held()[pod][container].devices[VF]}

    def command(self, *arguments: str) -> Json:
        return json.loads(run_command(*arguments, "--config", str(self.daemon.config_file), "-o", "json"))

    def clear(self) -> None:
        self.api.delete(PODS, grace_seconds=0)
        self.api.delete(CLAIMS)
        self.wait(lambda: not self.api.items(CLAIMS) and not self.held(), "pods and claims to be gone")
        for container in list(self.nri.runtime.containers):
            self.nri.run(self.nri.runtime.remove_container(container))
        for sandbox in list(self.nri.runtime.pods):
            self.nri.run(self.nri.runtime.remove_pod(sandbox))


@pytest.fixture(scope="module")
def running() -> Iterator[DraCluster]:
    scratch = Path(os.environ["NUMAPLACE_CLUSTER_SCRATCH"])
    with contextlib.ExitStack() as stack:
        plane = control_plane(built("controlplane"), built("etcd"), scratch / "plane", nodes=["n1"])
        cluster = DraCluster(stack.enter_context(plane), stack)
        cluster.start(stack, stack.enter_context(space(NodeSpec("n1", 1, 2, 16, built("kubelet")), scratch)))
        yield cluster


@pytest.fixture
def cluster(running: DraCluster) -> DraCluster:
    running.clear()
    return running


def test_follow(cluster: DraCluster) -> None:
    cluster.serve("follow")
    init = Container("init", GUARANTEED, ends=True)
    cluster.submit(Pod.of("alone", GUARANTEED), GPUS)
    cluster.submit(Pod("init", (Container(limits=GUARANTEED),), (init,)), GPUS, used_by="init")
    cluster.submit(Pod.of("nic", GUARANTEED), NICS, used_by="")
    cluster.wait_running(3)
    # The first container takes the last two GPUs of NUMA node 1; List shows both with all three GPUs.
    pair = (
        Container("a", {**GUARANTEED, NVIDIA: 2, VF: 1}),
        Container("b", {**GUARANTEED, NVIDIA: 1, VF: 1}),
    )
    cluster.submit(Pod("extended", pair))
    cluster.wait_running(4)

    cpus = cluster.nri.cpus
    assert cpus("alone") == cpus("init", "init") == cpus("nic") == cpus("extended", "a") == CPUS[1]
    assert (cpus("extended", "b"), cpus("init")) == (CPUS[0], frozenset())
    assert (cluster.vf_nodes("extended", "a"), cluster.vf_nodes("extended", "b")) == ({1}, {0})

    shown = cluster.command("inspect")
    [gpus] = [resource for resource in shown["resources"] if resource["name"] == NVIDIA]
    assert [numa["allocated"] for numa in gpus["numaNodes"]] == [1, 4]
    [node] = cluster.command("fit", f"{NVIDIA}=3")["nodes"]
    assert (node["aligns"], node["numaNodes"]) == ("now", [0])


def test_exclusive(cluster: DraCluster) -> None:
    cluster.serve("exclusive")
    cluster.submit(Pod.of("alone", GUARANTEED), GPUS)
    cluster.submit(Pod.of("vf", {**GUARANTEED, VF: 1}), GPUS)
    cluster.submit(Pod.of("extended", {**GUARANTEED, VF: 1, NVIDIA: 1}))
    cluster.submit(Pod.of("burstable", {"cpu": 1}), GPUS)
    cluster.wait_running(4)

    exclusive = frozenset().union(*map(cluster.nri.cpus, ("alone", "vf", "extended")))
    assert len(exclusive) == 6
    assert exclusive < CPUS[1]
    assert cluster.nri.cpus("burstable") == CPUS[1] - exclusive
    assert cluster.vf_nodes("vf") == cluster.vf_nodes("extended") == {1}


def test_the_documented_claim_keeps_gpus_together(cluster: DraCluster) -> None:
    page = (CHART.parents[1] / "docs/dra.md").read_text()
    [text] = re.findall(r"```yaml\n(apiVersion.*?)```", page, re.DOTALL)

    def submit(name: str, count: int) -> None:
        cluster.template(name, yaml.safe_load(text.replace("count: 4", f"count: {count}"))["spec"]["spec"])
        cluster.submit(Pod.of(name, {}), name)

    def job(name: str, count: int) -> list[str]:
        submit(name, count)
        cluster.wait(lambda: cluster.pods()[name]["spec"].get("nodeName"), f"{name} to be scheduled")
        [claim] = [claim for claim in cluster.api.items(CLAIMS) if claim["metadata"]["name"].startswith(name)]
        return sorted(result["device"] for result in claim["status"]["allocation"]["devices"]["results"])

    assert job("first", 3) == ["gpu-4", "gpu-5", "gpu-6"]
    # First fit would begin with gpu-7.
    assert job("second", 3) == ["gpu-0", "gpu-1", "gpu-2"]
    submit("third", 2)
    cluster.wait(lambda: "cannot allocate all claims" in str(cluster.pods()["third"]["status"]), "it to wait")
