"""Narrows down which pod received the devices of an Allocate call.

This is needed if the kubelet did not call GetPreferredAllocation first, so that the pod is unknown.

A grant is the devices of one Allocate response. The first PodResources List after a grant includes the pod
that received it, unless that pod has ended. If the List includes the pod but not the granted devices, the
pod's spec must request more devices than the List shows for the pod. Each pod that matches this description
is a possible holder. If there is no possible holder, the devices are free.

For example, a pod takes all four GPUs of a NUMA node, so the kubelet skips GetPreferredAllocation. If an init
container has the GPUs, the List does not show them, so the pod is a possible holder. The VFs that the pod
requests next are then chosen near these GPUs. If the pod has been deleted, and all other pods are listed with
their GPUs, no possible holder is left.
"""

from collections.abc import Callable

from numaplace.core.model.names import PodKey
from numaplace.core.state.attribution import Specs, may_hold_unlisted
from numaplace.core.state.ledger import Grant, GrantLedger
from numaplace.core.state.list_change import ListChange


def narrowed(ledger: GrantLedger, change: ListChange, specs: Callable[[], Specs]) -> GrantLedger:
    """Update the possible holders of the grants whose pod is unknown, in the record of grants (``ledger``).

    The first List of a restarted kubelet is skipped, because it may not have all pods yet.
    """
    grants = ledger.unexplained(change)
    if not grants or change.is_after_restart:
        return ledger
    known = specs()
    return ledger.with_possible_holders(
        {grant: _suspects(grant, ledger, change=change, specs=known) for grant in grants}
    )


def _suspects(grant: Grant, ledger: GrantLedger, *, change: ListChange, specs: Specs) -> frozenset[PodKey]:
    # Pods that were admitted before the grant cannot have received it. But a new pod may have the name of
    # such a pod, so the pods that the List shows as new or recreated are considered too.
    new = change.pods.added | change.pods.emptied
    return frozenset(
        key
        for key in grant.possible_holders or (change.entries.keys() - grant.admitted) | new
        for use in change.entries.get(key, ())
        if may_hold_unlisted(use, grant.resource, besides=ledger.known_of(key, grant.resource), specs=specs)
    )
