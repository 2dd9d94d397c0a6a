"""Converts a simulation's results to the JSON document of ``numaplace simulate -o json``."""

from collections.abc import Iterable, Sequence
from typing import Any

from numaplace.core.managers.cpu.bits import bits_of, cpu_list
from numaplace.core.model.mask import nodes_of
from numaplace.core.placement.pairs import Pair
from numaplace.core.steering.text import refusal_text
from numaplace.simulate.simulator.chance import Spread
from numaplace.simulate.simulator.results import (
    ContainerResult,
    Created,
    Deleted,
    HealthChanged,
    Moved,
    NodeUse,
    Steered,
    StepResult,
)
from numaplace.simulate.simulator.run import Run


def run_document(run: Run) -> dict[str, Any]:
    """Return ``{"steps": [...], "node": {...}}``; the keys are in ``docs/internals/json.md``."""
    return {"steps": [step_document(step) for step in run.steps], "node": node_document(run.node)}


def spreads_document(spreads: Sequence[Spread], *, runs: int, seed: int) -> dict[str, Any]:
    """Return ``{"runs": n, "seed": s, "containers": [...]}``, which counts each container's outcomes."""
    return {
        "runs": runs,
        "seed": seed,
        "containers": list(map(spread_document, spreads)),
    }


def spread_document(spread: Spread) -> dict[str, Any]:
    """Return how often a container was admitted, and on which NUMA nodes."""
    return {
        "step": spread.step,
        "pod": spread.pod,
        "name": spread.container,
        "admitted": spread.admitted,
        "numa": [{"nodes": list(nodes), "runs": count} for nodes, count in sorted(spread.nodes.items())],
    }


def step_document(step: StepResult) -> dict[str, Any]:
    match step:
        case Created():
            return {
                "step": step.step,
                "pod": step.pod,
                "admitted": step.admitted,
                "reason": step.reason,
                "message": step.message,
                "containers": [_container(one) for one in step.containers],
                **_steering(step.steering),
                **_moved(step.moved),
            }
        case Deleted():
            return {"step": step.step, "delete": step.pod, **_moved(step.moved)}
        case HealthChanged():
            kind = "healthy" if step.healthy else "unhealthy"
            return {"step": step.step, kind: {"resource": step.resource, "ids": list(step.ids)}}


def _moved(moved: Sequence[Moved]) -> dict[str, Any]:
    return {"sharedCpuChanges": list(map(moved_document, moved))} if moved else {}


def moved_document(moved: Moved) -> dict[str, Any]:
    containers = [{"namespace": key[0], "pod": key[1], "name": name} for key, name in moved.containers]
    return {"cpus": cpu_list(bits_of(moved.cpus)), "containers": containers}


def node_document(node: Iterable[NodeUse]) -> dict[str, Any]:
    """Return each NUMA node's allocatable and allocated amounts, in CPUs, bytes or devices."""
    return {
        "numaNodes": [
            {"id": one.id, "allocatable": dict(one.allocatable), "allocated": dict(one.allocated)}
            for one in node
        ]
    }


def numa_list(mask: int | None) -> list[int] | None:
    return None if mask is None else list(nodes_of(mask))


def _steering(steered: Sequence[Steered]) -> dict[str, Any]:
    """Return the ``steering`` entry of a pod's step, or nothing if ``core.steering`` made no decision.

    The entry describes the first decision for the pod. Its key ``renewed`` lists the decisions for the pod's
    later containers.
    """
    if not steered:
        return {}
    first, *others = map(_steered, steered)
    return {"steering": {**first, "renewed": others}}


def _steered(steered: Steered) -> dict[str, Any]:
    decision, stock = steered.decision, steered.stock
    return {
        "container": steered.container or None,
        "withheld": {resource: list(nodes_of(mask)) for resource, mask in decision.withheld.items()},
        "reasons": [
            {
                "reason": str(one.reason),
                "resources": sorted(one.resources),
                "text": refusal_text(one),
            }
            for one in decision.refusals
        ],
        "without": None
        if stock is None
        else {"admitted": stock.admitted, "reason": stock.reason, "numa": numa_list(stock.mask)},
    }


def pairs_document(pairs: Iterable[Pair]) -> list[dict[str, Any]]:
    return [{"ids": list(pair.ids), "level": pair.level.label} for pair in pairs]


def _container(container: ContainerResult) -> dict[str, Any]:
    return {
        "name": container.name,
        "affinity": numa_list(container.affinity),
        "preferred": container.preferred,
        "structural": numa_list(container.structural),
        "decidedBy": None if container.rule is None else str(container.rule),
        "candidates": [
            {"numa": numa_list(hint.mask), "preferred": hint.preferred, "score": hint.score}
            for hint in container.candidates
        ],
        "cpus": cpu_list(bits_of(container.cpus)),
        "memory": [
            {"type": block.type, "size": block.size_bytes, "numa": list(block.nodes)}
            for block in container.memory
        ],
        "devices": {
            resource: {"ids": list(held.ids), "numa": list(held.nodes)}
            for resource, held in container.devices.items()
        },
        "pairs": pairs_document(container.pairs),
        **({"sharedCpus": cpu_list(bits_of(container.shared_cpus))} if container.shared_cpus else {}),
        **({"memoryBound": False} if container.unbound_memory else {}),
        **({"lacking": list(container.lacking)} if container.lacking else {}),
        **({"variables": dict(container.variables)} if container.variables else {}),
    }
