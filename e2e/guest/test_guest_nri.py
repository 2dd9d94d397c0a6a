"""CPUs and memory set by the container runtime, by what the kernel says of processes; no kubelet manager."""

from __future__ import annotations

import os
import random
from collections.abc import Iterator, Mapping

import pytest
from guest.site import LIMIT_SECONDS, NET, POD_SECONDS, Site
from harness.flows import run_one_by_one
from harness.kubelet import KubeletOptions
from harness.pods import Pod, unique
from harness.report import Report
from harness.waiters import until

WHOLE = {"cpu": 1, "memory": "64Mi"}
ALL = frozenset(range(6))
STEPS = int(os.environ.get("NUMAPLACE_GUEST_NRI_STEPS", "12"))
STEPS_PER_RESTART = max(3, STEPS // 12)
SEED = int(os.environ.get("NUMAPLACE_GUEST_NRI_SEED", "7"))


@pytest.fixture(autouse=True)
def no_pods_left(site: Site) -> Iterator[None]:
    yield
    site.node.clear()


def serve(site: Site, mode: str, **nri: object) -> None:
    """Have a daemon that containerd is connected to."""
    site.under(KubeletOptions())
    site.serve("least-allocated", more={"nri": {"mode": mode, **nri}, "rescanInterval": "60s"})
    wait_connected(site)


def wait_connected(site: Site) -> None:
    until(
        lambda: site.daemon.metric("numaplace_nri_connected") == 1,
        "containerd to be connected",
        limit_seconds=LIMIT_SECONDS,
        detail=site.daemon.tail,
    )


def test_processes_and_their_memory_are_beside_the_vfs(site: Site, report: Report) -> None:
    serve(site, "follow", memory=True)
    pods = [Pod.of(unique("vf"), {NET: 1, "memory": "64Mi"}) for _ in range(2)]
    plain = Pod.of(unique("plain"), {"memory": "64Mi"})
    run_one_by_one(site.node, [*pods, plain], limit_seconds=POD_SECONDS)
    cpus_of, placed = site.guest.numa_nodes(), site.placement()
    homes = set()
    for pod in pods:
        [node] = placed.nodes(pod.name)
        bound = site.node.bound(pod.name)
        report.lines.append(
            f"follow: VF on NUMA {node}: CPUs {sorted(bound.cpus)}, pages {dict(bound.pages)}"
        )
        assert bound.cpus == cpus_of[node]
        assert bound.memory_nodes == {node}
        # Its first pages are from before the program runs: runc's, and the kernel's copy of arguments.
        assert bound.pages[node] > 0.9 * sum(bound.pages.values())
        homes.add(node)
    assert homes == {0, 1}
    assert site.node.bound(plain.name).cpus == ALL


def check(site: Site, pods: Mapping[str, bool]) -> None:
    """No CPU twice, none lost, no container without: ``pods`` says which ones request a whole CPU."""

    def shared() -> set[frozenset[int]]:
        return {site.node.bound(name).cpus for name, whole in pods.items() if not whole}

    alone = [site.node.bound(name).cpus for name, whole in pods.items() if whole]
    taken = frozenset[int]().union(*alone)
    assert [len(cpus) for cpus in alone] == [1] * len(taken)
    # What a container has had comes back a moment after its end.
    until(lambda: shared() <= {ALL - taken}, "the others to have all other CPUs", detail=shared)


@pytest.mark.timeout(100 * STEPS)
def test_exclusive_cpus_over_pods_and_restarts(site: Site, report: Report) -> None:
    serve(site, "exclusive")
    chance, pods = random.Random(SEED), dict[str, bool]()
    restarts = [
        lambda: (site.daemon.kill(), site.daemon.start()),
        lambda: site.runtime.restart(),
        lambda: (site.node.stop(), site.node.start(KubeletOptions())),
    ]
    restarted = 0
    for step in range(STEPS):
        if step > 1 and step % STEPS_PER_RESTART == 1:
            if restarted % len(restarts) == 0:
                chance.shuffle(restarts)
            restarts[restarted % len(restarts)]()
            restarted += 1
            wait_connected(site)
        if len(pods) > 4 or (pods and chance.random() < 0.3):
            name = chance.choice(sorted(pods))
            del pods[name]
            container = site.node.container_id(name)
            site.node.delete(name)
            # For PodResources it is gone sooner.
            until(
                lambda gone=container: not site.node.runs(gone), f"{name} to end", limit_seconds=POD_SECONDS
            )
        else:
            # Four can be exclusive: each NUMA node keeps one of its three CPUs for all.
            whole = sum(pods.values()) < 4 and chance.random() < 0.7
            limits = {
                **(WHOLE if whole else {"memory": "64Mi"}),
                **({NET: 1} if chance.random() < 0.5 else {}),
            }
            pod = Pod.of(unique("p"), limits)
            run_one_by_one(site.node, [pod], limit_seconds=POD_SECONDS)
            pods[pod.name] = whole
            if whole and NET in limits:
                [cpu] = site.node.bound(pod.name).cpus
                [node] = site.placement().nodes(pod.name)
                assert cpu in site.guest.numa_nodes()[node]
        check(site, pods)
    report.lines.append(
        f"exclusive: {len(pods)} pods at the end, "
        f"no CPU twice and none lost in {STEPS} steps, {restarted} restarts"
    )
