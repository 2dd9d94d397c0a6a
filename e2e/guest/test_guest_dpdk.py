"""Story 1 of docs/steering.md with real DPDK. The judges are testpmd and the kernel, not numaplace."""

from collections import Counter
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from cluster import kep_rule
from docs.stories_page import KUBELET, STORIES, nri_config
from guest.boot import VFS_PER_PORT
from guest.keeper import GuestLogs
from guest.machine import Machine, NumaNode
from guest.pinning import wait_connected
from guest.placing import TURNS, create_in_turn, wait_steering
from guest.site import LIMIT_SECONDS, SOURCES, VFIO, SharedSite, Site, running_site
from guest.testpmd import MARKER, PAGES, SIZES, VF, Output, example_pod
from guest.wire import reflected
from harness.flows import wait_for
from harness.kubelet import KubeletOptions
from harness.pods import Pod, unique
from harness.report import Report
from harness.waiters import until

NUMA_NODE = NumaNode(cpus=5, hugepages=96)
"""It has room for two pods, so only a strategy takes the second to another NUMA node."""
MACHINE = Machine((NUMA_NODE, NUMA_NODE), wired=True)
RESERVED_CPUS = "0,5"
ALLOCATABLE = {"cpu": 4, "memory": 700, PAGES: 2 * NUMA_NODE.hugepages, VF: VFS_PER_PORT}
"""Of each NUMA node, in MiB. The memory is rough, which changes no choice among equal pods."""
REQUEST = {**SIZES, VF: 1}
VFIO_PORT = 1
FRAMES = 20
SLOW_SECONDS = 400


@pytest.fixture(scope="module")
def site(
    built: Mapping[str, Path], scratch: Path, logs: GuestLogs, shared_site: SharedSite
) -> Iterator[Site]:
    shared_site.stop()
    with running_site(built, scratch / "dpdk", logs=logs, machine=MACHINE) as site:
        site.runtime.import_image(built["dpdk"].read_bytes())
        for numa in site.guest.numa_nodes():
            site.guest.bring_up(numa, VFIO_PORT)
        yield site


@pytest.fixture(autouse=True)
def no_pods_left(site: Site) -> Iterator[None]:
    yield
    site.node.clear()
    for numa in site.guest.numa_nodes():
        wait_for_all_hugepages(site, numa)


def wait_for_all_hugepages(site: Site, numa: int) -> None:
    """The kubelet forgets a pod before its process has ended and its hugepages are free."""
    until(
        lambda: site.guest.free_hugepages()[numa] == NUMA_NODE.hugepages,
        f"the hugepages of NUMA node {numa} to be free",
        limit_seconds=SLOW_SECONDS,
        every_seconds=1,
        detail=site.guest.free_hugepages,
    )


def with_static_managers(site: Site, strategy: str) -> None:
    """Use the page's kubelet. There is no API server, so the test stands in for the gate."""
    reservations = {
        "reservedSystemCPUs": RESERVED_CPUS,
        "systemReserved": {"memory": "100Mi"},
        "reservedMemory": [{"numaNode": numa, "limits": {"memory": "100Mi"}} for numa in (0, 1)],
    }
    site.under(KubeletOptions(extra=KUBELET | reservations))
    serve(site, strategy, {**TURNS, "gate": {**TURNS["gate"], "marker": True}})
    until(lambda: site.node.allocatable().get(MARKER), "the marker", limit_seconds=LIMIT_SECONDS)


def serve(site: Site, strategy: str, settings: Mapping[str, object]) -> None:
    site.serve(strategy, sources={VF: SOURCES[VFIO]}, more={**settings, "rescanInterval": "60s"})
    site.wait_for(VF, site.vfs(VFIO))


def with_nri(site: Site, strategy: str) -> None:
    site.under(KubeletOptions(extra={"reservedSystemCPUs": RESERVED_CPUS}))
    serve(site, strategy, nri_config(reservedCPUs=RESERVED_CPUS))
    wait_connected(site)


def restart_daemon(site: Site) -> None:
    assert site.daemon.terminate() == 0
    site.daemon.start()
    site.wait_for(VF, site.vfs(VFIO))


class Play:
    """Runs the example's pod several times. Each must be where the KEP's rule with this ``sign`` puts it."""

    def __init__(self, site: Site, report: Report, *, sign: int, nri: bool = False) -> None:
        self._site, self._report, self._sign, self._nri = site, report, sign, nri
        self._rule = kep_rule.Machine([ALLOCATABLE] * len(MACHINE.nodes))
        self._forwarded = Counter[str]()

    @property
    def homes(self) -> list[int]:
        return [numa for numa, _ in self._rule.pods.values()]

    def start(self) -> str:
        site, pod = self._site, Pod.of(unique("dpdk"), REQUEST)
        numa = self._rule.choice(pod, self._sign)
        self._rule.pods[pod.name] = (numa, pod)
        before = site.guest.free_hugepages()
        if self._nri:
            site.node.create_manifest(pod.name, example_pod(pod.name, marker=False))
        else:
            create_in_turn(site, example_pod(pod.name, marker=True))
        wait_for(site.node, [pod], limit_seconds=SLOW_SECONDS)
        output = self._wait_for_statistics(pod.name)
        after = site.guest.free_hugepages()
        self._report.lines.append(f"    {pod.name}: free hugepages {before} before, {after} after")
        assert output.sockets == {"port": [numa], "cores": [numa], "buffers": [numa]}, output.text
        assert {one for one in range(len(after)) if after[one] != before[one]} == {numa}
        assert after[numa] < before[numa]
        return pod.name

    def delete(self, name: str) -> None:
        """Delete the only pod of a NUMA node."""
        numa, _ = self._rule.pods.pop(name)
        self._site.node.delete(name)
        wait_for_all_hugepages(self._site, numa)

    def check(self) -> None:
        """Check that each pod's first testpmd has CPUs of its own, and forwards frames."""
        site, taken = self._site, set[int]()
        for name, (numa, _) in self._rule.pods.items():
            (cpus, memory_nodes), output = site.node.cpuset(name), self._output(name)
            assert site.node.restart_count(name) == 0
            assert cpus < site.guest.numa_nodes()[numa]
            assert len(cpus - taken) == len(cpus) == SIZES["cpu"]
            assert memory_nodes == ({0, 1} if self._nri else {numa})
            taken |= cpus
            port = numa, VFIO_PORT
            assert reflected(site.guest, port, output.mac, count=FRAMES, limit_seconds=SLOW_SECONDS) == FRAMES
            self._forwarded[name] += FRAMES
        for name in self._rule.pods:
            self._report.lines += [
                f"    {name}: {line}" for line in self._wait_for_statistics(name).summary()
            ]

    def _output(self, name: str) -> Output:
        return Output(self._site.node.output(name, "main"))

    def _wait_for_statistics(self, name: str) -> Output:
        count = self._forwarded[name]
        return until(
            lambda: output if (output := self._output(name)).packets == (count, count) else None,
            f"{name} to report {count} packets",
            limit_seconds=SLOW_SECONDS,
            every_seconds=2,
            detail=lambda: self._output(name).text[-3000:],
        )


def test_without_a_strategy_all_pods_use_numa_node_0(site: Site, report: Report) -> None:
    report.lines.append("DPDK under the static managers, without a strategy")
    with_static_managers(site, "none")
    play = Play(site, report, sign=kep_rule.LOWEST_ID)
    play.start()
    play.start()
    play.check()
    assert play.homes == [0, 0]


def test_steering_balances_the_pods(site: Site, report: Report) -> None:
    report.lines.append("DPDK under the static managers, with steering")
    with_static_managers(site, STORIES[1].goal)
    play = Play(site, report, sign=kep_rule.LEAST)
    play.start()
    second = play.start()
    play.check()

    restart_daemon(site)
    # Without an API server, a pod that is deleted before the first decision suspends steering for minutes.
    wait_steering(site, example_pod("checked", marker=True))
    play.check()

    play.delete(second)
    play.start()
    play.check()
    assert play.homes == [0, 1]


def test_the_nri_recipe_balances_the_pods(site: Site, report: Report) -> None:
    report.lines.append("DPDK with the NRI recipe")
    with_nri(site, STORIES[1].goal)
    play = Play(site, report, sign=kep_rule.LEAST, nri=True)
    play.start()
    second = play.start()
    play.check()

    restart_daemon(site)
    wait_connected(site)
    play.check()

    play.delete(second)
    play.start()
    play.check()
    assert play.homes == [0, 1]
