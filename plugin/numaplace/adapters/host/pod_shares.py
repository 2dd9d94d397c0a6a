"""With cgroup v1, gives the daemon's pod the CPU weight of 250m, although the pod requests no CPU.

The pod requests nothing, so that it fits on a full node. Beside jobs that use every core, it then gets 0.2 %
of one, which is less than the idle daemon needs. With cgroup v2 it gets enough, and nothing is changed.

The daemon calls this module before its other imports, which take minutes at that share. So the module imports
only ``os``, which the interpreter has already loaded.
"""

import os

MOUNT = "/host/cgroup"
"""The node's ``/sys/fs/cgroup``, writable. The chart mounts it only where kubelets accept v1 by default."""

NO_REQUEST, RAISED = 2, 255
"""No request results in 255 shares: 249m are 254, and 250m are 256. So a request is never overwritten."""

REPORTED_FROM_MINOR = 36
"""From this version, the kubelet reports a pod's shares as its request. Schedulers then count them."""

_UID_LENGTHS = (32, 36)
"""Of a static pod, and of any other pod."""


def own_cgroup(procfs: str = "/proc") -> str:
    """Return this process's cgroup in v1's CPU hierarchy; empty with cgroup v2. Never raises."""
    try:
        with open(f"{procfs}/self/cgroup", "rb") as file:
            lines = os.fsdecode(file.read()).splitlines()
    except OSError:
        return ""
    for line in lines:
        controllers, _, cgroup = line.partition(":")[2].partition(":")
        if "cpu" in controllers.split(","):
            return cgroup
    return ""


def pod_of(cgroup: str) -> str:
    """Return the cgroup of a container's pod; empty if ``cgroup`` does not belong to a pod's container."""
    # crun may run the container in a child of its cgroup.
    parent = os.path.dirname(cgroup.removesuffix("/container"))
    # The name is podUID with the cgroupfs driver, and kubepods-burstable-podUID.slice with systemd.
    _, prefix, uid = os.path.basename(parent).removesuffix(".slice").rpartition("pod")
    is_uid = len(uid) in _UID_LENGTHS and not uid.strip("0123456789abcdef-_")
    return parent if prefix and is_uid else ""


def shares_file(procfs: str = "/proc") -> str:
    """Return the ``cpu.shares`` of this process's pod below ``MOUNT``; empty if there is no such file."""
    pod = pod_of(own_cgroup(procfs))
    file = f"{MOUNT}/cpu{pod}/cpu.shares"
    return file if pod and os.path.isfile(file) else ""


def adjust(file: str, *, kubelet_minor: int) -> int | None:
    """Raise the shares, or lower them again under a kubelet that would report them. Raises ``OSError``.

    ``kubelet_minor`` is 0 if unknown. Return the new shares, or ``None`` if nothing was written.
    """
    old, new = (NO_REQUEST, RAISED) if kubelet_minor < REPORTED_FROM_MINOR else (RAISED, NO_REQUEST)
    with open(file, "rb", buffering=0) as shares:
        if shares.read().strip() != b"%d" % old:
            return None
    with open(file, "wb", buffering=0) as shares:
        shares.write(b"%d" % new)
    return new


def raise_at_start() -> None:
    """Raise the shares if possible. ``daemon.cpu_shares`` tries again, and logs a failure."""
    try:
        if file := shares_file():
            adjust(file, kubelet_minor=0)
    except OSError:
        pass
