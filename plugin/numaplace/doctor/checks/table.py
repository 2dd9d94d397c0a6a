"""All checks by name, in the order in which their findings are shown."""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace

from numaplace.adapters.kubelet.config.distributions import Distribution
from numaplace.core.model.prices import KUBELET_STEPS
from numaplace.doctor.checks.cluster import cluster
from numaplace.doctor.checks.configuration import configuration
from numaplace.doctor.checks.daemon import daemon
from numaplace.doctor.checks.devices import devices
from numaplace.doctor.checks.dra import dra
from numaplace.doctor.checks.installation import installation
from numaplace.doctor.checks.kubelet_config import kubelet_config
from numaplace.doctor.checks.limits import limits
from numaplace.doctor.checks.nri import nri
from numaplace.doctor.checks.numa import numa
from numaplace.doctor.checks.other_plugins import other_plugins
from numaplace.doctor.checks.pod_resources import pod_resources
from numaplace.doctor.checks.pods_api import pods_api
from numaplace.doctor.checks.registration import registration
from numaplace.doctor.checks.relay import relay
from numaplace.doctor.checks.steering import steering
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding
from numaplace.util.manual import with_installed_paths

Check = Callable[[Facts], Iterable[Finding]]

CHECKS: Mapping[str, Check] = {
    "configuration": configuration,
    "registration": registration,
    "pod-resources": pod_resources,
    "pods-api": pods_api,
    "kubelet-config": kubelet_config,
    "steering": steering,
    "numa": numa,
    "devices": devices,
    "other-plugins": other_plugins,
    "relay": relay,
    "nri": nri,
    "daemon": daemon,
    "cluster": cluster,
    "dra": dra,
    "limits": limits,
    "installation": installation,
}


def examine(facts: Facts, checks: Mapping[str, Check] = CHECKS) -> tuple[Finding, ...]:
    return tuple(
        replace(finding, check=name, advice=with_installed_paths(_advice(finding, facts.distribution)))
        for name, check in checks.items()
        for finding in check(facts)
    )


def _advice(finding: Finding, distribution: Distribution | None) -> str:
    advice = finding.advice
    if not (finding.sets_kubelet and advice):
        return advice
    if KUBELET_STEPS not in advice:
        advice += (
            f". A kubelet that restarts with other settings can stop running pods: follow {KUBELET_STEPS}"
        )
    return f"{advice}. On {distribution.name}: {distribution.change}" if distribution else advice
