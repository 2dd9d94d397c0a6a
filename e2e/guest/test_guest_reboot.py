"""The stories' recipe through resets, on a machine whose memory differs slightly between boots.

The pods have no marker, so no daemon is needed.
"""

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from docs.stories_page import BOOT_RULE, BOOT_RULE_FILE, KUBELET
from guest.boot import running_guest
from guest.keeper import GuestLogs, log_path
from guest.machine import Machine, NumaNode
from guest.node import MANIFESTS, STATE, GuestNode, Runtime, probe_manifest
from guest.placing import aligned
from guest.site import POD_SECONDS, SharedSite
from harness.flows import wait_for
from harness.pods import Pod
from harness.report import Report
from harness.waiters import until

NUMA_NODE = NumaNode(cpus=2, ports=0)
RECIPE = replace(
    aligned(KUBELET["topologyManagerPolicy"]), topology_manager_scope=KUBELET["topologyManagerScope"]
)
LESS_TO_EMULATE = "isolcpus=1-3 irqaffinity=0 numa_balancing=disable nowatchdog cryptomgr.notests"
MEMORY_STATE = f"{STATE}/memory_manager_state"

AS_ON_A_NODE = """
[Unit]
Wants=systemd-tmpfiles-setup.service
After=systemd-tmpfiles-setup.service
[Service]
Delegate=yes
"""
"""The guest's only service is its agent. On a node, sysinit.target runs systemd-tmpfiles before any service,
and containerd's unit makes systemd enable the cpuset controller."""

Homes = Mapping[str, tuple[set[int], set[int]]]
"""Each pod's exclusive CPUs, and the NUMA nodes of its memory."""


class Server:
    """A machine whose disk and static pods outlast its boots."""

    def __init__(self, built: Mapping[str, Path], scratch: Path, logs: GuestLogs) -> None:
        self._built, self._scratch, self._logs = built, scratch, logs
        self._stack = contextlib.ExitStack()
        self._manifests: dict[str, dict] = {}
        self._created = 0
        self.pods: dict[str, Pod] = {}
        unit = scratch / "content/files/etc/systemd/system/agent.service.d/node.conf"
        unit.parent.mkdir(parents=True)
        unit.write_text(AS_ON_A_NODE)

    def power_on(self, *, missing_mib: int) -> None:
        nodes = (NUMA_NODE, replace(NUMA_NODE, memory_mib=NUMA_NODE.memory_mib - missing_mib))
        machine = Machine(
            nodes,
            systemd=True,
            more_kernel_arguments=LESS_TO_EMULATE,
            disk_content=self._scratch / "content",
            kept_disk=self._scratch / "disk",
        )
        self.guest = self._stack.enter_context(
            running_guest(machine, self._built, self._scratch, logs=self._logs)
        )
        self.agent = self.guest.agent

    def power_off(self) -> None:
        """Kill QEMU."""
        self._stack.close()

    def start_node(self) -> None:
        Runtime(self.guest).start(self._built["agent"])
        self.node = GuestNode(self.guest)
        self.agent.run("mkdir", "-p", MANIFESTS)
        for name, manifest in self._manifests.items():
            self.node.create_manifest(name, manifest)
        self.node.resume(RECIPE)

    def run(self, name: str, *, cpu: int | str, mib: int) -> None:
        pod = self.pods[name] = Pod.of(name, {"cpu": cpu, "memory": f"{mib}Mi"})
        manifest = self._manifests[name] = probe_manifest(pod)
        # After a boot, the kubelet admits pods in the order of their creation.
        self._created += 1
        manifest["metadata"]["creationTimestamp"] = f"2026-01-01T00:00:{self._created:02}Z"
        self.node.create_manifest(name, manifest)
        wait_for(self.node, [pod], limit_seconds=POD_SECONDS)

    def delete(self, name: str) -> None:
        del self.pods[name], self._manifests[name]
        self.node.delete(name)
        until(lambda: name not in self.node.held(), f"{name} to go", limit_seconds=POD_SECONDS)

    def homes(self) -> Homes:
        """Wait for the pods, and check that the kernel agrees with PodResources."""
        wait_for(self.node, self.pods.values(), limit_seconds=len(self.pods) * POD_SECONDS)
        found = {}
        for name in self.pods:
            held, bound = self.node.held()[name]["main"], self.node.bound(name)
            assert bound.memory_nodes == held.memory["memory"]
            assert not held.cpus or bound.cpus == held.cpus
            found[name] = set(held.cpus), set(bound.memory_nodes)
        return found

    def memory_kib(self) -> list[int]:
        lines = self.agent.shell("grep -h MemTotal /sys/devices/system/node/node*/meminfo").splitlines()
        return [int(line.split()[-2]) for line in lines]


@pytest.fixture(scope="module")
def server(
    built: Mapping[str, Path], scratch: Path, logs: GuestLogs, shared_site: SharedSite
) -> Iterator[Server]:
    shared_site.stop()
    made = Server(built, scratch / "reboot", logs)
    made.power_on(missing_mib=0)
    try:
        made.start_node()
        yield made
    finally:
        made.power_off()


def test_the_kubelet_needs_the_rule_and_the_pods_then_return(server: Server, report: Report) -> None:
    # NUMA node 0 has one free CPU. Without its CPU state, the kubelet would put "first" there.
    server.run("gone", cpu=1, mib=64)
    server.run("first", cpu=1, mib=64)
    server.delete("gone")
    server.run("second", cpu=1, mib=400)
    server.run("only-memory", cpu="500m", mib=500)
    before, sizes = server.homes(), server.memory_kib()
    assert {name: nodes for name, (_, nodes) in before.items()} == {
        "first": {1},
        "second": {0},
        "only-memory": {1},
    }

    server.agent.run("sync")
    server.power_off()
    server.power_on(missing_mib=2)
    report.lines.append(f"KiB of each NUMA node: {sizes}, and after the power cut {server.memory_kib()}")
    assert 0 < sum(sizes) - sum(server.memory_kib()) < 4096
    # The kubelet can respond for a moment before it starts its managers.
    with contextlib.suppress(AssertionError):
        server.start_node()
    assert until(lambda: server.node.process.exit_code, "the kubelet to exit", limit_seconds=POD_SECONDS) == 1
    assert "the expected machine state is different" in server.agent.read(log_path("kubelet"))

    server.agent.run("mkdir", "-p", str(Path(BOOT_RULE_FILE).parent))
    server.agent.write(BOOT_RULE_FILE, BOOT_RULE)
    # Package upgrades also run systemd-tmpfiles, beside a running kubelet.
    server.agent.run("systemd-tmpfiles", "--create", "--remove", BOOT_RULE_FILE)
    assert server.agent.read(MEMORY_STATE)
    server.agent.run("sync")
    server.guest.reset()
    server.start_node()
    assert server.homes() == before
    report.lines.append(f"CPUs and memory nodes before the power cut, and again with the rule: {before}")
