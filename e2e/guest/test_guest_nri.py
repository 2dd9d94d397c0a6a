"""CPUs and memory set by the container runtime, by what the kernel says of processes; no kubelet manager."""

import json
import os
import random
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from docs.stories_page import nri_config
from guest.node import probe_manifest
from guest.pinning import ALL, HALF, WHOLE, run, serve, wait_connected, wait_for_cpus
from guest.site import NET, POD_SECONDS, Site
from harness.flows import run_one_by_one, wait_for
from harness.kubelet import KubeletOptions
from harness.pods import Container, Pod, unique
from harness.report import Report
from harness.waiters import until

TWO = {"cpu": 2, "memory": "64Mi"}
FIRST_MIB, LATER_MIB = 64, 320
QUICK_RESTARTS = KubeletOptions(extra={"crashLoopBackOff": {"maxContainerRestartPeriod": "10s"}})
STEPS = int(os.environ.get("NUMAPLACE_GUEST_NRI_STEPS", "12"))
STEPS_PER_RESTART = max(3, STEPS // 12)
SEED = int(os.environ.get("NUMAPLACE_GUEST_NRI_SEED", "7"))


@pytest.fixture(autouse=True)
def no_pods_left(site: Site) -> Iterator[None]:
    yield
    site.node.clear()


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


def run_toucher(site: Site, resources: Mapping[str, object], cpu: int | str, *amounts_mib: int) -> str:
    """Run touch_memory.py until it has touched the first amount."""
    pod = run_program(site, "touch_memory.py", resources, cpu, *amounts_mib)
    wait_until_touched(site, pod, amounts_mib[0])
    return pod


def run_program(site: Site, file: str, resources: Mapping[str, object], *arguments: object) -> str:
    """Run a program of this directory with the guest's Python."""
    pod = Pod(unique("program"), (Container(),), restart_policy="Never")
    manifest, directories = probe_manifest(pod), ("usr", "lib", "lib64")
    program = Path(__file__).with_name(file).read_text()
    manifest["spec"]["volumes"] = [{"name": one, "hostPath": {"path": f"/{one}"}} for one in directories]
    manifest["spec"]["containers"][0] |= {
        "command": ["/usr/local/bin/python3", "-S", "-c", program, *map(str, arguments)],
        "resources": resources,
        "volumeMounts": [{"name": one, "mountPath": f"/{one}", "readOnly": True} for one in directories],
    }
    site.node.create_manifest(pod.name, manifest)
    wait_for(site.node, [pod], limit_seconds=POD_SECONDS)
    return pod.name


def wait_until_touched(site: Site, pod: str, mib: int) -> None:
    until(
        lambda: f"touched {mib}\n" in site.node.output(pod, "main"),
        f"{pod} to touch {mib} MiB",
        limit_seconds=POD_SECONDS,
        every_seconds=1,
        detail=lambda: site.node.output(pod, "main"),
    )


def kernel_count(site: Site, file: str, name: str) -> int:
    words = site.guest.agent.shell(f"cat {file}").split()
    return int(words[words.index(name) + 1])


@pytest.mark.timeout(900)
@pytest.mark.parametrize(
    ("change", "kills"), [({}, False), ({"memory": True}, True)], ids=["recipe", "bound"]
)
def test_a_full_numa_node_gets_a_pod_killed_only_if_memory_is_bound(
    site: Site, report: Report, change: dict[str, object], kills: bool
) -> None:
    recipe, node = nri_config(reservedCPUs="0,3", **change), site.node
    site.under(KubeletOptions())
    site.serve("least-allocated", more={**recipe, "rescanInterval": "60s"})
    wait_connected(site)
    # The page cache would otherwise fill the NUMA node, or give way to the pinned pod.
    site.guest.agent.shell("sync; echo 3 >/proc/sys/vm/drop_caches")
    earlier_kills = kernel_count(site, "/proc/vmstat", "oom_kill")

    # With a VF, the pod is planned at its admission. An emulated plan can exceed the runtime's shorter limit.
    limits = {"cpu": "1", "memory": "500Mi", NET: "1"}
    pinned = run_toucher(site, {"limits": limits}, "any", FIRST_MIB, LATER_MIB)
    alone = node.bound(pinned)
    assert (alone.cpus, alone.memory_nodes) == ({1}, {0} if change else {0, 1})
    assert alone.pages[0] > 0.9 * sum(alone.pages.values())

    free_mib = kernel_count(site, "/sys/devices/system/node/node0/meminfo", "MemFree:") // 1024
    filler = node.container_id(run_toucher(site, {"requests": {"memory": "16Mi"}}, 0, free_mib))
    site.guest.agent.shell(
        f"kill -USR1 $(cat /sys/fs/cgroup/kubepods/*/{node.container_id(pinned)}/cgroup.procs)"
    )
    wait_until_touched(site, pinned, LATER_MIB)

    # With memory.oom.group, the kernel can count one process twice.
    killed = kernel_count(site, "/proc/vmstat", "oom_kill") > earlier_kills
    pages = node.bound(pinned).pages
    report.lines.append(
        f"nri.memory {recipe['nri']['memory']}: pages by NUMA node {dict(alone.pages)} alone, "
        f"{dict(pages)} beside a Burstable pod of {free_mib} MiB; killed: {killed}"
    )
    assert killed == kills
    assert (pages[1] > 0.1 * sum(pages.values())) == (not kills)
    until(lambda: node.runs(filler) == (not kills), "only a killed Burstable pod to have ended")


def cpus_in_use(site: Site, pod: str) -> set[int]:
    """Let the processes of use_cpus.py compute, and return the CPUs on which the kernel has run them."""

    def lines() -> list[str]:
        return site.node.output(pod, "main").splitlines()

    before = len(until(lines, f"{pod} to be ready", limit_seconds=POD_SECONDS, every_seconds=1))
    cgroup = f"/sys/fs/cgroup/kubepods/*/*/{site.node.container_id(pod)}"
    site.guest.agent.shell(f"kill -USR1 $(cat {cgroup}/cgroup.procs)")
    [line] = until(lambda: lines()[before:], f"{pod} to compute", limit_seconds=POD_SECONDS, every_seconds=1)
    return set(json.loads(line.partition(": ")[2]))


@pytest.mark.timeout(900)
def test_a_later_neighbour_leaves_a_shared_pod_enough_cpus(site: Site, report: Report) -> None:
    site.under(KubeletOptions())
    site.serve("most-allocated", more={"nri": {"mode": "exclusive"}, "rescanInterval": "60s"})
    wait_connected(site)
    shared = run_program(site, "use_cpus.py", {"limits": {NET: "1"}})
    [node] = site.placement().nodes(shared)
    home, alone = site.guest.numa_nodes()[node], cpus_in_use(site, shared)
    assert alone <= home

    neighbour = run(site, {**TWO, NET: 1})
    exclusive = site.node.bound(neighbour).cpus
    assert len(home - exclusive) == 1
    wait_for_cpus(site, shared, ALL - exclusive)
    beside = cpus_in_use(site, shared)
    report.lines.append(
        f"a shared pod ran on CPUs {alone}, and beside exclusive {set(exclusive)} on {beside}"
    )
    assert len(beside) > len(home - exclusive)
    assert beside.isdisjoint(exclusive)

    site.node.delete(neighbour)
    wait_for_cpus(site, shared, home)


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


def test_life_cycle_failed_jobs_return_their_cpus(site: Site) -> None:
    serve(site, "exclusive", kubelet=QUICK_RESTARTS)
    sharing = run(site, HALF)
    # The agent exits with an error if it does not know its argument.
    for failing, command in (("initContainers", ["/agent", "unknown"]), ("containers", ["/missing"])):
        init = (Container("init", TWO),) if failing == "initContainers" else ()
        job = Pod(unique("job"), (Container(limits=TWO),), init)
        manifest = probe_manifest(job)
        manifest["spec"]["restartPolicy"] = "Never"
        manifest["spec"][failing][0]["command"] = command
        site.node.create_manifest(job.name, manifest)
        until(lambda job=job: site.node.rejected(job.name), f"{job.name} to fail", limit_seconds=POD_SECONDS)
        wait_for_cpus(site, sharing, ALL)
    cpus = site.node.bound(run(site, {"cpu": 4, "memory": "64Mi"})).cpus
    assert len(cpus) == 4
    wait_for_cpus(site, sharing, ALL - cpus)


@pytest.mark.timeout(900)
def test_life_cycle_a_container_keeps_its_cpus_over_a_crash_and_failed_starts(site: Site) -> None:
    serve(site, "exclusive", kubelet=QUICK_RESTARTS)
    node, shell = site.node, site.guest.agent.shell
    sharing, pod = run(site, HALF), Pod.of(unique("crash"), TWO)
    volume = f"/run/{pod.name}"
    manifest = probe_manifest(pod)
    manifest["spec"]["volumes"] = [{"name": "bin", "hostPath": {"path": volume}}]
    mount = {"name": "bin", "mountPath": "/bin"}
    manifest["spec"]["containers"][0] |= {"command": ["/bin/agent", "probe"], "volumeMounts": [mount]}
    shell(f"mkdir {volume}; ln -s /agent {volume}/agent")
    node.create_manifest(pod.name, manifest)
    until(lambda: node.running(pod.name), f"{pod.name} to run", limit_seconds=POD_SECONDS)
    cpus = node.bound(pod.name).cpus
    assert len(cpus) == 2

    shell(f"rm {volume}/agent")
    node.crash(pod.name)
    until(lambda: node.restart_count(pod.name) >= 2, "two failed starts", limit_seconds=2 * POD_SECONDS)
    others = node.bound(run(site, TWO)).cpus
    assert len(others - cpus) == 2
    wait_for_cpus(site, sharing, ALL - cpus - others)

    shell(f"ln -s /agent {volume}/agent")
    until(lambda: node.running(pod.name), f"{pod.name} to run again", limit_seconds=POD_SECONDS)
    wait_for_cpus(site, pod.name, cpus)


def test_life_cycle_changed_settings_keep_exclusive_cpus(site: Site) -> None:
    serve(site, "off", kubelet=QUICK_RESTARTS)
    older = run(site, HALF)
    serve(site, "exclusive", kubelet=QUICK_RESTARTS)
    first = run(site, TWO)
    cpus = site.node.bound(first).cpus
    serve(site, "exclusive", kubelet=QUICK_RESTARTS, reservedCPUs=f"0,{min(cpus)}")
    second = site.node.bound(run(site, WHOLE)).cpus
    assert (len(cpus), len(second - cpus)) == (2, 1)
    assert site.node.bound(first).cpus == cpus
    wait_for_cpus(site, older, ALL - cpus - second)


@pytest.mark.parametrize(
    ("kubelet", "mode", "exclusive", "shared"),
    [
        pytest.param(KubeletOptions(static_cpu_manager=True), "off", ["max", "max"], "50000", id="static"),
        pytest.param(QUICK_RESTARTS, "exclusive", ["max", "100000"], "50000", id="exclusive"),
        pytest.param(
            KubeletOptions(extra={"cpuCFSQuota": False}),
            "exclusive",
            ["max", "max"],
            "max",
            id="cpuCFSQuota-false",
        ),
    ],
)
def test_quota_of_container_and_pod(
    site: Site, report: Report, *, kubelet: KubeletOptions, mode: str, exclusive: list[str], shared: str
) -> None:
    """NRI can lift a container's CFS quota, but not its pod's."""
    serve(site, mode, kubelet=kubelet)
    quotas = [site.node.cpu_quotas(run(site, limits)) for limits in (WHOLE, HALF)]
    report.lines.append(
        f"nri.mode {mode}: quotas of container and pod: exclusive {quotas[0]}, shared {quotas[1]}"
    )
    assert quotas == [exclusive, [shared, shared]]
