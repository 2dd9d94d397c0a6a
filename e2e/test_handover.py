"""One daemon replaces another while pods arrive. NUMAPLACE_E2E_HANDOVERS is the number of handovers."""

import os
import signal
import time
from dataclasses import replace

import pytest
import yaml
from harness.daemon import Daemon
from harness.hardware import SOURCES, VF
from harness.kubelet import KubeletOptions
from harness.personas import SPREAD, persona_site
from harness.pods import Pod, unique
from harness.waiters import until
from personas import NVIDIA

GPU = NVIDIA.resource
HANDOVERS = int(os.environ.get("NUMAPLACE_E2E_HANDOVERS", "1"))
PODS_AT_ONCE = 5


class Stream:
    """Replaces each pod that runs or was rejected. Fewer pods exist than devices, even while they end."""

    def __init__(self, node):
        self._node, self._pending = node, set()
        self.ran, self.rejected = 0, []

    def step(self):
        node = self._node
        running, rejected = node.all_running(), node.all_rejected()
        for name in [name for name in self._pending if running.get(name) or name in rejected]:
            if name in rejected:
                self.rejected.append(rejected[name].message)
            else:
                self.ran += 1
            self._pending.remove(name)
            node.delete(name)
        if len(node.known() | node.held().keys() | self._pending) < PODS_AT_ONCE:
            node.create(pod := Pod.of(unique("stream"), {GPU: 1, VF: 1}))
            self._pending.add(pod.name)

    def until(self, condition, what, **more):
        until(lambda: self.step() or condition(), what, every_seconds=0.05, limit_seconds=60, **more)


@pytest.mark.timeout(120 + 30 * HANDOVERS)
def test_a_handover_rejects_no_pod_and_loses_no_health_event(tools, scratch, logs, report):
    with persona_site(tools, scratch, logs=logs, options=KubeletOptions(), vendors=[NVIDIA]) as site:
        node, plugin = site.node, site.personas[NVIDIA.name]
        config = yaml.safe_load(site.daemon.config_file.read_text())
        config["resources"] = [{"name": VF, **SOURCES[VF]}]
        config["host"]["deviceInfoDirectory"] = str(node.folder / "devinfo")
        site.daemon.configure(config)
        site.daemon.reload()
        node.wait_for_devices(VF, site.hardware.count(VF))
        old, new = site.daemon, Daemon(node.folder / "second", config)
        stream, began = Stream(node), time.monotonic()
        try:
            for _ in range(HANDOVERS):
                new.start()
                stream.until(lambda new=new: new.readiness[0] == 200, "the new daemon", detail=new.tail)
                assert "waiting" in new.readiness[1]
                old.process.signal(signal.SIGTERM)
                stream.until(lambda old=old: not old.alive, "the old daemon's exit", detail=old.tail)
                assert old.process.exit_code == 0, old.tail()
                ran = stream.ran
                stream.until(lambda ran=ran: stream.ran > ran + PODS_AT_ONCE, "more pods", detail=new.tail)
                old, new = new, old
            first, *others = NVIDIA.devices(SPREAD)
            plugin.set_devices([replace(first, healthy=False), *others])
            plugin.signal(signal.SIGHUP)
            node.wait_for_devices(GPU, len(SPREAD) - 1)
        finally:
            old.kill()
            new.kill()
    report.lines.append(
        f"{HANDOVERS} handovers in {time.monotonic() - began:.0f} s: {stream.ran} pods ran, "
        f"{len(stream.rejected)} were rejected"
    )
    if node.kubelet.minor >= 37:
        assert stream.rejected == []
