"""Reads and writes the node's NodeResourceTopology object (``topology.node.k8s.io/v1alpha2``).

Each node has one object, so it can have only one producer. Another producer is detected by its entry in
``managedFields``, or by a conflicting change. numaplace then stops writing, because two producers with
different views would make the scheduler's data flip every few seconds.
"""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import quote

import msgspec

from numaplace.adapters.apiserver.client import CONFLICT, ApiClient
from numaplace.adapters.apiserver.decode import decode
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.zones import Zones
from numaplace.util.errors import PeerError

API_VERSION = "topology.node.k8s.io/v1alpha2"
OBJECTS = f"/apis/{API_VERSION}/noderesourcetopologies"
MANAGER = "numaplace"
"""numaplace's name in ``managedFields``. The API server takes it from the start of the user agent."""

WRITTEN_AT = "numaplace.io/written-at"
"""An annotation with the time of the last write.

It ensures that every write changes the object. A change makes the scheduler retry unschedulable pods.
"""

OTHER_PRODUCER = "OTHER_PRODUCER"
"""The ``PeerError.code`` if another client writes the object. The error's text is that client's name."""

NO_DEFINITION = "NO_DEFINITION"
"""The ``PeerError.code`` if the cluster lacks the CustomResourceDefinition."""

RECENT = timedelta(minutes=3)
"""Other producers write at least once a minute. A producer that is silent for this long has stopped."""

_UNKNOWN = "an unknown client"
_FORBIDDEN = "403"
_NOT_FOUND = "404"
_MAX_BYTES = 4 << 20


@dataclass(frozen=True, slots=True)
class Content:
    """The content of the object. ``attributes`` apply to the whole node, and each zone is a NUMA node."""

    topology: NumaTopology
    zones: Zones
    attributes: Mapping[str, str]

    def fields(self) -> dict[str, Any]:
        """Return the object's fields as JSON values, in the same order each time."""
        topology = self.topology
        return {
            "attributes": [{"name": key, "value": value} for key, value in sorted(self.attributes.items())],
            "zones": [
                {
                    "name": _zone_name(node),
                    "type": "Node",
                    "costs": [
                        {"name": _zone_name(other), "value": topology.distance(node, other)}
                        for other in topology.nodes
                    ],
                    "resources": [
                        {
                            "name": resource,
                            "capacity": str(amount.capacity),
                            "allocatable": str(amount.allocatable),
                            "available": str(amount.available),
                        }
                        for resource, amount in sorted(self.zones.get(node, {}).items())
                    ],
                }
                for node in topology.nodes
            ],
        }


class _Managed(msgspec.Struct, rename="camel"):
    manager: str = ""
    time: datetime | None = None
    fields_v1: dict[str, Any] = msgspec.field(default_factory=dict, name="fieldsV1")


class _Meta(msgspec.Struct, rename="camel"):
    resource_version: str = ""
    labels: dict[str, str] | None = None
    annotations: dict[str, str] | None = None
    owner_references: list[dict[str, Any]] | None = None
    managed_fields: list[_Managed] | None = None


class _StoredObject(msgspec.Struct):
    metadata: _Meta
    attributes: list[dict[str, Any]] | None = None
    zones: list[dict[str, Any]] | None = None

    def has(self, fields: Mapping[str, Any]) -> bool:
        return (self.attributes, self.zones) == (fields["attributes"], fields["zones"])


@dataclass(slots=True)
class NodeResourceTopology:
    """Writes the object of one node. ``wall`` returns the current time, with a time zone.

    If ``find_node_uid`` is given, the Node becomes the object's owner, so that the object is deleted with the
    Node.
    """

    client: ApiClient
    node_name: str
    wall: Callable[[], datetime]
    find_node_uid: Callable[[], Awaitable[str]] | None = None
    _present: _StoredObject | None = field(default=None, init=False)
    _node_uid: str = field(default="", init=False)

    async def is_intact(self) -> bool:
        """Return whether the object still has the content of the last write. Raises ``PeerError``."""
        found = await self._fetch()
        return found is not None and self._present is not None and found.has(_fields_of(self._present))

    async def write(self, content: Content) -> None:
        """Create or replace the object.

        Raises ``PeerError`` with one of the API client's codes, ``OTHER_PRODUCER`` or ``NO_DEFINITION``.
        After a failure, the next write reads the object again first.
        """
        fields = content.fields()
        present, self._present = self._present, None
        try:
            if present is None:
                present = await self._fetch()
                self._check_producers(present)
                await self._find_owner()
            self._present = await self._put(present, fields)
        except PeerError as error:
            if error.code not in (CONFLICT, _NOT_FOUND):
                raise
            now = await self._fetch()
            if now is not None and now.has(fields):
                # The write has succeeded after all. The API client repeats a request whose response was lost,
                # and the repetition caused this error.
                self._present = now
                return
            if now is not None and not (present is not None and now.has(_fields_of(present))):
                other = _other_writer(now)
                raise PeerError(other.manager if other else _UNKNOWN, code=OTHER_PRODUCER) from error
            # Another client has changed only the metadata, or deleted the object, perhaps with its Node.
            await self._find_owner()
            self._present = await self._put(now, fields)

    async def _fetch(self) -> _StoredObject | None:
        try:
            return _read(await self.client.request("GET", self._path, limit_bytes=_MAX_BYTES))
        except PeerError as error:
            if error.code == _NOT_FOUND:
                return None
            raise

    async def _find_owner(self) -> None:
        """Read the UID of the Node that is to own the object.

        If the Node has been deleted, its old UID is kept. If numaplace then creates the object again, the
        object's owner does not exist, so the garbage collector deletes the object.
        """
        if self.find_node_uid is None:
            return
        try:
            self._node_uid = await self.find_node_uid()
        except PeerError as error:
            if error.code not in (_FORBIDDEN, _NOT_FOUND):
                raise

    def _owners(self, present: list[dict[str, Any]]) -> list[dict[str, Any]]:
        if not self._node_uid or any(owner.get("uid") == self._node_uid for owner in present):
            return present
        node = {"apiVersion": "v1", "kind": "Node", "name": self.node_name, "uid": self._node_uid}
        return [*(owner for owner in present if owner.get("kind") != "Node"), node]

    def _check_producers(self, found: _StoredObject | None) -> None:
        """Raise ``PeerError`` if another client has written the zones recently."""
        other = _other_writer(found)
        if other is not None and self.wall() - _time_of(other) < RECENT:
            raise PeerError(other.manager or _UNKNOWN, code=OTHER_PRODUCER)

    async def _put(self, present: _StoredObject | None, fields: Mapping[str, Any]) -> _StoredObject:
        written_at = {WRITTEN_AT: self.wall().isoformat(timespec="milliseconds")}
        metadata: dict[str, Any] = {"name": self.node_name, "annotations": written_at}
        body = {"apiVersion": API_VERSION, "kind": "NodeResourceTopology", "metadata": metadata, **fields}
        if present is None:
            metadata["labels"] = {"app.kubernetes.io/managed-by": MANAGER}
            metadata["ownerReferences"] = self._owners([])
            try:
                return _read(await self.client.request("POST", OBJECTS, body=body))
            except PeerError as error:
                if error.code == _NOT_FOUND:
                    raise PeerError(str(error), code=NO_DEFINITION) from error
                raise
        meta = present.metadata
        metadata["resourceVersion"] = meta.resource_version
        # Keep the annotations, labels and owners that other clients have added.
        metadata["annotations"] = (meta.annotations or {}) | written_at
        if meta.labels:
            metadata["labels"] = meta.labels
        owners = meta.owner_references or []
        metadata["ownerReferences"] = self._owners(owners)
        try:
            return _read(await self.client.request("PUT", self._path, body=body))
        except PeerError as error:
            if error.code != _FORBIDDEN or metadata["ownerReferences"] == owners:
                raise
        # With OwnerReferencesPermissionEnforcement (OpenShift), changing owners needs permission to delete.
        self._node_uid, metadata["ownerReferences"] = "", owners
        return _read(await self.client.request("PUT", self._path, body=body))

    @property
    def _path(self) -> str:
        return f"{OBJECTS}/{quote(self.node_name, safe='')}"


def _zone_name(node: int) -> str:
    return f"node-{node}"


def _fields_of(found: _StoredObject) -> Mapping[str, Any]:
    return {"attributes": found.attributes, "zones": found.zones}


def _read(body: bytearray) -> _StoredObject:
    try:
        return decode(body, _StoredObject)
    except ValueError as error:
        raise PeerError(f"the NodeResourceTopology object cannot be read: {error}", code="DECODE") from error


def _other_writer(found: _StoredObject | None) -> _Managed | None:
    """Return the ``managedFields`` entry of the last other client that wrote the zones."""
    managed = (found.metadata.managed_fields if found else None) or ()
    others = [one for one in managed if "f:zones" in one.fields_v1 and one.manager != MANAGER]
    return max(others, key=_time_of, default=None)


def _time_of(one: _Managed) -> datetime:
    return one.time or datetime.min.replace(tzinfo=UTC)
