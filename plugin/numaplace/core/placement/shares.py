"""Tell whole devices from shares of a card, such as time slices, by the ids that a vendor's plugin lists."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from numaplace.core.model.names import DeviceId

_KNOWN_SHARE = re.compile(
    r"(.+)::\d+"  # NVIDIA: time slicing and MPS
    r"|(.+)/vgpu\d+"  # GKE
    r"|(GPU-.+?)(?:-_)?-\d{1,6}"  # HAMi, Volcano, Aliyun
    r"|(card\d+|accel\d+|wq-\w+-shared-wq\d+\.\d+)-\d+"  # Intel: GPU, NPU, work queues of DSA and IAA
)
_NUMBERED = re.compile(r"(.*[^\W_])[^a-zA-Z0-9.]+[a-z]*\d{1,6}")
_AMD_PARTITION = "amdgpu_xcp_"
_MIG_SLICE = "MIG-"
_NVIDIA_GPU = "GPU-"


@dataclass(frozen=True, slots=True)
class Sharing:
    """How the ids of one resource relate to physical devices.

    ``card`` maps each share to its card and ``capacity`` counts a card's shares, for known id formats only.
    ``whole``: no two ids look like parts of one device, in a known format or any other. ``unlinked``: the ids
    are MIG slices, which have no links to each other. ``may_have_bridges``: the ids are those of NVIDIA's
    plugin for whole GPUs.
    """

    card: Mapping[DeviceId, str] = field(default_factory=dict)
    capacity: Mapping[str, int] = field(default_factory=dict)
    whole: bool = True
    unlinked: bool = False
    may_have_bridges: bool = False


def sharing_of(masks: Mapping[DeviceId, int]) -> Sharing:
    """Classify a resource's ids, given with their NUMA masks."""
    card = {device: name for device in masks if (name := _card_of(device))}
    capacity = Counter(card.values())
    if len(capacity) < len(card):
        return Sharing(card, capacity, whole=False)
    if all(device.startswith(_MIG_SLICE) for device in masks):
        return Sharing(unlinked=True)
    if _may_be_shares(masks):
        return Sharing(whole=False)
    return Sharing(may_have_bridges=not card and all(device.startswith(_NVIDIA_GPU) for device in masks))


def are_shares(ids: Iterable[DeviceId]) -> bool:
    """Return whether the first id is a share in a known format, and its card has another one."""
    cards = map(_card_of, ids)
    first = next(cards, "")
    return bool(first) and first in cards


def _card_of(device: DeviceId) -> str:
    match = _KNOWN_SHARE.fullmatch(device)
    return match[match.lastindex or 0] if match else ""


def _may_be_shares(masks: Mapping[DeviceId, int]) -> bool:
    """Return whether ids differ only in a trailing number and are on one NUMA node, as shares are."""
    if any(device.startswith(_AMD_PARTITION) for device in masks):
        return True
    siblings: dict[str, list[int]] = {}
    for device, mask in masks.items():
        if match := _NUMBERED.fullmatch(device):
            siblings.setdefault(match[1], []).append(mask)
    return any(len(found) > 1 and len(set(found)) == 1 for found in siblings.values())
