"""Exclusive CPUs over the lives of many containers, in a runtime that does what the plugin answers."""

import asyncio
import random
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest
from daemon_site import RecordedLog
from effort import part
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.kubelet.checkpoint import Checkpoint
from numaplace.adapters.nri.values import Container, ContainerState, Pod, Resources, Runtime, Update
from numaplace.core.managers.cpu.topology import CpuDetail, CpuTopology
from numaplace.core.model import pod as requested
from numaplace.core.model.observation import Observation
from numaplace.core.model.topology import NumaTopology
from numaplace.core.pinning.allocator import HostLimits, allocator_for
from numaplace.core.pinning.annotation import ANNOTATION, from_annotation
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.state.attribution import NO_SPECS, Specs
from numaplace.daemon.features.pinning.device_nodes import DeviceNodes
from numaplace.daemon.features.pinning.exclusive import ExclusiveCpus
from numaplace.daemon.features.pinning.gpus import Gpus
from numaplace.daemon.features.pinning.report import NriReport
from numaplace.daemon.features.pinning.specs import spec_of
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.metrics.metrics import Metrics
from numaplace.util import slices
from numaplace.util.errors import PeerError
from numaplace.util.logs import EventLog

CPUS = frozenset(range(16))
TOPOLOGY = NumaTopology((0, 1), {0: frozenset(range(8)), 1: frozenset(range(8, 16))})
ALLOCATOR = allocator_for(
    TOPOLOGY,
    CpuTopology.of({cpu: CpuDetail(cpu // 8, cpu // 8, cpu // 2 * 2, cpu // 8) for cpu in CPUS}),
    settings=PlacementSettings(),
)
CREATED = "io.kubernetes.cri-o.Created"
GUARANTEED, BURSTABLE = "/kubepods/pod1", "/kubepods/burstable/pod1"


class NoLists:
    async def live(self, *, timeout_seconds: float) -> Observation:
        raise PeerError("no kubelet", code="UNAVAILABLE")


def plugin(sysfs: Path, log: EventLog | None = None) -> ExclusiveCpus:
    node = NodeStateHolder(TOPOLOGY, clock=lambda: 0.0)
    return ExclusiveCpus(
        ALLOCATOR,
        sysfs=sysfs,
        node=node,
        devices=DeviceNodes(node, NoLists(), Checkpoint(Path("none")), ours=lambda: ()),
        gpus=Gpus(Checkpoint(Path("none")), pods=None, sysfs=sysfs, procfs=Path("none")),
        pods=SimpleNamespace(specs=NO_SPECS, has_source=False),
        may_be_stopping=lambda: True,
        deleted=lambda: (),
        others_pin=lambda: "",
        report=NriReport(
            log or RecordedLog(), Metrics(version="t", clock=lambda: 0.0).nri, clock=lambda: 0.0
        ),
        clock=lambda: 0.0,
    )


class Containerd:
    """Keeps the containers with their cpusets, as containerd does."""

    def __init__(self, sysfs: Path = Path("none")) -> None:
        self._sysfs = sysfs
        self.plugin = plugin(sysfs)
        self.pods: dict[str, Pod] = {}
        self.containers: dict[str, Container] = {}
        self._ids = count()
        self._created: dict[str, Container] = {}
        self._alone: set[str] = set()

    async def create(
        self, cpus: float, *, guaranteed: bool = True, beside: Container | None = None, name: str = ""
    ) -> Container:
        """Create a container in a pod of its own, or in that of another one."""
        number = next(self._ids)
        if beside is None:
            parent = GUARANTEED if guaranteed else BURSTABLE
            pod = self.pods[f"p{number}"] = Pod(
                f"p{number}", "default", f"p{number}", f"u{number}", {}, parent
            )
        else:
            pod = self.pods[beside.pod_id]
        resources = Resources(
            cpu_shares=int(cpus * 1024),
            cpu_quota=int(cpus * 100_000),
            cpu_period=100_000,
            memory_limit_bytes=1 << 30,
        )
        made = Container(
            f"c{number}",
            pod.id,
            name or f"c{number}",
            ContainerState.RUNNING,
            resources=resources,
            cgroups_path=f"/kubepods/c{number}",
        )
        answer = await self.plugin.create_container(pod, made)
        assert all(one.container_id != made.id for one in answer.updates)
        self.apply(answer.updates)
        created = datetime.fromtimestamp(number, UTC).isoformat()
        set_ = replace(resources, cpus=answer.adjustment.cpus, mems=answer.adjustment.mems)
        made = replace(made, resources=set_, annotations={CREATED: created, **answer.adjustment.annotations})
        self.containers[made.id] = self._created[made.id] = made
        return made

    async def end(self, container: Container) -> None:
        del self.containers[container.id]
        pod = self.pods[container.pod_id]
        self.apply(await self.plugin.stop_container(pod, container))
        if not any(
            other.pod_id == pod.id and other.state == container.state for other in self.containers.values()
        ):
            await self.plugin.stop_pod(pod)
            self.apply(await self.plugin.stop_container(pod, container))

    async def resize(self, container: Container, cpus: int) -> None:
        """Resize a container, and check that the CPUs of its creation are the last that it loses."""
        first = from_annotation(container.annotations[ANNOTATION]).cpus & self.cpus(container)
        wanted = Resources(cpu_shares=cpus * 1024, cpu_quota=cpus * 100_000, cpu_period=100_000)
        now = self.containers[container.id]
        updates = await self.plugin.update_container(self.pods[now.pod_id], now, wanted)
        resources = replace(now.resources, cpu_shares=wanted.cpu_shares, cpu_quota=wanted.cpu_quota)
        self.containers[container.id] = replace(now, resources=resources)
        self.apply(updates)
        if container.id in self._alone:
            assert len(first & self.cpus(container)) == min(cpus, len(first))

    async def restart_plugin(self) -> list[Update]:
        return await self.synchronize(Runtime("containerd", "v2.4.2", "v0.12.3"), self.containers)

    async def restart_with_crio(self) -> list[Update]:
        """Restart a CRI-O, too: it shows containers as they were created, and nobody knows of resizes."""
        return await self.synchronize(
            Runtime("cri-o", "1.34.0"), {id_: self._created[id_] for id_ in self.containers}
        )

    async def synchronize(self, runtime: Runtime, shown: Mapping[str, Container]) -> list[Update]:
        """Connect another plugin; return those of its updates that change something."""
        self.plugin = plugin(self._sysfs)
        updates = list(await self.plugin.synchronize(runtime, [*self.pods.values()], [*shown.values()]))
        before = dict(self.containers)
        self.apply(updates)
        return [one for one in updates if self.containers[one.container_id] != before[one.container_id]]

    async def keeps_exclusive_cpus(self, restart) -> None:
        """Containers that lacked CPUs may get them at a restart; none loses one."""
        before = {id_: self.cpus(self.containers[id_]) for id_ in self._alone & self.containers.keys()}
        await restart
        assert all(cpus <= self.cpus(self.containers[id_]) for id_, cpus in before.items())

    def write_cgroups(self) -> None:
        """Have the kernel show what containers have."""
        for one in self.containers.values():
            group = self._sysfs / f"fs/cgroup{one.cgroups_path}"
            group.mkdir(parents=True, exist_ok=True)
            (group / "cpuset.cpus").write_text(f"{one.resources.cpus}\n")
            (group / "cpu.max").write_text(f"{one.resources.cpu_quota} {one.resources.cpu_period}\n")

    def forget_alone(self) -> None:
        """Let containers lose their exclusive CPUs once."""
        self._alone = set()

    def apply(self, updates: Iterable[Update]) -> None:
        for one in updates:
            if now := self.containers.get(one.container_id):
                resources = replace(now.resources, cpus=one.cpus or now.resources.cpus)
                self.containers[now.id] = replace(now, resources=resources)

    def cpus(self, container: Container) -> frozenset[int]:
        return parse_cpulist(self.containers[container.id].resources.cpus) or CPUS

    def check(self) -> None:
        """No CPU is given away twice, none is lost, and no container is without, or loses exclusive ones."""
        exclusive = {(one.pod.id, one.name): one.cpus for one in self.plugin.containers if one.exclusive}
        taken: frozenset[int] = frozenset()
        for cpus in exclusive.values():
            assert cpus
            assert taken.isdisjoint(cpus)
            taken |= cpus
        for one in self.containers.values():
            wanted = exclusive.get((one.pod_id, one.name), CPUS - taken)
            assert self.cpus(one) == wanted != frozenset()
        alone = {id_ for id_, one in self.containers.items() if (one.pod_id, one.name) in exclusive}
        assert self._alone & self.containers.keys() <= alone
        self._alone = alone


async def test_whole_cpus_are_exclusive_and_the_rest_is_shared() -> None:
    runtime = Containerd()
    plain = await runtime.create(0.5)
    assert runtime.cpus(plain) == CPUS
    first, burstable = await runtime.create(3), await runtime.create(2, guaranteed=False)
    runtime.check()
    assert len(runtime.cpus(first)) == 3
    assert runtime.cpus(plain) == runtime.cpus(burstable) == CPUS - runtime.cpus(first)
    await runtime.end(first)
    assert runtime.cpus(plain) == CPUS


async def test_cpus_of_a_container_that_is_removed_unstopped_come_back_with_the_next_answer() -> None:
    """The answer to RemoveContainer cannot change other containers."""
    runtime = Containerd()
    plain, whole = await runtime.create(0.5), await runtime.create(3)
    del runtime.containers[whole.id]
    await runtime.plugin.remove_container(runtime.pods[whole.pod_id], whole)
    await runtime.plugin.remove_pod(runtime.pods[whole.pod_id])
    await runtime.create(0.5)
    assert runtime.cpus(plain) == CPUS


@pytest.mark.parametrize("cpus", [0.5, 2])
@pytest.mark.parametrize("restart", [False, True])
async def test_a_start_that_is_cut_off_costs_nobody_exclusive_cpus(cpus: float, restart: bool) -> None:
    """The kubelet has ended between creation and start; the next one makes the container again."""
    runtime = Containerd()
    plain, other, first = await runtime.create(0.5), await runtime.create(3), await runtime.create(cpus)
    runtime.containers[first.id] = replace(first, state=ContainerState.CREATED)
    second = await runtime.create(cpus, beside=first, name=first.name)
    if restart:
        await runtime.restart_plugin()
    assert runtime.cpus(second) == runtime.cpus(first)
    assert runtime.cpus(second).isdisjoint(runtime.cpus(other))
    await runtime.end(second)
    assert runtime.cpus(plain) == CPUS - runtime.cpus(other)


async def test_a_container_of_the_static_cpu_manager_keeps_its_cpus_through_resizes() -> None:
    runtime = Containerd()
    made = await runtime.create(2)
    runtime.containers[made.id] = replace(made, resources=replace(made.resources, cpus="6-7"), annotations={})
    await runtime.restart_plugin()
    await runtime.resize(made, 6)
    reconnected = Runtime("containerd", "v2.4.2")
    await runtime.plugin.synchronize(reconnected, [*runtime.pods.values()], [*runtime.containers.values()])
    await runtime.resize(made, 2)
    assert runtime.cpus(made) == {6, 7}


async def test_an_update_that_reached_only_the_runtime_is_made_at_the_next_connection() -> None:
    runtime = Containerd()
    plain, _ = await runtime.create(0.5), await runtime.create(3)
    shown, runtime.containers[plain.id] = dict(runtime.containers), plain
    await runtime.synchronize(Runtime("containerd", "v2.4.2"), shown)
    runtime.check()


@pytest.mark.parametrize("seed", range(part(10)))
@pytest.mark.parametrize("cgroups", [True, False])
async def test_a_runtime_that_forgets_cpusets_with_its_restart(
    tmp_path: Path, seed: int, cgroups: bool
) -> None:
    """What containers have is in their cgroups. Where these are not seen, no CPU is given away twice."""
    chance, runtime = random.Random(seed), Containerd(tmp_path)
    for step in range(100):
        running, what = list(runtime.containers.values()), chance.random()
        if step % 10 == 9 and cgroups:
            runtime.write_cgroups()
            await runtime.keeps_exclusive_cpus(runtime.restart_with_crio())
        elif step % 10 == 9:
            runtime.forget_alone()
            await runtime.restart_with_crio()
        elif not running or what < 0.5:
            await runtime.create(chance.choice([0.25, 1, 2, 3, 5]), guaranteed=chance.random() < 0.7)
        elif what < 0.8:
            await runtime.end(chance.choice(running))
        else:
            await runtime.resize(chance.choice(running), chance.randint(1, 6))
        runtime.check()


@pytest.mark.parametrize("seed", range(part(20)))
async def test_no_cpu_twice_none_lost_over_random_lives(seed: int) -> None:
    """With restarts of the daemon at any moment: running containers keep their exclusive CPUs."""
    chance, runtime = random.Random(seed), Containerd()
    for _ in range(120):
        running = list(runtime.containers.values())
        what = chance.random()
        if not running or what < 0.45:
            beside = chance.choice(running) if running and chance.random() < 0.3 else None
            await runtime.create(
                chance.choice([0.25, 1, 2, 3, 5, 8]), guaranteed=chance.random() < 0.7, beside=beside
            )
        elif what < 0.8:
            await runtime.end(chance.choice(running))
        elif what < 0.9:
            await runtime.resize(chance.choice(running), chance.randint(1, 6))
        else:
            await runtime.keeps_exclusive_cpus(runtime.restart_plugin())
        runtime.check()
    for one in list(runtime.containers.values()):
        await runtime.end(one)
    assert runtime.plugin.ledger.holdings == {}


@pytest.mark.parametrize(("known", "quota"), [(True, 30_000_000), (True, 0), (False, 30_000_000)])
def test_shares_end_at_256_cpus_but_the_entitlement_does_not(known, quota) -> None:
    amounts = {"cpu": 300_000, "memory": 1 << 30}
    spec = requested.Pod("u", "default", "p", (requested.Container("c", amounts, amounts),))
    container = Container("c", "p", "c", resources=Resources(262_144, quota, 100_000, 2 << 30))
    found = spec_of(Pod("p", "default", "p", "u"), container, Specs({spec.key: spec}) if known else NO_SPECS)
    assert (found.qos, found.containers[0].whole_cpus) == ("Guaranteed", 300)


def test_hugepages_count_without_a_spec() -> None:
    resources = Resources(1024, memory_limit_bytes=1 << 30, hugepages={"1GB": 4 << 30})
    found = spec_of(Pod("p", "default", "p", "u"), Container("c", "p", "c", resources=resources), NO_SPECS)
    assert found.containers[0].requests["hugepages-1Gi"] == 4 << 30


async def test_a_container_may_end_while_others_get_new_cpus(monkeypatch) -> None:
    monkeypatch.setattr(slices, "time", SimpleNamespace(perf_counter=count(step=0.6).__next__))
    monkeypatch.setattr(slices, "SLICE_SECONDS", 1)
    runtime = Containerd()
    first, ending, last = [await runtime.create(2) for _ in range(3)]
    ledger = runtime.plugin.ledger
    lost = frozenset(min(holding.cpus) for holding in ledger.holdings.values())
    smaller = allocator_for(
        TOPOLOGY, ALLOCATOR.cpu.topology, settings=PlacementSettings(), limits=HostLimits(excluded=lost)
    )
    changing = asyncio.ensure_future(runtime.plugin.change_host(smaller))
    await asyncio.sleep(0)
    assert not changing.done()
    await runtime.end(ending)
    await changing
    held = {name: holding.cpus - lost for (_, name), holding in runtime.plugin.ledger.holdings.items()}
    assert {name: len(cpus) for name, cpus in held.items()} == {first.name: 2, last.name: 2}


def test_a_pod_that_is_planned_again_counts_as_one_choice_by_scores(monkeypatch):
    monkeypatch.setattr("numaplace.daemon.features.pinning.holdings.is_decided_by_scores", lambda *_: True)
    choices = []
    monkeypatch.setattr(NriReport, "decided_by_scores", lambda _, strategy: choices.append(strategy))
    holdings, amounts = plugin(Path("none")).holdings, {"cpu": 2000, "memory": 1 << 30}
    for uid in ("a", "a", "b"):
        spec = requested.Pod(uid, "default", uid, (requested.Container("main", amounts, amounts),))
        holdings.plan_for(spec, "main", interrupt=lambda: None)
    assert len(choices) == 2
