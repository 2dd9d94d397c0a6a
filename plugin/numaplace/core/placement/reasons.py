"""Why a placement was made: data, rendered at the edge (log, Event, ``explain``)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum

from numaplace.core.model.names import Amounts, DeviceId, ResourceName, Strategy
from numaplace.core.topology_manager.compare import Rule


class PlacementOutcome(StrEnum):
    """What kind of answer was given."""

    PLACED = "placed"
    """Devices were chosen by the comparison."""
    ALL = "all"
    """As many were asked for as were offered: nothing to choose."""
    NO_TOPOLOGY = "no-topology"
    """The offered devices have no NUMA node, or too few have one: chosen by group, age and id."""


class Near(StrEnum):
    """The purpose of the devices' positions, if some of the offered devices were better than others."""

    PARTNERS = "partners"
    """To match the container's other devices."""
    FREE_PARTNERS = "free-partners"
    """To match free devices that the container still needs."""
    OTHERS_PAIRS = "others-pairs"
    """To leave pairs possible for containers that need both kinds."""
    LINKED_GPUS = "linked-gpus"
    """To leave linked GPUs, or the slices of a card, free together."""
    CPUS = "cpus"
    """To have free CPUs on their NUMA nodes."""


class VendorChoice(StrEnum):
    """The result of asking a vendor's device plugin for its preference."""

    TAKEN = "taken"
    INVALID = "invalid"
    """The response had the wrong size, ids that were not offered, or lacked an id that must be included."""
    LATE = "late"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class Candidate:
    """A mask that can hold the request. ``score`` is the weighted mean of ``scores``; 0 = none.

    All candidates are equally wide. ``preferred`` ones keep the container together (``together``).
    """

    mask: int
    preferred: bool
    score: int
    scores: Mapping[ResourceName, int] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class MaskReasons:
    """The needs of the container that ruled out some candidates, before their scores were compared."""

    allocated_mask: int = 0
    """The NUMA nodes of the container's earlier devices. It is set even if it ruled out no candidate."""
    lacking: Amounts = field(default_factory=dict)
    """The container's pending amounts, if they are not free on some candidates."""
    is_guess: bool = False
    """Whether ``lacking`` was guessed from earlier containers, because the pod's spec is not known."""
    cpu_mask: int = 0
    """The NUMA nodes of the container's future exclusive CPUs, if some candidates are not among them."""
    near: Near | None = None
    """Set if some candidates have a worse match of GPUs and NICs, fewer free CPUs, or worse links."""


@dataclass(frozen=True, slots=True)
class MaskChoice:
    """``mask`` was chosen; ``structural`` is what it would have been without scores; None = no mask.

    ``available_mask`` is the mask of all NUMA nodes that offered devices are on.
    """

    mask: int | None = None
    structural: int | None = None
    rule: Rule | None = None
    candidates: tuple[Candidate, ...] = ()
    available_mask: int = 0
    reasons: MaskReasons = field(default_factory=MaskReasons)

    @property
    def score_decided(self) -> bool:
        """Whether scores changed the choice (KEP-6007, ``numa_score_selection_total``)."""
        return self.mask != self.structural


@dataclass(frozen=True, slots=True)
class Placement:
    """The answer and its reasons.

    The last of ``ids`` were picked among ``equals``, all equally good by NUMA and by their partners; empty:
    none was left over. ``near`` says what their place on the PCI bus was chosen for, if it mattered.

    ``vendor`` is the result of asking the vendor's device plugin, and ``by_vendor`` says that the ids are its
    choice. ``moved_to`` is the mask of the devices' NUMA nodes if they are outside ``choice.mask``: the
    plugin chose others, or shares were taken from less busy cards.
    """

    ids: tuple[DeviceId, ...]
    outcome: PlacementOutcome
    strategy: Strategy
    choice: MaskChoice = MaskChoice()
    equally_good: frozenset[DeviceId] = frozenset()
    by_vendor: bool = False
    near: Near | None = None
    vendor: VendorChoice | None = None
    moved_to: int | None = None

    @property
    def mask(self) -> int | None:
        """The NUMA nodes that the devices were taken from; ``None`` if there was no choice of nodes."""
        return self.choice.mask if self.moved_to is None else self.moved_to or None

    @property
    def chose_nodes(self) -> bool:
        """Whether NUMA nodes were chosen, rather than taken from the container's other devices."""
        follows = self.choice.reasons.allocated_mask or self.choice.reasons.near is Near.PARTNERS
        return self.outcome is PlacementOutcome.PLACED and not follows

    @property
    def score_decided(self) -> bool:
        return self.moved_to is None and self.choice.score_decided
