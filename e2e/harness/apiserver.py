"""The fake API server for the simulated node's daemon, into which tests copy the kubelet's pods."""

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import yaml
from doubles.apiserver import FakeApiServer
from numaplace.gate.certificates import self_signed

from harness.kubelet import NODE_NAME, Kubelet
from harness.pods import Pod

_SERVER_NAME = "kubernetes"


def api_object(pod: Pod) -> dict[str, Any]:
    """Return a static pod as an API server has it before its binding, under the kubelet's name for it."""
    manifest, name = pod.manifest(), f"{pod.name}-{NODE_NAME}"
    metadata = {**manifest["metadata"], "name": name, "uid": f"uid-{name}"}
    return {**manifest, "metadata": metadata, "status": {"phase": "Pending"}}


@dataclass(frozen=True, slots=True)
class Cluster:
    """The server, and the environment in which a daemon finds it."""

    api: FakeApiServer
    env: Mapping[str, str]

    @property
    def config(self) -> dict[str, object]:
        """The daemon's settings for it."""
        return {"cluster": {"enabled": True}}

    def announce(self, pod: Pod) -> None:
        """Create a pod of this node before its kubelet has it, as happens with a scheduled pod."""
        item = api_object(pod)
        self.api.put({**item, "spec": {**item["spec"], "nodeName": NODE_NAME}})

    def serve_configz(self, kubelet: Kubelet) -> None:
        """Serve the kubelet's configuration. Without it, a daemon repeats its request."""
        self.api.kubelets[NODE_NAME] = kubelet.configz()

    def mirror(self, kubelet: Kubelet) -> None:
        """Copy the kubelet's current pods to the API server, as a connected kubelet does by mirror pods."""
        items = kubelet.pod_objects()
        for item in items:
            self.api.put({**item, "spec": {**item["spec"], "nodeName": NODE_NAME}})
        present = {(item["metadata"]["namespace"], item["metadata"]["name"]) for item in items}
        for key in self.api.pods.keys() - present:
            self.api.delete(*key)


@contextlib.contextmanager
def fake_cluster(folder: Path) -> Iterator[Cluster]:
    """Serve while the context is open, and write a kubeconfig into ``folder``.

    As in a real cluster, the server has its own CA. Without one, the daemon would load all of the system's
    CAs each minute, which takes a starved daemon longer than its timeout.
    """
    server, pair = FakeApiServer(), self_signed(_SERVER_NAME, datetime.now(UTC))
    with server.serving(tls=pair.context) as url:
        file, authority = folder / "kubeconfig", folder / "authority.crt"
        authority.write_bytes(pair.pem)
        cluster = {"server": url, "certificate-authority": str(authority), "tls-server-name": _SERVER_NAME}
        document = {
            "current-context": "c",
            "clusters": [{"name": "k", "cluster": cluster}],
            "contexts": [{"name": "c", "context": {"cluster": "k", "user": "u"}}],
            "users": [{"name": "u", "user": {"token": "t"}}],
        }
        file.write_text(yaml.safe_dump(document))
        yield Cluster(server, {"KUBECONFIG": str(file), "NODE_NAME": NODE_NAME})
