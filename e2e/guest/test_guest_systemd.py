"""NRI with the systemd cgroup driver on cgroup v2.

systemd owns the containers' cgroups, and writes its units' properties to them again at each reload. A cpuset
that had only reached the kernel would then be lost. So would a device rule, and each update does the same.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from pathlib import Path

import pytest
from guest.daemon import GuestDaemon
from guest.keeper import GuestLogs
from guest.nvidia import MockGpus
from guest.pinning import ALL, HALF, WHOLE, run, serve, wait_connected, wait_for_cpus
from guest.site import LIMIT_SECONDS, NET, TWO_NODES, SharedSite, Site, running_site
from harness.kubelet import KubeletOptions
from harness.waiters import until

Cpusets = Mapping[str, tuple[frozenset[int], frozenset[int]]]
"""The CPUs and the memory nodes of each pod."""

BOTH_NODES = frozenset({0, 1})


@pytest.fixture(scope="module")
def site(
    built: Mapping[str, Path], scratch: Path, logs: GuestLogs, shared_site: SharedSite
) -> Iterator[Site]:
    shared_site.stop()
    with running_site(
        built, scratch / "systemd", logs=logs, machine=replace(TWO_NODES, systemd=True)
    ) as site:
        site.daemon = GuestDaemon(site.guest, patient=True)
        yield site


@pytest.fixture(autouse=True)
def no_pods_left(site: Site) -> Iterator[None]:
    yield
    site.node.clear()


def check(site: Site, expected: Cpusets, *, after: str) -> None:
    bound = {pod: site.node.bound(pod) for pod in expected}
    assert {pod: (one.cpus, one.memory_nodes) for pod, one in bound.items()} == expected, f"after {after}"


def reload_systemd(site: Site, pods: Iterable[str]) -> None:
    site.guest.agent.run("systemctl", "daemon-reload")
    # systemd responds to the next request only when it has written the cgroups.
    scopes = [f"cri-containerd-{site.node.container_id(pod)}.scope" for pod in pods]
    assert site.guest.agent.run("systemctl", "is-active", *scopes).split() == ["active"] * len(scopes)


def check_with_reload(site: Site, expected: Cpusets, *, after: str) -> None:
    check(site, expected, after=after)
    reload_systemd(site, expected)
    check(site, expected, after=f"{after} and a reload of systemd")


def check_through_restarts(site: Site, expected: Cpusets) -> None:
    check_with_reload(site, expected, after="the pods' start")
    site.runtime.restart()
    wait_connected(site)
    check_with_reload(site, expected, after="a restart of containerd")
    site.daemon.kill()
    check_with_reload(site, expected, after="the daemon's exit")
    site.daemon.start()
    wait_connected(site)
    check_with_reload(site, expected, after="a restart of the daemon")


def test_follow(site: Site) -> None:
    serve(site, "follow", memory=True)
    expected = {run(site, HALF): (ALL, BOTH_NODES)}
    for _ in BOTH_NODES:
        pod = run(site, {**HALF, NET: 1})
        [node] = site.placement().nodes(pod)
        expected[pod] = site.guest.numa_nodes()[node], frozenset({node})
    assert len(set(expected.values())) == 3
    check_through_restarts(site, expected)

    # The control: a reload does undo a cpuset that systemd was not told of.
    scope = f"/sys/fs/cgroup/kubepods.slice/*/cri-containerd-{site.node.container_id(pod)}.scope"
    site.guest.agent.shell(f"cd {scope}; echo 0 >cpuset.cpus")
    assert site.node.bound(pod).cpus == {0}
    reload_systemd(site, [pod])
    check(site, expected, after="a reload of systemd")


def test_exclusive(site: Site) -> None:
    """The sharing pod starts first, so it gets each of its later cpusets as an update."""
    serve(site, "exclusive")
    sharing, first = run(site, HALF), run(site, {**WHOLE, NET: 1})
    [node] = site.placement().nodes(first)
    cpus = site.node.bound(first).cpus
    assert len(cpus) == 1
    assert cpus < site.guest.numa_nodes()[node]
    wait_for_cpus(site, sharing, ALL - cpus)
    check_through_restarts(site, {sharing: (ALL - cpus, BOTH_NODES), first: (cpus, BOTH_NODES)})

    second = run(site, WHOLE)
    other_cpus = site.node.bound(second).cpus
    assert len(other_cpus - cpus) == len(other_cpus) == 1
    site.node.delete(first)
    wait_for_cpus(site, sharing, ALL - other_cpus)
    expected = {sharing: (ALL - other_cpus, BOTH_NODES), second: (other_cpus, BOTH_NODES)}
    check_with_reload(site, expected, after="a pod's deletion")


def test_containers_keep_the_gpus_of_the_legacy_hook(site: Site, scratch: Path) -> None:
    gpus = MockGpus(site, scratch / "nvidia")
    site.under(KubeletOptions())
    gpus.serve("off")
    old = gpus.run()
    for mode in ("follow", "exclusive"):
        gpus.serve(mode)
        wait_connected(site)
        assert site.daemon.metric("numaplace_nri_degraded_containers", reason="gpu-at-risk") == 1
    exporter, new = gpus.run(exporter=True), gpus.run()
    (minor,) = gpus.allocated(new)
    assert {"/dev/nvidiactl", "/dev/nvidia-uvm", f"/dev/nvidia{minor}"} < set(
        nodes := site.node.given(new, "main").devices
    )
    assert f"/dev/nvidia{1 - minor}" not in nodes

    def check_gpus() -> None:
        # The stand-in hook allows every device, so an update leaves fewer: those of the OCI spec.
        assert gpus.usable(new) == {minor}
        for pod in (old, exporter):
            assert (gpus.usable(pod), site.node.bound(pod).cpus) == ({0, 1}, ALL)
        assert site.daemon.metric("numaplace_nri_degraded_containers", reason="gpu-at-risk") == 2

    exclusive = frozenset().union(*(site.node.bound(run(site, WHOLE)).cpus for _ in BOTH_NODES))
    beside = site.guest.numa_nodes()[minor]
    assert beside & exclusive
    wait_for_cpus(site, new, beside - exclusive)
    check_gpus()
    site.daemon.kill()
    site.daemon.start()
    wait_connected(site)
    check_gpus()

    # The control: one update does take them.
    runc = ("runc", "--root=/run/containerd/runc/k8s.io", "--systemd-cgroup")
    site.guest.agent.run(*runc, "update", "--cpuset-cpus=0-1", site.node.container_id(old))
    until(lambda: not gpus.usable(old), "the update to take the GPUs", limit_seconds=LIMIT_SECONDS)

    # The remedy: a recreated pod is no longer at risk, and leaves the exclusive CPUs.
    site.node.delete(old)
    recreated = gpus.run()
    wait_for_cpus(site, recreated, site.guest.numa_nodes()[1 - minor] - exclusive)
    assert 1 - minor in gpus.usable(recreated)
    until(
        lambda: site.daemon.metric("numaplace_nri_degraded_containers", reason="gpu-at-risk") == 1,
        "only the exporter to be at risk",
        limit_seconds=LIMIT_SECONDS,
    )


def test_the_advice_for_nvidias_own_plugin_ends_its_risk(site: Site, scratch: Path) -> None:
    """Its chart 0.20.2 sets the value all. With compatWithCPUManager=true, the container is privileged."""
    gpus = MockGpus(site, scratch / "nvidia-plugin")
    site.under(KubeletOptions())
    gpus.serve("exclusive")
    wait_connected(site)

    def at_risk() -> float:
        return site.daemon.metric("numaplace_nri_degraded_containers", reason="gpu-at-risk")

    plugin = gpus.run(exporter=True, securityContext={"capabilities": {"drop": ["ALL"]}})
    until(lambda: at_risk() == 1, "the plugin to be at risk", limit_seconds=LIMIT_SECONDS)
    site.node.delete(plugin)
    plugin = gpus.run(exporter=True, securityContext={"privileged": True})
    until(lambda: at_risk() == 0, "the alert's end", limit_seconds=LIMIT_SECONDS)
    wait_for_cpus(site, plugin, ALL - site.node.bound(run(site, WHOLE)).cpus)
    assert gpus.usable(plugin) == {0, 1}
