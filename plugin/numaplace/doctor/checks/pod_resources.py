"""Checks the kubelet's PodResources API, from which numaplace reads the node's current allocations."""

from collections.abc import Iterator

from numaplace.adapters.kubelet.calls import TOO_LARGE
from numaplace.adapters.kubelet.config.distributions import USUAL_ROOT
from numaplace.adapters.kubelet.podresources.poller import LIVE_SHARE
from numaplace.doctor.checks.registration import denied
from numaplace.doctor.facts import CallFact, Facts, PathKind
from numaplace.doctor.findings import Finding, Level

_FINDINGS_BY_CODE = {
    "RESOURCE_EXHAUSTED": (
        Level.WARNING,
        "rate-limited",
        "the kubelet's limit of 100 PodResources calls per second is exhausted by a client on this node",
        "find the client that calls too often (topology exporters, monitoring agents, CNI plugins), "
        "and run doctor again; numaplace itself backs off",
    ),
    "UNIMPLEMENTED": (
        Level.PROBLEM,
        "not-implemented",
        "this kubelet does not implement the call",
        "use kubelet 1.23 or newer, and do not disable its KubeletPodResources feature gates",
    ),
    "DEADLINE_EXCEEDED": (
        Level.PROBLEM,
        "deadline-exceeded",
        "the kubelet accepts the connection and does not respond",
        "check the kubelet's log and load; until it responds, decisions use the last known state, or none",
    ),
    TOO_LARGE: (
        Level.PROBLEM,
        "call-failed",
        "the node has more devices or pods than numaplace supports, so its allocations are unknown",
        "some plugins list a device for each MiB of a GPU, such as Volcano's vGPU plugin and Aliyun's: give "
        "that plugin a larger unit, or run no numaplace daemon on this node. The kubelet is not at fault",
    ),
}
_OTHER = (Level.PROBLEM, "call-failed", "the call failed", "see the kubelet's log: journalctl -u kubelet")


def pod_resources(facts: Facts) -> Iterator[Finding]:
    seen = facts.pod_resources
    socket = seen.socket
    if socket.denied:
        yield denied(facts, f"{socket.path} cannot be connected to")
        return
    if seen.list is None or seen.allocatable is None:
        yield _no_socket(facts)
        return
    for method, call in (("List", seen.list), ("GetAllocatableResources", seen.allocatable)):
        if not call.good:
            yield _failed(method, call)
    if seen.list.good:
        yield _speed(facts, seen.list)
    if seen.get is not None:
        yield _get(seen.get, got=seen.got)


def _no_socket(facts: Facts) -> Finding:
    socket = facts.pod_resources.socket
    kinds = {
        PathKind.MISSING: f"{socket.path} does not exist",
        PathKind.DIRECTORY: f"{socket.path} is a directory, left by a mount of the socket file "
        "before the kubelet's start",
    }
    root = facts.distribution.root if facts.distribution else USUAL_ROOT
    elsewhere = "" if root == USUAL_ROOT else f": the kubelet's --root-dir is {root} here"
    return Finding.problem(
        "socket-unreachable",
        "the PodResources API cannot be reached: the allocation state is not known",
        kinds.get(socket.kind, f"connecting to {socket.path}: {socket.error or 'it is not a socket'}"),
        f"start the kubelet; in a container mount the directory {root}/pod-resources (not the socket file, "
        f"which goes stale), or set kubelet.podResourcesSocket{elsewhere}",
    )


def _failed(method: str, call: CallFact) -> Finding:
    level, code, summary, advice = _FINDINGS_BY_CODE.get(call.code, _OTHER)
    return Finding(level, code, f"PodResources {method}: {summary}", f"{call.code}: {call.text}", advice)


def _speed(facts: Facts, call: CallFact) -> Finding:
    pods = facts.pod_resources.pods or ()
    seen = f"{len(pods)} pods in {call.seconds * 1000:.1f} ms at {facts.pod_resources.socket.path}"
    summary = "List responds too slowly, so devices are chosen by an older state of the node"
    slow = too_slow(facts, call, summary=summary, detail=seen) if facts.config.kubelet.live_list else None
    return slow or Finding.ok("responding", "PodResources responds", seen)


def too_slow(facts: Facts, call: CallFact, *, summary: str, detail: str) -> Finding | None:
    """Return a warning if the call took longer than the daemon would wait for it.

    The setting ``deadline`` limits the time for a *decision*, the choice of one container's devices. A call
    to the kubelet may take the fraction ``LIVE_SHARE`` of that time.
    """
    share_seconds = facts.config.deadline_seconds * LIVE_SHARE
    if call.seconds <= share_seconds:
        return None
    return Finding.warning(
        "slow-response",
        summary,
        f"{detail}; half of the deadline is {share_seconds * 1000:.0f} ms",
        "raise deadline to more than twice that time, or find out why the kubelet is slow",
    )


def _get(call: CallFact, *, got: bool) -> Finding:
    if call.good and got:
        return Finding.ok("get-served", "Get is served")
    return Finding.ok(
        "get-not-served",
        "Get is not served (the default before kubelet 1.34): numaplace uses List, so nothing is lost",
        "the kubelet does not return a pod that it lists" if call.good else f"{call.code}: {call.text}",
    )
