"""Checks the published withheld set against pods that the API server has just bound to the node.

The *withheld set* consists of the free devices that steering publishes without topology (``core.steering``).
A resource is *steerable* if steering may change its published topology.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from collections.abc import Set as AbstractSet

from numaplace.core.model.names import ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.placement.settings import MAX_PREDICTIONS
from numaplace.core.prediction.forecast import Budget, Forecast, OutOfBudgetError
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part, request_of
from numaplace.core.prediction.predict import Withheld
from numaplace.core.prediction.request import Request, is_compute
from numaplace.core.prediction.state import ManagersState
from numaplace.core.steering.guess.tied_containers import tied_in


def invalidates(
    pods: Iterable[Pod],
    node: KubeletModel,
    state: ManagersState,
    *,
    requests: Iterable[Request],
    withheld: Withheld,
) -> bool:
    """Return whether one of the arriving pods makes the withheld set unsafe.

    ``requests`` are the requests against which the set was checked in ``state``. A pod makes the set unsafe
    in three cases:

    - One of its init containers determines the NUMA nodes of the pod's devices (``tied_in``).
    - It requests no steerable resource, but it does request another resource that ``requests`` need. The
      kubelet admits it without a call to numaplace, so the set is not updated. The next pod would then find
      the same set, but fewer free CPUs, less memory, or fewer devices of other plugins.
    - Its request is not among ``requests``, and the pod would be worse off with the set than without it.
    """
    pods = tuple(pods)
    if tied_in({(pod.namespace, pod.name): pod for pod in pods}, node) is not None:
        return True
    tried = frozenset(unit for request in requests for unit in _units(managed_part(request, node), node))
    named = frozenset(resource for unit in tried for resource in unit.total)
    found = {unit for pod in pods for unit in _units(managed_part(request_of(pod, node.scope), node), node)}
    if any(_uses_resources_without_call(unit, node.steerable, named) for unit in found):
        return True
    return any(_is_harmed(unit, node, state, withheld) for unit in found - tried)


def _units(request: Request, node: KubeletModel) -> Iterator[Request]:
    return (unit for unit in request.units(node.scope) if unit.total)


def _uses_resources_without_call(
    unit: Request, steerable: AbstractSet[ResourceName], named: AbstractSet[ResourceName]
) -> bool:
    return not steerable & unit.total.keys() and bool(named & unit.total.keys())


def _is_harmed(unit: Request, node: KubeletModel, state: ManagersState, withheld: Withheld) -> bool:
    if not withheld.keys() & unit.total.keys():
        return False
    if any(not is_compute(name) and name not in state.devices for name in unit.total):
        # The resource's plugin has registered since the state was built, so its topology is unknown.
        return True
    forecast = Forecast(node, state, strategic=node.options, budget=Budget(MAX_PREDICTIONS))
    try:
        return forecast.worse(unit, withheld) is not None
    except OutOfBudgetError:
        return True
