"""Finds out why a daemon on cgroup v1 lacks the CPU weight that it takes itself, and what would help.

``adapters.host.pod_shares`` explains the weight. doctor runs in the daemon's container, so it has the same
cgroup and mounts.
"""

from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.host import pod_shares
from numaplace.adapters.host.pod_shares import MOUNT, NO_REQUEST, RAISED, REPORTED_FROM_MINOR
from numaplace.adapters.kubelet.versions import minor_number

ENOUGH_FOR_CLASS = 102
"""The shares of 100m. The Burstable class has the sum of its pods' requests, and divides that among them."""

REQUEST = (
    "name a class in priorityClassName, and raise resources.requests.cpu to 250m. Jobs then get that much "
    "less, and on a full node the daemon evicts a pod or waits"
)
_IN_GENERAL = f"remove its CPU limit, if any. If the delay matters, {REQUEST}"
MOUNT_VALUES = (
    "{extraVolumes: [{name: cgroups, hostPath: {path: /sys/fs/cgroup}}], "
    f"extraVolumeMounts: [{{name: cgroups, mountPath: {MOUNT}}}]}}"
)


@dataclass(frozen=True, slots=True)
class SharesFact:
    """The pod of this process, in the CPU hierarchy of cgroup v1.

    ``pod`` is the pod's cgroup, or empty. The shares of the pod and of its QoS class are 0 if unreadable.
    """

    pod: str
    of_pod: int = 0
    of_class: int = 0
    is_mounted: bool = False


@dataclass(frozen=True, slots=True)
class Starvation:
    """``cause`` is the missing condition. It is empty if the daemon has all the weight that it can take."""

    cause: str
    remedy: str


def read_shares(sysfs: Path, *, procfs: Path) -> SharesFact | None:
    """Return ``None`` with cgroup v2. ``procfs`` is this process's own. Never raises."""
    if not (own := pod_shares.own_cgroup(str(procfs))):
        return None
    if not (pod := pod_shares.pod_of(own)):
        return SharesFact(pod)
    directory = sysfs / f"fs/cgroup/cpu{pod}"
    is_mounted = bool(pod_shares.shares_file(str(procfs)))
    return SharesFact(pod, _shares(directory), _shares(directory.parent), is_mounted=is_mounted)


def _shares(cgroup: Path) -> int:
    try:
        return int((cgroup / "cpu.shares").read_bytes())
    except OSError, ValueError:
        return 0


def diagnose(seen: SharesFact | None, kubelet_version: str) -> Starvation:
    """Explain a starved daemon. Causes that only a request cures come first, since it cures the others."""
    if seen is None or seen.of_pod not in (0, NO_REQUEST, RAISED):
        return Starvation("", _IN_GENERAL)
    if not seen.pod:
        return _lacks("it runs in a pod that has a cgroup of its own, and doctor does not", _IN_GENERAL)
    if minor_number(kubelet_version) >= REPORTED_FROM_MINOR:
        return _lacks(
            f"the kubelet is older than 1.{REPORTED_FROM_MINOR}, and it is {kubelet_version}", REQUEST
        )
    if not seen.of_pod:
        return _lacks(
            f"it finds its pod's cgroup, and the node's /sys/fs/cgroup/cpu lacks {seen.pod}", REQUEST
        )
    if "besteffort" in seen.pod:
        return _lacks(
            "its pod is Burstable, and this one is BestEffort",
            "set resources.limits.memory to 256Mi and resources.requests.memory to 0, as the chart does",
        )
    if seen.of_class < ENOUGH_FOR_CLASS:
        return _lacks(
            f"the node's Burstable pods request 100m together, and they have only {seen.of_class} shares",
            f"let any Burstable pod on this node request 100m of CPU. Or {REQUEST}",
        )
    if not seen.is_mounted:
        return _lacks(
            f"/sys/fs/cgroup is mounted at {MOUNT}, which the chart omits from Kubernetes 1.35",
            f"add {MOUNT_VALUES} to the chart's values. The daemon can then write to every cgroup",
        )
    if seen.of_pod == NO_REQUEST:
        return _lacks(
            f"it may write below {MOUNT}, and its pod still has {NO_REQUEST} shares",
            "the daemon's log has the error. Remove readOnly from that mount, or under SELinux, set "
            f"seLinuxOptions.type to spc_t. Or {REQUEST}",
        )
    return Starvation("", _IN_GENERAL)


def _lacks(condition: str, remedy: str) -> Starvation:
    return Starvation(f"with cgroup v1, the daemon raises its CPU weight only if {condition}", remedy)
