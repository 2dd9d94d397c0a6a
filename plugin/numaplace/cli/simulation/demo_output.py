"""Renders the runs of ``numaplace demo`` as a drawing, tables or JSON.

A *goal* is the chart's name for a placement strategy: ``pack`` fills one NUMA node first, and ``spread``
balances the NUMA nodes. A *split* pod has devices on several NUMA nodes.
"""

from collections.abc import Mapping
from itertools import product
from typing import Any

from numaplace.cli.output.slots import FREE, Slots, draw
from numaplace.cli.output.table import BOLD, paint, render_table
from numaplace.core.model.names import ResourceName
from numaplace.core.model.ranges import ranges
from numaplace.demo.run import AdmittedPod, DemoRun, Held
from numaplace.demo.story import ARRIVING, PER_NODE, RUNNING, VF

INTRODUCTION = """\
The real numaplace daemon answers an emulated kubelet's GetPreferredAllocation calls. It scores
each NUMA node as KEP-6007 does, from the state that it reads in the kubelet's PodResources API.

The node has two NUMA nodes, each with 4 mock GPUs and 8 mock SR-IOV VFs. Its Topology Manager
policy is "none". The pods router (3 VFs), notebook and encoder (1 GPU each) are already running.
Four pods arrive: infer (1 GPU), firewall (2 VFs), stream (1 GPU and 1 VF) and train (3 GPUs).
"""
ADVICE = """\
The kubelet alone picks devices at random; this is one of its possible outcomes.
pack (most-allocated) fills one NUMA node first, which keeps the other's GPUs free for a large pod.
spread (least-allocated) balances the load on the NICs, but can leave no room for a large pod."""


def picture(goals: Mapping[str, DemoRun], *, colour: bool) -> str:
    split = {goal: _split(run) for goal, run in goals.items()}
    return draw({goal: _slots(run) for goal, run in goals.items()}, split=split, colour=colour)


def conclusion(goals: Mapping[str, DemoRun]) -> str:
    """Return a table of each goal's split pods and VFs in use, followed by advice on choosing a goal."""
    rows = [
        (
            goal,
            ", ".join(_split(run)) or "none",
            " and ".join(
                str(len(held) - held.count(FREE)) for (_, name), held in _slots(run).items() if name == VF
            ),
        )
        for goal, run in goals.items()
    ]
    return f"{render_table(('GOAL', 'SPLIT PODS', 'VFS IN USE PER NIC'), rows)}\n\n{ADVICE}"


def _split(run: DemoRun) -> list[str]:
    return [placed.pod.name for placed in run.admitted if len(placed.nodes) > 1]


def _slots(run: DemoRun) -> Slots:
    slots = {}
    for node, (resource, count) in product((0, 1), PER_NODE.items()):
        used = [pod.name for pod in (*RUNNING, *ARRIVING) for _ in range(run.held[resource, node, pod.name])]
        slots[node, resource] = used + [FREE] * (count - len(used))
    return slots


def first_decision(run: DemoRun, *, colour: bool) -> str:
    """Return the steps of the first GetPreferredAllocation call in a run with a goal."""
    placed = run.admitted[0]
    decision = placed.decisions[0]
    call = decision.call
    scores = ", ".join(f"NUMA {ranges(nodes)} scores {one}" for nodes, one in sorted(decision.scores.items()))
    asked = f"{call.size} of {len(call.available)} available {call.resource}"
    steps = (
        ("1. The kubelet calls", f"GetPreferredAllocation for {asked}"),
        ("2. PodResources List", _in_use(decision.before, call.resource)),
        ("3. The daemon scores", f"{scores} (the percentage in use, at least 1)"),
        ("4. The daemon responds", f"{', '.join(call.answer)}, on NUMA {ranges(placed.nodes)}"),
        ("5. PodResources List", _in_use(decision.after, call.resource)),
    )
    title = f"One decision: the pod {placed.pod.name} under {run.setting.title} ({run.setting.strategy})"
    return f"{paint(title, BOLD, colour=colour)}\n{render_table(('STEP', 'CONTENT'), steps, colour=colour)}\n"


def _in_use(held: Held, resource: ResourceName) -> str:
    texts = []
    for node in (0, 1):
        pods = [pod.name for pod in (*RUNNING, *ARRIVING) if held[resource, node, pod.name]]
        count = sum(held[resource, node, name] for name in pods)
        names = f" ({', '.join(pods)})" if pods else ""
        texts.append(f"{count} of {PER_NODE[resource]} on NUMA {node}{names}")
    return f"in use: {', '.join(texts)}"


def run_table(run: DemoRun, *, colour: bool) -> str:
    rows = []
    for placed in run.admitted:
        first = (placed.pod.name, _request(placed), _nodes(placed))
        for resource, reason in placed.why.items():
            short = resource.partition("/")[2]
            rows.append((*first, f"{short}: {reason}" if len(placed.why) > 1 else reason))
            first = ("", "", "")
    table = render_table(("POD", "REQUEST", "NUMA", "REASON"), rows, colour=colour)
    return f"{paint(run.setting.title, BOLD, colour=colour)}\n{table}\n"


def _request(placed: AdmittedPod) -> str:
    return " + ".join(f"{count} {name.partition('/')[2]}" for name, count in placed.pod.devices.items())


def _nodes(placed: AdmittedPod) -> str:
    return ranges(placed.nodes) + (" (split)" if len(placed.nodes) > 1 else "")


def run_document(run: DemoRun) -> dict[str, Any]:
    """Return the JSON document of one run. Its ``strategy`` is null for a run without numaplace."""
    return {
        "strategy": None if run.setting.strategy is None else str(run.setting.strategy),
        "weights": run.setting.weights,
        "pods": [
            {
                "name": placed.pod.name,
                "requests": dict(placed.pod.devices),
                "numaNodes": list(placed.nodes),
                "devices": {name: list(ids) for name, ids in placed.devices.items()},
                "why": dict(placed.why),
            }
            for placed in run.admitted
        ],
    }
