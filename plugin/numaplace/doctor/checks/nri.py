"""The container runtime's NRI, by which numaplace pins containers."""

from __future__ import annotations

from collections.abc import Iterator

from numaplace.api.nri import NriStatus
from numaplace.config.schema import NriMode
from numaplace.doctor.facts import Facts, PathKind
from numaplace.doctor.findings import Finding, Level

SWITCH_ON = (
    "containerd 2 has it on unless it was disabled; in containerd 1.7 set disable = false under "
    '[plugins."io.containerd.nri.v1.nri"], in CRI-O enable_nri = true under [crio.nri], and restart the '
    "runtime. In a container, mount the socket's folder, as the Helm chart does"
)


def nri(facts: Facts) -> Iterator[Finding]:
    if facts.config.nri.mode is NriMode.OFF:
        yield Finding(Level.OK, "numaplace does not pin containers (nri.mode is off)")
        return
    page = facts.daemon.nri if facts.daemon else None
    if page is None or not page.connected:
        yield _not_connected(facts, page)
    elif not page.reason:
        yield Finding(Level.OK, f"{page.runtime} is connected: {len(page.containers)} containers are pinned")
    yield from _others(facts, page)


def _not_connected(facts: Facts, page: NriStatus | None) -> Finding:
    socket = facts.config.nri.socket
    match facts.nri_socket:
        case PathKind.MISSING:
            return Finding(
                Level.PROBLEM,
                "the container runtime offers no NRI, so no container is pinned",
                f"{socket} does not exist",
                SWITCH_ON,
            )
        case PathKind.DENIED:
            return Finding(
                Level.PROBLEM,
                "the container runtime's NRI socket cannot be reached",
                f"{socket}: permission denied",
                "run as root; with SELinux enforcing see docs/nri.md",
            )
    if page is None:
        return Finding(
            Level.UNKNOWN,
            "whether the container runtime accepts numaplace is not known: the daemon does not answer",
            f"{socket} exists",
        )
    return Finding(
        Level.PROBLEM,
        "the container runtime is not connected, so no container is pinned",
        f"{socket}: {page.reason}",
        "the daemon's log says since when; the runtime's log says why it refuses a plugin",
    )


def _others(facts: Facts, page: NriStatus | None) -> Iterator[Finding]:
    if page is not None and page.connected and page.reason:
        yield Finding(
            Level.WARNING,
            "numaplace pins no container: that is the kubelet's work here",
            page.reason,
            "choose one of the two: nri.mode: off, or the kubelet's policies none; see docs/nri.md",
        )
        return
    capacity = facts.pod_resources.capacity
    if capacity is not None and capacity.cpus:
        yield Finding(
            Level.WARNING,
            "the kubelet's CPU manager sets the CPUs of all containers, so numaplace pins none",
            "PodResources shows exclusive CPUs, as under cpuManagerPolicy static",
            "choose one of the two: nri.mode: off, or cpuManagerPolicy: none; see docs/nri.md",
        )
        return
    samples = facts.daemon.values("numaplace_nri_containers_total") if facts.daemon else ()
    count = sum(one.value for one in samples if one.labels.get("result") == "others")
    if count:
        yield Finding(
            Level.WARNING,
            f"somebody else sets the CPUs of containers with devices: {count:.0f} times since the start",
            "they had a cpuset already when numaplace was asked",
            "most likely another NRI plugin (see the container runtime's log for plugins that register): "
            "choose one of the two",
        )
