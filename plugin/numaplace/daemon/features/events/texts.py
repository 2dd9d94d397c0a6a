"""Builds the Events about a container's devices: their NUMA nodes, and why numaplace chose them.

*Steering* publishes some free devices without topology, so that the kubelet picks the NUMA node that the
strategy prefers (``core.steering``).
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import UTC, datetime, timedelta

from numaplace.adapters.apiserver.events import Note
from numaplace.core.explain.split import split_text
from numaplace.core.model.mask import union_of, width
from numaplace.core.model.names import DeviceId, ResourceName, Strategy
from numaplace.core.model.pod import Pod, PodOverride
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse, ids_by_resource
from numaplace.core.model.prices import DELETION_PRICE
from numaplace.core.model.text import listed
from numaplace.core.placement.pairs import Pair
from numaplace.core.placement.reasons import Placement
from numaplace.core.placement.text import FAILED_POD, LEFT_OUT, numa_text, pairs_text, why
from numaplace.core.state.doubts import FailedTwice
from numaplace.core.state.misaligned import Misaligned
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.view import NodeView
from numaplace.core.topology_manager.compare import Rule
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.pod_overrides import for_pod
from numaplace.util.recent import Recent

PLACED, SPLIT, IGNORED = "NUMAPlaced", "NUMASplit", "NUMAOverrideIgnored"
NOT_PLACED, AVOIDED = "NUMANotPlaced", "NUMADevicesAvoided"
MAX_ANSWERS = 512
REMEMBERED_SECONDS = 300.0
"""How long a response to GetPreferredAllocation is kept.

If no PodResources List has shown its devices by then, the kubelet did not follow the response, and another
pod may get those devices later.
"""

MAX_IDS = 4


class Answers:
    """Remembers the latest responses to GetPreferredAllocation, until a PodResources List shows their pod.

    A response is looked up by its resource and device ids.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self.clock = clock
        self._placements = Recent[tuple[ResourceName, frozenset[DeviceId]], tuple[float, Placement]](
            limit=MAX_ANSWERS
        )

    def note(self, resource: ResourceName, placement: Placement) -> None:
        self._placements.put((resource, frozenset(placement.ids)), (self.clock(), placement))

    def take(self, resource: ResourceName, ids: Collection[DeviceId]) -> Placement | None:
        at, placement = self._placements.pop((resource, frozenset(ids)), (0.0, None))
        return placement if self.clock() - at < REMEMBERED_SECONDS else None


Steered = Callable[[ResourceName, Collection[DeviceId], int], str]
"""Takes a resource, device ids and their NUMA mask, and returns how steering affected the choice.

The result is empty if steering had no effect.
"""


PairsOf = Callable[[ContainerUse], Sequence[Pair]]
"""Returns the pairs of GPU and NIC that a container holds."""


def notes_of(
    use: PodUse,
    spec: Pod,
    *,
    ours: Collection[ResourceName],
    not_chosen: Mapping[ResourceName, str],
    snapshot: Snapshot,
    answers: Answers,
    steered: Steered,
    pairs_of: PairsOf,
    splits: Iterable[Misaligned],
    claimed: Collection[ResourceName] = (),
    view: NodeView | None = None,
) -> Iterator[Note]:
    """Yield the Events of a pod's containers.

    A container gets an Event in each of these cases:

    - It has devices of a resource in ``ours``. Those are the resources that numaplace serves.
    - It has any devices and is *split*: it spans more NUMA nodes than it needs. The Event is a warning.
    - It has devices of a resource in ``not_chosen``. numaplace should have chosen those devices but did not,
      and ``not_chosen`` gives the reason. The Event is a warning.

    A container that got worse devices because of its workload's failures gets a further warning.
    """
    ours = set(ours).difference(not_chosen)
    by_container = {split.container.name: split for split in splits}
    for container in use.containers:
        split = by_container.get(container.name)
        # Unlike ``container``, ``split.container`` includes the devices that come from DRA claims.
        # ``claimed`` names the resources of those devices.
        blocks = _blocks(split.container if split else container)
        own = [block for block in blocks if block.resource in ours]
        missed = {
            block.resource: not_chosen[block.resource] for block in blocks if block.resource in not_chosen
        }
        if not (own or missed or (split and blocks)):
            continue
        placements = {block.resource: answers.take(block.resource, block.ids) for block in own}
        sentences = [
            ", ".join(_location_text(block, snapshot) for block in blocks),
            *_reasons(own, pairs_of(container), snapshot, placements=placements, steered=steered),
        ]
        # A long message is cut at its end, so a warning's cause and advice go before the devices' ids.
        reason = PLACED
        if missed:
            reason = NOT_PLACED
            sentences.insert(0, _not_placed_text(missed))
        if split:
            reason = SPLIT
            extent = f"on {width(split.mask)} NUMA nodes, but needs only {split.needed}"
            cause = split_text(split, snapshot, ours=ours, claimed=claimed, view=view)
            sentences = [extent, cause, *[DELETION_PRICE] * (not spec.comes_back), *sentences]
        note = Note(
            namespace=use.namespace,
            pod=use.name,
            uid=spec.uid,
            container=container.name,
            reason=reason,
            message=f"Container {container.name}: {'. '.join(sentences)}",
            identity=" ".join(sorted(f"{block.resource}/{one}" for block in blocks for one in block.ids)),
            warning=reason != PLACED,
        )
        yield note
        # A vendor's plugin may have insisted on the devices that numaplace has left out.
        held = {one for block in blocks for one in block.ids}
        worse_for = (one for placement in placements.values() if placement for one in placement.worse_for)
        if avoided := [one for one in worse_for if one.ids.isdisjoint(held)]:
            message = f"Container {container.name}: {_avoided_text(avoided, now_seconds=answers.clock())}"
            yield replace(note, reason=AVOIDED, message=message, warning=True)


def override_note(spec: Pod, allowed: Collection[PodOverride]) -> Note | None:
    """Return a warning about the pod's annotations that are ignored, or ``None`` if there are none."""
    ignored = for_pod(PolicyOptions(), spec.annotations, allowed).ignored
    if not ignored:
        return None
    text = "; ".join(ignored)
    return Note(
        namespace=spec.namespace,
        pod=spec.name,
        uid=spec.uid,
        container="",
        reason=IGNORED,
        message=f"These annotations are ignored, and the node's settings apply: {text}",
        identity=text,
        warning=True,
    )


def _not_placed_text(causes: Mapping[ResourceName, str]) -> str:
    distinct = "; ".join(dict.fromkeys(causes.values()))
    return f"numaplace did not choose {listed(causes)}: {distinct} (see kubectl numaplace doctor)"


def _avoided_text(avoided: Sequence[FailedTwice], *, now_seconds: float) -> str:
    pods = max((one.row.pods for one in avoided), key=len)
    left_seconds = max(one.row.until_seconds for one in avoided) - now_seconds
    until = datetime.now(UTC) + timedelta(seconds=left_seconds + 1)  # The text omits the fraction.
    return (
        f"got worse devices, and keeps them, because its workload failed {len(pods)} times in a row on this "
        f"node ({listed(dict.fromkeys(pods), most=MAX_IDS)}). It avoids these GPUs or ports, which all "
        f"those pods had: {listed(sorted({one.name for one in avoided}))}. Unless another pod fails, a new "
        f"pod gets the best devices again from {until:%Y-%m-%d %H:%M:%S} UTC"
    )


def _blocks(container: ContainerUse) -> list[DeviceBlock]:
    """Return one block for each resource, sorted by name.

    A PodResources List, in contrast, has a separate block for each set of NUMA nodes.
    """
    held = ids_by_resource(container.devices)
    return [DeviceBlock(name, tuple(sorted(ids))) for name, ids in sorted(held.items())]


def _masks(block: DeviceBlock, snapshot: Snapshot) -> list[int]:
    """Return the devices' known NUMA masks.

    The masks come from the snapshot, because a PodResources List may omit the NUMA nodes of a device.
    """
    states = snapshot.devices(block.resource)
    return [state.mask for one in block.ids if (state := states.get(one)) is not None and state.mask]


def _location_text(block: DeviceBlock, snapshot: Snapshot) -> str:
    mask = union_of(_masks(block, snapshot))
    first_ids = ", ".join(block.ids[:MAX_IDS])
    more = f" and {len(block.ids) - MAX_IDS} more" if len(block.ids) > MAX_IDS else ""
    place = f"on {numa_text(mask)}" if mask else "without a NUMA node"
    return f"{len(block.ids)} {block.resource} ({first_ids}{more}) {place}"


def _reasons(
    blocks: Sequence[DeviceBlock],
    pairs: Sequence[Pair],
    snapshot: Snapshot,
    *,
    placements: Mapping[ResourceName, Placement | None],
    steered: Steered,
) -> list[str]:
    """Return a sentence for each resource that says why its devices were chosen.

    Resources whose devices are paired, such as GPUs and NICs, share one sentence. It gives the reason of the
    resource that decided the NUMA nodes.
    """
    paired = {*pair.ids for pair in pairs}
    sentences, of_pairs = [], []
    for block in blocks:
        placement = placements[block.resource]
        # Steering's reason has priority, because steering limited the devices that could be chosen.
        by_steering = steered(block.resource, block.ids, union_of(_masks(block, snapshot)))
        if paired.isdisjoint(block.ids):
            sentences.append(f"{block.resource}: {by_steering or _why(placement)}")
        else:
            reason = by_steering or _why(placement and replace(placement, near=None))
            rank = (not by_steering, placement is None or not placement.chose_nodes)
            of_pairs.append((rank, f"{block.resource}: {reason}; "))
    if pairs:
        sentences.append(f"{min(of_pairs)[1] if of_pairs else ''}matched {pairs_text(pairs)}")
    # Steering and NRI choose the NUMA nodes before the call, whose offer may then lack the doubtful devices.
    has_doubts = any(block.resource in snapshot.doubts.ranked for block in blocks)
    if has_doubts and not any(FAILED_POD in one for one in sentences):
        sentences.append(LEFT_OUT.capitalize())
    return sentences


def _why(placement: Placement | None) -> str:
    if placement is None:
        return "chosen by the kubelet"
    sentence, strategy = why(placement), placement.strategy
    goal = strategy.goal if strategy is Strategy.NONE else f"goal {strategy.goal}"
    return sentence if placement.choice.rule is Rule.SCORE else f"{sentence} ({goal})"
