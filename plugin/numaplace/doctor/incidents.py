"""The daemon's current faults. Checks read these, because a counter keeps a fault until the next restart."""

from collections.abc import Iterable

from numaplace.api.incidents import Incident
from numaplace.doctor.facts import DaemonFact
from numaplace.metrics.incidents import REPEATED, IncidentKind

UNTIL_IT_PASSES = "The warning ends after the cause has passed: docs/troubleshooting.md#when-a-warning-ends"


def current(seen: DaemonFact, *kinds: IncidentKind) -> list[Incident]:
    found = seen.incidents.incidents if seen.incidents else ()
    return [one for one in found if one.kind in kinds]


def total(incidents: Iterable[Incident]) -> int:
    return sum(one.count for one in incidents)


def is_repeated(incidents: Iterable[Incident]) -> bool:
    return total(incidents) >= REPEATED
