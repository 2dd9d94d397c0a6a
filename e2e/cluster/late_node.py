"""A worker of the gate's cluster whose daemon depends on the network, which tests can bring up late.

The daemon has no ``kubelet.configFile``, so it reads configz. The kubelet has no serving certificate until
its request is signed. The daemon alone reaches the API server at ``ADDRESS``.
"""

import base64
import contextlib
import shutil
import subprocess
import threading
from collections import Counter
from pathlib import Path

import yaml
from cluster.controlplane import ADDRESS
from cluster.gated import MARKER, NAMESPACE, PODS, POLICY, WorkerOptions
from harness.daemon import Daemon
from harness.kubelet import KubeletOptions
from harness.pods import unique
from life.programs import start_scripted

CPUS_EACH = 64
POOLS = {f"intel.com/pool_{pool}": {f"vf-{pool}-{n}": n % 2 for n in range(64)} for pool in range(4)}
LATE_SECONDS = 10
"""Long enough for a Node to offer a registered marker, and for the pending pods to be admitted."""

_REQUESTS = "/apis/certificates.k8s.io/v1/certificatesigningrequests"


def late_worker(kubelet):
    """Return the arguments of ``GatedCluster.add_worker`` for a ``LateNode``."""
    usual = KubeletOptions(POLICY, static_cpu_manager=True, static_memory_manager=True).configuration()
    options = WorkerOptions(kubelet, usual | {"serverTLSBootstrap": True})
    return {"numa_nodes": 2, "cpus_each": CPUS_EACH, "options": options}


def _openssl(*arguments, text=b""):
    return subprocess.run(["openssl", *arguments], input=text, capture_output=True, check=True).stdout


@contextlib.contextmanager
def _ending_late(end):
    timer = threading.Timer(LATE_SECONDS, end)
    timer.start()
    try:
        yield
    finally:
        timer.join()


class LateNode:
    """Each of its two NUMA nodes has room for all pods. The daemon attaches to the SR-IOV plugin."""

    def __init__(self, cluster, worker):
        self.cluster, self.worker = cluster, worker
        self.directory = Path(worker.kubelet.paths["devicePluginDirectory"])
        self._folder = worker.daemon.config_file.parent
        self._daemon_pod = f"daemon-{worker.name}"
        self._signer = ("-CA", self._folder / "signer.crt", "-CAkey", self._folder / "signer.key")
        key = ("-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", self._signer[3])
        _openssl("req", "-x509", "-subj", "/CN=kubelets", *key, "-out", self._signer[1])
        self.sign_certificate()
        worker.daemon.terminate()
        self._config = yaml.safe_load(worker.daemon.config_file.read_text())
        self._config |= {"resources": [], "relay": {"attach": True}}
        del self._config["kubelet"]["configFile"]
        worker.daemon.configure(self._config)
        worker.daemon.env["KUBECONFIG"] = self._kubeconfig()
        self.start_plugin()
        self.start_daemon()

    def _kubeconfig(self):
        config = yaml.safe_load(Path(self.worker.daemon.env["KUBECONFIG"]).read_text())
        trusted, file = self._folder / "ca.crt", self._folder / "kubeconfig"
        trusted.write_text(self.cluster.plane.authority.read_text() + self._signer[1].read_text())
        config["clusters"][0]["cluster"] = {
            "server": f"https://{ADDRESS}",
            "certificate-authority": str(trusted),
        }
        file.write_text(yaml.safe_dump(config))
        return str(file)

    def sign_certificate(self):
        api, user = self.cluster.api, f"system:node:{self.worker.name}"

        def pending():
            own = (one for one in api.items(_REQUESTS) if one["spec"]["username"] == user)
            return [one for one in own if "certificate" not in one["status"]]

        for request in self.cluster.wait(pending, "the kubelet to request a certificate"):
            name, text = request["metadata"]["name"], base64.b64decode(request["spec"]["request"])
            self.cluster.kubectl("certificate", "approve", name)
            signed = _openssl("x509", "-req", "-copy_extensions", "copy", *self._signer, text=text)
            api.patch(
                f"{_REQUESTS}/{name}/status", {"status": {"certificate": base64.b64encode(signed).decode()}}
            )

    def late_certificate(self):
        """Sign the kubelet's request ``LATE_SECONDS`` into the block."""
        return _ending_late(self.sign_certificate)

    def no_api_server(self):
        """Let no daemon open a connection to the API server during the block."""
        return self.cluster.dropping("--destination", ADDRESS, "--dport", "443", "--syn")

    def late_api_server(self):
        """The same for only the first ``LATE_SECONDS`` of the block."""
        outage = contextlib.ExitStack()
        outage.enter_context(self.no_api_server())
        return _ending_late(outage.close)

    def start_plugin(self):
        self.plugin = start_scripted("sriov", POOLS, directory=self.directory, folder=self._folder)

    def start_daemon(self):
        self.worker.daemon.start()
        self.worker.daemon.wait_ready()

    def reset(self, *, as_new=False):
        """Boot, and wait until the kubelet has rejected the pods, because they lack their devices."""
        self.boot(as_new=as_new)
        self.cluster.wait(lambda: not self.cluster.phases()["Running"], "the kubelet to reject the pods")

    def boot(self, *, as_new=False):
        """End all programs and containers. Return when only the kubelet runs again."""
        for program in (self.worker.kubelet, self.worker.daemon, self.plugin):
            program.kill()
        self.worker.runtime.reset()
        # A real node's resets are days apart, and so make no crash loop.
        (self.directory / "numaplace/attached-crashes").unlink(missing_ok=True)
        if as_new:
            shutil.rmtree(self.directory / "numaplace")
            shutil.rmtree(self._folder.with_name("kubelet") / "pki")
        self.worker.kubelet.start()
        self.cluster.wait(lambda: not self.offers(MARKER), "the kubelet's first status")

    def empty_dir(self, pod, name):
        """Return the directory of a pod's emptyDir volume."""
        pods = self.directory.with_name("pods")
        return pods / pod["metadata"]["uid"] / "volumes/kubernetes.io~empty-dir" / name

    def upgrade(self):
        """Replace the daemon as a DaemonSet with a surge does. Return once the old daemon has exited."""
        old, old_pod = self.worker.daemon, self._daemon_pod
        self._daemon_pod = unique(f"daemon-{self.worker.name}")
        new = Daemon(self._folder / self._daemon_pod, self._config, env=old.env, host="")
        self.cluster.stand_in_for_daemon(new, self._daemon_pod, node=self.worker.name)
        self.worker.daemon = new
        self.start_daemon()
        old.terminate()
        self.cluster.api.delete(f"/api/v1/namespaces/{NAMESPACE}/pods/{old_pod}", grace_seconds=0)

    def offers(self, resource):
        node = self.cluster.api.get(f"/api/v1/nodes/{self.worker.name}")
        return node["status"]["allocatable"].get(resource, "0") != "0"

    def deploy(self, limits, *, replicas):
        selector = {"kubernetes.io/hostname": self.worker.name}
        self.cluster.deploy(unique("app"), limits, replicas=replicas, nodeSelector=selector)

    def pods_by_numa_node(self, replicas):
        """Wait for the pods, count them by their CPUs' NUMA node, and delete the rejected ones."""
        cluster = self.cluster
        cluster.wait(lambda: cluster.phases()["Running"] == replicas, "the pods", detail=cluster.phases)
        homes = Counter(min(held.cpus) // CPUS_EACH for held in self.worker.held().values())
        print(f"{homes[0]} + {homes[1]}; {cluster.phases()}; {self.worker.metric('turn_requests_total')}")
        cluster.api.delete(f"{PODS}?fieldSelector=status.phase=Failed")
        return [homes[0], homes[1]]

    def close(self):
        self.plugin.kill()
        self.worker.daemon.kill()
