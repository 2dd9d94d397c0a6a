"""Builds core/v1 Events about pods, which ``kubectl describe pod`` and ``kubectl get events`` show."""

import hashlib
from dataclasses import dataclass
from datetime import UTC, datetime

from numaplace.core.model.printable import escaped

COMPONENT = "numaplace"
MAX_MESSAGE_LENGTH = 1024
MAX_NAME_LENGTH = 253


@dataclass(frozen=True, slots=True)
class Note:
    """The content of an Event about one container, or about the whole pod if ``container`` is empty.

    ``warning`` selects the type Warning instead of Normal. ``identity`` removes duplicates: of several notes
    with the same pod, container, reason and identity, the API server stores only the first.
    """

    namespace: str
    pod: str
    uid: str
    container: str
    reason: str
    message: str
    identity: str
    warning: bool = False


def event_name(note: Note) -> str:
    """Return the Event's name. Duplicate notes get the same name, so the API server stores only one."""
    text = "\n".join((note.uid, note.container, note.reason, note.identity))
    digest = hashlib.sha256(text.encode()).hexdigest()[:16]
    return f"{note.pod[: MAX_NAME_LENGTH - len(digest) - 1]}.{digest}"


def event_object(note: Note, *, node_name: str, at: datetime) -> dict[str, object]:
    """Return the Event as JSON values. ``at`` must have a time zone."""
    time = at.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    message = escaped(note.message[: MAX_MESSAGE_LENGTH + 1])
    if len(message) > MAX_MESSAGE_LENGTH:
        message = message[: MAX_MESSAGE_LENGTH - 1] + "…"
    return {
        "apiVersion": "v1",
        "kind": "Event",
        "metadata": {"namespace": note.namespace, "name": event_name(note)},
        "involvedObject": {
            "apiVersion": "v1",
            "kind": "Pod",
            "namespace": note.namespace,
            "name": note.pod,
            "uid": note.uid,
            **({"fieldPath": f"spec.containers{{{note.container}}}"} if note.container else {}),
        },
        "reason": note.reason,
        "message": message,
        "type": "Warning" if note.warning else "Normal",
        "source": {"component": COMPONENT, "host": node_name},
        "reportingComponent": COMPONENT,
        "reportingInstance": node_name,
        "firstTimestamp": time,
        "lastTimestamp": time,
        "count": 1,
    }
