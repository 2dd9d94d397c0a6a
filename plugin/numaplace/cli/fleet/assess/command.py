"""``numaplace assess``: how the running pods are placed, what numaplace would change, and how."""

from __future__ import annotations

import sys
import textwrap
import time
import zlib
from argparse import ArgumentParser
from bisect import insort
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import combinations
from typing import Any

from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.api.state import State
from numaplace.cli.console import Console, command_parser
from numaplace.cli.fleet.assess.batch_schedulers import recipes_text
from numaplace.cli.fleet.assess.replicas import ReplicaNodes
from numaplace.cli.fleet.assess.upgrade_command import upgrade_lines
from numaplace.cli.fleet.daemons import FleetNode, add_fleet_options, problems_text, read_fleet
from numaplace.cli.fleet.unknowns import Unknowns, gaps_of
from numaplace.cli.output.measures import LEGEND, gpus_text, measures_document, measures_table
from numaplace.cli.output.table import BOLD, filled, paint
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.located import packable_gpus
from numaplace.core.model.names import GOALS, MARKER, ResourceName, Strategy
from numaplace.core.model.text import counted, listed
from numaplace.core.state.gpu_nics import gpu_nics
from numaplace.core.state.measures import Measures, combined, measure
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.options import PolicyName
from numaplace.doctor.rollout import parse_rollouts
from numaplace.simulate.assessment import (
    STRATEGIES,
    NodeKind,
    ObservedNode,
    plugins_of,
    recommended,
    replay,
    totals,
)
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Setting
from numaplace.util.errors import InputError, ScenarioError
from numaplace.util.manual import with_installed_paths

SAMPLE = 10
TIMEOUT_SECONDS = 60
PROGRESS_SECONDS = 3.0
ESTIMATE = (
    "The replay is an estimate. It creates the running pods on empty nodes, oldest first, so it lacks the "
    "gaps that terminated pods leave. Models stand for the GPU plugins of NVIDIA, AMD and Intel, with "
    "equal links between all GPUs. Without numaplace, other devices are random."
)
POLICY_UNKNOWN = (
    "The Topology Manager policy is unknown, and the right values depend on it. To find out why, run:\n"
    "  kubectl numaplace doctor {node}"
)
NO_REPLAY = "It is the usual choice here. No node was replayed, so the gain is unknown."
ONE_NUMA_NODE = "With one NUMA node no container is split, but packing keeps linked GPUs together."
WHOLE_NODES = "Packing also keeps whole nodes free for large pods, which this estimate does not cover."
SPLIT_ALONE = "If NVLink or XGMI joins all GPUs of a node, a split alone matters little: docs/gains.md."
CLAIMED_GPUS = (
    "The scheduler chooses the GPUs of a DRA driver, so the goal only chooses their node. Pods with a claim "
    "template need the affinity of kubectl numaplace affinity: docs/dra.md."
)
CPU_DRIVER_PLACES = "A DRA driver assigns the CPUs, and there are no devices that numaplace could choose."
NRI_OPTIONAL = "To pin the unpinned containers beside their devices, also set config.nri.mode: exclusive."
MORE = "--verbose adds the figures of each setting, and optional values."
ONE_SOCKET = "set preferClosestNUMANodes. Without it, a pod can span two sockets although one has room."
NO_SETTING = "numaplace cannot change placement here without a change of the kubelet: see docs/strategies.md."
GOAL_OF = {strategy: goal for goal, strategy in GOALS.items()}
OVERRIDDEN = "If your values set config.strategy, remove it: it takes precedence over goal."
ATTACHES = "numaplace then attaches to the vendors' plugins. Check with: kubectl numaplace doctor --all-nodes"
OLD_KUBELET = (
    "The kubelet is too old for attaching to the plugin of {resources}, or its version is unknown. "
    "numaplace cannot attach to that plugin on {nodes}. "
    f"Kubelet 1.{FALLS_BACK_FROM_MINOR} allows it for every plugin."
)
REDIRECT_ALL = "Then follow Helm's notes to redirect the plugins of relay.vendors: docs/older-clusters.md."
REDIRECT_SOME = (
    "The chart then redirects no plugin, so that newer kubelets stay attached. When the daemons are ready, "
    "redirect the plugins of each old node:\n"
    "  kubectl apply -f docs/examples/redirect-vendor-plugins.yaml\n"
    "  kubectl label node {node} {labels}\n"
    "  kubectl numaplace restart-plugins {node} --vendor {vendors}\n"
    "The policy takes effect after a few seconds, so repeat the last command if doctor advises it. "
    "Helm does not remove the policy: delete it before you go back (docs/older-clusters.md)."
)
MUTATING_POLICIES_FROM_MINOR = 36
"""On older API servers, the gate also gives pods their affinity. No kubelet is newer than its API server."""
WITHOUT_GATE = {"gate": {"enabled": False}}
GATE_OPTIONAL = (
    "The binding gate is optional on these nodes: under the policy none without a strict placement.policy, "
    "it neither steers nor rejects pods. Unless other nodes need it, or pods request "
    + MARKER
    + " or are to "
    "wait for alignment, this value saves a webhook call for each binding:\n{values}"
    "The fit labels then follow a burst of pods slightly later. Pods with devices of config.resources or of "
    "a redirected plugin are then rejected while a daemon restarts, instead of waiting."
)
REDIRECTION_PRICE = "A node with a redirected plugin lacks its devices while the daemon is unavailable."
FOREIGN = "numaplace does not choose {resources}, also in the estimate. {reason} (docs/relay.md)."
DIFFERENT_ADVICE = (
    "The advice differs between nodes, but a chart value applies to all. Use nodeConfigs for the "
    "exceptions (docs/install.md), or see one strategy's figures with --strategy."
)
NEXT_STEP = {
    Enforcement.GATE: f"Then add {MARKER}: 1 to the limits of the containers to be placed, or label their "
    "namespace with numaplace.io/inject-marker=true: docs/gate.md.",
    Enforcement.NRI: "The container runtime must have NRI enabled: docs/nri.md.",
}


@dataclass(slots=True)
class Group:
    """The nodes of one kind. ``sample`` is ordered by a hash of the names, so it is spread and repeatable.

    ``active`` counts the nodes by the setting in effect; ``unserved`` are resources that the relay lacks,
    and could take. ``vendors`` are the plugins that have to be redirected, or are so already. ``whole_gpus``
    is true if the nodes have GPUs that packing keeps free, which excludes shares of cards.
    ``ignores_sockets`` is true if a node needs ``preferClosestNUMANodes``, and has a strategy without it.
    """

    kind: NodeKind
    names: list[str] = field(default_factory=list)
    now: list[Measures] = field(default_factory=list)
    containers: int = 0
    whole_gpus: bool = False
    ignores_sockets: bool = False
    sample: list[tuple[int, str, ObservedNode, Measures]] = field(default_factory=list)
    active: Counter[Setting] = field(default_factory=Counter)
    unserved: set[ResourceName] = field(default_factory=set)
    vendors: set[str] = field(default_factory=set)
    unknowns: Unknowns = field(default_factory=Unknowns)


@dataclass(frozen=True, slots=True)
class Redirection:
    """The chart's ``relay`` values. They apply to the whole cluster, so all groups print the same.

    The chart redirects plugins on every node with a daemon. So if the cluster is ``mixed``, which means that
    some kubelets allow attaching, that is turned off, and the user labels the old nodes instead.
    """

    vendors: tuple[str, ...]
    mixed: bool


@dataclass(frozen=True, slots=True)
class Assessed:
    """A group's replay; ``before`` is the real state of the ``replayed`` nodes."""

    group: Group
    replayed: tuple[str, ...]
    before: Measures
    results: Mapping[Setting, Measures]
    advice: Setting | None
    redirection: Redirection

    @property
    def settled(self) -> bool:
        """Whether there is nothing to change: no advice, or every node follows it."""
        return self.advice is None or (self.is_active(self.advice) and not self.group.ignores_sockets)

    def is_active(self, setting: Setting) -> bool:
        """Whether the setting places all devices of all nodes."""
        group = self.group
        return group.active[setting] == len(group.names) and not group.unserved


class Pace:
    """Limits the replays' time, and reports progress in lines: ``kubectl exec`` is no terminal."""

    def __init__(self, console: Console, clock: Callable[[], float] = time.monotonic) -> None:
        self._console = console
        self._clock = clock
        self._told = self._until = clock()

    def allow(self, seconds: float) -> None:
        self._until = self._clock() + seconds

    def __call__(self, node: str, share: float) -> None:
        """Raise ``TimeoutError`` if the allowed time is over before the node's replay."""
        now = self._clock()
        if now > self._until and share < 1:
            raise TimeoutError
        if now - self._told >= PROGRESS_SECONDS:
            self._told = now
            self._console.warn(f"Replaying {node}: {share:.0%}")


def parser() -> ArgumentParser:
    made = command_parser(
        "assess",
        "Replays the running pods under each setting that the nodes allow. Prints the gain of the best\n"
        "one, and the helm command that applies it. It changes nothing, and works with daemons that\n"
        "only observe.",
        epilog="example: numaplace assess --strategy spread",
    )
    add_fleet_options(made)
    made.add_argument(
        "--strategy",
        choices=[*GOALS, *map(str, STRATEGIES)],
        help="print the values for this strategy (default: the one with the best replay)",
    )
    made.add_argument(
        "--sample",
        metavar="N",
        type=int,
        default=SAMPLE,
        help=f"replay at most N nodes of each kind (default: {SAMPLE})",
    )
    made.add_argument(
        "--timeout",
        metavar="SECONDS",
        type=float,
        default=TIMEOUT_SECONDS,
        help=f"stop replaying after this time, and name the nodes that are left (default: {TIMEOUT_SECONDS})",
    )
    made.add_argument(
        "--verbose", action="store_true", help="also show the figures of each setting, and optional values"
    )
    return made


def main(argv: Sequence[str], console: Console) -> int:
    arguments = parser().parse_args(argv)
    if arguments.sample < 1:
        raise InputError(f'invalid --sample "{arguments.sample}": must be at least 1')
    if not arguments.timeout > 0:
        raise InputError(f'invalid --timeout "{arguments.timeout:g}": must be more than 0 seconds')
    groups: dict[NodeKind, Group] = {}
    skipped: list[FleetNode] = []
    replicas = ReplicaNodes()
    batch_schedulers: set[str] = set()
    mixed = gated = needs_gate = has_policies = False
    for node in read_fleet(arguments, console):
        mixed |= node.state is not None and plugins_of(node.state).attachable
        gated |= node.state is not None and node.state.gated
        has_policies |= node.state is not None and node.state.kubelet_minor >= MUTATING_POLICIES_FROM_MINOR
        needs_gate |= _may_need_gate(node.state)
        replicas.add(node)
        batch_schedulers.update(node.state.batch_schedulers if node.state else ())
        if node.state is None or node.view is None:
            skipped.append(
                FleetNode(node.name, problem=node.problem or "the daemon has no allocation state yet")
            )
        elif not _has_choice(node.state, node.view):
            skipped.append(FleetNode(node.name, problem="one NUMA node: there is nothing to choose"))
        else:
            kind, claims = NodeKind.of(node.state, node.view), bool(node.state.claimed)
            group = groups.setdefault(kind, Group(kind))
            _add(group, node.name, _observed(node.state, node.view), sampled=not claims and bool(kind.policy))
            _add_plugins(group, node.state)
            _add_active(group, node.state)
            group.ignores_sockets |= _ignores_sockets(kind, node.state, node.view)
            group.unknowns.add(node.name, state=node.state, view=node.view)
            if claims:
                skipped.append(
                    FleetNode(node.name, problem="not replayed: the scheduler chooses its DRA devices")
                )
            del group.sample[arguments.sample :]
    named = arguments.strategy
    strategies = (GOALS.get(named) or Strategy(named),) if named else STRATEGIES
    rollouts = parse_rollouts(sys.stdin if arguments.daemons == "-" else (), source="--daemons -")
    vendors = {vendor for group in groups.values() for vendor in group.vendors}
    redirection = Redirection(tuple(sorted(vendors)), mixed)
    pace, assessed = Pace(console), []
    for kind in sorted(groups):
        pace.allow(arguments.timeout / max(1, sum(bool(group.sample) for group in groups.values())))
        assessed.append(_assess(groups[kind], strategies, skipped, pace=pace, redirection=redirection))
    # The gate also holds back the pods of redirected plugins while their daemon restarts.
    gets_gate = gated or any(one.advice and not one.group.active for one in assessed)
    optional = WITHOUT_GATE if gets_gate and has_policies and not needs_gate and not vendors else {}
    if arguments.output != "table":
        problems = [{"node": node.name, "problem": node.problem} for node in skipped]
        document = {
            "groups": list(map(_document, assessed)),
            "problems": problems,
            "replicaNodes": replicas.names,
            "batchSchedulers": sorted(batch_schedulers),
        }
        console.say_result({**document, "optionalValues": optional}, arguments.output)
    else:
        parts = []
        for one in assessed:
            parts.append(_verdict_text(one, colour=console.colour))
            if arguments.verbose:
                parts += _figures(one, colour=console.colour)
        if _advice_differs(assessed):
            parts.append(_prose(with_installed_paths(DIFFERENT_ADVICE)))
        if replicas.names and Strategy.MOST_ALLOCATED in strategies:
            parts.append(_prose(replicas.text()))
        parts.append(_prose(recipes_text(batch_schedulers)))
        parts.append(_prose(problems_text(skipped)))
        if arguments.verbose:
            parts += _footnotes(assessed, optional)
        elif assessed:
            parts.append(MORE)
        if values := _common_values(assessed):
            parts.append(_prose(with_installed_paths("\n".join(upgrade_lines(values, rollouts)))))
        console.say("\n\n".join(filter(None, parts)))
    return 0


def _may_need_gate(state: State | None) -> bool:
    """Return whether the gate can steer or deny a pod on this node, or that is unknown."""
    if state is None or state.pods_wait or state.strict is not False:
        return True
    return not (state.nri or state.policy is PolicyName.NONE)


def _has_choice(state: State, view: NodeView) -> bool:
    """Return whether placement can matter. On one NUMA node only GPUs and pairs do, also unknown ones."""
    return (
        len(view.topology.nodes) > 1
        or bool(gpu_nics(view.snapshot, view.located))
        or bool(packable_gpus(view.located))
        or any(gaps_of(state, view))
    )


def _observed(state: State, view: NodeView) -> ObservedNode:
    created = {(pod.namespace, pod.name): pod.created_seconds for pod in state.pods}
    created |= {(pod.namespace, pod.name): pod.created_seconds for pod in state.unpinned}
    unpinned = {(pod.namespace, pod.name): pod.cpus for pod in state.unpinned}
    return ObservedNode(view, unpinned, created, state.plugins.vendors if state.plugins else {})


def _add(group: Group, name: str, node: ObservedNode, *, sampled: bool) -> None:
    now = measure(node.view.snapshot, node.specs(), located=node.view.located)
    containers = {
        (pod.key, one.name) for pod in node.view.pods for one in pod.containers if one.devices or one.cpus
    }
    containers.update((key, container) for key, cpus in node.unpinned.items() for container in cpus)
    group.names.append(name)
    group.now.append(now)
    group.containers += len(containers)
    group.whole_gpus |= bool(packable_gpus(node.view.located))
    if containers and sampled:
        insort(group.sample, (zlib.crc32(name.encode()), name, node, now))


def _add_plugins(group: Group, state: State) -> None:
    kind = group.kind
    if not kind.aligns:
        group.unserved.update(set(kind.resources).difference(state.served, kind.foreign))
    group.vendors.update(kind.redirected(state).values())


def _add_active(group: Group, state: State) -> None:
    """Count the setting that places pods on this node, if there is one."""
    kind = group.kind
    served = [name for name in kind.resources if name in state.served]
    strategies = {state.strategies.get(name, state.strategy) for name in served} or {state.strategy}
    off = {feature.part for feature in state.off}
    if state.nri:
        enforcement = Enforcement.NRI
    elif kind.goal_enforcement is Enforcement.GATE:
        if not (state.gated and state.served) or "steering" in off:
            return
        enforcement = Enforcement.GATE
        strategies.discard(Strategy.NONE)
    elif served or (kind.claimed_gpus and state.strategy is not Strategy.NONE):
        enforcement = Enforcement.PREFERRED
    else:
        return
    group.active.update(Setting(enforcement, strategy) for strategy in Strategy if strategy in strategies)


def _ignores_sockets(kind: NodeKind, state: State, view: NodeView) -> bool:
    """Return whether the daemon chooses among NUMA nodes at different distances, without regard to those."""
    has_strategy = {state.strategy, *state.strategies.values()} != {Strategy.NONE}
    if kind.aligns or not has_strategy or state.prefers_closest is not False:
        return False
    nodes = {node for one in state.devices if one.resource in state.served for node in one.numa_nodes}
    if state.nri:
        nodes.update(node.id for node in state.numa_nodes if node.cpus)
    return len({view.topology.distance(*pair) for pair in combinations(nodes, 2)}) > 1


def _assess(
    group: Group,
    strategies: Sequence[Strategy],
    skipped: list[FleetNode],
    *,
    pace: Pace,
    redirection: Redirection,
) -> Assessed:
    replays, before = {}, []
    for number, (_, name, node, now) in enumerate(group.sample, start=1):
        progress = partial(pace, f"{name} (node {number} of {len(group.sample)})")
        try:
            progress(0)
            replays[name] = replay(node, group.kind, progress=progress)
            before.append(now)
        except ScenarioError as error:
            skipped.append(FleetNode(name, problem=f"not replayed: {'; '.join(error.problems)}"))
        except TimeoutError:
            skipped.append(FleetNode(name, problem="not replayed in time; --timeout allows more"))
    results = totals(list(replays.values()))
    active = max(group.active, key=lambda setting: group.active[setting], default=None)
    advice = recommended(group.kind, results, strategies=strategies, active=active)
    return Assessed(group, tuple(sorted(replays)), combined(before), results, advice, redirection)


def _values(assessed: Assessed, setting: Setting) -> dict[str, Any]:
    group, redirection = assessed.group, assessed.redirection
    values: dict[str, Any] = {"goal": GOAL_OF[setting.strategy]}
    if setting.enforcement is Enforcement.NRI:
        values["config"] = {"nri": {"mode": "exclusive"}}
    if group.ignores_sockets:
        values.setdefault("config", {})["preferClosestNUMANodes"] = True
    # In a mixed cluster, these values would end a redirection that already works.
    if group.vendors and (group.unserved or not redirection.mixed):
        values["relay"] = {"vendors": list(redirection.vendors)}
        if redirection.mixed:
            values["relay"]["redirect"] = False
    return values


def _release_wide(advice: Setting) -> tuple[bool, Strategy]:
    """Return the parts of an advice in which groups can conflict: whether it needs NRI, and the strategy."""
    return advice.enforcement is Enforcement.NRI, advice.strategy


def _advice_differs(assessed: Sequence[Assessed]) -> bool:
    """Return whether no single set of chart values suits all groups."""
    choices = {_release_wide(one.advice) for one in assessed if one.advice}
    some_need_nri = any(needs_nri for needs_nri, _ in choices)
    return len(choices) > 1 or (some_need_nri and not _all_need_nri(assessed))


def _all_need_nri(assessed: Sequence[Assessed]) -> bool:
    return all(one.advice and one.advice.enforcement is Enforcement.NRI for one in assessed)


def _common_values(assessed: Sequence[Assessed]) -> dict[str, Any]:
    """Return the values of the advice that most nodes share; none if those nodes already follow it.

    NRI changes the CPUs of every pod, so it is chosen only if all groups need it.
    """
    advised = [(one, one.advice) for one in assessed if one.advice]
    nodes = Counter(_release_wide(advice) for one, advice in advised for _ in one.group.names)
    with_nri = _all_need_nri(assessed)
    allowed = [(needs_nri, strategy) for needs_nri, strategy in nodes if needs_nri == with_nri]
    chosen = max(allowed, key=lambda choice: nodes[choice], default=None)
    values: dict[str, Any] = {}
    # A later group's ``config`` replaces an earlier one's, so the one with more keys comes last.
    for one, advice in sorted(advised, key=lambda pair: pair[0].group.ignores_sockets):
        if _release_wide(advice) == chosen and not one.settled:
            values |= _values(one, advice)
    return values


def _verdict_text(assessed: Assessed, *, colour: bool) -> str:
    """Return a group's gain, its values, and the warnings that apply."""
    group, names = assessed.group, assessed.group.names
    title = f"{len(names)} nodes such as {names[0]}" if len(names) > 1 else f"Node {names[0]}"
    verdict, *advice = _advice(assessed)
    advice += [*_limits(group), *group.unknowns.lines()]
    return "\n".join((paint(_prose(f"{title}: {verdict}"), BOLD, colour=colour), *map(_prose, advice)))


def _figures(assessed: Assessed, *, colour: bool) -> Iterator[str]:
    """Yield a group's paragraphs for ``--verbose``."""
    group, kind, advice = assessed.group, assessed.group.kind, assessed.advice
    facts = [f"Topology Manager policy {kind.policy or 'unknown'}"]
    facts += ["static CPU manager"] if kind.static_cpus else []
    now, containers = combined(group.now), counted(group.containers, "container")
    lines = [
        f"{', '.join((*facts, *kind.resources))}.",
        f"Split over NUMA nodes: {now.split:.0f} of {containers} with devices or whole CPUs.",
    ]
    if now.gpus:
        lines.append(gpus_text(group.now))
    if now.imbalance:
        lines.append(f"Imbalance: {', '.join(f'{name} {gap:.0f} %' for name, gap in now.imbalance.items())}.")
    yield _prose("\n".join(lines))
    if assessed.results:
        columns = {"now": assessed.before}
        columns |= {_title(one): found for one, found in assessed.results.items()}
        heading = f"Estimate, from a replay of {counted(len(assessed.replayed), 'node')}:"
        yield f"{heading}\n{measures_table(columns, colour=colour, turned=True)}"
    if advice and advice.enforcement is Enforcement.PREFERRED and now.unpinned and kind.allows_nri:
        yield NRI_OPTIONAL


def _footnotes(assessed: Sequence[Assessed], optional: Mapping[str, Any]) -> Iterator[str]:
    """Yield the paragraphs for ``--verbose`` that concern all groups."""
    if any(one.results for one in assessed):
        yield LEGEND
        yield _prose(ESTIMATE)
    if optional:
        yield _prose(GATE_OPTIONAL.format(values=textwrap.indent(yaml_text(optional), "  ")))


def _advice(assessed: Assessed) -> Iterator[str]:
    """Yield the verdict, then the lines that explain it."""
    group, kind, advice = assessed.group, assessed.group.kind, assessed.advice
    if advice is None:
        yield "no advice."
        if not kind.policy:
            yield POLICY_UNKNOWN.format(node=group.names[0])
        elif not (kind.unlocated_gpus or kind.foreign):
            yield CPU_DRIVER_PLACES if kind.cpu_driver else with_installed_paths(NO_SETTING)
        return
    settled = assessed.settled
    if not settled and assessed.is_active(advice):
        yield ONE_SOCKET
    elif not settled:
        first, *others = _gains(assessed, advice)
        yield f'use "{_title(advice)}". {first}'
        yield from others
    elif group.unknowns:
        yield "the placement is partly unknown."
    elif kind.foreign and not kind.aligns:
        yield "numaplace chooses only some of the devices."
    else:
        yield "change nothing."
    for setting, nodes in group.active.items():
        where = "" if nodes == len(group.names) else f" on {nodes} of {len(group.names)} nodes"
        but = f", except for {', '.join(sorted(group.unserved))}" if group.unserved and not where else ""
        yield f'"{_title(setting)}" is already active{where}{but}.'
    if not settled:
        switches = not group.unserved and any(
            one.enforcement is advice.enforcement and nodes == len(group.names)
            for one, nodes in group.active.items()
        )
        step = with_installed_paths("\n".join(_next_steps(assessed, advice)))
        values = textwrap.indent(yaml_text(_values(assessed, advice)), "  ")
        yield f"Recommended chart values:\n{values}{OVERRIDDEN if switches else step}"
    elif any(one.split or one.far or one.far_nics for one in group.now):
        yield "Running pods are not moved. To see which to recreate, run: kubectl numaplace report"
        if group.whole_gpus and any(one.split for one in group.now):
            yield with_installed_paths(SPLIT_ALONE)
    if kind.claimed_gpus:
        yield with_installed_paths(CLAIMED_GPUS)


def _next_steps(assessed: Assessed, advice: Setting) -> Iterator[str]:
    group = assessed.group
    if advice.enforcement in NEXT_STEP:
        yield NEXT_STEP[advice.enforcement]
    if group.vendors and group.unserved:
        labels = " ".join(f"numaplace.io/relay-{vendor}=true" for vendor in sorted(group.vendors))
        if assessed.redirection.mixed:
            node = group.names[0] if len(group.names) == 1 else "NODE"
            yield REDIRECT_SOME.format(node=node, labels=labels, vendors=",".join(sorted(group.vendors)))
        else:
            yield REDIRECT_ALL
        yield REDIRECTION_PRICE
    elif group.unserved:
        yield ATTACHES


def _limits(group: Group) -> Iterator[str]:
    """Yield why numaplace cannot attach to plugins of these nodes."""
    kind = group.kind
    if not kind.policy:
        return
    if kind.unattachable:
        yield OLD_KUBELET.format(resources=listed(kind.unattachable), nodes=listed(group.names))
    if kind.foreign:
        if not kind.unattachable:
            reason = "Name the plugin's socket, unless the resource is in relay.exclude"
        elif kind.aligns:
            reason = "The kubelet aligns these devices, and pairs need a redirected plugin"
        else:
            reason = (
                "The chart cannot redirect the plugin, or the resource is in relay.exclude. An aligning "
                "Topology Manager policy works with any plugin"
            )
        yield with_installed_paths(FOREIGN.format(resources=listed(kind.foreign), reason=reason))


def _gains(assessed: Assessed, advice: Setting) -> Iterator[str]:
    """Yield at least one sentence on what the advice changes, and then what the figures do not tell."""
    group, results = assessed.group, assessed.results
    packs_gpus = group.whole_gpus and advice.strategy is Strategy.MOST_ALLOCATED
    alone = next((found for one, found in results.items() if one.by_chance), Measures())
    if changes := _changes(alone, results.get(advice, alone)):
        yield from changes
    elif packs_gpus and group.kind.one_numa_node:
        yield ONE_NUMA_NODE
    elif not results:
        yield NO_REPLAY
    elif group.unknowns:
        yield "The gain is unknown."
    else:
        yield "It would not improve the pods that run now."
    if packs_gpus:
        yield WHOLE_NODES
    if group.whole_gpus and (alone.split or any(one.split for one in group.now)):
        yield with_installed_paths(SPLIT_ALONE)


def _changes(alone: Measures, placed: Measures) -> list[str]:
    """Return the counts that differ, the most important first. Without any, the imbalances that fall."""
    counts = [
        ("Rejected pods", alone.rejected, placed.rejected),
        ("GPUs without a near NIC", alone.far, placed.far),
        ("Far NICs", alone.far_nics, placed.far_nics),
        ("Split containers", alone.split, placed.split),
        ("Unpinned containers", alone.unpinned, placed.unpinned),
    ]
    imbalances = [
        (f"Imbalance of {name} in %", before, after)
        for name, before in alone.imbalance.items()
        if (after := placed.imbalance.get(name, 0)) < before
    ]
    return _differences(counts) or _differences(imbalances)


def _differences(figures: Sequence[tuple[str, float, float]]) -> list[str]:
    return [
        f"{measured}: about {round(after, 1):g} with it, {round(before, 1):g} without numaplace."
        for measured, before, after in figures
        if round(after, 1) != round(before, 1)
    ]


def _title(setting: Setting) -> str:
    if setting.by_chance:
        return setting.title
    goal = GOAL_OF.get(setting.strategy, "no goal")
    return f"{goal} with NRI" if setting.enforcement is Enforcement.NRI else goal


def _prose(text: str) -> str:
    """Wrap each line, except the indented ones, which users copy."""
    return "\n".join(line if line.startswith(" ") else filled(line) for line in text.splitlines())


def _setting_document(setting: Setting) -> dict[str, str]:
    return {"enforcement": str(setting.enforcement), "strategy": str(setting.strategy)}


def _document(assessed: Assessed) -> dict[str, Any]:
    group, advice = assessed.group, assessed.advice
    return {
        "nodes": group.names,
        "topologyManagerPolicy": group.kind.policy or None,
        "staticCpuManager": group.kind.static_cpus,
        "resources": list(group.kind.resources),
        "oldKubelet": bool(group.kind.unattachable),
        "foreignResources": list(group.kind.foreign),
        "containers": group.containers,
        "now": measures_document(combined(group.now)),
        "unknown": group.unknowns.document(),
        "replayedNodes": list(assessed.replayed),
        "replayedNodesNow": measures_document(assessed.before),
        "estimates": [
            _setting_document(setting) | measures_document(found)
            for setting, found in assessed.results.items()
        ],
        "recommended": advice and _setting_document(advice) | {"values": _values(assessed, advice)},
    }
