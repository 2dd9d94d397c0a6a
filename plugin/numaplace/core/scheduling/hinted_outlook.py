"""Decides whether a pod would get better NUMA alignment by staying Pending until other pods have ended.

This module is for the Topology Manager policy ``best-effort``, under which the kubelet chooses the NUMA
nodes. The free amounts alone then do not show whether waiting helps. For example, NUMA node 0 has one free
GPU and NUMA node 1 has two, so a container with 2 GPUs fits NUMA node 1. But suppose that the pod's init
container has taken an exclusive CPU of NUMA node 0. The container's hints must then include NUMA node 0, and
its GPUs are split over both NUMA nodes.

So this module predicts the pod's admission, including numaplace's influence on the kubelet
(``core.steering``). It judges each container by its predicted hint. A container is *loose* if its hint is not
preferred, or has more NUMA nodes than the container needs.

A pod waits if a container would be loose now, but no container would be loose if the node were empty. An
*arrival* is another pod that is on its way to the node.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Protocol

from numaplace.core.managers.amounts import amounts_of
from numaplace.core.model.mask import width
from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.prediction.state import Unseen
from numaplace.core.prediction.whole_pod import PodPrediction
from numaplace.core.scheduling.room import Arrival, Room
from numaplace.core.scheduling.waiting import Outlook, emptied, needed_widths
from numaplace.core.state.claims import NO_CLAIMS
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.state.view import NodeView

_WHOLE_POD = ""
"""The key of the one decision under the scope ``pod``."""


class Predictor(Protocol):
    """Returns the kubelet's result for a pod, or ``None`` if it is unknown (``core.steering.rehearsal``)."""

    def predict_after(self, pod: Pod, taken: Iterable[Unseen]) -> PodPrediction | None:
        """Predict on the node as it is now, after subtracting the amounts that are ``taken``."""

    def predict_alone(self, pod: Pod, empty: Snapshot) -> PodPrediction | None:
        """Predict on the node without any other pods."""


def hinted_outlook(
    pod: Pod,
    view: NodeView,
    *,
    predictor: Predictor,
    arrivals: Sequence[Arrival],
    assigned: Collection[ResourceName],
) -> Outlook | None:
    """Judge whether waiting helps the pod, once the ``arrivals`` that precede it have been admitted.

    Return ``None`` if the hints are unknown, or do not determine the placement. ``assigned`` has the
    resources whose devices come from one NUMA node if enough are free there (``waiting.kept_together``).
    """
    widths = needed_widths(pod, view.snapshot)
    for taken in _taken_by(arrivals, view):
        prediction = predictor.predict_after(pod, taken)
        if prediction is None or _hint_has_all_nodes(prediction, pod, view=view, assigned=assigned):
            return None
        if container := _first_loose(prediction, widths):
            break
    else:
        return Outlook()
    if (at_best := predictor.predict_alone(pod, emptied(view).snapshot)) is None:
        return None
    if always := _first_loose(at_best, widths):
        return Outlook(obstacle=f"the kubelet may split container {always} even without other pods")
    return Outlook(split=container)


def _taken_by(arrivals: Sequence[Arrival], view: NodeView) -> Iterator[list[Unseen]]:
    """Yield the amounts that the arrivals take from each NUMA node, in two scenarios.

    In the first scenario they take the fullest NUMA nodes, and in the second the emptiest. Both are tried,
    because numaplace may not have chosen NUMA nodes for an arrival, which could then take any of them.
    """
    if not arrivals:
        yield []
        return
    before = Room(view, NO_CLAIMS)
    for pack in (True, False):
        yield [
            Unseen(name, 1 << numa, most=amount, least=amount)
            for name, stock in Room(view, NO_CLAIMS, arrivals=arrivals, pack=pack).stocks.items()
            for numa, free in stock.free.items()
            if (amount := before.stocks[name].free[numa] - free) > 0
        ]


def _hint_has_all_nodes(
    prediction: PodPrediction, pod: Pod, *, view: NodeView, assigned: Collection[ResourceName]
) -> bool:
    """Return whether the hint for the whole pod has all NUMA nodes, and all its resources are ``assigned``.

    Such a hint restricts nothing, so numaplace chooses as freely as under the policy ``none``. For example,
    it can then align two containers with 3 GPUs each, although no single NUMA node holds the whole pod.
    """
    hint, everywhere = prediction.units.get(_WHOLE_POD), view.topology.mask
    if hint is None or hint.mask != everywhere:
        return False
    located = (name for name in amounts_of(pod, None) if view.snapshot.usage(name, everywhere).allocatable)
    return all(name in assigned for name in located)


def _first_loose(prediction: PodPrediction, widths: Mapping[str, int]) -> str:
    """Return a loose container, or an empty string. The containers after a rejected one have no hint."""
    for container, needed in widths.items():
        hint = prediction.units.get(container) or prediction.units.get(_WHOLE_POD)
        if hint is not None and not (hint.preferred and width(hint.mask or 0) <= needed):
            return container
    return ""
