"""Determines whether a resource's devices are whole cards or shares of cards.

A *share* is a device that stands for a part of a card, such as a time slice. Packing whole GPUs keeps other
NUMA nodes free, but packing shares would crowd one card while others are idle. The kubelet lists whole
devices and shares in the same way, so numaplace uses the following evidence, in this order:

1. The format of the ids: ``GPU-7d1e::0`` and ``GPU-7d1e::1`` are time slices of the card ``GPU-7d1e``.
2. The PCI functions: vGPUs have unrelated UUIDs, but several of them belong to the same PCI function.
3. A pattern in the ids: ``fpga0-1`` and ``fpga0-2`` on one NUMA node may be shares. This is only a guess, and
   does not show which card they belong to. numaplace then treats the devices neither as whole cards nor as
   shares (``Unit.UNKNOWN``).

``core.model.names.Unit`` defines the kinds of devices. For example, an ``INSTANCE`` is a MIG instance.
"""

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cached_property

from numaplace.core.model.known_plugin import KnownPlugin
from numaplace.core.model.names import DeviceId, Unit
from numaplace.core.model.vendors import known_ids

_SHARES = (Unit.TIME_SLICE, Unit.BOOKED, Unit.PARTITION)
_NUMBERED = re.compile(r"(.*[^\W_])[^a-zA-Z0-9.]+[a-z]*\d{1,6}")


@dataclass(frozen=True)
class Sharing:
    """How the ids of one resource relate to cards.

    ``card`` maps each share to its card, if that is known. ``may_have_bridges`` says that the devices are
    GPUs that NVLink bridges may connect (``core.placement.bridges``).
    """

    unit: Unit = Unit.WHOLE
    card: Mapping[DeviceId, str] = frozendict()
    may_have_bridges: bool = False

    @cached_property
    def capacity(self) -> Mapping[str, int]:
        """The number of each card's shares."""
        return Counter(self.card.values())

    @property
    def whole(self) -> bool:
        """Whether each device is separate hardware, so that packing slows no pod down."""
        return self.unit in (Unit.WHOLE, Unit.INSTANCE)

    @property
    def shared(self) -> bool:
        """Whether the devices are known to be shares of cards."""
        return self.unit in _SHARES

    @property
    def unlinked(self) -> bool:
        """Whether the devices have no links to each other."""
        return self.unit is Unit.INSTANCE


def sharing_of(masks: Mapping[DeviceId, int], *, gpu_of: Mapping[DeviceId, str]) -> Sharing:
    """Classify ids, given with their NUMA masks. ``gpu_of`` has the PCI function of each GPU, if known."""
    known = known_ids(masks)
    formats = {one.format for one in known.values()}
    units = {one.unit for one in formats}
    for unit in filter(units.__contains__, _SHARES):
        card = {DeviceId(id_): one.card for id_, one in known.items() if one.format.unit is unit and one.card}
        # A share's number does not prove sharing: Intel's plugin adds one even if a card has only one share.
        # A device is ``BOOKED`` if the plugin's own scheduler chooses its card. It always counts as a share.
        if _has_siblings(card) or unit is Unit.BOOKED:
            return Sharing(unit, card)
    if units == {Unit.INSTANCE}:
        return Sharing(Unit.INSTANCE)
    if Unit.PARTITION in units or _has_siblings(gpu_of):
        return Sharing(Unit.PARTITION, gpu_of)
    if masks and len(known) == len(masks):
        return Sharing(may_have_bridges=all(one.may_have_bridges for one in formats))
    return Sharing(Unit.UNKNOWN if len(gpu_of) < len(masks) and _look_like_shares(masks) else Unit.WHOLE)


def stated_sharing(
    unit: Unit, masks: Mapping[DeviceId, int], *, gpu_of: Mapping[DeviceId, str], plugin: KnownPlugin | None
) -> Sharing:
    """Return the sharing of devices whose ``unit`` the caller already knows, so that ids are not examined.

    For example, the endpoint ``/state`` of numaplace's daemon gives the unit, but not the devices' real ids.
    Shares without a known PCI function count as one card per NUMA node.
    """
    if unit not in _SHARES:
        formats = [one for one in plugin.ids if one.unit is unit] if plugin else []
        return Sharing(unit, may_have_bridges=any(one.may_have_bridges for one in formats))
    return Sharing(unit, {id_: gpu_of.get(id_, str(mask)) for id_, mask in masks.items()})


def _has_siblings(card: Mapping[DeviceId, str]) -> bool:
    return len(set(card.values())) < len(card)


def _look_like_shares(masks: Mapping[DeviceId, int]) -> bool:
    """Return whether ids differ only in a trailing number and are on one NUMA node, as shares are."""
    siblings: dict[str, list[int]] = {}
    for device, mask in masks.items():
        if match := _NUMBERED.fullmatch(device):
            siblings.setdefault(match[1], []).append(mask)
    return any(len(found) > 1 and len(set(found)) == 1 for found in siblings.values())
