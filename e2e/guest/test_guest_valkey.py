"""Real Valkey servers through a reboot without a drain. They load their data before the daemon starts.

The judge is each process's own ``numa_maps``. On which CPUs the servers start is left to the kernel.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pytest
from guest.boot import Guest, running_guest
from guest.daemon import CONFIGURATION, GuestDaemon
from guest.keeper import GuestLogs
from guest.machine import Machine, NumaNode
from guest.node import MANIFESTS, NODE_NAME, GuestNode, Runtime, probe_manifest
from guest.site import SharedSite
from harness.kubelet import KubeletOptions
from harness.pods import Pod
from harness.report import Report
from harness.waiters import until

pytestmark = pytest.mark.timeout(3000)

NUMA_NODE = NumaNode(cpus=4, ports=0)
MACHINE = Machine((NUMA_NODE, NUMA_NODE), systemd=True, more_kernel_arguments="nowatchdog cryptomgr.notests")
PORTS = {f"db-{number}": 6380 + number for number in range(6)}
KEYS, VALUE_BYTES = 1500, 16_000
READ_ALL = f"EVAL \"for n=0,{KEYS - 1} do redis.call('bitcount','key:'..n) end return 1\" 0"
AS_ON_THE_PAGE = {
    "strategy": "spread",
    "placement": {"scope": "pod"},
    "nri": {"mode": "exclusive", "memory": "prefer"},
    "rescanInterval": "5m",
}
LIMIT_SECONDS = 600


def wait(condition: Callable[[], object], what: str) -> None:
    until(condition, what, limit_seconds=LIMIT_SECONDS, every_seconds=2)


def manifest(name: str) -> dict:
    made = probe_manifest(Pod.of(name, {"cpu": 1, "memory": "128Mi"}))
    options = f"--port {PORTS[name]} --dir /data --enable-debug-command yes --hz 1"
    made["spec"]["volumes"] = [{"name": "data", "emptyDir": {}}]
    made["spec"]["containers"][0] |= {
        "image": "localhost/valkey:e2e",
        "command": ["/usr/bin/valkey-server", *options.split()],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    return made


class Servers:
    def __init__(self, guest: Guest, built: Mapping[str, Path]) -> None:
        self.guest, self._agent, self._built = guest, guest.agent, built
        runtime = Runtime(guest)
        runtime.start(built["agent"])
        runtime.import_image(built["valkey"].read_bytes())
        self._start_pods(keys=0)
        for name in PORTS:
            assert self.ask(name, f"DEBUG POPULATE {KEYS} key {VALUE_BYTES}") == "+OK"
            assert self.ask(name, "SAVE") == "+OK"

    def _start_pods(self, *, keys: int) -> None:
        self.node, self.daemon = GuestNode(self.guest), GuestDaemon(self.guest, patient=True)
        self._agent.run("mkdir", "-p", MANIFESTS)
        for name in PORTS:
            self.node.create_manifest(name, manifest(name))
        self.node.resume(KubeletOptions())
        for name in PORTS:
            self.wait_for(name, keys=keys)

    def reboot(self, *, balancing: int) -> None:
        self._agent.run("sync")
        self.guest.reset()
        self._agent.write("/proc/sys/kernel/numa_balancing", str(balancing))
        Runtime(self.guest).start(self._built["agent"])
        self._start_pods(keys=KEYS)

    def wait_for(self, name: str, *, keys: int = KEYS) -> None:
        def serves() -> bool:
            is_loaded = self.ask(name, "DBSIZE") == f":{keys}"
            return (
                is_loaded and bool(self.node.running(name)) and self.node.runs(self.node.container_id(name))
            )

        wait(serves, f"{name} to have {keys} keys")

    def ask(self, name: str, command: str) -> str:
        script = f'exec 3<>/dev/tcp/127.0.0.1/{PORTS[name]} && printf "%s\\r\\n" "$0" >&3 && head -n 1 <&3'
        return self._agent.attempt("bash", "-c", script, command, seconds=LIMIT_SECONDS).output.strip()

    def pin(self) -> dict[str, int]:
        """Start the daemon, and return the NUMA node of each server's CPU."""
        self.daemon.use(AS_ON_THE_PAGE)
        wait(lambda: all(len(self.node.bound(name).cpus) == 1 for name in PORTS), "the exclusive CPUs")
        cpus, numa_nodes = {name: self.node.bound(name).cpus for name in PORTS}, self.guest.numa_nodes()
        assert len(set(cpus.values())) == len(PORTS)
        homes = {name: numa for name in PORTS for numa, own in numa_nodes.items() if cpus[name] <= own}
        assert Counter(homes.values()) == {0: 3, 1: 3}
        return homes

    def percent_on(self, name: str, numa: int) -> int:
        pages = Counter(self.node.bound(name).pages)
        assert pages.total() * 4096 > KEYS * VALUE_BYTES
        return 100 * pages[numa] // pages.total()

    def check(self, homes: Mapping[str, int], when: str, report: Report) -> set[str]:
        """Compare ``inspect``, ``doctor`` and the metric with the kernel; return the servers they name."""
        table = self._command("inspect").partition("PINNED POD")[2]
        rows = re.findall(rf"default/(db-\d)-{NODE_NAME}\s.*?(\d+)%", table, re.DOTALL)
        shown = {name: int(percent) for name, percent in rows}
        own = {name: self.percent_on(name, numa) for name, numa in homes.items()}
        checks = self._command("doctor", "-o", "json")
        named = set(re.findall(rf"default/(db-\d)-{NODE_NAME}, container main was pinned late", checks))
        each = (f"{name} on {homes[name]}: {shown.get(name)} / {own[name]} %" for name in PORTS)
        report.lines.append(f"{when} (inspect / numa_maps): {'; '.join(each)}; doctor names {sorted(named)}")
        assert shown == pytest.approx(own, abs=5)
        remote = {name for name, percent in shown.items() if percent < 80}
        assert named == remote
        metric = "numaplace_nri_degraded_containers"
        wait(lambda: self.daemon.metric(metric, reason="late") == len(remote), "the metric to agree")
        return remote

    def _command(self, *words: str) -> str:
        done = self._agent.attempt("numaplace", *words, "--config", CONFIGURATION, seconds=LIMIT_SECONDS)
        assert done.output, done.errors
        return done.output


@pytest.fixture(scope="module")
def servers(
    built: Mapping[str, Path], scratch: Path, logs: GuestLogs, shared_site: SharedSite
) -> Iterator[Servers]:
    shared_site.stop()
    with running_guest(MACHINE, built, scratch / "valkey", logs=logs) as guest:
        yield Servers(guest, built)


def test_without_numa_balancing_only_the_named_servers_need_a_restart(
    servers: Servers, report: Report
) -> None:
    servers.reboot(balancing=0)
    on_one = {name: servers.percent_on(name, 1) for name in PORTS}
    report.lines.append(f"balancing off, % on NUMA node 1 before the daemon: {on_one}")
    homes = servers.pin()
    # No other balanced choice has more local memory. The servers have equal amounts.
    best = sorted(on_one.values())[3:]
    assert sorted(on_one[name] for name in PORTS if homes[name] == 1) == pytest.approx(best, abs=5)
    for name in servers.check(homes, "balancing off", report):
        before = servers.node.restart_count(name)
        servers.node.crash(name)
        wait(lambda name=name, before=before: servers.node.restart_count(name) > before, "the restart")
        servers.wait_for(name)
    assert servers.check(homes, "balancing off, after their restart", report) == set()


def test_with_numa_balancing_no_server_needs_a_restart(servers: Servers, report: Report) -> None:
    servers.reboot(balancing=1)
    homes = servers.pin()
    # While pages move, the judges cannot agree, so they are compared only afterwards.
    for name in PORTS:

        def has_moved(name: str = name) -> bool:
            assert servers.ask(name, READ_ALL) == ":1"
            return servers.percent_on(name, homes[name]) >= 85

        wait(has_moved, f"the kernel to move the memory of {name}")
    assert servers.check(homes, "balancing on, after reading their keys", report) == set()
