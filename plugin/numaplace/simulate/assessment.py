"""Estimates what numaplace would change on running nodes, by replaying their pods under each setting.

The replay starts from an empty node and lacks the pods that have terminated, so it underestimates
fragmentation. The node without numaplace is replayed too, as the baseline with the same bias.

The *marker* is the placeholder device that makes a pod without real devices steerable (``core.steering``).
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import count

from numaplace.adapters.host.places import Place
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.api.state import Plugins, State
from numaplace.config.accept import accepted
from numaplace.config.values import VENDORS
from numaplace.core.model.located import NOT_LOCATED, kind_of, kinds_of, packable_gpus
from numaplace.core.model.names import CPU, PodKey, ResourceName, Strategy
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.pod import Container, Pod, PodUid
from numaplace.core.model.podresources import PodUse
from numaplace.core.model.vendors import KNOWN_PLUGINS, redirections
from numaplace.core.state.claims import CPU_DRIVER
from numaplace.core.state.measures import Measures, combined
from numaplace.core.state.unlocated import without_numa_node
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.live.facts import KubeletFacts, LiveNode
from numaplace.simulate.live.write import scenario_of
from numaplace.simulate.scenario.records import Enforcement, Machine, Scenario
from numaplace.simulate.simulator.comparison import Setting, with_setting
from numaplace.simulate.simulator.replay import as_guaranteed, replayed
from numaplace.simulate.simulator.run import simulate

RUNS = 5
"""The number of replays of each node under a setting whose result is partly random."""
STRATEGIES = (Strategy.MOST_ALLOCATED, Strategy.LEAST_ALLOCATED)


@dataclass(frozen=True, slots=True, order=True)
class NodeKind:
    """The properties of a node that decide which settings it allows.

    ``policy`` is the kubelet's Topology Manager policy, empty if it is unknown. ``resources`` are those of
    device plugins with NUMA topology. ``has_gpus`` is true if some of them are GPUs, and ``unlocated_gpus``
    if there are GPUs without topology. ``claimed_gpus`` is true if a DRA driver has GPUs, and ``cpu_driver``
    if a DRA driver assigns the CPUs.

    ``unattachable`` are the resources to whose plugins numaplace is not known to be able to attach under this
    kubelet. ``foreign`` are the resources whose devices numaplace would not choose with the recommended
    values.
    """

    policy: str
    static_cpus: bool
    resources: tuple[ResourceName, ...]
    has_gpus: bool
    unlocated_gpus: bool
    unattachable: tuple[ResourceName, ...]
    one_numa_node: bool
    claimed_gpus: bool
    cpu_driver: bool
    foreign: tuple[ResourceName, ...] = ()

    @classmethod
    def of(cls, state: State, view: NodeView) -> NodeKind:
        snapshot = view.snapshot
        one_numa_node = len(view.topology.nodes) == 1
        # The firmware of such machines often names no NUMA node for a device.
        gpus = packable_gpus(view.located) if one_numa_node else ()
        resources = tuple(
            name
            for name in sorted(snapshot.device_states)
            if name not in state.claimed
            and (name in gpus or any(device.mask for device in snapshot.devices(name).values()))
        )
        policy = str(view.policy.name) if view.policy else ""
        unlocated = without_numa_node(view.located, view.topology)
        plugins = plugins_of(state)
        attachable = resources if plugins.attachable else plugins.attachable_resources
        kinds = kinds_of(view.located)
        kind = cls(
            policy=str(PolicyName.NONE) if view.nri else policy,
            static_cpus=bool(view.allocatable.cpus) and not view.nri,
            resources=resources,
            has_gpus=any(kind_of(name, kinds) is DeviceKind.GPU for name in resources),
            unlocated_gpus=any(view.located[name].kind is DeviceKind.GPU for name in unlocated),
            unattachable=tuple(name for name in resources if name not in attachable),
            one_numa_node=one_numa_node,
            claimed_gpus=any(kind_of(name, kinds) is DeviceKind.GPU for name in state.claimed),
            cpu_driver=CPU_DRIVER in state.claimed,
        )
        chosen = {*state.served, *(plugins.vendors.keys() & attachable), *kind.redirected(state)}
        return replace(kind, foreign=tuple(name for name in resources if name not in chosen))

    def redirected(self, state: State) -> dict[ResourceName, str]:
        """Return the vendor of each resource whose plugin has to register with numaplace, and can.

        No plugin has to under an aligning policy, where steering with the marker (``core.steering``) is
        enough. The SR-IOV operator undoes changes of its plugin, so only a MutatingAdmissionPolicy can
        redirect that plugin. But an API server with such policies only supports kubelets under which
        numaplace can attach to it, so that plugin is left out unless it is served already.
        """
        if self.policy != PolicyName.NONE:
            return {}
        undone = {vendor for vendor, redirection in redirections().items() if redirection.needs_policy}
        return {
            name: vendor
            for name, vendor in plugins_of(state).vendors.items()
            if name in self.unattachable and vendor and (vendor not in undone or name in state.served)
        }

    @property
    def aligns(self) -> bool:
        return self.policy not in ("", PolicyName.NONE)

    @property
    def allows_nri(self) -> bool:
        """Whether ``nri.mode: exclusive`` may be advised.

        No other program may assign the CPUs. And if the GPUs' NUMA nodes are unknown, NRI could pin
        containers to CPUs that are far from them.
        """
        has_cpu_manager = self.static_cpus or self.cpu_driver
        return self.policy == PolicyName.NONE and not has_cpu_manager and not self.unlocated_gpus

    @property
    def goal_enforcement(self) -> Enforcement | None:
        """How the chart's ``goal`` would be applied without NRI; ``None`` if it has nothing to place."""
        if self.aligns and (self.resources or self.static_cpus):
            return Enforcement.GATE
        # The scheduler chooses claimed GPUs, but the goal's fit labels choose their node.
        if self.resources != self.foreign or self.claimed_gpus:
            return Enforcement.PREFERRED
        return None

    @property
    def settings(self) -> tuple[Setting, ...]:
        """The kubelet alone, then the settings that need no change of it, the least invasive first.

        There are none while the policy is unknown: a replay under a guessed one would mislead.
        """
        if not self.policy:
            return ()
        ways = [self.goal_enforcement] if self.goal_enforcement else []
        if self.allows_nri:
            ways.append(Enforcement.NRI)
        return Setting(Enforcement.OFF), *(Setting(way, strategy) for way in ways for strategy in STRATEGIES)


def plugins_of(state: State) -> Plugins:
    """Return the node's plugins. An older daemon reports none, so they are inferred from resource names."""
    if state.plugins is not None:
        return state.plugins
    vendors = {
        group.resource: vendor
        for group in state.devices
        for vendor, patterns in VENDORS.items()
        if accepted(patterns, group.resource)
    }
    return Plugins(state.kubelet_minor >= FALLS_BACK_FROM_MINOR, vendors)


@dataclass(frozen=True, slots=True)
class ObservedNode:
    """A running node, as its daemon's ``/state`` shows it.

    ``unpinned`` has the whole CPUs of each Guaranteed container without exclusive CPUs
    (``unpinned_containers``). ``created_seconds`` gives the order of the replay. ``vendors`` is as in
    ``api.state.Plugins``.
    """

    view: NodeView
    unpinned: Mapping[PodKey, Mapping[str, int]]
    created_seconds: Mapping[PodKey, int]
    vendors: Mapping[ResourceName, str]

    def specs(self) -> Iterator[Pod]:
        """Yield Guaranteed specs for the pods with unpinned containers.

        Other pods need no spec, because they are replayed with requests equal to their allocations.
        """
        snapshot = self.view.snapshot
        held = {pod.key: pod.containers for pod in snapshot.pods}
        for key, cpus in self.unpinned.items():
            amounts = {name: Counter({CPU: 1000 * whole}) for name, whole in cpus.items()}
            for container in held.get(key, ()):
                sums = amounts.setdefault(container.name, Counter())
                for resource, _, amount in snapshot.held(container):
                    sums[resource] += 1000 * amount if resource == CPU else amount
            containers = (as_guaranteed(Container(name, sums)) for name, sums in amounts.items())
            yield Pod(PodUid("/".join(key)), *key, tuple(containers))


def replay(
    node: ObservedNode, kind: NodeKind, *, progress: Callable[[float], None]
) -> dict[Setting, Measures]:
    """Return the measures under each of the kind's settings. Raises ``ScenarioError``.

    ``progress`` gets the finished share of the work after each pod, and may raise to stop it.
    """
    scenario = replayed(_scenario(node, kind))
    runs = [
        (one, seed) for one in kind.settings for seed in range(RUNS if one.by_chance or kind.foreign else 1)
    ]
    done = count(1)

    def advance(_: int) -> None:
        progress(next(done) / (len(runs) * len(scenario.steps)))

    found: dict[Setting, list[Measures]] = defaultdict(list)
    for setting, seed in runs:
        run = simulate(with_setting(scenario, setting), seed=seed, progress=advance, foreign=kind.foreign)
        found[setting].append(run.measures)
    return {setting: combined(measures, runs=len(measures)) for setting, measures in found.items()}


def _scenario(node: ObservedNode, kind: NodeKind) -> Scenario:
    view = node.view
    specs = {pod.key: pod for pod in node.specs()}
    pods = {key: PodUse(*key, ()) for key in specs} | {pod.key: pod for pod in view.pods}
    version = f"1.{view.kubelet_minor}" if view.kubelet_minor else ""
    live = LiveNode(
        view=replace(view, snapshot=replace(view.snapshot, pods=tuple(pods.values()))),
        cpu_topology=view.cpu_policy.topology if view.cpu_policy else None,
        specs=specs,
        places={
            name: {one.id: Place(one.pci_path, one.kind, one.hive) for one in known.values()}
            for name, known in view.devices.items()
        },
        kubelet=KubeletFacts(
            policy=kind.policy, scope=str(view.policy.scope) if view.policy else "", version=version
        ),
    )
    scenario = scenario_of(live).parsed()
    options = view.cpu_policy.options.names if kind.static_cpus and view.cpu_policy else ()
    return replace(
        scenario,
        machine=_as_classified(scenario.machine, node),
        kubelet=replace(scenario.kubelet, cpu_options=dict.fromkeys(options, "true")),
        # /state lacks the daemon's steering.kubeletVersions, so assume that steering is allowed on this
        # kubelet.
        kubelet_versions=(version,),
        running=tuple(sorted(scenario.running, key=lambda one: node.created_seconds.get(one.pod.key, 0))),
    )


def _as_classified(machine: Machine, node: ObservedNode) -> Machine:
    """Add which devices are shares of a card, and their plugins. The ids from ``/state`` show neither."""
    devices = {
        name: tuple(replace(one, unit=node.view.located.get(name, NOT_LOCATED).stated_unit) for one in found)
        for name, found in machine.devices.items()
    }
    by_vendor = {plugin.vendor: plugin for plugin in KNOWN_PLUGINS if plugin.vendor}
    plugins = {name: by_vendor.get(vendor) for name, vendor in node.vendors.items()}
    return replace(machine, devices=devices, plugins=plugins)


def totals(replays: Sequence[Mapping[Setting, Measures]]) -> dict[Setting, Measures]:
    """Return the measures of several nodes of one kind together."""
    return {setting: combined([one[setting] for one in replays]) for setting in replays[0]} if replays else {}


def recommended(
    kind: NodeKind,
    results: Mapping[Setting, Measures],
    *,
    strategies: Iterable[Strategy] = STRATEGIES,
    active: Setting | None = None,
) -> Setting | None:
    """Return the strategy with the fewest rejected pods, then the fewest split containers.

    The result keeps the ``active`` setting's enforcement; without one, it has the least invasive. On a tie
    the active strategy stays; without one, GPUs are packed and everything else is spread, as docs/gains.md
    concludes.
    """
    settings = [setting for setting in kind.settings if setting.strategy in strategies]
    if not settings:
        return None
    packs = kind.has_gpus or kind.unlocated_gpus or kind.claimed_gpus
    usual = Setting(settings[0].enforcement, Strategy.MOST_ALLOCATED if packs else Strategy.LEAST_ALLOCATED)
    preferred = active if active is not None and active in kind.settings else usual

    # If no component aligns some devices, containers are split at random. That count must not decide between
    # the strategies.
    by_chance = bool(kind.foreign) and not kind.aligns

    def rank(setting: Setting) -> tuple[float, float, bool]:
        measures = results.get(setting, Measures())
        return measures.rejected, 0 if by_chance else measures.split, setting != preferred

    return min((one for one in settings if one.enforcement is preferred.enforcement), key=rank)
