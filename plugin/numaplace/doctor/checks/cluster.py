"""Checks the daemon's access to the API server. Most findings come from the daemon's own reports.

Placement works without the API server, so no finding here has the level ``problem``.
"""

from collections import Counter
from collections.abc import Iterator

from numaplace.api.node_resource_topology import PublisherStatus
from numaplace.config.schema import ClusterMode
from numaplace.doctor.checks.fit_labels import fit_labels
from numaplace.doctor.facts import DaemonFact, Facts
from numaplace.doctor.findings import Finding
from numaplace.doctor.incidents import current
from numaplace.metrics.incidents import IncidentKind

CONNECTED = "numaplace_cluster_watch_connected"
DROPPED = "numaplace_cluster_dropped_objects"
_WITHOUT_WATCH = "numaplace may not know all requests of a pod, and can split the pod"
_ADVICE = {
    "401": "the token is not accepted: mount the service account's token (automountServiceAccountToken)",
    "403": "allow list and watch of pods for the daemon's service account (the chart's RBAC)",
    "CREDENTIALS": "mount the service account's token and ca.crt, or correct the kubeconfig",
    "UNAVAILABLE": "let the daemon reach the API server: NetworkPolicy, proxy, KUBERNETES_SERVICE_HOST",
}
_SEE_LOG = "see the API server's response in the daemon's log"


def cluster(facts: Facts) -> Iterator[Finding]:
    """Yield findings on the daemon's reads and writes at the API server.

    If the daemon should use the API server but does not respond to doctor, there are no findings.
    """
    mode, seen = facts.config.cluster.enabled, facts.daemon
    if mode is ClusterMode.OFF:
        yield Finding.ok("api-server-not-used", "the API server is not used", "cluster.enabled is false")
    elif seen is not None and seen.values("numaplace_build_info"):
        yield _used(seen, wanted=mode is ClusterMode.ON, certificate_problem=facts.certificate_problem)
        if dropped := [sample for sample in seen.values(DROPPED) if sample.value]:
            kinds = (sample.labels.get("kind") for sample in dropped)
            surplus = " and ".join(
                "ended or oversized pods" if kind == "pods" else f"unused {kind}" for kind in kinds
            )
            yield Finding.warning(
                "objects-dropped",
                "some objects of the API server exceed the daemon's limits, so decisions do not count them",
                ", ".join(f"{sample.labels.get('kind')}: {sample.value:.0f}" for sample in dropped),
                f"delete {surplus}. If the warning stays, restart the daemon, so that it reads the dropped "
                "objects again; see docs/internals/mechanisms.md#objects-of-the-api-server",
            )
        if facts.config.cluster.fit_labels:
            yield from fit_labels(seen.fit_labels)
        if facts.config.cluster.node_resource_topology:
            yield _published(seen.published)


def _published(status: PublisherStatus | None) -> Finding:
    if status is None:
        return Finding.warning(
            "topology-not-published",
            "free resources are not published to schedulers, although cluster.nodeResourceTopology is true",
            "the daemon has no endpoint /node-resource-topology",
            "make sure that the daemon uses the API server. If the setting was changed after the daemon "
            "started, restart the daemon",
        )
    if status.other_producer:
        return Finding.warning(
            "topology-producer-conflict",
            "the node's NodeResourceTopology object has another producer, so numaplace does not write it",
            status.problem,
            status.advice,
        )
    if status.problem:
        what = "schedulers do not know the free resources of each NUMA node"
        return Finding.warning("topology-publish-failed", what, status.problem, status.advice)
    return Finding.ok("topology-published", "the node's NodeResourceTopology object is up to date")


def is_disconnected(seen: DaemonFact) -> bool:
    """Return whether the daemon uses the API server, but has no watch now."""
    return not all(one.value for one in seen.values(CONNECTED))


def _used(seen: DaemonFact, *, wanted: bool, certificate_problem: str) -> Finding:
    if not seen.values(CONNECTED):
        detail = f"the daemon has no {CONNECTED}"
        if not wanted:
            return Finding.ok(
                "api-server-not-used", "the API server is not used", f"cluster.enabled is auto; {detail}"
            )
        return Finding.warning(
            "api-server-not-used",
            f"the API server is not used, although cluster.enabled is true; {_WITHOUT_WATCH}",
            detail,
            "the daemon needs NODE_NAME (the node's name, by fieldRef spec.nodeName) and a service account's "
            "token, or KUBECONFIG; its log names the missing setting",
        )
    if not is_disconnected(seen):
        return Finding.ok("watch-connected", "the daemon watches this node's pods at the API server")
    if certificate_problem:
        return Finding.warning(
            "watch-disconnected",
            f"the daemon does not trust the API server's certificate; {_WITHOUT_WATCH}",
            certificate_problem,
            "fix this first, because other findings can follow from it. The certificate must be valid at the "
            "node's time and for that address, and its CA must be in the ConfigMap kube-root-ca.crt "
            "(kube-controller-manager's --root-ca-file), or in the daemon's kubeconfig",
        )
    codes = Counter[str]()
    for one in current(seen, IncidentKind.WATCH):
        codes[one.reason] += one.count
    shown = ", ".join(f"{code}: {count}" for code, count in codes.items())
    known = [advice for code, advice in _ADVICE.items() if code in codes]
    return Finding.warning(
        "watch-disconnected",
        f"the daemon does not watch this node's pods now; {_WITHOUT_WATCH}",
        f"{CONNECTED} is 0; recent failed calls by code: {shown or 'none'}",
        "; ".join((*known, _SEE_LOG)),
    )
