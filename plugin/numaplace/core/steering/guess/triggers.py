"""Makes the steering decisions for an unknown next pod: between admissions, and during Allocate.

Each decision chooses the *withheld set*: the free devices that are published without topology, so that the
kubelet prefers other NUMA nodes. A *grant* is the devices of one Allocate call. ``core.steering`` describes
steering.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass, replace

from numaplace.core.model.mask import union_of
from numaplace.core.model.names import DeviceId, IdsByResource, PodKey, ResourceName
from numaplace.core.placement.settings import PlacementSettings
from numaplace.core.prediction.model import KubeletModel
from numaplace.core.prediction.pod_request import managed_part
from numaplace.core.prediction.predict import Withheld
from numaplace.core.prediction.request import Request
from numaplace.core.prediction.state import ManagersState, StateUnknown
from numaplace.core.state.attribution import Attribution, Specs
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.steering.decision import Decided, Reason, refused
from numaplace.core.steering.guess.choose import choose
from numaplace.core.steering.guess.holdings import (
    PossibleHoldings,
    kept_nodes,
    may_have_more_containers,
    possible_holdings,
    states_to_come,
)
from numaplace.core.steering.guess.tied_containers import kept_in, tied_in
from numaplace.core.steering.known_state import known_state, unlisted_in


@dataclass(frozen=True, slots=True)
class GrantSeen:
    """The devices of an Allocate call, and the container that probably received them.

    The container is inferred from a later PodResources List.
    """

    resource: ResourceName
    ids: frozenset[DeviceId]
    attribution: Attribution


@dataclass(frozen=True, slots=True)
class RequestsInForce:
    """The requests that may arrive.

    ``certain`` says that no other request can arrive. ``source`` says where the requests come from:
    ``declared`` in the configuration, ``seen`` on the node, or ``none``.
    """

    requests: tuple[Request, ...] = ()
    source: str = "none"
    certain: bool = False


def state_for_guessing(
    node: KubeletModel,
    snapshot: Snapshot,
    *,
    specs: Specs,
    unlisted: IdsByResource,
    admitting: Collection[PodKey],
) -> ManagersState | StateUnknown:
    """Return the result of ``known_state``, unless init containers make the state unknown.

    The state counts as unknown if init containers keep resources that PodResources does not list. It also
    counts as unknown if an init container may determine the NUMA node of the next pod's devices.
    """
    return (
        unlisted_in(snapshot, unlisted)
        or tied_in(specs.pods, node)
        or kept_in(snapshot, specs, node, admitting=admitting)
        or known_state(node, snapshot, specs=specs, unlisted=unlisted, admitting=admitting)
    )


def decision_at_rest(
    node: KubeletModel,
    state: ManagersState | StateUnknown,
    *,
    requests: RequestsInForce,
    settings: PlacementSettings,
) -> Decided:
    """Choose the topology for the next admission, at a time when no pod is being admitted."""
    states = state if isinstance(state, StateUnknown) else [state]
    decision = choose(node, states, requests.requests, settings=settings, certain=requests.certain)
    return Decided(decision, None if isinstance(state, StateUnknown) else state)


def decision_on_allocate(
    node: KubeletModel,
    snapshot: Snapshot,
    grant: GrantSeen,
    *,
    requests: RequestsInForce,
    settings: PlacementSettings,
    withheld: Withheld,
    state: ManagersState | StateUnknown,
) -> Decided:
    """Choose the topology for the admission after the current one. The snapshot and state include the grant.

    ``withheld`` is the set that was published when the kubelet computed the container's hints.
    """
    if isinstance(state, StateUnknown):
        return Decided(choose(node, state, requests.requests, settings=settings))
    possible_pods = grant.attribution.admission.possible
    if may_have_more_containers(node, possible_pods):
        return refused(Reason.UNDER_ADMISSION)
    found = possible_holdings_of(snapshot, grant)
    spec = _spec_request(node, grant)
    possible_requests = requests.requests if spec is None else (spec,)
    states = states_to_come(node, state, found, requests=possible_requests)
    certain = requests.certain or spec is not None
    if not certain and node.refuses:
        # The container may have an unknown request, and take more from its NUMA nodes.
        nodes = union_of(one.mask or node.topology.mask for one in found)
        states = tuple(replace(one, unsettled=one.unsettled | nodes) for one in states)
    kept = kept_nodes(
        node,
        found,
        requests=possible_requests,
        withheld=withheld,
        certain=certain,
        later=grant.attribution.later,
    )
    # Prefer the set that is already published, because the next device list may be sent before the kubelet
    # has applied the previous list.
    decision = choose(
        node,
        states,
        requests.requests,
        settings=settings,
        kept=kept,
        certain=requests.certain,
        preferring=withheld,
    )
    return Decided(decision, states[0])


def possible_holdings_of(snapshot: Snapshot, grant: GrantSeen) -> tuple[PossibleHoldings, ...]:
    """Return the devices that the container under admission may hold, with an entry for each possibility.

    If the pods' specs identify the container, there is only one entry.
    """
    pod, container = grant.attribution.admission.pod, grant.attribution.container
    found = possible_holdings(snapshot, grant.attribution.admission.possible, grant.resource, grant.ids)
    if pod is None or container is None:
        return found
    listed = next((one for one in pod.containers if one.name == container), None)
    begun = listed is not None and bool(listed.devices)
    return found[:1] if begun else found[-1:]


def _spec_request(node: KubeletModel, grant: GrantSeen) -> Request | None:
    request = grant.attribution.request
    return None if request is None else managed_part(Request.of(request), node)
