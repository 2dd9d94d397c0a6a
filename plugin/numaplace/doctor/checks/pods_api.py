"""Checks the kubelet's Pods API, from which numaplace learns the pods' requests."""

from collections.abc import Iterator

from numaplace.config.schema import ClusterMode
from numaplace.core.model.text import counted
from numaplace.doctor.checks.pod_resources import too_slow
from numaplace.doctor.checks.registration import denied
from numaplace.doctor.facts import Facts, PathKind
from numaplace.doctor.findings import Finding

_SINCE = "kubelets have it by default from 1.37 (feature gate PodsAPI)"


def pods_api(facts: Facts) -> Iterator[Finding]:
    """Yield one finding. It is normal for a kubelet to lack the API."""
    seen = facts.pods_api
    if seen is None:
        yield _not_used(facts, "kubelet.podsSocket is empty")
        return
    socket, call = seen.socket, seen.call
    if socket.denied:
        yield denied(facts, f"{socket.path} cannot be connected to")
    elif socket.kind is PathKind.MISSING:
        yield _not_used(facts, f"{socket.path} does not exist; {_SINCE}")
    elif call is None:
        yield _not_used(facts, f"connecting to {socket.path}: {socket.error or 'it is not a socket'}")
    elif call.code == "UNIMPLEMENTED":
        yield _not_used(facts, f"the kubelet serves a version other than v1alpha1: {call.text}")
    elif not call.good:
        yield Finding.warning(
            "call-failed",
            "the kubelet's Pods API fails: decisions use other sources of pod requests",
            f"{call.code}: {call.text}",
            "see the kubelet's log: journalctl -u kubelet; numaplace retries automatically",
        )
    else:
        detail = f"{counted(len(seen.specs), 'pod')} in {call.seconds * 1000:.1f} ms at {socket.path}"
        summary = "the kubelet's Pods API responds too slowly for the choice of a pod's devices"
        slow = too_slow(facts, call, summary=summary, detail=detail)
        yield slow or Finding.ok(
            "responding", "the kubelet reports the requests of its pods (Pods API)", detail
        )


def _not_used(facts: Facts, why: str) -> Finding:
    without = facts.config.cluster.enabled is ClusterMode.OFF
    instead = "inferred from other pods" if without else "read from the API server"
    return Finding.ok("not-used", f"the kubelet's Pods API is not used: pod requests are {instead}", why)
