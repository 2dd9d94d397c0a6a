"""An API server with only the routes of the kubectl plugin, for tests of how the real kubectl is called.

Unlike the real server, it needs no kubelet to serve ``exec`` and ``logs``, and it records each request.
"""

import asyncio
import json
import re
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from aiohttp import web
from doubles.kubectl import matches

PREFIX = "/k8s/clusters/c-1"
"""The server's URL has a path, as behind Rancher."""
ADMISSION = "admissionregistration.k8s.io"
KINDS = {
    "v1": {"pods": "Pod", "nodes": "Node"},
    f"{ADMISSION}/v1": {
        "mutatingadmissionpolicies": "MutatingAdmissionPolicy",
        "mutatingadmissionpolicybindings": "MutatingAdmissionPolicyBinding",
        "validatingwebhookconfigurations": "ValidatingWebhookConfiguration",
    },
}
_OBJECTS = re.compile(
    r"/apis?/(?P<version>(?:[^/]+/)?v1)(?:/namespaces/(?P<namespace>[^/]+)(?=/))?"
    r"/(?P<plural>\w+)(?:/(?P<name>[^/]+))?(?:/(?P<subresource>\w+))?"
)
_STDOUT, _STATUS, _CLOSE = b"\x01", b"\x03", b"\xff"


class SmallApi:
    def __init__(self, objects):
        self.objects = list(objects)
        self.url = ""
        self.requests = []
        self.deleted = []
        self.may_exec = True
        self.finishes_deletions = asyncio.Event()
        self.finishes_deletions.set()

    async def handle(self, request):
        if not request.path.startswith(f"{PREFIX}/"):
            raise web.HTTPNotFound
        path = request.path.removeprefix(PREFIX)
        if document := _discovery().get(path):
            return web.json_response(document)
        route = _OBJECTS.fullmatch(path)
        if not route:
            raise web.HTTPNotFound
        self.requests.append((request.method, path, request.query_string, await request.read()))
        if route["plural"] == "selfsubjectaccessreviews":
            review = {"apiVersion": route["version"], "kind": "SelfSubjectAccessReview"}
            return web.json_response(review | {"status": {"allowed": self.may_exec}})
        if route["subresource"] == "exec":
            return await _exec(request)
        if route["subresource"] == "log":
            return web.Response(text="a line of the log\n")
        return web.json_response(await self._access_objects(request, route))

    async def _access_objects(self, request, route):
        kind, query = KINDS.get(route["version"], {}).get(route["plural"], ""), request.query
        found = [
            one
            for one in self.objects
            if one["kind"] == kind
            and route["name"] in (None, one["metadata"]["name"])
            and route["namespace"] in (None, one["metadata"].get("namespace"))
            and matches(one, labels=query.get("labelSelector", ""), fields=query.get("fieldSelector", ""))
        ]
        version = {"apiVersion": route["version"]}
        if not route["name"]:
            return version | {"kind": f"{kind}List", "items": [version | one for one in found]}
        if not found:
            raise web.HTTPNotFound
        if request.method == "DELETE" and b"dryRun" not in await request.read():
            self.objects.remove(found[0])
            self.deleted.append(route["name"])
            await self.finishes_deletions.wait()
        return version | found[0]


def _discovery():
    def resources(version):
        listed = [
            {"name": plural, "singularName": kind.lower(), "kind": kind, "namespaced": kind == "Pod"}
            for plural, kind in KINDS[version].items()
        ]
        return {"kind": "APIResourceList", "groupVersion": version, "resources": listed}

    group = {"name": ADMISSION, "versions": [{"groupVersion": f"{ADMISSION}/v1", "version": "v1"}]}
    return {
        "/version": {"major": "1", "minor": "36", "gitVersion": "v1.36.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "groups": [group]},
        "/api/v1": resources("v1"),
        f"/apis/{ADMISSION}/v1": resources(f"{ADMISSION}/v1"),
    }


async def _exec(request):
    """Read the command's input, and print its name. Each message begins with the number of its stream."""
    socket = web.WebSocketResponse(protocols=["v5.channel.k8s.io"])
    await socket.prepare(request)
    if request.query.get("stdin") == "true":
        while not (await socket.receive_bytes()).startswith(_CLOSE):
            pass
    await socket.send_bytes(_STDOUT + f"output of {request.query.getall('command')[1]}\n".encode())
    await socket.send_bytes(_STATUS + json.dumps({"status": "Success"}).encode())
    await socket.close()
    return socket


@asynccontextmanager
async def small_api(objects, directory: Path) -> AsyncIterator[SmallApi]:
    """Serve the objects on the loopback address, with TLS: without it, kubectl runs no credential plugin."""
    request = "req -x509 -newkey ed25519 -nodes -subj /CN=api -keyout key -out certificate"
    await asyncio.to_thread(
        subprocess.run, ["openssl", *request.split()], cwd=directory, check=True, capture_output=True
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(directory / "certificate", directory / "key")
    api = SmallApi(objects)
    runner = web.ServerRunner(web.Server(api.handle))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    api.url = f"https://127.0.0.1:{runner.addresses[0][1]}{PREFIX}"
    try:
        yield api
    finally:
        api.finishes_deletions.set()
        await runner.cleanup()
