"""Times single pods to admission and to Running: with the gate, with both relays, and without numaplace.

Each has its own node, and the nodes take turns. ``python -m bench`` applies the limit. A further node has no
daemon, so the gate allows its bindings at once: that is the cost of any webhook.
"""

import contextlib
import time
from collections.abc import Iterator
from itertools import islice, permutations
from pathlib import Path
from random import Random
from statistics import mean, median

import pytest
import yaml
from cluster.gated import NAMESPACE, NUMA_NODES, PODS, VFS_EACH, GatedCluster, Worker, setting
from harness.hardware import VF
from harness.pages import samples_of
from harness.plugin import SmallPlugin
from harness.pods import Pod, unique
from harness.waiters import until

FILLS, PODS_EACH = int(setting("ADMISSIONS", "2")), 24
PAUSE_SECONDS = 0.1
"""After a start, the kubelet and the daemon still have work. That would compete with the next pod."""
RELIST_SECONDS = 1.0
"""Before 1.36, a pod becomes Running only at the kubelet's next relist of containers, which has this period.

After a fixed pause, a pod would arrive in step with the previous node's timer, and the result would show the
offsets between the kubelets' timers. So each pause is longer by a random part of the period.
"""
EXEMPT_PODS = "/api/v1/namespaces/kube-system/pods"
"""The chart's webhook is not called for this namespace."""
DEVICES = {f"vf-{number}": (number % NUMA_NODES,) for number in range(NUMA_NODES * VFS_EACH)}


def _plugins_directory(worker: Worker) -> Path:
    return Path(worker.kubelet.paths["devicePluginDirectory"])


@contextlib.contextmanager
def _vendor_plugin(
    cluster: GatedCluster, worker: Worker, *, relay: Path | None, attach: bool = False
) -> Iterator[None]:
    """Replace the node's daemon by a device plugin: alone, or with a relay in the directory ``relay``."""
    cluster.api.delete(f"/api/v1/namespaces/{NAMESPACE}/pods/daemon-{worker.name}", grace_seconds=0)
    daemon = worker.daemon
    daemon.terminate()
    cluster.wait(lambda: not _vfs(cluster, worker), "the daemon's devices to be gone")
    if relay:
        relay.mkdir(parents=True)
        config = yaml.safe_load(daemon.config_file.read_text())
        del config["gate"]
        config["resources"] = [{"name": VF, "relay": {}}]
        config["relay"] = {"directory": str(relay), "attach": attach}
        config["steering"] = {"mode": "off"}
        daemon.configure(config)
        daemon.start()
        cluster.wait((relay / "kubelet.sock").exists, "the relay's socket", detail=daemon.tail)
    plugin = SmallPlugin(relay if relay and not attach else _plugins_directory(worker), VF, DEVICES)
    try:
        # With the SR-IOV plugin's name, numaplace attaches on every kubelet.
        plugin.register(f"{VF.replace('/', '_')}.sock")
        cluster.wait(lambda: _vfs(cluster, worker) == len(DEVICES), "the devices", detail=daemon.tail)
        if attach:
            cluster.wait(lambda: worker.metric("vendor_attached"), "the daemon to attach", detail=daemon.tail)
        yield
    finally:
        plugin.stop()


def _vfs(cluster: GatedCluster, worker: Worker) -> int:
    return int(cluster.api.get(f"/api/v1/nodes/{worker.name}")["status"]["allocatable"].get(VF, 0))


def _start_ms(cluster: GatedCluster, worker: Worker, pods: str) -> tuple[float, float]:
    """Return the times until the three managers' checkpoints have a new pod, and until it is Running."""
    directory = _plugins_directory(worker)
    checkpoints = [directory.with_name(f"{manager}_manager_state") for manager in ("memory", "cpu")]
    checkpoints.append(directory / "kubelet_internal_checkpoint")
    pod = Pod.of(unique("timed"), {"cpu": 1, "memory": "128Mi", VF: 1}).manifest()
    del pod["metadata"]["namespace"]
    pod["spec"]["nodeSelector"] = {"kubernetes.io/hostname": worker.name}
    pod["spec"]["automountServiceAccountToken"] = True
    began = time.monotonic()
    uid = cluster.api.create(pods, pod)["metadata"]["uid"]
    until(lambda: all(uid in one.read_text() for one in checkpoints), "the admission", every_seconds=0.001)
    admitted = time.monotonic()
    with contextlib.closing(
        cluster.api.watch(f"{pods}?fieldSelector=metadata.name={pod['metadata']['name']}")
    ) as events:
        next(one for _, one in events if one["status"]["phase"] == "Running")
    return 1000 * (admitted - began), 1000 * (time.monotonic() - began)


def _resident_mib(worker: Worker) -> float:
    ((_, size_bytes),) = samples_of(worker.daemon.metrics(), "process_resident_memory_bytes")
    return size_bytes / 2**20


@pytest.mark.timeout(300 + 450 * FILLS)
def test_timing(gated: GatedCluster, tmp_path: Path) -> None:
    while len(gated.workers) < 5:
        gated.add_worker()
    gate, relay, attached, webhook, alone = gated.workers[:5]
    paths = {gate: PODS, relay: EXEMPT_PODS, attached: EXEMPT_PODS, webhook: PODS, alone: EXEMPT_PODS}
    times: dict[Worker, list[tuple[float, float]]] = {worker: [] for worker in paths}
    chance = Random(setting("SEED", "1"))
    with (
        _vendor_plugin(gated, relay, relay=tmp_path / "device-plugins"),
        _vendor_plugin(gated, attached, relay=tmp_path / "a/device-plugins", attach=True),
        _vendor_plugin(gated, webhook, relay=None),
        _vendor_plugin(gated, alone, relay=None),
    ):
        # The old replicas would wait for the removed daemons to restart.
        gated.start_gate()
        bindings = gated.metric("bindings_total")
        for _ in range(FILLS):
            for order in islice(permutations(times), 0, 5 * PODS_EACH, 5):
                for worker in order:
                    time.sleep(PAUSE_SECONDS + chance.uniform(0, RELIST_SECONDS))
                    times[worker].append(_start_ms(gated, worker, paths[worker]))
            gated.api.delete(EXEMPT_PODS, grace_seconds=0)
            gated.clear()
        assert attached.metric("decisions_total").total() >= relay.metric("decisions_total").total() > 0
        resident = [_resident_mib(worker) for worker in (attached, relay)]
    bindings = gated.metric("bindings_total") - bindings
    print(f"\nbindings {dict(bindings)}, turns {dict(gate.metric('turn_requests_total'))}")
    assert bindings.pop("no_daemon") == len(times[webhook])
    assert bindings.total() == len(times[gate]), "the gate must see the pods of its node, and no others"
    assert gate.metric("turn_requests_total"), "the gate did not ask the daemon"
    for name, worker in (("relay", relay), ("attached", attached), ("gate", gate), ("webhook", webhook)):
        for at, until_then in enumerate(("admission", "running")):
            ours, theirs = (median(pair[at] for pair in times[one]) for one in (worker, alone))
            print(f"figure {until_then}_{name}: {ours:.1f} ms (alone {theirs:.1f})")
        # The wait for a relist is spread evenly over a second, so its mean varies less than its median.
        ours, theirs = (mean(running for _, running in times[one]) for one in (worker, alone))
        print(f"figure mean_running_{name}: {ours:.1f} ms (alone {theirs:.1f})")
    ours, theirs = (median(pair[0] for pair in times[one]) for one in (attached, relay))
    print(f"figure attached: {ours:.1f} ms (alone {theirs:.1f})")
    print("figure attached_memory: {:.1f} MiB (alone {:.1f})".format(*resident))
