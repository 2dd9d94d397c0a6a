"""Decodes the AdmissionReview requests for bindings, and encodes the responses of numaplace's webhooks.

A request is not trusted, because any client may have written it.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Annotated

import msgspec

from numaplace.adapters.apiserver.decode import decode

DENIED_STATUS = 409
"""The HTTP status of a denial. With 429, 500 or 503, the scheduler's client would retry at once."""

_Name = Annotated[str, msgspec.Meta(pattern=r"\A[a-z0-9][-a-z0-9.]*\Z", max_length=253)]
Uid = Annotated[str, msgspec.Meta(max_length=128)]


class _Metadata(msgspec.Struct):
    name: _Name
    uid: Uid = ""


class _Target(msgspec.Struct):
    name: Annotated[str, msgspec.Meta(max_length=253)]


class _Binding(msgspec.Struct):
    metadata: _Metadata
    target: _Target


class _Request(msgspec.Struct, rename="camel"):
    uid: Uid
    namespace: _Name
    object: _Binding
    dry_run: bool = False


class _Review(msgspec.Struct):
    request: _Request


@dataclass(frozen=True, slots=True)
class Binding:
    """A request to bind a pod. ``namespace`` and ``name`` are safe in a URL path."""

    review_uid: str
    namespace: str
    name: str
    uid: str
    node: str
    dry_run: bool

    @property
    def pod_key(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def pod_path(self) -> str:
        return f"/api/v1/namespaces/{self.namespace}/pods/{self.name}"


def read_review(body: bytes) -> Binding:
    """Return the binding. Raises ``ValueError`` if the body is not the AdmissionReview of a binding."""
    request = decode(body, _Review).request
    pod, node = request.object.metadata, request.object.target.name
    return Binding(request.uid, request.namespace, pod.name, pod.uid, node, request.dry_run)


def write_review(binding: Binding, denial: str) -> bytes:
    """Return the response. An empty ``denial`` allows the binding."""
    response: dict[str, object] = {"uid": binding.review_uid, "allowed": not denial}
    if denial:
        response["status"] = {"code": DENIED_STATUS, "message": denial}
    return _encoded(response)


def write_patch(review_uid: str, operations: Sequence[object]) -> bytes:
    """Return the response that allows a pod, with the operations of a JSON patch."""
    response: dict[str, object] = {"uid": review_uid, "allowed": True}
    if operations:
        # msgspec writes bytes in base64, as the API requires.
        response |= {"patchType": "JSONPatch", "patch": msgspec.json.encode(operations)}
    return _encoded(response)


def _encoded(response: dict[str, object]) -> bytes:
    review = {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}
    return msgspec.json.encode(review)
