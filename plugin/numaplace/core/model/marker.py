"""Decides which containers get a request for the marker resource (``names.MARKER``).

The *marker* is a placeholder device. numaplace publishes it with a topology that makes the kubelet pick the
NUMA nodes that numaplace has chosen (``core.steering``). The chart's ``_mutation.tpl`` selects the same
containers in CEL.
"""

from numaplace.core.model.names import CPU, MARKER, ResourceName, is_extended_resource
from numaplace.core.model.pod import Container, ContainerKind, Pod, QosClass

INJECT_LABEL = "numaplace.io/inject-marker"
"""The new pods of a namespace get the marker if the namespace has this label with the value ``true``."""

DECLINED = "false"
OPT_OUT = f"{INJECT_LABEL}={DECLINED}"
"""A pod with this label gets no marker from its namespace. A marker in the pod's own limits stays."""
DECLINING_VALUES = (DECLINED, "no", "off", "0", "disabled")

SPARED = (
    "A labelled namespace does not add it to a pod that may keep its only data in an emptyDir, which a "
    "reboot would then delete"
)
"""Why a pod that ``is_spared`` lacks the marker."""


def is_declining(value: str | None) -> bool:
    """Return whether this value of a pod's ``INJECT_LABEL`` opts the pod out.

    The letter case does not count, because templates in Python and Ansible write ``False``.
    """
    return (value or "").lower() in DECLINING_VALUES


def needs_marker(pod: Pod, container: Container, *, ignored: tuple[str, ...]) -> bool:
    """Return whether the container lacks the marker, and has a resource that the kubelet aligns.

    ``ignored`` are the prefixes of resources that are on no NUMA node. An ordinary init container gets no
    marker, because a marker there can make the running pod fail when the kubelet restarts.
    """

    def is_aligned(name: ResourceName) -> bool:
        if is_extended_resource(name):
            return not name.startswith(ignored)
        can_be_pinned = container.whole_cpus > 0 if name == CPU else name.startswith("hugepages-")
        return can_be_pinned and pod.qos is QosClass.GUARANTEED

    if pod.declines_marker or container.kind is ContainerKind.INIT or MARKER in container.limits:
        return False
    is_needed = any(is_aligned(name) for name, amount in container.limits.items() if amount)
    return is_needed and not is_spared(pod, ignored=ignored)


def is_spared(pod: Pod, *, ignored: tuple[str, ...]) -> bool:
    """Return whether a labelled namespace adds no marker to the pod, for the sake of its data.

    After a reboot, the kubelet rejects the pods whose devices have not registered yet, and deletes their
    ``emptyDir`` volumes. A pod with a device has that risk anyway. The marker is such a device, so one marker
    in the manifest opts the whole pod in.
    """
    limits = (name for one in pod.in_order for name, amount in one.limits.items() if amount)
    return pod.keeps_data and not any(
        name == MARKER or (is_extended_resource(name) and not name.startswith(ignored)) for name in limits
    )


def has_opted_out(pod: Pod) -> bool:
    """Return whether the pod is without a marker on purpose."""
    return has_zero_limit(pod) or (pod.declines_marker and MARKER not in pod.effective_limits)


def has_zero_limit(pod: Pod) -> bool:
    """Return whether the pod names the marker, but only with a limit of 0.

    Such a pod has opted out, and still needs the daemon (``needed_plugins``). The scheduler ignores the
    limit, so it keeps sending the pod's replacements to a node whose daemon is down.
    """
    return pod.effective_limits.get(MARKER) == 0


def needed_plugins(pod: Pod) -> frozenset[ResourceName]:
    """Return the extended resources whose plugins must be up for the kubelet to admit the pod.

    That includes the marker of a pod that has opted out with a limit of 0, because the kubelet demands a
    healthy device before it reads the amount (``devicesToAllocate``).
    """
    limits = pod.effective_limits
    return frozenset(name for name, amount in limits.items() if "/" in name and (amount or name == MARKER))
