"""Formats a ``Cause``, the explanation of a pod's admission or rejection, as sentences.

If a function is called with ``private``, its text names only pods in the explained pod's own namespace.
"""

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace

from numaplace.core.explain.cause import Cause, MemoryTie, NewAmount, Stage
from numaplace.core.model.mask import nodes_of, union_of, width
from numaplace.core.model.names import CPU, MEMORY, PodKey
from numaplace.core.model.prices import DELETION_PRICE, KUBELET_STEPS, SLOW_ADMISSIONS
from numaplace.core.model.quantity import quantity_text
from numaplace.core.model.scope_advice import pod_scope_advice
from numaplace.core.prediction.rejection import (
    Need,
    Rejection,
    clause,
    free_text,
    init_containers_text,
    numa_text,
)
from numaplace.core.topology_manager.options import PolicyName

MOST_PODS = 5
_NAMED_POD = re.compile(r"\bpod ([^\s/]*)/\S+")


def summary(cause: Cause) -> str:
    """Return the text for the pod's Event, or for the webhook that denies its binding (``numaplace.gate``).

    The text is for the pod's owner, so it does not advise changes to the node's settings.
    """
    return " ".join((*why_rejected(cause, private=True), *_changes(cause, private=True)))


def why_rejected(cause: Cause, *, private: bool = False) -> Iterator[str]:
    """Yield sentences that say why the pod is rejected, or why the cause is unknown. The caveats follow."""
    if cause.unknown:
        yield f"The cause is not known: {_scrubbed(cause) if private else cause.unknown}."
    if cause.unschedulable:
        for need in cause.scarce_devices:
            if need.resource not in cause.exceeded:
                yield _too_few(need, cause)
    elif (rejection := cause.rejection) is not None:
        would = "" if cause.stage is Stage.SEEN else "The kubelet would reject it with "
        yield f"{would}{rejection.reason}: {clause(rejection)}."
        yield from _rule(rejection, cause.node_policy)
        if cause.tie is not None:
            yield _tie(cause.tie, cause, private=private)
    if summed := [name for name in cause.exceeded if name not in cause.absent]:
        yield f"The node has too little {' and '.join(summed)} for the sum of its pods' requests."
    if cause.absent:
        yield f"The node has no {' and no '.join(cause.absent)}."
    if cause.policy_stalls and not private:
        yield f"A policy that lets pods start split can stall this kubelet ({SLOW_ADMISSIONS})."
    yield from caveats(cause)


def _too_few(need: Need, cause: Cause) -> str:
    container = cause.rejection and cause.rejection.container
    subject = f"container {container}" if container else "the pod"
    return (
        f"The scheduler cannot choose this node: {subject} requests {need.amount} {need.resource}, "
        f"with {sum(need.free.values())} free."
    )


def caveats(cause: Cause) -> Iterator[str]:
    """Yield a sentence for each reason why the prediction of the kubelet's decision may be wrong."""
    if cause.prediction is not None and not cause.prediction.certain:
        yield "The result may depend on the devices that a device plugin chooses for an earlier container."
    yield from (f"Note: {doubt}." for doubt in cause.doubts)


def would_help(cause: Cause) -> Iterator[str]:
    """Yield a sentence for each change that gets the pod admitted. Pods of any namespace may be named."""
    yield from _changes(cause, private=False)
    if cause.pod_scope:
        advice = pod_scope_advice(single_numa_node=cause.node_policy is PolicyName.SINGLE_NUMA_NODE)
        yield f"It would be admitted under the scope pod: {advice}."
    if cause.policy is not None:
        yield (
            f"It would be admitted under the policy {cause.policy}, which lets pods start split "
            f"({'placement.policy' if cause.nri else KUBELET_STEPS})."
        )


def why_shared(cause: Cause) -> Iterator[str]:
    """Yield a sentence for each reason why containers have no exclusive CPUs."""
    containers: dict[str, list[str]] = {}
    for name, why in cause.shared.items():
        containers.setdefault(why, []).append(name)
    for why, names in containers.items():
        yield f"No exclusive CPUs for container{'s' if len(names) > 1 else ''} {', '.join(names)}: {why}."


def _rule(rejection: Rejection, policy: PolicyName | None) -> Iterator[str]:
    """Yield a sentence about the rule of the Topology Manager policy that the request breaks.

    Yield nothing if a lack of free resources alone explains the rejection.
    """
    hinted = [need for need in rejection.needs if need.fits is not None]
    widths = {need.resource: need.prefers for need in hinted if need.prefers}
    if policy is PolicyName.SINGLE_NUMA_NODE:
        if wide := [name for name, count in widths.items() if count > 1]:
            yield f"The policy {policy} needs one NUMA node, and none has that much {' or '.join(wide)}."
            return
    elif len(set(widths.values())) > 1:
        counts = ", ".join(
            f"{name} prefers {count}{' (reserved CPUs count)' if name == CPU else ''}"
            for name, count in widths.items()
        )
        yield f"The policy {policy} needs all resources to prefer the same number of NUMA nodes: {counts}."
        return
    if hinted and all(need.fits for need in hinted):
        yield f"The policy {policy} needs all resources on the same NUMA nodes."
    elif widths:
        count = max(widths.values())
        yield f"The policy {policy} needs it on {'one NUMA node' if count == 1 else f'{count} NUMA nodes'}."


def _tie(tie: MemoryTie, cause: Cause, *, private: bool) -> str:
    _, mask, _ = tie.holders[0]
    holders = [(key, size) for key, nodes, size in tie.holders if nodes == mask]
    size = free_text(MEMORY, sum(size for _, size in holders))
    how = "alone" if width(mask) == 1 else "as a group"
    return (
        f"The memory manager cannot use NUMA {numa_text(tie.mask)}, although"
        f" {free_text(MEMORY, tie.free_bytes)} are free there: {size} of NUMA {numa_text(mask)} {how}"
        f" are held by {_pods([key for key, _ in holders], cause, private=private)}."
    )


def _changes(cause: Cause, *, private: bool) -> Iterator[str]:
    if cause.resize:
        amounts = _joined(
            [
                f"{one.resource}: {quantity_text(one.resource, one.after)} for container {one.container}"
                for one in cause.resize
            ]
        )
        yield f"It would be admitted with {amounts}."
        if any(_is_split(one, cause.rejection) for one in cause.resize):
            yield "It would then be split over NUMA nodes."
    if cause.without_init:
        yield f"It would be admitted without {init_containers_text(cause.without_init)}."
    if cause.evict:
        yield f"It would be admitted without {_pods(cause.evict, cause, private=private)}."
        yield f"{DELETION_PRICE}."
    if cause.too_large:
        yield "Evicting pods would not help."


def _is_split(new: NewAmount, rejection: Rejection | None) -> bool:
    """Return whether the new amount is free only on more NUMA nodes than an empty machine needs for it."""
    if rejection is None or rejection.container not in ("", new.container):
        return False
    for need in rejection.needs:
        if need.resource == new.resource and need.has_topology:
            free = sorted(
                (need.free_on(1 << node) for node in nodes_of(union_of(need.capacity))), reverse=True
            )
            needed = replace(need, amount=new.after, fits=None).prefers
            return bool(needed) and sum(free[:needed]) < new.after
    return False


def _pods(keys: Collection[PodKey], cause: Cause, *, private: bool) -> str:
    visible = [key for key in keys if not private or key[0] == cause.pod.namespace]
    names = ["/".join(filter(None, key)) for key in (visible[:MOST_PODS] if private else visible)]
    parts = [f"pod{'s' if len(names) > 1 else ''} {names[0]}", *names[1:]] if names else []
    if more := len(visible) - len(names):
        parts.append(f"{more} more")
    if foreign := len(keys) - len(visible):
        parts.append("1 pod of another namespace" if foreign == 1 else f"{foreign} pods of other namespaces")
    return _joined(parts)


def _scrubbed(cause: Cause) -> str:
    own, other = cause.pod.namespace, "a pod of another namespace"
    return _NAMED_POD.sub(lambda pod: pod[0] if pod[1] == own else other, cause.unknown)


def _joined(parts: Sequence[str]) -> str:
    return " and ".join(filter(None, (", ".join(parts[:-1]), parts[-1])))
