"""Checks the kubelet's device-plugin directory and its socket, which numaplace needs in order to register."""

from collections.abc import Iterator

from numaplace.doctor.facts import DirectoryFact, Facts, PathKind
from numaplace.doctor.findings import Finding

_DIRECTORY_ADVICE = (
    "start the kubelet, which creates the directory; in a container mount the hostPath "
    "/var/lib/kubelet/device-plugins (the kubelet's --root-dir does not move it), or set "
    "kubelet.devicePluginDirectory"
)

RUN_AS_ROOT = "run doctor as root on the node, or in the daemon's pod"
LIFT_CONFINEMENT = (
    "SELinux or AppArmor denies it (ausearch -m avc). With SELinux, set the chart's value "
    "seLinuxOptions: {type: spc_t}; with AppArmor, allow the path in the container's profile"
)


def registration(facts: Facts) -> Iterator[Finding]:
    directory = facts.directory
    if directory.kind is PathKind.DENIED:
        yield denied(facts, f"{directory.path} cannot be read")
        return
    if directory.kind is not PathKind.DIRECTORY:
        what = "does not exist" if directory.kind is PathKind.MISSING else "is not a directory"
        yield Finding.problem(
            "directory-missing" if directory.kind is PathKind.MISSING else "not-a-directory",
            f"the kubelet's device-plugin path {what}",
            f"examined {directory.path}",
            _DIRECTORY_ADVICE,
        )
        return
    yield from _writable(facts, directory)
    yield _socket(facts)


def _writable(facts: Facts, directory: DirectoryFact) -> Iterator[Finding]:
    if directory.read_only:
        yield Finding.problem(
            "directory-read-only",
            "the device-plugin directory is mounted read-only: no socket can be created in it",
            f"the file system at {directory.path} is read-only",
            "mount it read-write (readOnly: false of that volumeMount)",
        )
    elif not directory.writable:
        yield denied(facts, f"{directory.path} cannot be written to")


def _socket(facts: Facts) -> Finding:
    socket = facts.kubelet_socket
    if socket.denied:
        return denied(facts, f"{socket.path} cannot be connected to")
    if socket.kind is PathKind.MISSING:
        return Finding.problem(
            "socket-missing",
            "there is no kubelet.sock: no kubelet uses this device-plugin directory",
            f"examined {socket.path}",
            "start the kubelet (systemctl status kubelet); if it runs, another directory is mounted or "
            "configured: kubelet.devicePluginDirectory must be the kubelet's directory",
        )
    if socket.kind is not PathKind.SOCKET:
        return Finding.problem(
            "not-a-socket",
            "kubelet.sock is not a socket",
            f"{socket.path} is a {socket.kind.value if socket.kind is PathKind.DIRECTORY else 'file'}",
            "mounting the socket file before the kubelet starts leaves an empty directory: stop the "
            f"container that mounts it, remove {socket.path}, mount the parent directory instead, and "
            "restart the kubelet",
        )
    if not socket.listening:
        return Finding.problem(
            "socket-not-listening",
            "nothing listens on kubelet.sock: the kubelet is not running, or this is the socket of a "
            "previous kubelet",
            f"connecting to {socket.path}: {socket.error}",
            "start the kubelet; in a container mount the directory, not the socket file, which goes stale "
            "when the kubelet restarts",
        )
    process = f" ({socket.process})" if socket.process else ""
    return Finding.ok(
        "socket-listening", f"the kubelet listens for registrations{process}", f"connected to {socket.path}"
    )


def denied(facts: Facts, what: str) -> Finding:
    """Return the finding for a denied permission.

    Its level is ``problem`` if doctor runs as root, and ``unknown`` otherwise.
    """
    if facts.uid:
        return Finding.unknown(
            "permission-denied",
            f"{what} by this user",
            f"permission denied for user id {facts.uid}",
            RUN_AS_ROOT,
        )
    return Finding.problem(
        "permission-denied",
        f"{what}, although this is root",
        "permission denied for user id 0",
        LIFT_CONFINEMENT,
    )
