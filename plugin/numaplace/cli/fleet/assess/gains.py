"""The sentences in which ``numaplace assess`` says how much a setting would improve placement.

A *setting* is a NUMA allocation strategy and a way to enforce it. A *replay* creates a node's running pods
again on an empty simulated node (``simulate.assessment``). The *gain* is the difference between a replay with
the setting and a replay without numaplace. ``core.state.measures`` defines the figures that are compared.
"""

from collections.abc import Iterator, Sequence

from numaplace.cli.fleet.assess.replay import Assessed
from numaplace.core.model.names import MARKER, Strategy
from numaplace.core.model.text import counted
from numaplace.core.state.measures import Measures
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Setting
from numaplace.util.manual import with_installed_paths

LEAST_DIFFERENCE = 0.05
NO_REPLAY = "It is the usual choice here. No node was replayed, so the gain is unknown."
ONE_NUMA_NODE = "With one NUMA node no container is split, but packing keeps linked GPUs together."
WHOLE_NODES = "Packing also keeps whole nodes free for large pods, which this estimate does not cover."
ASSUMES_MARKER = f"The estimate assumes that the pods request {MARKER}: docs/gate.md."
SPLIT_ALONE = "If NVLink or XGMI joins all GPUs of a node, a split alone matters little: docs/gains.md."


def gain_lines(assessed: Assessed, advice: Setting) -> Iterator[str]:
    """Yield at least one sentence on the gain of the advised setting, and then any caveats."""
    group, results = assessed.group, assessed.results
    packs_gpus = group.whole_gpus and advice.strategy is Strategy.MOST_ALLOCATED
    if changes := _changes(assessed, advice):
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
    if group.whole_gpus and (_alone(assessed).split or any(one.split for one in group.now)):
        yield with_installed_paths(SPLIT_ALONE)


def active_gain_lines(assessed: Assessed, active: Setting) -> Iterator[str]:
    """Yield the gain of a setting that is already in effect.

    The gain is estimated from the replay, because only the replay shows the same pods without numaplace.
    """
    group = assessed.group
    if active not in assessed.results:
        yield "No pod was replayed with it, so its gain is unknown."
        return
    heading = f"An estimate of its gain, from a replay of {counted(len(assessed.replayed), 'node')}:"
    if changes := _changes(assessed, active):
        yield heading
        yield from changes
    else:
        yield f"{heading} {'unknown' if group.unknowns else 'none for the pods that run now'}."
    if active.enforcement is Enforcement.GATE:
        yield with_installed_paths(ASSUMES_MARKER)
    if group.whole_gpus and active.strategy is Strategy.MOST_ALLOCATED:
        yield WHOLE_NODES


def _alone(assessed: Assessed) -> Measures:
    return next((found for one, found in assessed.results.items() if one.by_chance), Measures())


def _changes(assessed: Assessed, setting: Setting) -> list[str]:
    """Describe the counts that the setting changes, beginning with the most important.

    An example is the count of rejected pods. If no count changes, name the resources whose use the setting
    spreads more evenly over the NUMA nodes.
    """
    alone = _alone(assessed)
    placed = assessed.results.get(setting, alone)
    near = "a NIC of the nearest NUMA node" if assessed.group.flat_bus else "a near NIC"
    counts = [
        ("Rejected pods", alone.rejected, placed.rejected),
        (f"GPUs with {near}", alone.gpus - alone.far, placed.gpus - placed.far),
        ("Far NICs", alone.far_nics, placed.far_nics),
        ("Split containers", alone.split, placed.split),
        ("Unpinned containers", alone.unpinned, placed.unpinned),
    ]
    imbalances = [
        (f"Imbalance of {name} in %", before, after)
        for name, before in alone.imbalance.items()
        if (after := placed.imbalance.get(name, 0)) < before
    ]
    scale = assessed.scale
    lines = _differences([(name, scale * before, scale * after) for name, before, after in counts])
    if lines and scale > 1:
        nodes = len(assessed.group.replayable)
        lines.append(
            f"These figures are scaled to {nodes} nodes with pods from a replay of {len(assessed.replayed)}."
        )
    return lines or _differences(imbalances)


def _differences(figures: Sequence[tuple[str, float, float]]) -> list[str]:
    return [
        f"{measured}: about {_figure(after)} with it, {_figure(before)} without numaplace."
        for measured, before, after in figures
        if abs(after - before) >= LEAST_DIFFERENCE and _figure(after) != _figure(before)
    ]


def _figure(value: float) -> str:
    """Round by less than the estimate's own error."""
    return f"{round(value, 2 if value < 2 else 1):g}"
