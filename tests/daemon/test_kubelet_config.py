"""What steering knows of the kubelet: where its configuration is found, and what cannot be predicted."""

import asyncio
import logging
import os
import subprocess
from collections.abc import AsyncIterator
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest
from cluster_site import NODE, connected, env_of
from daemon_site import GPU, NODES, Site, until
from doubles.apiserver import FakeApiServer
from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.host.cpu_topology import read_cpu_topology
from numaplace.adapters.host.host import read_topology
from numaplace.adapters.kubelet.config.model import NOT_PREDICTED_GATES
from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.adapters.kubelet.podresources.client import connect
from numaplace.config.schema import Config
from numaplace.core.managers.admission import Scope
from numaplace.core.managers.cpu.policy import NoneCpuPolicy
from numaplace.core.managers.cpu.static import StaticCpuPolicy
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.managers.memory.policies import NoneMemoryPolicy
from numaplace.core.managers.memory.static import StaticMemoryPolicy
from numaplace.core.model.names import MEMORY, ResourceName, Strategy
from numaplace.core.model.podresources import Allocatable, MemoryBlock
from numaplace.core.model.topology import NumaTopology
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon import kubelet_probe
from numaplace.daemon.apiserver.cluster import Cluster
from numaplace.daemon.apiserver.connect import connect_cluster
from numaplace.daemon.kubelet_probe import (
    KnownKubelet,
    KubeletOfNode,
    find_kubelet,
    find_version,
    steering_node,
)
from numaplace.daemon.node_version import NodeVersion
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import PeerError
from numaplace.util.logs import EventLog
from steering_world import World
from virtual_time import monotonic
from waiting import LIMIT_SECONDS

TOPOLOGY = NumaTopology(NODES, {node: frozenset(range(8 * node, 8 * node + 8)) for node in NODES})
CPUS = CpuTopology.of({cpu: CpuDetail(cpu // 8, cpu // 8, cpu, cpu // 8) for cpu in range(16)})
STATIC = Allocatable(
    cpus=frozenset(range(1, 16)),
    memory=tuple(MemoryBlock(MEMORY, 8 << 30, (node,)) for node in NODES),
)
ALIGNED = KubeletSettings("restricted", cpu_policy="static", memory_policy="Static")


def cluster_of(site: Site, api: FakeApiServer, log: EventLog) -> Cluster:
    metrics = Metrics(version="test", clock=monotonic)
    made = connect_cluster(
        site.config().cluster, env=env_of(site, api), metrics=metrics, log=log, clock=monotonic
    )
    assert made is not None
    return made


@pytest.fixture
async def cluster(site: Site, api: FakeApiServer) -> AsyncIterator[Cluster]:
    made = cluster_of(site, api, EventLog(logging.getLogger("numaplace.quiet")))
    yield made
    made.close()


def config_of(site: Site, file: Path | None) -> Config:
    kubelet = {**site.document()["kubelet"], **({"configFile": str(file)} if file else {})}
    return site.config(kubelet=kubelet)


async def test_configz_wins_over_the_file(site: Site, cluster: Cluster, api: FakeApiServer) -> None:
    """As with ``--topology-manager-policy=best-effort``, under which the gate must deny no pod."""
    api.kubelets[NODE] = {"topologyManagerPolicy": "best-effort", "topologyManagerScope": "pod"}
    file = site.kubelet_file(topologyManagerPolicy="single-numa-node", topologyManagerScope="pod")
    known = await find_kubelet(config_of(site, file), cluster)
    assert known == KnownKubelet(
        KubeletSettings("best-effort", "pod"),
        f"configz of node {NODE}",
        differences="topologyManagerPolicy is 'best-effort', not 'single-numa-node'",
        from_configz=True,
    )


@pytest.mark.parametrize(("status", "retried"), [(403, False), (503, True)])
async def test_without_configz_the_file_counts(
    site: Site, cluster: Cluster, api: FakeApiServer, status: int, retried: bool
) -> None:
    api.kubelets[NODE] = {"topologyManagerPolicy": "best-effort"}
    api.refuse["configz"] = status
    file = site.kubelet_file(topologyManagerPolicy="restricted", topologyManagerScope="pod")
    known = await find_kubelet(config_of(site, file), cluster)
    assert known == KnownKubelet(KubeletSettings("restricted", "pod"), f"file {file}", transient=retried)


async def test_without_a_file_the_nodes_configz_counts(
    site: Site, cluster: Cluster, api: FakeApiServer
) -> None:
    api.kubelets[NODE] = {
        "topologyManagerPolicy": "single-numa-node",
        "cpuManagerPolicy": "static",
        "cpuManagerPolicyOptions": {"full-pcpus-only": "true"},
        "reservedSystemCPUs": "0",
    }
    known = await find_kubelet(config_of(site, None), cluster)
    assert known.source == f"configz of node {NODE}"
    assert known.settings is not None
    assert (known.settings.policy, known.settings.cpu_options) == (
        "single-numa-node",
        {"full-pcpus-only": "true"},
    )
    assert api.requests[-1][:2] == ("GET", f"/api/v1/nodes/{NODE}/proxy/configz")


async def test_a_file_that_is_not_there_leaves_configz(
    site: Site, cluster: Cluster, api: FakeApiServer
) -> None:
    api.kubelets[NODE] = {"topologyManagerPolicy": "restricted"}
    known = await find_kubelet(config_of(site, site.root / "gone.yaml"), cluster)
    assert known.source == f"configz of node {NODE}"


async def test_a_file_changed_after_the_kubelets_start_says_nothing_of_it(site: Site) -> None:
    file = site.kubelet_file(topologyManagerPolicy="restricted")
    os.utime(file, None)
    os.utime(site.kubelet.device_plugins_dir / "kubelet.sock", (1, 1))
    known = await find_kubelet(config_of(site, file), None)
    assert known.settings is None
    assert f"{file} was changed after the kubelet's start" in known.problem


async def test_a_mounted_file_that_was_replaced_on_the_node_says_nothing_of_it(site: Site) -> None:
    """A container keeps the old file, which has no name any more; here an open one stands for it."""
    file = site.kubelet_file(topologyManagerPolicy="restricted")
    with file.open() as mounted:
        file.unlink()
        held = Path(f"/proc/self/fd/{mounted.fileno()}")
        known = await find_kubelet(config_of(site, held), None)
    assert known.settings is None
    assert f"{held} was changed after the kubelet's start" in known.problem


async def test_without_the_right_both_ways_out_are_named(
    site: Site, cluster: Cluster, api: FakeApiServer
) -> None:
    api.kubelets[NODE] = {}
    api.refuse["configz"] = 403
    known = await find_kubelet(config_of(site, None), cluster)
    assert (known.settings, known.transient) == (None, False)
    assert "nodes/configz (kubelet 1.33 or newer), or set kubelet.configFile" in known.problem
    assert "403" in known.problem


@pytest.mark.parametrize("status", [401, 500, 503])
async def test_a_server_that_does_not_answer_may_answer_later(
    site: Site, cluster: Cluster, api: FakeApiServer, status: int
) -> None:
    api.kubelets[NODE] = {}
    api.refuse["configz"] = status
    known = await find_kubelet(config_of(site, None), cluster)
    assert (known.settings, known.transient) == (None, True)
    assert str(status) in known.problem


async def test_a_slow_kubelet_program_is_a_transient_failure(site, monkeypatch):
    def too_slow(command, *, timeout, **_):
        raise subprocess.TimeoutExpired(command, timeout)

    config = config_of(site, None)
    # The emulated kubelet listens in this process.
    site.host.tree.file(f"proc/{os.getpid()}/comm", "kubelet")
    monkeypatch.setattr(subprocess, "run", too_slow)
    with pytest.raises(PeerError, match="kubelet --version did not exit"):
        await find_version(config, None)


async def test_a_kubelet_program_that_needs_ten_seconds_gives_its_version(site, monkeypatch):
    def slow(command, *, timeout, **_):
        if timeout <= 10:
            raise subprocess.TimeoutExpired(command, timeout)
        return subprocess.CompletedProcess(command, 0, b"Kubernetes v1.37.2\n")

    site.host.tree.file(f"proc/{os.getpid()}/comm", "kubelet")
    monkeypatch.setattr(subprocess, "run", slow)
    assert await find_version(config_of(site, None), None) == "v1.37.2"


async def test_the_nodes_object_has_the_version(site: Site, cluster: Cluster, api: FakeApiServer) -> None:
    config = config_of(site, None)
    node = NodeVersion(cluster.kubelet_version, site.kubelet.device_plugins_dir / "kubelet.sock", monotonic)
    assert await find_version(config, None) == ""
    assert await find_version(config, node) == ""
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": {"nodeInfo": {"kubeletVersion": "v1.99.0"}}}
    assert await find_version(config, node) == "v1.99.0"
    api.refuse["objects"] = 403
    assert await find_version(config, node) == ""
    api.refuse["objects"] = 500
    with pytest.raises(PeerError, match="500"):
        await find_version(config, node)


async def test_an_outdated_version_is_looked_up_until_the_kubelet_has_updated_its_node(
    site, api, monkeypatch
):
    def report(version, heartbeat):
        conditions = [
            {"type": "KernelDeadlock", "lastHeartbeatTime": datetime.now(UTC).isoformat()},
            {"type": "Ready", "lastHeartbeatTime": heartbeat},
        ]
        status = {"nodeInfo": {"kubeletVersion": version}, "conditions": conditions}
        api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"status": status}

    monkeypatch.setattr("numaplace.daemon.node_version.PATIENCE_SECONDS", 0)
    api.kubelets[NODE] = {"topologyManagerPolicy": "none"}
    os.utime(site.kubelet.device_plugins_dir / "kubelet.sock", (1000, 1000))
    report("v1.37.2", "1970-01-01T00:16:39Z")
    async with connected(site, api) as served:
        probe = served.node.services.probe
        assert (await probe.read()).version == "v1.37.2"
        report("v1.34.3", "1970-01-01T00:16:41Z")
        served.clock.skip(60)
        known = await probe.read()
        assert (known.version, known.version_is_outdated) == ("v1.34.3", False)


async def test_a_lookup_without_settings_does_not_read_the_cpus(site, monkeypatch):
    reads = []
    monkeypatch.setattr(kubelet_probe, "read_cpu_topology", lambda *_, **__: reads.append(1) or CPUS)
    assert (await KubeletOfNode(site.config(), None, TOPOLOGY).find()).settings is None
    assert not reads


async def test_with_neither_it_is_not_known(site: Site) -> None:
    known = await find_kubelet(config_of(site, None), None)
    assert known == KnownKubelet(problem="kubelet.configFile is not set, and the API server is not used")
    node = node_of(known)
    assert (node.policy, node.cpu, node.memory) == (None, None, None)
    assert node.problem.startswith("the kubelet's configuration is not known: kubelet.configFile")


@pytest.mark.parametrize("text", ["kind: Pod", "a: [", ""])
async def test_a_file_of_another_kind_is_refused(site: Site, text: str) -> None:
    file = site.root / "kubelet.yaml"
    file.write_text(text)
    os.utime(file, (0, 0))
    known = await find_kubelet(config_of(site, file), None)
    assert known.settings is None
    assert str(file) in known.problem


def node_of(known: KnownKubelet | KubeletSettings, **changes: Any) -> Any:
    given = {"allocatable": STATIC, "topology": TOPOLOGY, "cpu_topology": CPUS, **changes}
    known = KnownKubelet(known, "test") if isinstance(known, KubeletSettings) else known
    return steering_node(known, steerable=frozenset({GPU}), **given)


def test_all_that_is_known() -> None:
    settings = replace(ALIGNED, scope="pod", options={"prefer-closest-numa-nodes": "true"})
    node = node_of(settings)
    assert (node.policy, node.scope, node.problem) == (PolicyName.RESTRICTED, Scope.POD, "")
    assert node.options.prefer_closest
    assert isinstance(node.cpu, StaticCpuPolicy)
    assert node.cpu.reserved == frozenset({0})
    assert isinstance(node.memory, StaticMemoryPolicy)
    assert node.steerable == {GPU}


def test_managers_that_are_off() -> None:
    node = node_of(KubeletSettings("best-effort"), allocatable=Allocatable(), cpu_topology=None)
    assert node.problem == ""
    assert isinstance(node.cpu, NoneCpuPolicy)
    assert isinstance(node.memory, NoneMemoryPolicy)


@pytest.mark.parametrize(("version", "newer"), [("", False), ("v1.37.2", False), ("v1.38.0", True)])
def test_the_managers_follow_the_kubelets_version(version: str, newer: bool) -> None:
    node = node_of(KnownKubelet(ALIGNED, version=version))
    assert node.cpu.options.since_1_38 == node.memory.since_1_38 == newer


def test_the_strategy_of_the_kep_is_seen() -> None:
    options = {"numa-allocation-strategy": "most-allocated"}
    gates = {"TopologyManagerPolicyAlphaOptions": True}
    assert node_of(replace(ALIGNED, options=options, gates=gates)).options.strategy is Strategy.MOST_ALLOCATED


@pytest.mark.parametrize(
    ("settings", "word"),
    [
        ({"policy": "strict"}, "topologyManagerPolicy 'strict'"),
        ({"scope": "node"}, "topologyManagerScope 'node'"),
        ({"options": {"prefer-far": "true"}}, "prefer-far"),
        ({"options": {"numa-allocation-strategy": "most-allocated"}}, "TopologyManagerPolicyAlphaOptions"),
        ({"gates": {"PodLevelResourceManagers": True}}, "PodLevelResourceManagers"),
        ({"gates": {"AllAlpha": True}}, "PodLevelResourceManagers"),
        ({"gates": {"AllBeta": True}}, "PodLevelResourceManagers"),
        ({"gates": {"InPlacePodVerticalScalingExclusiveCPUs": True}}, "ExclusiveCPUs"),
        ({"cpu_policy": "new"}, "cpuManagerPolicy 'new'"),
        ({"cpu_policy": "none"}, "another cpuManagerPolicy than none: it reports some"),
        ({"cpu_options": {"new-option": "true"}}, "new-option"),
        ({"cpu_options": {"distribute-cpus-across-cores": "true"}}, "CPUManagerPolicyAlphaOptions"),
        ({"reserved_cpus": "0-1"}, "reservedSystemCPUs names 0-1, but the running kubelet reserves 0"),
        ({"memory_policy": "BestEffort"}, "memoryManagerPolicy 'BestEffort'"),
        ({"memory_policy": "None"}, "another memoryManagerPolicy than None"),
    ],
)
def test_what_cannot_be_predicted(settings: dict[str, Any], word: str) -> None:
    node = node_of(replace(ALIGNED, **settings))
    assert None in (node.policy, node.cpu, node.memory)
    assert word in node.problem


@pytest.mark.parametrize(
    ("changes", "word"),
    [
        ({"cpu_topology": None}, "cannot be read in sysfs"),
        ({"allocatable": replace(STATIC, cpus=frozenset({1, 99}))}, "not online: 99"),
        ({"allocatable": replace(STATIC, cpus=frozenset())}, "another cpuManagerPolicy than static"),
        ({"allocatable": replace(STATIC, memory=())}, "another memoryManagerPolicy than Static"),
        ({"topology": NumaTopology((0,))}, "NUMA nodes"),
    ],
)
def test_a_host_that_is_not_the_kubelets(changes: dict[str, Any], word: str) -> None:
    node = node_of(ALIGNED, **changes)
    assert None in (node.cpu, node.memory)
    assert word in node.problem


def test_more_numa_nodes_than_the_kubelet_takes() -> None:
    many = NumaTopology(tuple(range(9)))
    node = node_of(KubeletSettings("restricted"), topology=many, allocatable=Allocatable())
    assert node.policy is None
    assert "at most 8" in node.problem


async def test_a_running_kubelet_and_its_host(site: Site) -> None:
    """What the host shows and what GetAllocatableResources says go together."""
    client = connect(f"unix:{site.kubelet.pod_resources_socket}", observe=lambda _method, _code: None)
    try:
        allocatable = await client.allocatable(timeout_seconds=LIMIT_SECONDS)
    finally:
        await client.close()
    sysfs = site.host.roots.sysfs
    node = node_of(
        ALIGNED,
        allocatable=allocatable,
        topology=read_topology(sysfs),
        cpu_topology=read_cpu_topology(sysfs),
    )
    assert node.problem == ""
    assert node.cpu is not None
    assert node.cpu.allocatable == allocatable.cpus


WORDS = st.sampled_from(
    ["", "none", "None", "static", "Static", "restricted", "single-numa-node", "pod", "container", "x", "0-1"]
)
OPTIONS = st.dictionaries(
    st.sampled_from(["prefer-closest-numa-nodes", "align-by-socket", "full-pcpus-only", "x"]),
    st.sampled_from(["true", "false", "", "9"]),
)
GATES = st.dictionaries(st.sampled_from(["AllAlpha", "AllBeta", *NOT_PREDICTED_GATES]), st.booleans())
SETTINGS = st.builds(
    KubeletSettings,
    policy=WORDS,
    scope=WORDS,
    options=OPTIONS,
    cpu_policy=WORDS,
    cpu_options=OPTIONS,
    memory_policy=WORDS,
    reserved_cpus=WORDS,
    gates=GATES,
)
SEEN = st.builds(
    Allocatable,
    cpus=st.frozensets(st.integers(0, 20)),
    memory=st.lists(
        st.builds(
            MemoryBlock,
            st.sampled_from([MEMORY, ResourceName("hugepages-2Mi")]),
            st.integers(0, 1 << 40),
            st.lists(st.integers(0, 3), max_size=2).map(tuple),
        ),
        max_size=3,
    ).map(tuple),
)


@given(SETTINGS, SEEN, st.sampled_from([None, CPUS]))
def test_nothing_makes_it_fail_and_what_is_unknown_has_a_reason(
    settings: KubeletSettings, seen: Allocatable, cpus: CpuTopology | None
) -> None:
    node = node_of(settings, allocatable=seen, cpu_topology=cpus)
    assert bool(node.problem) is (None in (node.policy, node.cpu, node.memory))


@pytest.mark.parametrize("policy", ["none", "restricted"])
def test_many_numa_nodes_are_not_predicted(policy: str) -> None:
    """The kubelet's own work doubles with each of them, too; here it would stop the daemon for minutes."""
    nodes = range(36)
    topology = NumaTopology(tuple(nodes), {node: frozenset({node}) for node in nodes})
    cpus = CpuTopology.of({node: CpuDetail(node, node, node, node) for node in nodes})
    allocatable = Allocatable(
        cpus=frozenset(nodes) - {0}, memory=tuple(MemoryBlock(MEMORY, 1 << 30, (node,)) for node in nodes)
    )
    options = {} if policy == "none" else {"max-allowable-numa-nodes": "64"}
    node = steering_node(
        KnownKubelet(replace(ALIGNED, policy=policy, options=options)),
        allocatable=allocatable,
        topology=topology,
        cpu_topology=cpus,
        steerable=frozenset({GPU}),
    )
    assert (node.policy, node.memory) == (PolicyName.NONE if policy == "none" else None, None)
    assert isinstance(node.cpu, StaticCpuPolicy), "where the CPUs are is told all the same"
    assert "36 NUMA nodes are too many" in node.problem


async def test_all_parts_share_one_lookup_per_kubelet() -> None:
    world = World()
    find, lookups = world.find, []

    async def counted():
        lookups.append(world.now)
        await asyncio.sleep(0)
        return replace(await find(), transient=False)

    world.find = counted
    first, second = await asyncio.gather(world.probe.read(), world.probe.read())
    assert (first is second, len(lookups)) == (True, 1)
    world.now += 0.5
    await world.probe.read()
    assert len(lookups) == 1, "a refusal is retried later"
    await world.probe.read(retry_seconds=0.5)
    assert len(lookups) == 2
    world.probe.kubelet_restarted()
    await world.probe.read()
    assert len(lookups) == 3


@pytest.mark.parametrize("outage_seconds", [2, 35, 110])
@pytest.mark.parametrize(
    ("failure", "share"),
    [
        (KnownKubelet(transient=True), 0.05),
        (KnownKubelet(ALIGNED, version_problem="no response"), 0.05),
        (KnownKubelet(problem="403"), 1),
        (KnownKubelet(ALIGNED, "the file; the Node is forbidden"), 1),
    ],
)
async def test_no_pause_outlasts_the_outage(failure, share, outage_seconds):
    world, found = World(), KnownKubelet(ALIGNED, version="v1.37.2")
    ends_at = world.now + outage_seconds

    async def find():
        return failure if world.now < ends_at else found

    world.find = find
    while not (await world.probe.read()).version:
        assert world.now - ends_at <= 1.5 + share * outage_seconds
        world.now += 0.1


async def test_the_version_is_kept_without_the_settings():
    world, lookups = World(), iter([KnownKubelet(problem="403", version="v1.37.2")])

    async def find():
        return next(lookups, KnownKubelet(transient=True))

    world.find = find
    await world.probe.read()
    assert world.probe.latest.version == "v1.37.2"
    world.probe.kubelet_restarted()
    await world.probe.read()
    assert (world.probe.latest.version, world.probe.known.version) == ("v1.37.2", "")


async def test_a_failed_lookup_is_retried_soon_and_loses_nothing() -> None:
    world = World()
    file = KnownKubelet(KubeletSettings("restricted"), "file", transient=True, version_problem="no response")
    running = KnownKubelet(KubeletSettings("best-effort"), "configz", version_problem="no response")
    lookups = iter([file, KnownKubelet(transient=True, version_problem="no response"), running, file])

    async def find():
        return next(lookups, replace(file, version="v1.37.2", version_problem=""))

    world.find, seen = find, []
    for seconds in (0, 1, 2, 4, 8):
        world.now += seconds
        seen.append(await world.probe.read())
    assert [one.source for one in seen] == ["file", "file", "configz", "configz", "configz"]
    assert seen[-1] == replace(running, version="v1.37.2", version_problem="")
    world.probe.kubelet_restarted()
    assert (await world.probe.read()).source == "file", "another kubelet may have other settings"


@pytest.mark.parametrize("status", [401, 503])
@pytest.mark.parametrize(
    ("written", "predicted"), [("", None), ("single-numa-node", None), ("best-effort", "best-effort")]
)
async def test_a_restart_without_configz_keeps_the_settings_for_reports_and_not_for_denials(
    site: Site, api: FakeApiServer, status: int, written: str, predicted: str | None
) -> None:
    """A flag sets the policy, so a file that says otherwise must not make the gate deny pods."""
    api.kubelets[NODE] = {"topologyManagerPolicy": "best-effort"}
    file = {"configFile": str(site.kubelet_file(topologyManagerPolicy=written))} if written else {}
    async with connected(site, api, kubelet=site.document()["kubelet"] | file) as served:
        services, probe = served.node.services, served.node.services.probe
        await probe.read()
        await served.listed(1)
        api.refuse["configz"] = status
        for _ in range(2):
            probe.kubelet_restarted()
            await probe.read()
            assert (probe.model.policy, services.view().policy.name) == (predicted, "best-effort")
        api.refuse.clear()
        api.kubelets[NODE] = {"topologyManagerPolicy": "restricted"}
        served.clock.skip(60)
        await probe.read()
        assert (probe.model.policy, services.view().policy.name) == ("restricted", "restricted")


async def test_a_daemon_without_resources_reads_a_restarted_kubelet(site: Site, api: FakeApiServer) -> None:
    api.kubelets[NODE] = {"topologyManagerPolicy": "none"}
    async with connected(site, api, resources=[], wait=False) as served:
        probe = served.node.services.probe
        assert (await probe.read()).settings == KubeletSettings("none")
        api.kubelets[NODE] = {"topologyManagerPolicy": "restricted"}
        await site.kubelet.restart()
        await until(lambda: probe.known.settings == KubeletSettings("restricted"))
