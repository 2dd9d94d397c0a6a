"""Reports containers that started without some of their ``NUMAPLACE_GPU_*`` variables.

These environment variables describe the topology of a container's GPUs (docs/variables.md).
"""

from collections.abc import Iterator, Mapping

from numaplace.doctor.facts import DaemonFact
from numaplace.doctor.findings import Finding
from numaplace.doctor.incidents import current, is_repeated
from numaplace.metrics.incidents import IncidentKind
from numaplace.metrics.labels import Omission

_ADVICE: Mapping[str, str] = {
    Omission.CONTAINER: "the daemon needs PodResources, and pod specs from the API server or the Pods API",
    Omission.DEVICE: "the daemon's log names the resource; see the limits in docs/variables.md",
    Omission.NOT_RELAYED: "relay the plugins of all GPUs and NICs (docs/relay.md), or set nri.mode: "
    "follow where neither the kubelet nor a DRA driver assigns CPUs, which confines containers to the CPUs "
    "beside their devices (docs/nri.md#limits)",
    Omission.DEADLINE: "give the daemon more CPU, or raise deadline",
}
_TRANSIENT = (Omission.CONTAINER, Omission.DEADLINE)
"""One slow response of the kubelet can cause these."""


def variables(daemon: DaemonFact) -> Iterator[Finding]:
    found = current(daemon, IncidentKind.OMISSION, IncidentKind.NOT_RELAYED)
    if not is_repeated(one for one in found if one.reason in _TRANSIENT):
        found = [one for one in found if one.reason not in _TRANSIENT]
    for one in found:
        yield Finding.warning(
            "variables-omitted",
            "some containers may lack NUMAPLACE_GPU_* variables",
            f"{one.reason}: {one.count} recently",
            "if no pod reads these variables, set variables: false. Otherwise, "
            + _ADVICE.get(one.reason, "see the daemon's log"),
        )
