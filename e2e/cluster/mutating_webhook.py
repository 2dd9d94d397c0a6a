"""Another project's mutating webhook. Like Volcano's, it depends on whether a pod has an affinity."""

import base64
import contextlib
import json
import ssl
import subprocess
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer

from cluster.builds import built
from cluster.fit_chart import admitted
from cluster.gated import GatedCluster
from harness.pods import Pod

PATCH = "example.com/patch"
"""The annotation with the JSON patch that the webhook applies to a pod without an affinity."""
LATE_PATCH = "example.com/late-patch"
"""The same for a pod with an affinity."""
_CONFIGURATIONS = "/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations"


class _Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        pod = request["object"]
        key = LATE_PATCH if "affinity" in pod["spec"] else PATCH
        patch = pod["metadata"].get("annotations", {}).get(key, "[]")
        response = {"uid": request["uid"], "allowed": True, "patchType": "JSONPatch"}
        response["patch"] = base64.b64encode(patch.encode()).decode()
        body = json.dumps({**review, "response": response}).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        """Log no requests."""


@contextlib.contextmanager
def mutating_webhook(
    cluster: GatedCluster, name: str = "other", *, reinvocation: str = "Never"
) -> Iterator[None]:
    """The API server calls configurations in the order of their names."""
    key, certificate = built("scratch") / "other.key", built("scratch") / "other.crt"
    command = [
        "openssl",
        "req",
        "-x509",
        "-newkey",
        "rsa:2048",
        "-nodes",
        "-keyout",
        key,
        "-out",
        certificate,
    ]
    command += ["-subj", "/CN=other", "-addext", "subjectAltName=IP:127.0.0.1"]
    subprocess.run(command, check=True, capture_output=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    with HTTPServer(("127.0.0.1", 0), _Handler) as server, contextlib.ExitStack() as cleanup:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever).start()
        cleanup.callback(server.shutdown)
        webhook = {
            "name": "other.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "reinvocationPolicy": reinvocation,
            "rules": [
                {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
            ],
            "clientConfig": {
                "url": f"https://127.0.0.1:{server.server_port}/",
                "caBundle": base64.b64encode(certificate.read_bytes()).decode(),
            },
        }
        cluster.api.create(_CONFIGURATIONS, {"metadata": {"name": name}, "webhooks": [webhook]})
        cleanup.callback(cluster.wait, lambda: not _acts(cluster), "the webhook to be gone")
        cleanup.callback(cluster.api.delete, f"{_CONFIGURATIONS}/{name}")
        cluster.wait(lambda: _acts(cluster), "the webhook to act")
        yield


def _acts(cluster: GatedCluster) -> bool:
    pod = Pod.of("probe", {}).manifest()
    pod["metadata"]["annotations"] = {PATCH: '[{"op": "add", "path": "/spec/hostname", "value": "changed"}]'}
    return "hostname" in admitted(cluster, pod)
