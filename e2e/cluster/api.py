"""A minimal Kubernetes API client for the tests. It shares no code with the product's client."""

import functools
import json
import urllib.error
import urllib.request
from collections.abc import Generator, Mapping
from pathlib import Path
from typing import Any

from cluster.kubeconfig import Credentials, read_credentials

Json = dict[str, Any]


class ApiError(Exception):
    """The API server returned an error. ``code`` is the HTTP status."""

    def __init__(self, code: int, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code


class Api:
    """A client for the current context of a kubeconfig file, which is read at the first request."""

    def __init__(self, kubeconfig: Path) -> None:
        self._kubeconfig = kubeconfig

    @functools.cached_property
    def _credentials(self) -> Credentials:
        # Read lazily, because a control plane has its client before it writes its files.
        return read_credentials(self._kubeconfig)

    def text(self, path: str) -> str:
        return self._request("GET", path, None, "").decode()

    def get(self, path: str) -> Json:
        return self._json("GET", path)

    def items(self, path: str) -> list[Json]:
        return self.get(path).get("items") or []

    def create(self, path: str, body: Mapping[str, object]) -> Json:
        return self._json("POST", path, body)

    def replace(self, path: str, body: Mapping[str, object]) -> Json:
        return self._json("PUT", path, body)

    def patch(self, path: str, body: Mapping[str, object]) -> Json:
        return self._json("PATCH", path, body, "application/merge-patch+json")

    def delete(self, path: str, *, grace_seconds: int | None = None) -> None:
        """Request the object's deletion. A missing object is no error."""
        query = "" if grace_seconds is None else f"?gracePeriodSeconds={grace_seconds}"
        try:
            self._json("DELETE", path + query)
        except ApiError as error:
            if error.code != 404:
                raise

    def watch(self, path: str) -> Generator[tuple[str, Json]]:
        """Yield the type and object of each event, beginning with the objects that exist."""
        known = self._credentials
        request = urllib.request.Request(
            f"{known.server}{path}{'&' if '?' in path else '?'}watch=1", headers=dict(known.headers)
        )
        with urllib.request.urlopen(request, timeout=120, context=known.context) as reply:
            for event in map(json.loads, reply):
                yield event["type"], event["object"]

    def exists(self, path: str) -> bool:
        try:
            self.get(path)
        except ApiError as error:
            # The list of a new kind responds with 429 until its cache is ready.
            if error.code == 404 or "storage is (re)initializing" in str(error):
                return False
            raise
        return True

    def _json(
        self, method: str, path: str, body: Mapping[str, object] | None = None, kind: str = "application/json"
    ) -> Json:
        reply: Json = json.loads(self._request(method, path, body, kind))
        return reply

    def _request(self, method: str, path: str, body: Mapping[str, object] | None, kind: str) -> bytes:
        known = self._credentials
        request = urllib.request.Request(
            f"{known.server}{path}",
            method=method,
            data=None if body is None else json.dumps(body).encode(),
            headers={**known.headers, "Content-Type": kind},
        )
        try:
            with urllib.request.urlopen(request, timeout=20, context=known.context) as reply:
                content: bytes = reply.read()
                return content
        except urllib.error.HTTPError as refusal:
            with refusal:
                raise ApiError(refusal.code, refusal.read().decode(errors="replace")) from None
