"""Attached devices under an aligning policy: the marker steers their pods, and no pod needs the daemon."""

from collections import Counter
from pathlib import Path

from cluster.gated import MARKER, NUMA_NODES, VFS_EACH, GatedCluster
from harness.plugin import SmallPlugin

CARD = "example.com/card"
DEVICES = {f"card-{number}": (number % NUMA_NODES,) for number in range(NUMA_NODES * VFS_EACH)}
LIMITS = {"cpu": 1, "memory": "128Mi", CARD: 1}


def test_marked_pods_are_spread_and_others_run_without_the_daemon(gated: GatedCluster) -> None:
    worker = gated.workers[0]
    relay = {"attach": True, "directory": str(gated.plane.folder / "relay/device-plugins")}
    worker.reload(resources=[{"name": CARD, "relay": {}}], relay=relay)
    plugin = SmallPlugin(Path(worker.kubelet.paths["devicePluginDirectory"]), CARD, DEVICES)
    try:
        # With the SR-IOV plugin's name, numaplace attaches on every kubelet.
        plugin.register("example.com_card.sock")
        gated.wait(
            lambda: worker.metric("vendor_attached"), "the daemon to attach", detail=worker.daemon.tail
        )
        gated.wait(
            lambda: "kubelet-just-started" not in str(worker.daemon.page("/steering")), "steering to start"
        )
        gated.burst({f"marked-{number}": {**LIMITS, MARKER: 1} for number in range(12)}, node=worker.name)
        gated.wait_running(12)
        homes = Counter(DEVICES[one] for held in worker.held().values() for one in held.devices[CARD])
        assert sorted(homes.values()) == [3] * NUMA_NODES, worker.metric("turns_total")
        assert worker.metric("decisions_total").total() == 12

        worker.daemon.crash()
        gated.burst({f"plain-{number}": LIMITS for number in range(4)}, node=worker.name)
        gated.wait_running(16)
        assert not worker.rejections()
    finally:
        plugin.stop()
