"""Checks the parts of an installation outside the daemon: plugins, the gate, fit labels and policies.

A plugin is *redirected* if it registers with numaplace instead of the kubelet, and numaplace then *relays*
the calls between the plugin and the kubelet. A redirected plugin is *stranded* if no daemon relays it. The
*gate* is the admission webhook for pods' bindings (``numaplace.gate``). *Fit labels* are Node labels that
tell the scheduler what still fits on one NUMA node.

A daemon can also take over the resource of a plugin that is not redirected (``core.attaching``). Before it
exits, that daemon *hands back* the devices: it makes the kubelet call the plugin again.

The objects come from ``kubectl numaplace doctor`` (``doctor.cluster_objects``); without that command, this
check has no findings. A node without a daemon has no report of its own, so its faults appear in the reports
of all other nodes.
"""

from collections.abc import Iterator

from numaplace.api.turn import WAIT_LABEL
from numaplace.core.model.text import listed
from numaplace.doctor.cluster_objects import ClusterObjects, Listing
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.doctor.vendors import EXAMPLE_POLICY

_CLEANUP = "kubectl numaplace cleanup"
_PRUNE = "kubectl apply does not delete the objects of earlier values: see docs/upgrade.md, With GitOps"
_TIMED_OUT = "timed out: "
"""The kubectl plugin's prefix for a response that has come late, and not from the gate."""
_NEEDED_FOR = {
    Listing.PODS: (
        "pods of all namespaces",
        "redirected device plugins, other nodes' fit labels and their limits of pods",
    ),
    Listing.REDIRECTIONS: ("the chart's policies or DaemonSets", "unused redirections"),
    Listing.NODES: ("Nodes", "stale fit labels, missing devices and the limits of pods"),
    Listing.WEBHOOKS: ("ValidatingWebhookConfigurations", "the binding gate"),
    Listing.MUTATING: ("MutatingAdmissionPolicies", "the policies for the redirection and the affinity"),
    Listing.VALIDATING: ("ValidatingAdmissionPolicies", "the policy that confines the daemons"),
}


def installation(facts: Facts) -> Iterator[Finding]:
    objects = facts.cluster_objects
    if objects is None:
        return
    yield from _unchecked(objects)
    yield from _not_handed_back(objects)
    yield from _redirections(objects)
    has_gate = bool(facts.config.gate.service_account)
    yield from _gate(objects, expected=has_gate)
    # A command-line flag of the daemon can enable fit labels, and doctor's configuration does not show that.
    # So the daemon also counts as writing labels if its endpoint /fit-labels responds.
    writes_labels = facts.config.cluster.fit_labels or bool(facts.daemon and facts.daemon.fit_labels)
    yield from _stale_labels(objects, writes_labels=writes_labels)
    if writes_labels:
        yield from _label_policy(objects)
        yield from _affinity(objects, has_gate=has_gate)


def _unreadable(unread: list[tuple[str, str]]) -> Finding:
    """Return the finding for objects that could not be listed.

    Each entry of ``unread`` has the kind of the objects, and the subject that could not be checked without
    them.
    """
    return Finding.unknown(
        "objects-unreadable",
        f"not checked: {'; '.join(subject for _, subject in unread)}",
        f"kubectl could not list {', '.join(kind for kind, _ in unread)}",
        "run doctor as a user who may list them (docs/cli.md, Required permissions)",
    )


def _unchecked(objects: ClusterObjects) -> Iterator[Finding]:
    if unread := [needed for listing, needed in _NEEDED_FOR.items() if listing in objects.unread]:
        yield _unreadable(unread)
    if objects.unknown_keywords:
        yield Finding.unknown(
            "kubectl-plugin-newer",
            "the kubectl plugin has collected objects that this daemon cannot check",
            listed(objects.unknown_keywords),
            "use the same version of the kubectl plugin and the daemons",
        )


def _not_handed_back(objects: ClusterObjects) -> Iterator[Finding]:
    if objects.not_handed_back:
        yield Finding.problem(
            "not-handed-back",
            "nodes lack the devices of these plugins, because a killed daemon has not handed them back",
            listed(objects.not_handed_back),
            f"start the daemons there, or restart the plugins: {_CLEANUP}",
        )


def _redirections(objects: ClusterObjects) -> Iterator[Finding]:
    if objects.stranded:
        command = _CLEANUP if objects.unused_redirections else "kubectl numaplace restart-plugins"
        advice = f"unless numaplace runs there as a service, return them to the kubelet: {command}"
        if EXAMPLE_POLICY in objects.mutating.names:
            advice += (
                ". First remove these nodes' labels numaplace.io/relay-*, or the MutatingAdmissionPolicy "
                f"{EXAMPLE_POLICY} redirects the plugins again"
            )
        yield Finding.problem(
            "plugins-stranded",
            "nodes lack the devices of plugins that are redirected to numaplace and not relayed",
            listed(objects.stranded),
            advice,
        )
    elif Listing.PODS not in objects.unread:
        yield Finding.ok("no-plugin-stranded", "no device plugin is redirected to a node without a relay")
    if objects.unused_redirections:
        yield Finding.problem(
            "redirection-unused",
            "a policy redirects new pods of device plugins to daemons that have no relay",
            f"MutatingAdmissionPolicy {listed(objects.unused_redirections)}",
            f"{_CLEANUP} deletes it. {_PRUNE}",
        )


def _gate(objects: ClusterObjects, *, expected: bool) -> Iterator[Finding]:
    """Check the gate by the response to a dry-run binding, which the kubectl plugin has sent.

    The binding names a pod that does not exist. The gate denies the binding, and reports its own health in
    the message (``gate.decide.PROBE_POD``). If the API server cannot call the gate, the API server goes on
    with the binding, and reports that the pod is not found. It does so after a timeout too, which only the
    duration shows.
    """
    if not objects.webhooks:
        if objects.waits:
            yield Finding.warning(
                "wait-without-gate",
                f"the label {WAIT_LABEL} has no effect without the binding gate",
                listed(objects.waits),
                "set the chart's gate.enabled: true, or remove the label",
            )
        if expected and Listing.WEBHOOKS not in objects.unread:
            yield Finding.warning(
                "gate-missing",
                "the daemon expects a binding gate, but pods are bound without it",
                "no ValidatingWebhookConfiguration has the webhook gate.numaplace.io",
                "restore it with helm upgrade",
            )
        return
    webhook = f"ValidatingWebhookConfiguration {listed(objects.webhooks)}"
    state = objects.probe.partition("numaplace gate: ")[2]
    if not expected:
        yield Finding.warning(
            "gate-unused",
            "a binding gate is installed, but this daemon is not configured for it",
            webhook,
            f"unless it belongs to another release, delete it. {_PRUNE}",
        )
    elif state == "ok":
        yield Finding.ok("gate-reached", "the API server reaches the binding gate", webhook)
    elif state.startswith("limited: "):
        yield Finding.warning(
            "gate-without-namespaces",
            f"the binding gate works, but does not see the label {WAIT_LABEL} on namespaces",
            state.removeprefix("limited: "),
            "allow its service account to list and watch namespaces, as the chart does. Until then, "
            "label the pods",
        )
    elif state:
        yield Finding.problem(
            "gate-failing",
            "the binding gate has a problem",
            state.removeprefix("problem: "),
            "see the gate's log, and docs/troubleshooting.md, NumaplaceGateFailingOpen",
        )
    elif objects.probe.startswith(_TIMED_OUT):
        yield Finding.problem(
            "gate-timeout",
            "the binding gate did not respond in time, so pods are delayed, and bound without it",
            "repeated dry-run bindings took seconds, and passed without the gate's response",
            "check the load of the gate's nodes and of the control plane, and run doctor again. If they are "
            "not busy, packets to the gate are dropped: let the control plane connect to gate.port (10250), "
            "and see docs/troubleshooting.md#numaplacegatefailingopen",
        )
    elif "NotFound" in objects.probe:
        yield Finding.problem(
            "gate-unreachable",
            "the API server did not reach the binding gate, so pods are bound without it",
            "a dry-run binding passed without the gate's response",
            "check that the gate's pods are Ready, that the control plane may connect to gate.port (10250), "
            f"and that the {webhook} has a caBundle and selects namespace default and node {objects.node}. "
            "If the control plane cannot reach pod addresses, set the chart's gate.hostNetwork. If the "
            "namespace denies traffic by default, set networkPolicy.enabled. The API server's log has the "
            "cause",
        )
    else:
        yield Finding.unknown(
            "gate-not-probed",
            "the binding gate was not checked",
            objects.probe,
            "run doctor as a user who may create pods/binding in namespace default"
            if "Forbidden" in objects.probe
            else "remove that error, and run doctor again",
        )


def _stale_labels(objects: ClusterObjects, *, writes_labels: bool) -> Iterator[Finding]:
    stale = set() if Listing.PODS in objects.unread else set(objects.labelled_nodes - objects.daemon_nodes)
    if objects.node in objects.labelled_nodes and not writes_labels:
        stale.add(objects.node)
    if stale:
        yield Finding.warning(
            "fit-labels-abandoned",
            "nodes have stale fit labels that no daemon updates, so the scheduler may misjudge them",
            listed(sorted(stale)),
            f"remove the labels: {_CLEANUP}",
        )


def _label_policy(objects: ClusterObjects) -> Iterator[Finding]:
    if Listing.VALIDATING not in objects.unread and not objects.validating.has_bound("-fit-labels"):
        yield Finding.warning(
            "label-policy-missing",
            "no ValidatingAdmissionPolicy confines the daemons to their own fit labels",
            "the policy or its binding is missing",
            "restore it with helm upgrade",
        )


def _affinity(objects: ClusterObjects, *, has_gate: bool) -> Iterator[Finding]:
    """Check that a policy or the gate gives new pods the node affinity for the fit labels.

    ``_gate`` checks that the gate can be reached.
    """
    if Listing.MUTATING in objects.unread or objects.mutating.has_bound("-affinity"):
        return
    if has_gate and objects.affinity_webhooks:
        return
    if has_gate and Listing.MUTATING_WEBHOOKS in objects.unread:
        yield _unreadable([("MutatingWebhookConfigurations", "the webhook that adds the affinity")])
        return
    if Listing.MUTATING not in objects.unserved:
        detail = "the MutatingAdmissionPolicy or its binding is missing"
        advice = "add it with helm upgrade"
    elif has_gate:
        detail = "the gate's MutatingWebhookConfiguration is missing, or has no caBundle"
        advice = "add it with helm upgrade. If it exists, see the log of the gate or of cert-manager"
    else:
        detail = "before Kubernetes 1.36 the gate adds the affinity, and the gate is off"
        advice = (
            "set the chart's gate.enabled to true, or add the output of this command to your manifests: "
            "kubectl numaplace affinity -f FILE"
        )
    yield Finding.warning(
        "affinity-policy-missing", "new pods do not get the affinity for the fit labels", detail, advice
    )
