"""Mode ``exclusive``: numaplace is the node's CPU manager, and with ``nri.memory`` its memory manager.

The managers are the kubelet's, reimplemented (``allocation``). Containers with whole CPUs in Guaranteed pods
get exclusive ones, all others run on what is left. Whatever happens to a container changes the ledger; what
the runtime has to change for others then goes with the answer.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from numaplace.allocation.allocator import Allocator
from numaplace.allocation.annotation import ANNOTATION, to_annotation
from numaplace.allocation.devices import UNATTRIBUTED
from numaplace.allocation.follow import LeftAlone
from numaplace.allocation.ledger import EMPTY, Holding, Ledger, shared_bits
from numaplace.allocation.lifecycle import assign, is_pinned, needs_plan, reserve
from numaplace.allocation.pinning import Pinning, pinnings_of
from numaplace.allocation.plan import plan
from numaplace.allocation.resize import resize
from numaplace.allocation.restore import restore
from numaplace.allocation.view import ledger_view
from numaplace.daemon.node_state import NodeStateHolder
from numaplace.daemon.nri.crio import as_they_run, since_creation
from numaplace.daemon.nri.device_nodes import DeviceNodes
from numaplace.daemon.nri.report import CpuUse, NriReport, PinnedContainer
from numaplace.daemon.nri.specs import (
    Running,
    as_found,
    as_given,
    devices_for,
    resized_spec,
    spec_of,
    with_devices,
)
from numaplace.daemon.nri.starts import FailedStarts, with_their_pods
from numaplace.daemon.preference.decider import Pods
from numaplace.devices.host import parse_cpulist
from numaplace.errors import PodRefusedError
from numaplace.managers import pod as requested
from numaplace.managers.admission import Scope
from numaplace.managers.cpu.bits import bits_of, cpu_list, cpus_of
from numaplace.managers.device_manager import PodUid
from numaplace.model.mask import mask_of
from numaplace.model.names import PodKey
from numaplace.nri.plugin import Plugin
from numaplace.nri.values import Adjustment, Container, Created, Pod, Resources, Runtime, Update
from numaplace.state.view import NodeView

BY_CPU = "as it requests whole CPUs"
_NOT_KNOWN = "?"
"""Stands for an unknown cpuset, which is always set again."""
KEPT_SECONDS = 300.0
"""A reservation expires if none of the pod's containers is created by then. Image pulls can be slow."""
SPEC_SECONDS = 0.2
"""How long the creation of a container waits for its pod's spec."""


class ExclusiveCpus(Plugin):
    """The NRI plugin. The runtime's calls do not overlap.

    ``sysfs`` is the host's. While ``others_pin`` returns a reason, the kubelet manages cpusets and this
    plugin changes nothing.
    """

    def __init__(
        self,
        allocator: Allocator,
        *,
        sysfs: Path,
        node: NodeStateHolder,
        devices: DeviceNodes,
        pods: Pods,
        others_pin: Callable[[], str],
        report: NriReport,
        clock: Callable[[], float],
    ) -> None:
        self._allocator = allocator
        self._sysfs = sysfs
        self._node = node
        self._devices = devices
        self._pods = pods
        self._others_pin = others_pin
        self._report = report
        self._clock = clock
        self._starts = FailedStarts()
        self._running: dict[str, Running] = {}
        self._ledger = EMPTY
        self._told: Ledger | None = None
        self._view: tuple[Ledger, NodeView] | None = None
        self._awaited: dict[PodKey, PodUid] = {}
        self._everything = cpu_list(allocator.cpu.topology.all_bits)

    @property
    def ledger(self) -> Ledger:
        return self._ledger

    @property
    def containers(self) -> Sequence[PinnedContainer]:
        """Those with exclusive CPUs, or with memory of certain NUMA nodes."""
        found = []
        for one in self._running.values():
            holding = self._ledger.holdings.get(one.key)
            if holding is not None and not holding.foreign and (holding.cpu_bits or holding.memory):
                found.append(self._shown(one, holding))
        return found

    @property
    def pool(self) -> Mapping[int, CpuUse]:
        """Return the CPUs of each NUMA node: those that are shared, and those that containers have alone."""
        shared = cpus_of(shared_bits(self._allocator, self._ledger))
        return {
            node: CpuUse(cpus & shared, cpus - shared)
            for node, cpus in self._allocator.topology.cpus.items()
            if cpus
        }

    @property
    def view(self) -> NodeView:
        """The ledger for reports; rebuilt only after the ledger has changed."""
        ledger = self._without_unused()
        if self._view is None or self._view[0] is not ledger:
            names = {pod.uid: key for key, pod in self._pods.specs.pods.items()}
            names |= {uid: key for key, uid in self._awaited.items()}
            names |= {entry.key[0]: (entry.pod.namespace, entry.pod.name) for entry in self._running.values()}
            self._view = ledger, ledger_view(self._allocator, ledger, names)
        return self._view[1]

    async def synchronize(
        self, runtime: Runtime, pods: Sequence[Pod], containers: Sequence[Container]
    ) -> Sequence[Update]:
        """Rebuild the ledger from what runs; give exclusive CPUs to what has started without us."""
        shown = await as_they_run(runtime, containers, sysfs=self._sysfs)
        old = {one.id for one in shown.old}
        there = with_their_pods(pods, since_creation(shown))
        await self._devices.refresh([(pod, one.name) for pod, one in there], always=True)
        self._running = {
            one.id: Running(pod, one.name, one.resources.cpus, one.resources.mems) for pod, one in there
        }
        self._told = None
        if self._others_pin():
            # Were they taken for ours, a kubelet that seems to pin none for a moment would lose its cpusets.
            self._ledger = Ledger({one.key: self._foreign(one) for one in self._running.values() if one.cpus})
            return ()
        specs = self._pods.specs
        known = {one.id: spec_of(pod, one, specs) for pod, one in there}
        known |= {one.id: as_given(known[one.id], one) for _, one in there if one.id not in old}
        restored = restore(
            self._allocator, (as_found(known[one.id], self._running[one.id], one) for _, one in there)
        )
        self._ledger = restored.ledger
        self._report.conflicts(restored.conflicts)
        for _, one in there:
            running = self._running[one.id]
            if self._ledger.holdings.get(running.key) is None:
                self._place(running, known[one.id])
        self._set_anew({id_: spec for id_, spec in known.items() if id_ in old})
        # containerd shows what it was told last. If it or we ended just then, the kernel may have other CPUs.
        self._running |= {
            id_: replace(one, cpus=_NOT_KNOWN) for id_, one in self._running.items() if one.cpus
        }
        return self._changes()

    def _set_anew(self, specs: Mapping[str, requested.Pod]) -> None:
        """Have the cpusets of these containers set: those that are known may be old."""
        for id_, spec in specs.items():
            one = self._running[id_]
            holding = self._ledger.holdings.get(one.key)
            if holding is not None and holding.cpu_bits:
                self._resize(one, spec)
            self._running[id_] = replace(one, cpus=_NOT_KNOWN, mems=_NOT_KNOWN)

    async def create_container(self, pod: Pod, container: Container) -> Created:
        running = Running(pod, container.name, container.resources.cpus, container.resources.mems)
        for former in [id_ for id_, one in self._running.items() if one.key == running.key]:
            self._starts.made_again(self._running.pop(former).key)
        # Noted first: should this answer be late, the next one corrects what the container then runs with.
        self._running[container.id] = running
        if running.cpus:
            self._hold_foreign(running)
            return Created(updates=self._changes(but=container.id))
        if self._others_pin():
            return Created()
        if self._starts.is_given_up(running.key):
            self._take_back(container)
            self._report.left_alone(pod, container.name, LeftAlone.REFUSED)
            return Created(updates=self._changes())
        spec = as_given(spec_of(pod, container, self._pods.specs), container)
        if self._has_exclusive(spec, container.name):
            self._told = None
            # Cgroup settings show neither the pod's other containers nor hugepages.
            settings = self._allocator.settings
            needs_spec = (
                settings.scope is Scope.POD or settings.pin_memory
            ) and spec.key not in self._pods.specs.pods
            await self._devices.refresh([(pod, container.name)], always=needs_spec)
            if needs_spec:
                await self._pods.arrived([spec.key], timeout_seconds=SPEC_SECONDS, server_timeout_seconds=0)
                spec = as_given(spec_of(pod, container, self._pods.specs), container)
            self._place(running, spec)
        [pinning] = pinnings_of(self._allocator, self._ledger, [running.key])
        holding = self._ledger.holdings.get(running.key) or Holding()
        why = BY_CPU if holding.cpu_bits else ""
        wanted = self._to_set(running, pinning)
        self._running[container.id] = replace(running, cpus=wanted.cpus, mems=wanted.mems or running.mems)
        annotations = {ANNOTATION: to_annotation(holding, why)}
        return Created(Adjustment(wanted.cpus, wanted.mems, annotations), self._changes(but=container.id))

    async def update_container(
        self, pod: Pod, container: Container, requested: Resources
    ) -> Sequence[Update]:
        """Follow a resize: exclusive CPUs grow and shrink around those that the container has."""
        running = self._running.get(container.id)
        if running is None:
            return ()
        if requested.cpus:
            running = self._running[container.id] = replace(running, cpus=requested.cpus)
            self._hold_foreign(running)
            return self._changes(but=container.id)
        if self._others_pin():
            return ()
        self._resize(running, resized_spec(spec_of(pod, container, self._pods.specs), container, requested))
        return self._changes()

    def _resize(self, running: Running, spec: requested.Pod) -> None:
        """Give the container what its new spec asks for, if there is room."""
        [resized] = [one for one in spec.in_order if one.name == running.name]
        result = resize(self._allocator, self._ledger, spec, resized)
        self._ledger = result.ledger
        if result.refused:
            self._report.not_resized(running.pod, running.name, result.refused)

    async def stop_container(self, pod: Pod, container: Container) -> Sequence[Update]:
        del pod
        self._take_back(container)
        return self._changes()

    async def remove_container(self, pod: Pod, container: Container) -> None:
        """Note the end of one that was never stopped. What follows for others goes with the next answer."""
        del pod
        self._take_back(container)

    def _take_back(self, container: Container) -> None:
        """Take back what the container had. If it is made again, it is placed anew."""
        ended = self._running.pop(container.id, None)
        if ended is None:
            return
        self._starts.ended(ended.key, container)
        if not any(one.key == ended.key for one in self._running.values()):
            self._ledger = self._ledger.released(*ended.key)

    async def remove_pod(self, pod: Pod) -> None:
        """Forget what was kept for containers that have never come, unless the pod has another sandbox."""
        self._starts.forget(pod)
        self._running = {id_: one for id_, one in self._running.items() if one.pod.id != pod.id}
        if not any(one.pod.uid == pod.uid for one in self._running.values()):
            self._ledger = self._ledger.released(PodUid(pod.uid))

    def plan_for(self, pod: requested.Pod, container: str) -> int:
        """Plan for a pod while its devices are chosen (``daemon.preference.decider.Planner``).

        What it is to get is kept for it. Once its devices are known it is planned again.
        """
        if not needs_plan(self._allocator, pod):
            return 0
        self._free_unused()
        state = self._node.now
        held = {**self._devices.ids_of(pod.key, pod.uid), UNATTRIBUTED: state.ledger.in_flight_of(pod.key)}
        planned = reserve(
            self._allocator,
            self._ledger,
            pod,
            container,
            devices=devices_for(pod, state),
            held=held,
            at_seconds=self._clock(),
        )
        if planned.refusal:
            policy = self._allocator.settings.policy
            raise PodRefusedError(
                f"pod {pod.namespace}/{pod.name} cannot be aligned on this node (placement.policy {policy}): "
                f"{planned.refusal}"
            )
        self._ledger = planned.ledger
        self._awaited[pod.namespace, pod.name] = pod.uid
        decided = planned.containers[container]
        if decided.mixed_strategies:
            self._report.mixed_strategies(pod.key, container, decided.options.strategy)
        return decided.affinity or 0

    def rejection(self, pod: requested.Pod) -> str:
        if not self._allocator.settings.strict:
            return ""
        devices = devices_for(pod, self._node.now)
        return plan(self._allocator, self._without_unused(), pod, devices=devices).refusal

    def _free_unused(self) -> None:
        self._ledger = self._without_unused()
        self._awaited = {key: uid for key, uid in self._awaited.items() if uid in self._ledger.planned_at}

    def _without_unused(self) -> Ledger:
        """Return the ledger without plans for pods that have gone before a container of theirs has come.

        The kubelet lists a pod from before its admission until it has gone.
        """
        planned_at, listed, now = self._ledger.planned_at, self._node.now.listed, self._clock()
        unused = {uid for uid, since in planned_at.items() if now - since > KEPT_SECONDS}
        for key, uid in self._awaited.items():
            if key not in listed.entries and listed.taken_at_seconds > planned_at.get(uid, math.inf):
                unused.add(uid)
        return self._ledger.without([key for key in self._ledger.holdings if key[0] in unused])

    def _place(self, running: Running, spec: requested.Pod) -> None:
        """Give the container what it requests, and keep what the pod's next ones request."""
        if not self._has_exclusive(spec, running.name):
            return
        self._free_unused()
        uid, name = running.key
        # A static pod has another UID at the API server.
        awaited = self._awaited.pop((spec.namespace, spec.name), uid)
        if awaited != uid:
            self._ledger = self._ledger.released(awaited)
        held = self._devices.ids_of(spec.key, uid)
        spec = with_devices(spec, held)
        self._ledger, plans = assign(
            self._allocator, self._ledger, spec, name, devices=devices_for(spec, self._node.now), held=held
        )
        for planned in plans.values():
            if planned.lacking:
                self._report.lacks(running.pod, planned.name, planned.lacking)
        holding = self._ledger.of(uid, name)
        if holding is not None and (holding.cpu_bits or holding.memory):
            self._report.pinned(self._shown(running, holding))

    def _has_exclusive(self, spec: requested.Pod, name: str) -> bool:
        return any(
            container.name == name and is_pinned(self._allocator, spec, container)
            for container in spec.in_order
        )

    def _changes(self, *, but: str = "") -> Sequence[Update]:
        """Return what the runtime has to change so that each container has what the ledger says."""
        if self._ledger is self._told or self._others_pin():
            return ()
        self._told = self._ledger
        ids = [id_ for id_ in self._running if id_ != but]
        keys = [self._running[id_].key for id_ in ids]
        updates = []
        for id_, pinning in zip(ids, pinnings_of(self._allocator, self._ledger, keys), strict=True):
            one = self._running[id_]
            wanted = self._to_set(one, pinning)
            if wanted != Pinning(""):
                updates.append(Update(id_, wanted.cpus, wanted.mems))
                self._running[id_] = replace(one, cpus=wanted.cpus or one.cpus, mems=wanted.mems or one.mems)
        return updates

    def _to_set(self, one: Running, pinning: Pinning | None) -> Pinning:
        """Return what is missing; a container without a cpuset has all CPUs already."""
        if pinning is None:
            return Pinning("")
        has = one.cpus or self._everything
        return Pinning(
            pinning.cpus if pinning.cpus != has else "", pinning.mems if pinning.mems != one.mems else ""
        )

    def _hold_foreign(self, running: Running) -> None:
        uid, name = running.key
        others = {one: held for (pod, one), held in self._ledger.holdings.items() if pod == uid}
        self._ledger = self._ledger.with_pod(uid, {**others, name: self._foreign(running)})
        if not self._others_pin():
            self._report.left_alone(running.pod, name, LeftAlone.OTHERS)

    def _foreign(self, running: Running) -> Holding:
        bits = bits_of(parse_cpulist(running.cpus)) & self._allocator.cpu.topology.all_bits
        return Holding(bits, created=True, foreign=True)

    def _shown(self, running: Running, holding: Holding) -> PinnedContainer:
        home = self._allocator.topology.node_of_cpu()
        cpus = holding.cpus or cpus_of(shared_bits(self._allocator, self._ledger))
        return PinnedContainer(
            running.pod,
            running.name,
            cpus,
            mask_of({home[cpu] for cpu in cpus if cpu in home}),
            holding.memory_nodes,
            exclusive=bool(holding.cpu_bits),
            why=BY_CPU if holding.cpu_bits else "which it shares",
        )
