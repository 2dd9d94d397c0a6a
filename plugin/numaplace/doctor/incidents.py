"""The daemon's current faults. Checks read these, because a counter keeps a fault until the next restart."""

from collections.abc import Iterable, Iterator

from numaplace.api.incidents import Incident, Incidents
from numaplace.doctor.facts import DaemonFact
from numaplace.metrics.incidents import REPEATED, IncidentKind
from numaplace.metrics.parse import Sample

UNTIL_IT_PASSES = "The warning ends after the cause has passed: docs/troubleshooting.md#when-a-warning-ends"


def current(seen: DaemonFact, *kinds: IncidentKind) -> list[Incident]:
    if seen.incidents is not None:
        found: Iterable[Incident] = seen.incidents.incidents
    else:
        found = () if Incidents.PATH in seen.timed_out else _since_the_start(seen.samples)
    return [one for one in found if one.kind in kinds]


def total(incidents: Iterable[Incident]) -> int:
    return sum(one.count for one in incidents)


def is_repeated(incidents: Iterable[Incident]) -> bool:
    return total(incidents) >= REPEATED


def _since_the_start(samples: Iterable[Sample]) -> Iterator[Incident]:
    """Read the counters of a daemon without ``/incidents``, which a newer doctor meets during an upgrade."""
    for sample in samples:
        labels = sample.labels
        reason = labels.get("reason") or labels.get("code") or labels.get("result", "")
        match sample.name.removeprefix("numaplace_").removesuffix("_total"), reason:
            case "fallbacks", _:
                kind = IncidentKind.FALLBACK
            case "starved_decisions", _:
                kind = IncidentKind.STARVED
            case "podresources_calls", "RESOURCE_EXHAUSTED":
                kind = IncidentKind.RATE_LIMITED
            case "cluster_watch_calls", code if code != "OK":
                kind = IncidentKind.WATCH
            case "variables_omitted", _:
                kind = IncidentKind.OMISSION
            case "nri_containers", "others":
                kind = IncidentKind.CPUSET
            case _:
                continue
        if 0 < sample.value < float("inf"):
            yield Incident(kind, reason, labels.get("resource", ""), int(sample.value))
