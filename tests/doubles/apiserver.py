"""A small fake API server. It lists and watches pods and DRA objects, and stores Events and other objects.

It behaves like the real one where clients depend on that. There is one increasing resource version. Field
selectors work on the node's name. Watch streams are chunked, with one JSON object per line, and have
bookmarks. A forgotten version gets 410 Gone. An Event or object whose name is taken, or that has changed,
gets 409. Connections are kept alive.
"""

import json
import re
import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qs, urlsplit

from .apiserver_objects import FakeObjects, Object

Selects = Callable[[Object], bool]

_DRA_PATH = re.compile(r"/apis/resource\.k8s\.io/v1(?:/namespaces/([^/]+))?/(\w+)(?:/([^/]+))?")
_RESOURCE_PATH = re.compile(r"/(?:api|apis/[^/]+)/[^/]+(?:/namespaces/[^/]+)?/(\w+)(/.+)?")
_WRITE_VERBS = {"POST": "create", "PUT": "update", "PATCH": "patch"}
_DRA_KINDS = {
    "resourceslices": "ResourceSlice",
    "resourceclaims": "ResourceClaim",
    "deviceclasses": "DeviceClass",
}


class FakeApiServer:
    """The server's objects, and the faults that tests can switch on. Any thread may call the methods.

    ``requests`` records each request as (method, path, query), and ``connections`` has the open connections.
    ``kubelets`` maps a node to its kubelet's configuration.

    ``refuse`` maps a kind of call to the error status that it gets: ``list``, ``watch``, ``events``,
    ``configz``, ``objects``, ``namespaces``, or a DRA resource such as ``resourceslices``. ``refuse_once``
    does the same for the next call only. ``retry_after`` is the Retry-After header of error responses.
    ``verbs`` limits a resource, with its subresources, to some RBAC verbs: ``{"nodes": ["get"]}``.
    """

    def __init__(self) -> None:
        self.changed = threading.Condition()
        self.pods: dict[tuple[str, str], Object] = {}
        self.by_kind = {"Pod": self.pods, "Namespace": {}, **{kind: {} for kind in _DRA_KINDS.values()}}
        self.events: dict[tuple[str, str], Object] = {}
        self.requests: list[tuple[str, str, dict[str, str]]] = []
        self.authorizations: list[str | None] = []
        self.refuse: dict[str, int] = {}
        self.refuse_once: dict[str, int] = {}
        self.verbs: dict[str, list[str]] = {}
        self.retry_after = ""
        self.kubelets: dict[str, Object] = {}
        self.objects = FakeObjects()
        self.connections: set[socket.socket] = set()
        self.url = ""
        self._version = 1
        self._oldest = 1
        self._log: list[tuple[int, str, Object]] = []
        self._era = 0
        self._closed = False

    def put(self, item: Object) -> None:
        """Create or replace a Namespace, a DRA object or, if it has no ``kind``, a pod."""
        with self.changed:
            key = (item["metadata"].get("namespace", ""), item["metadata"]["name"])
            items = self.by_kind[item.get("kind", "Pod")]
            items[key] = self._record_change("MODIFIED" if key in items else "ADDED", item)

    def delete(self, namespace: str, name: str, *, kind: str = "Pod") -> None:
        with self.changed:
            self._record_change("DELETED", self.by_kind[kind].pop((namespace, name)))

    def bookmark(self) -> None:
        with self.changed:
            self._record_change(
                "BOOKMARK", {"kind": "Pod", "metadata": {}, "spec": {"containers": None}, "status": {}}
            )

    def forget_history(self) -> None:
        """Drop the history and end all watches: a client that resumes gets 410 Gone."""
        with self.changed:
            self._version += 1
            self._oldest = self._version
            self._log.clear()
        self.hang_up()

    def hang_up(self) -> None:
        with self.changed:
            self._era += 1
            self.changed.notify_all()

    def close_connections(self) -> None:
        """Close all connections, as a server does with idle ones."""
        for connection in tuple(self.connections):
            with suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)

    @contextmanager
    def serving(self, port: int = 0, *, tls: ssl.SSLContext | None = None) -> Iterator[str]:
        """Serve on 127.0.0.1 while the context is open, and yield the URL. Without ``tls``, use HTTP."""
        fake = self

        class Handler(_Handler):
            api = fake

        server = _Server(("127.0.0.1", port), Handler)
        if tls is not None:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True)
        self._closed = False
        thread.start()
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{server.server_address[1]}"
        try:
            yield self.url
        finally:
            self._closed = True
            self.hang_up()
            server.shutdown()
            server.server_close()
            thread.join()
            self.close_connections()

    def _record_change(self, kind: str, item: Object) -> Object:
        self._version += 1
        item = {**item, "metadata": {**item["metadata"], "resourceVersion": str(self._version)}}
        self._log.append((self._version, kind, item))
        self.changed.notify_all()
        return item

    def listed(self, selects: Selects, *, limit: int = 0, start: str = "") -> Object:
        """Return a list. With ``limit``, return one page; ``start`` is the previous page's continue token."""
        with self.changed:
            items = [item for kind in self.by_kind.values() for item in kind.values() if selects(item)]
            meta = {"resourceVersion": str(self._version)}
        first = int(start or 0)
        if limit and first + limit < len(items):
            meta["continue"] = str(first + limit)
        items = items[first : first + limit] if limit else items
        return {"metadata": meta, "items": items}

    def watched(self, selects: Selects, version: int) -> Iterator[Object]:
        """Yield the changes after ``version`` until ``hang_up``, even if that precedes the first read."""
        return self._watched(selects, version, self._era)

    def _watched(self, selects: Selects, version: int, era: int) -> Iterator[Object]:
        if version < self._oldest:
            yield {"type": "ERROR", "object": {"kind": "Status", "code": 410, "message": "too old"}}
            return
        over = False
        while not over:
            with self.changed:
                while not self._has_watch_ended(era) and self._version <= version:
                    self.changed.wait()
                over = self._has_watch_ended(era)
                news = [one for one in self._log if one[0] > version]
                version = self._version
            for _, kind, item in news:
                if kind == "BOOKMARK" or selects(item):
                    yield {"type": kind, "object": item}

    def _has_watch_ended(self, era: int) -> bool:
        return self._closed or era != self._era

    def took_event(self, namespace: str, event: Object) -> int:
        key = (namespace, event["metadata"]["name"])
        with self.changed:
            if key in self.events:
                return 409
            self.events[key] = event
            self.changed.notify_all()
        return 201

    def patched_event(self, namespace: str, name: str, patch: Mapping[str, Any]) -> int:
        with self.changed:
            if (namespace, name) not in self.events:
                return 404
            self.events[namespace, name].update(patch)
            self.changed.notify_all()
        return 200


class _Server(ThreadingHTTPServer):
    daemon_threads = True
    # With the default of 5, some of many simultaneous clients would wait for a second.
    request_queue_size = 64


class _Handler(BaseHTTPRequestHandler):
    api: FakeApiServer
    protocol_version = "HTTP/1.1"
    # Otherwise a response's body waits until the client has acknowledged its head.
    disable_nagle_algorithm = True

    def setup(self) -> None:
        super().setup()
        self.api.connections.add(self.connection)

    def finish(self) -> None:
        self.api.connections.discard(self.connection)
        super().finish()

    def handle(self) -> None:
        # A client may close its connection at any time, also without ending TLS.
        with suppress(ConnectionError, ssl.SSLError):
            super().handle()

    def do_GET(self) -> None:
        path, query = self._record_request("GET")
        node = _configz_of(path)
        if node in self.api.kubelets:
            if not self._rejected("configz"):
                self._respond(200, {"kubeletconfig": self.api.kubelets[node]})
        elif path == "/api/v1/namespaces":
            if not self._rejected("namespaces"):
                self._get_kind("Namespace", ("", ""), query)
        elif dra := _DRA_PATH.fullmatch(path):
            if not self._rejected(dra[2]):
                self._get_kind(_DRA_KINDS[dra[2]], (dra[1] or "", dra[3]), query)
        elif path in self.api.objects.by_path or not re.fullmatch("/api/v1(/namespaces/[^/]+)?/pods", path):
            if not self._rejected("objects"):
                self._respond(*self.api.objects.get(path))
        elif "watch" in query:
            if not self._rejected("watch"):
                self._stream(self.api.watched(_selects(query), int(query.get("resourceVersion") or 0)))
        elif not self._rejected("list"):
            self._list("Pod", query)

    def _list(self, kind: str, query: Mapping[str, str]) -> None:
        # Like the real server, ignore the limit for a list from the cache.
        limit = 0 if query.get("resourceVersion") == "0" else int(query.get("limit", 0))
        self._respond(
            200, self.api.listed(_selects(query, kind), limit=limit, start=query.get("continue", ""))
        )

    def _get_kind(self, kind: str, key: tuple[str, str], query: Mapping[str, str]) -> None:
        if key[1]:
            found = self.api.by_kind[kind].get(key)
            self._respond(200 if found else 404, found or {"kind": "Status", "message": "not found"})
        elif "watch" in query:
            self._stream(self.api.watched(_selects(query, kind), int(query.get("resourceVersion") or 0)))
        else:
            self._list(kind, query)

    def do_POST(self) -> None:
        path, _ = self._record_request("POST")
        item = self._body()
        if path.endswith("/tokenreviews"):
            if not self._rejected("objects"):
                self._respond(201, self.api.objects.review_token(item["spec"]))
        elif path.endswith("/token"):
            if not self._rejected("objects"):
                status, account = self.api.objects.get(path.removesuffix("/token"))
                self._respond(*((201, {"status": account}) if status == 200 else (status, account)))
        elif not path.endswith("/events"):
            if not self._rejected("objects"):
                self._respond(*self.api.objects.create(path, item))
        elif not self._rejected("events"):
            status = self.api.took_event(path.split("/")[4], item)
            self._respond(status, item if status == 201 else {"kind": "Status", "message": "exists"})

    def do_PUT(self) -> None:
        path, _ = self._record_request("PUT")
        item = self._body()
        if not self._rejected("objects"):
            self._respond(*self.api.objects.replace(path, item))

    def do_PATCH(self) -> None:
        path, _ = self._record_request("PATCH")
        patch = self._body()
        if path.endswith("/status"):
            if not self._rejected("objects"):
                self._respond(*self.api.objects.patch_status(path.removesuffix("/status"), patch))
        elif path.startswith("/api/v1/nodes/"):
            if not self._rejected("objects"):
                self._respond(*self.api.objects.patch_labels(path, patch["metadata"]["labels"]))
        elif not self._rejected("events"):
            self._respond(self.api.patched_event(path.split("/")[4], path.split("/")[6], patch), {})

    def _body(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"])))

    def _record_request(self, method: str) -> tuple[str, dict[str, str]]:
        url = urlsplit(self.path)
        query = {name: values[0] for name, values in parse_qs(url.query).items()}
        self.api.authorizations.append(self.headers.get("Authorization"))
        self.api.requests.append((method, url.path, query))
        return url.path, query

    def _is_authorized(self) -> bool:
        url = urlsplit(self.path)
        found = _RESOURCE_PATH.fullmatch(url.path)
        if not found or found[1] not in self.api.verbs:
            return True
        of_collection = "watch" if "watch" in parse_qs(url.query) else "list"
        verb = _WRITE_VERBS.get(self.command, "get" if found[2] else of_collection)
        return verb in self.api.verbs[found[1]]

    def _rejected(self, what: str) -> bool:
        status = self.api.refuse_once.pop(what, None) or self.api.refuse.get(what)
        if not self._is_authorized():
            status = 403
        if status:
            self._respond(status, {"kind": "Status", "message": f"{what} is refused"})
        return status is not None

    def _respond(self, status: int, body: Object) -> None:
        text = json.dumps(body).encode()
        self.send_response(status)
        if status >= 400 and self.api.retry_after:
            self.send_header("Retry-After", self.api.retry_after)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    def _stream(self, items: Iterator[Object]) -> None:
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        with suppress(OSError):
            for item in items:
                line = json.dumps(item).encode() + b"\n"
                # In two pieces: a client must not rely on one line being one chunk.
                for part in (line[:7], line[7:]):
                    self.wfile.write(f"{len(part):x}\r\n".encode() + part + b"\r\n")
            self.wfile.write(b"0\r\n\r\n")
            self.close_connection = True

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base class's name
        """Suppress the access log."""


def _configz_of(path: str) -> str:
    before, _, after = path.partition("/proxy/")
    return before.removeprefix("/api/v1/nodes/") if after == "configz" else ""


def _selects(query: Mapping[str, str], kind: str = "Pod") -> Selects:
    terms = set(filter(None, query.get("labelSelector", "").split(",")))
    labels = dict(term.split("=") for term in terms if "=" in term)
    keys = {term for term in terms if "=" not in term}
    fields = [
        re.split("[.=]", term, maxsplit=2) for term in query.get("fieldSelector", "").split(",") if term
    ]
    return lambda item: (
        item.get("kind", "Pod") == kind
        and labels.items() <= item["metadata"].get("labels", {}).items()
        and keys <= item["metadata"].get("labels", {}).keys()
        and all((item.get(part, {}).get(key) or "") == value for part, key, value in fields)
    )
