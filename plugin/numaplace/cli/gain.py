"""The conclusion of ``simulate --from-topology --compare``: what a goal changes on this machine."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from numaplace.config.values import GOALS
from numaplace.core.model.names import Strategy
from numaplace.core.model.text import counted
from numaplace.core.state.measures import Measures
from numaplace.simulate.scenario.records import Enforcement
from numaplace.simulate.simulator.comparison import Compared, Setting


@dataclass(frozen=True, slots=True)
class _Change:
    """A measure of which less is better, rounded as in the table."""

    name: str
    before: float
    after: float
    unit: str = ""

    def __str__(self) -> str:
        return f"{self.name}: {self.after:g}{self.unit} instead of {self.before:g}{self.unit}"


def gain_sentences(found: Sequence[Compared], *, goal: str) -> Iterator[str]:
    """Yield what is better and what is worse than with the kubelet alone, and what NRI adds."""
    strategy = GOALS[goal]
    measures = {compared.setting: compared.measures for compared in found if not compared.problems}
    alone = measures.get(Setting(Enforcement.OFF))
    placed = measures.get(Setting(Enforcement.PREFERRED, strategy))
    if alone is None or placed is None:
        return  # The comparison says why the setting is not possible.
    changes = list(_changes(alone, placed, spreads=strategy is Strategy.LEAST_ALLOCATED))
    setting = f"goal: {goal} ({strategy})"
    if better := [str(change) for change in changes if change.after < change.before]:
        yield f"Gain with {setting}. {'. '.join(better)}."
    else:
        yield f"No gain with {setting}: as far as the file shows, the kubelet alone is no worse."
    if worse := [str(change) for change in changes if change.after > change.before]:
        yield f"Loss with {setting}. {'. '.join(worse)}."
    pinned = measures.get(Setting(Enforcement.NRI, strategy))
    if pinned is not None and not pinned.rejected and (more := round(placed.unpinned - pinned.unpinned)):
        yield f"nri.mode: exclusive gives exclusive CPUs to {counted(more, 'container')}."


def _changes(alone: Measures, placed: Measures, *, spreads: bool) -> Iterator[_Change]:
    for name, before, after in (
        ("GPUs without a near NIC", alone.far, placed.far),
        ("Split containers", alone.split, placed.split),
    ):
        yield _Change(name, round(before, 1), round(after, 1))
    # Packing is uneven on purpose.
    if spreads:
        for resource, before in alone.imbalance.items():
            after = placed.imbalance.get(resource, 0)
            yield _Change(f"Imbalance of {resource}", round(before), round(after), " %")
