"""``/incidents``: the faults that are not over yet (``metrics.incidents``)."""

from typing import ClassVar

from numaplace.api.codec import Endpoint, Record
from numaplace.metrics.incidents import IncidentLog


class Incident(Record, frozen=True):
    """Equal faults. ``kind`` is an ``IncidentKind``; the other texts are labels of the kind's counter."""

    kind: str
    reason: str = ""
    resource: str = ""
    count: int = 0


class Incidents(Endpoint, frozen=True):
    """The response of ``/incidents``."""

    PATH: ClassVar[str] = "/incidents"

    incidents: tuple[Incident, ...] = ()

    @classmethod
    def of(cls, log: IncidentLog) -> Incidents:
        return cls(tuple(Incident(*fault, count) for fault, count in sorted(log.current().items())))
