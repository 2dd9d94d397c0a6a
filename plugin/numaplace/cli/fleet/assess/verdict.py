"""Writes the paragraph that ``numaplace assess`` prints for a group of similar nodes.

The *verdict* is the paragraph's first line, such as "change nothing". The recommended chart values, the next
steps and any limits follow it. The *goal* is the chart value that selects the strategy. ``core.steering``
explains *steering*, and ``replay.Redirection`` explains *redirected* plugins. To *attach* is to register as a
newer endpoint of a resource that another device plugin already serves (``core.attaching``).
"""

import textwrap
from collections.abc import Iterator

from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from numaplace.cli.fleet.assess.gains import SPLIT_ALONE, active_gain_lines, gain_lines
from numaplace.cli.fleet.assess.groups import Group
from numaplace.cli.fleet.assess.replay import Assessed
from numaplace.cli.fleet.assess.values import chart_values
from numaplace.cli.output.table import BOLD, filled, paint
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.names import MARKER
from numaplace.core.model.prices import EXCLUSIVE_PRICE, KUBELET_STEPS, MANY_NUMA_NODES_PAGE, MARKER_PRICE
from numaplace.core.model.text import listed
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Setting
from numaplace.util.manual import with_installed_paths

POLICY_UNKNOWN = (
    "The Topology Manager policy is unknown, and the right values depend on it. To find out why, run:\n"
    "  kubectl numaplace doctor {node}"
)
UNSTEERED = (
    "Some or all pods are not steered on {nodes}. For the remedy, run:\n  kubectl numaplace doctor {node}"
)
CLAIMED_GPUS = (
    "The scheduler chooses the GPUs of a DRA driver, so the goal only chooses their node. Pods with a claim "
    "template need the affinity of kubectl numaplace affinity: docs/dra.md."
)
CPU_DRIVER_PLACES = "A DRA driver assigns the CPUs, and there are no devices that numaplace could choose."
ONE_SOCKET = "set preferClosestNUMANodes. Without it, a pod can span two sockets although one has room."
NO_SETTING = "numaplace cannot change placement here without a change of the kubelet: see docs/kubelet.md."
NOTHING_TO_PIN = (
    "There are no devices to choose, and no running container is Guaranteed with whole CPUs. To spread such "
    "containers, see docs/databases.md."
)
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
    "The first command creates an admission policy. "
    "The policy takes effect after a few seconds, so repeat the last command if doctor advises it. "
    "Helm does not remove the policy: delete it before you remove numaplace or turn the relay off "
    "(docs/older-clusters.md)."
)
REDIRECTION_PRICE = "A node with a redirected plugin lacks its devices while the daemon is unavailable."
FOREIGN = "numaplace does not choose {resources}, and the estimate assumes that. {reason} (docs/relay.md)."
ADD_MARKER = (
    f"Then add {MARKER}: 1 to the limits of the containers to be placed, or label their namespace with "
    f"numaplace.io/inject-marker=true: docs/gate.md. {MARKER_PRICE}."
)
ENABLE_NRI = (
    "The container runtime must have NRI enabled. These values do not bind memory. "
    f"With them, {EXCLUSIVE_PRICE}."
)
TOO_LARGE_TO_STEER = (
    "With so many NUMA nodes, a goal chooses the NUMA node only under the policy none, and doctor reports "
    f"any other policy: {MANY_NUMA_NODES_PAGE}."
)


def verdict_text(assessed: Assessed, *, colour: bool) -> str:
    """Return the whole paragraph for one group: the verdict, the expected gain, chart values and warnings."""
    group, names = assessed.group, assessed.group.names
    title = f"{len(names)} nodes such as {names[0]}" if len(names) > 1 else f"Node {names[0]}"
    verdict, *advice = _advice(assessed)
    advice += [*_limits(group), *group.unknowns.lines()]
    return "\n".join((paint(prose(f"{title}: {verdict}"), BOLD, colour=colour), *map(prose, advice)))


def _advice(assessed: Assessed) -> Iterator[str]:
    """Yield the verdict, then the lines that explain it."""
    group, kind, advice = assessed.group, assessed.group.kind, assessed.advice
    if advice is None:
        yield "no advice."
        if not kind.policy:
            yield POLICY_UNKNOWN.format(node=group.names[0])
        elif kind.allows_nri and not kind.foreign:
            yield with_installed_paths(NOTHING_TO_PIN)
        elif not (kind.unlocated_gpus or kind.foreign):
            yield CPU_DRIVER_PLACES if kind.cpu_driver else with_installed_paths(NO_SETTING)
        return
    settled = assessed.settled
    if not settled and assessed.is_active(advice):
        yield ONE_SOCKET
    elif not settled:
        first, *others = gain_lines(assessed, advice)
        yield f'use "{setting_title(advice)}". {first}'
        yield from others
    elif group.unsteered:
        yield "the goal does not reach all pods."
    elif group.unknowns:
        yield "the placement is partly unknown."
    elif kind.foreign and not kind.aligns:
        yield "numaplace chooses only some of the devices."
    else:
        yield "change nothing."
    if group.unsteered:
        yield UNSTEERED.format(nodes=listed(group.unsteered), node=group.unsteered[0])
    else:
        yield from _active_settings(assessed)
    if not settled:
        switches = not group.unserved and any(
            one.enforcement is advice.enforcement and nodes == len(group.names)
            for one, nodes in group.active.items()
        )
        step = with_installed_paths("\n".join(_next_steps(assessed, advice)))
        values = textwrap.indent(yaml_text(chart_values(assessed, advice)), "  ")
        yield f"Recommended chart values:\n{values}{OVERRIDDEN if switches else step}"
    elif any(one.split or one.far or one.far_nics for one in group.now):
        yield "Running pods are not moved. To see which to recreate, run: kubectl numaplace report"
        if group.whole_gpus and any(one.split for one in group.now):
            yield with_installed_paths(SPLIT_ALONE)
    if kind.claimed_gpus:
        yield with_installed_paths(CLAIMED_GPUS)


def _active_settings(assessed: Assessed) -> Iterator[str]:
    group = assessed.group
    for setting, nodes in group.active.items():
        where = "" if nodes == len(group.names) else f" on {nodes} of {len(group.names)} nodes"
        but = f", except for {', '.join(sorted(group.unserved))}" if group.unserved and not where else ""
        yield f'"{setting_title(setting)}" is already active{where}{but}.'
        if assessed.is_active(setting):
            yield from active_gain_lines(assessed, setting)


def _next_steps(assessed: Assessed, advice: Setting) -> Iterator[str]:
    group = assessed.group
    if advice.enforcement is Enforcement.NRI:
        yield ENABLE_NRI
    elif advice.enforcement is Enforcement.GATE and not group.kind.too_large_to_steer:
        yield ADD_MARKER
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
    """Yield why numaplace cannot steer on these nodes, or attach to their plugins."""
    kind = group.kind
    if not kind.policy:
        return
    if kind.aligns and kind.too_large_to_steer:
        yield with_installed_paths(TOO_LARGE_TO_STEER)
    if kind.unattachable:
        yield OLD_KUBELET.format(resources=listed(kind.unattachable), nodes=listed(group.names))
    if kind.foreign:
        if not kind.unattachable:
            reason = "Name the plugin's socket, unless the resource is in relay.exclude"
        elif kind.aligns:
            reason = "The kubelet aligns these devices. To pair GPUs with nearby NICs, redirect the plugin"
        else:
            reason = (
                "The chart cannot redirect the plugin, or the resource is in relay.exclude. An aligning "
                f"Topology Manager policy works with any plugin, at the price that {KUBELET_STEPS} names"
            )
        yield with_installed_paths(FOREIGN.format(resources=listed(kind.foreign), reason=reason))


def setting_title(setting: Setting) -> str:
    if setting.by_chance:
        return setting.title
    goal = setting.strategy.goal
    return f"{goal} with NRI" if setting.enforcement is Enforcement.NRI else goal


def prose(text: str) -> str:
    """Wrap each line, except the indented ones, which users copy."""
    return "\n".join(line if line.startswith(" ") else filled(line) for line in text.splitlines())
