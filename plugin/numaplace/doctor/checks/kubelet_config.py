"""What the kubelet's own configuration means for numaplace, and whether a kubelet would start with it."""

from collections.abc import Iterator

from numaplace.adapters.kubelet.config.gates import is_openshift
from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.adapters.kubelet.config.start_up import HostMachine, start_up_refusals
from numaplace.adapters.kubelet.config.validation import StartFailure
from numaplace.adapters.kubelet.versions import untested_text
from numaplace.config.yamlfile.kubernetes_fields import KUBELET_CONFIGURATION
from numaplace.config.yamlfile.readers import did_you_mean
from numaplace.core.model.prices import KUBELET_STEPS
from numaplace.core.steering.remedies import ALLOW_CONFIGZ
from numaplace.core.topology_manager.options import PolicyName
from numaplace.doctor.checks.cpus import STATIC as _STATIC_CPU
from numaplace.doctor.checks.cpus import cpus_beside_devices
from numaplace.doctor.checks.kubelet_state import state_files
from numaplace.doctor.checks.kubelet_strategy import kubelet_strategy
from numaplace.doctor.checks.pinned_memory import pinned_memory
from numaplace.doctor.checks.weights import unpinned_memory_weights
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.doctor.hint_sources import hint_sources
from numaplace.util.errors import visible

_NEEDED_GATES = ("KubeletPodResources", "KubeletPodResourcesGetAllocatable")
_STATIC_MEMORY = "Static"
APPLY_FILE = (
    "restart the kubelet, and then the pod that the file is mounted in. If a policy or reservation has "
    f"changed, drain the node first ({KUBELET_STEPS})"
)


def kubelet_config(facts: Facts) -> Iterator[Finding]:
    yield from _version(facts)
    yield from pinned_memory(facts)
    settings = facts.kubelet.settings
    if settings is None:
        yield _without_settings(facts)
        return
    yield _policy_finding(facts, settings)
    if facts.kubelet.changed:
        yield Finding.warning(
            "file-changed",
            f"{facts.kubelet.changed} was changed after the kubelet's start: the running kubelet uses an "
            "older version of it",
            "the file is newer than the kubelet's socket, or was replaced under the mount that shows it here",
            f"{APPLY_FILE}. Until then, steering ignores the file",
        )
    # doctor can find the file by itself, but the daemon reads it only if kubelet.configFile names it.
    if facts.kubelet_differences and facts.config.kubelet.config_file:
        yield Finding.warning(
            "file-differs",
            "the running kubelet differs from its configuration file, which is ignored",
            facts.kubelet_differences,
            "flags or drop-in files override the file: remove kubelet.configFile, which would mislead the "
            "daemon while configz is unavailable",
        )
    if not facts.from_configz:
        yield from _unknown_keys(facts)
    settings = settings.of_version(facts.kubelet_version, running=facts.kubelet_socket.listening)
    openshift = is_openshift(settings.gates) or (
        facts.distribution is not None and facts.distribution.name == "OpenShift"
    )
    machine = HostMachine(facts.topology, facts.cpu_topology, facts.memory, settings.minor, openshift)
    if not facts.from_configz:
        yield from _start_failures(facts, settings, machine)
    contradictions = tuple(_contradictions(facts, settings))
    yield from contradictions
    accepted = facts.kubelet_socket.listening and not facts.kubelet.changed and not contradictions
    yield from state_files(facts, machine, accepted=accepted)
    yield from kubelet_strategy(facts, settings)
    if settings.memory_policy != _STATIC_MEMORY:
        yield from unpinned_memory_weights(facts.config)
    if len(facts.topology.nodes_with_cpus) > 1:
        yield from cpus_beside_devices(facts.config, settings, node=hint_sources(facts))


def _version(facts: Facts) -> Iterator[Finding]:
    version = facts.kubelet_version
    if untested := untested_text(version):
        yield Finding.warning(
            "kubelet-not-tested",
            untested,
            "numaplace may be wrong about where this version places pods",
            "use a numaplace release that was tested with this kubelet, or first check on one node that pods "
            "start and where they run",
        )
    elif version:
        yield Finding.ok("kubelet-tested", f"kubelet {version}: its minor version was tested")


def _without_settings(facts: Facts) -> Finding:
    kubelet, status = facts.kubelet, facts.daemon.steering if facts.daemon else None
    if status is not None and status.kubelet.policy and not kubelet.refused:
        detail = f"as the daemon knows it ({status.kubelet.source}); from here, {kubelet.problem}"
        return _valid_policy(status.kubelet.policy, status.kubelet.scope or "", detail)
    if kubelet.refused:
        return Finding.problem(
            "file-invalid",
            "the kubelet's configuration cannot be parsed",
            kubelet.problem,
            "name the kubelet's own configuration (kind: KubeletConfiguration) with --kubelet-config, "
            "or fix it; kubectl get --raw /api/v1/nodes/<node>/proxy/configz prints it, too",
        )
    return Finding.unknown(
        "file-unreadable",
        "the kubelet's configuration cannot be read, so its Topology Manager policy is not known",
        kubelet.problem,
        f"{ALLOW_CONFIGZ}; or name the file with --kubelet-config or kubelet.configFile (ps -C kubelet -o "
        "args shows its --config); in a container also mount it, as the Helm chart does",
    )


def _policy_finding(facts: Facts, settings: KubeletSettings) -> Finding:
    managers = f"CPU manager {settings.cpu_policy}, memory manager {settings.memory_policy}"
    if settings.reserved_cpus:
        managers += f", reserved CPUs {settings.reserved_cpus}"
    detail = f"{managers}; read from {', '.join(facts.kubelet.sources)}"
    if facts.kubelet.partial:
        detail += ", which has only a part of the kubelet's configuration"
    if settings.policy not in tuple(PolicyName):
        return Finding.problem(
            "policy-invalid",
            f"{settings.policy!r} is not a Topology Manager policy: the kubelet does not start with it",
            detail,
            f"set topologyManagerPolicy to one of {', '.join(PolicyName)}",
            sets_kubelet=True,
        )
    return _valid_policy(settings.policy, settings.scope, detail)


def _valid_policy(policy: str, scope: str, detail: str) -> Finding:
    if policy == PolicyName.NONE:
        return Finding.ok(
            "topology-manager-policy-none",
            "Topology Manager policy none: numaplace chooses the NUMA nodes by its goal; CPUs and "
            "memory are placed by the kubelet and the kernel",
            detail,
        )
    return Finding.ok(
        "topology-manager-aligns",
        f"Topology Manager policy {policy}, scope {scope}: the kubelet chooses the NUMA nodes, numaplace "
        "decides inside them",
        detail,
    )


def _unknown_keys(facts: Facts) -> Iterator[Finding]:
    """Warn of unknown keys in the kubelet's configuration. The kubelet only logs and ignores them."""
    for key in sorted(map(str, facts.kubelet.document.keys() - KUBELET_CONFIGURATION)):
        yield Finding.warning(
            "key-unknown",
            f"the kubelet ignores {visible(key)}: it has no such setting"
            f"{did_you_mean(key, KUBELET_CONFIGURATION)}",
            f"read from {', '.join(facts.kubelet.sources)}",
            "remove the key, which changes nothing; or correct the key, which puts its setting into effect",
            sets_kubelet=True,
        )


def _start_failures(facts: Facts, settings: KubeletSettings, machine: HostMachine) -> Iterator[Finding]:
    """Yield a finding for each setting with which a kubelet does not start.

    If a kubelet runs anyway, it was started with other settings, and the finding is only a warning.
    """
    runs = facts.kubelet_socket.listening
    gates = settings.gates
    for refusal in start_up_refusals(
        facts.kubelet.document, machine, memory_known=facts.kubelet.memory_known
    ):
        if refusal.key == "topologyManagerPolicy":
            continue  # reported as policy-invalid
        if refusal.certain:
            yield _not_started(refusal, runs=runs)
        elif not runs and not machine.openshift:
            yield Finding.warning(
                "setting-may-be-invalid",
                f"the kubelet may not start with this setting: {refusal.key}: {refusal.text}",
                "this depends on the kubelet's exact version, distribution and flags",
                f"{refusal.advice or 'remove the feature gate'} if the kubelet's log rejects it",
                sets_kubelet=True,
            )
    off = [gate for gate in _NEEDED_GATES if gates.get(gate) is False]
    if off:
        yield Finding.problem(
            "pod-resources-disabled",
            f"the kubelet's PodResources API is disabled: {', '.join(off)}",
            "featureGates of the kubelet's configuration",
            "remove these gates, which are on by default, and restart the kubelet",
            sets_kubelet=True,
        )


def _not_started(refusal: StartFailure, *, runs: bool) -> Finding:
    why = visible(f"{refusal.key}: {refusal.text}")
    advice = refusal.advice or f"correct {refusal.key}"
    if runs:
        return Finding.warning(
            "setting-invalid",
            f"the running kubelet has another configuration, or will not start again: {why}",
            f"a kubelet would reject this file ({refusal.source}), but this one is running",
            f"name the file that it runs with (--kubelet-config); if this is that file: {advice}",
            sets_kubelet=True,
        )
    return Finding.problem(
        "setting-invalid",
        f"the kubelet does not start with this setting: {why}",
        f"{refusal.source} rejects it, and nothing listens on the kubelet's socket",
        advice,
        sets_kubelet=True,
    )


def _contradictions(facts: Facts, settings: KubeletSettings) -> Iterator[Finding]:
    """Yield a warning for each CPU or memory manager policy that PodResources contradicts.

    PodResources reports allocatable CPUs and memory only under the static policies.
    """
    capacity = facts.pod_resources.capacity
    if capacity is None:
        return
    pairs = (
        ("cpuManagerPolicy", settings.cpu_policy, settings.cpu_policy == _STATIC_CPU, bool(capacity.cpus)),
        (
            "memoryManagerPolicy",
            settings.memory_policy,
            settings.memory_policy == _STATIC_MEMORY,
            bool(capacity.memory),
        ),
    )
    for key, value, static, shown in pairs:
        if static != shown:
            yield Finding.warning(
                "running-policy-differs",
                f"the kubelet does not run with this {key}: {value}",
                "PodResources reports allocatable resources of this manager, so its policy is static"
                if shown
                else "PodResources reports no resources of this manager, so its policy is not static",
                "name the file that the kubelet runs with (--kubelet-config). If this is that file, drain "
                f"the node, delete the manager's state file, and restart the kubelet ({KUBELET_STEPS})",
            )
