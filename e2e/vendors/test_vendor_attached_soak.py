"""Random faults on an attached node. A twin without numaplace gets those of the plugins and the kubelet."""

from __future__ import annotations

import os
import random
import signal
import time
from collections import defaultdict
from contextlib import ExitStack, nullcontext

import pytest
from harness.cpu_weights import throttled
from harness.daemon import Daemon
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.attach_records import further_streams
from numaplace.adapters.kubelet.constants import OWN_FOLDER
from numaplace.daemon.features.relay.attach.crash_loop import RECORD
from vendors.capacity import watched
from vendors.plugins import NVIDIA, SRIOV
from vendors.site import vendor_site
from yaml import safe_load

FAULTS = int(os.environ.get("NUMAPLACE_VENDORS_SOAK", "0"))
SEED = int(os.environ.get("NUMAPLACE_VENDORS_SEED", "7"))
STARVED_MILLICORES = 25
"""About the share of a request of 20m on a saturated core."""
LIMIT_SECONDS = 120
DAEMON_FAULTS = ("upgrade", "exit", "crash", "container_kill", "freeze")
PEER_FAULTS = ("plugin_reload", "plugin_restart", "plugin_outage", "kubelet_restart")


class Soak:
    """Each fault is a method."""

    def __init__(self, site, twin):
        self.site, self.twin, self.sites = site, twin, (site, twin)
        self.daemon, self.chance = site.daemon, random.Random(SEED)

    def wait(self, condition, what):
        until(condition, what, limit_seconds=LIMIT_SECONDS, every_seconds=0.2, detail=self.daemon.tail)

    def prepare(self):
        """Most faults meet an attached daemon. The others meet it at any step of starting or leaving."""
        # The kills must not count as a crash loop.
        (self.site.directory / OWN_FOLDER / RECORD).unlink(missing_ok=True)
        if not self.daemon.alive:
            self.daemon.start()
        self.daemon.wait_ready()
        if self.chance.random() < 0.75:
            wanted = [f'numaplace_vendor_attached{{resource="{name}"}} 1' for name in self.site.full]
            self.wait(lambda: all(map(self.daemon.metrics().__contains__, wanted)), "numaplace to attach")
        else:
            time.sleep(self.chance.uniform(0, 0.3))

    def upgrade(self):
        new = Daemon(self.site.node.folder / unique("daemon"), safe_load(self.daemon.config_file.read_text()))
        new.start()
        try:
            new.wait_ready()
            self.exit()
        finally:
            self.daemon = new

    def _end_daemon(self, number):
        self.daemon.process.signal(number)
        self.wait(lambda: not self.daemon.alive, "the daemon to exit")
        self.daemon.kill()

    def exit(self):
        self._end_daemon(signal.SIGTERM)

    def crash(self):
        self.daemon.crash()

    def container_kill(self):
        self.daemon.kill()
        self.daemon.start()

    def freeze(self):
        self._end_daemon(signal.SIGSTOP)
        self.daemon.start()

    def _until_lists(self, action):
        """Return when each kubelet has got a new list from a plugin."""
        logs = [site.node.kubelet.log for site in self.sites]
        before = {log: log.read_text().count("State pushed") for log in logs}
        action()
        self.wait(lambda: all(log.read_text().count("State pushed") > before[log] for log in logs), "lists")

    def _signal_plugins(self, plugin, number):
        self._until_lists(lambda: [site.keeper.vendors[plugin.name].signal(number) for site in self.sites])

    def plugin_reload(self):
        self._signal_plugins(NVIDIA, signal.SIGHUP)

    def plugin_restart(self):
        number = self.chance.choice((signal.SIGTERM, signal.SIGKILL))
        self._signal_plugins(self.chance.choice((NVIDIA, SRIOV)), number)

    def plugin_outage(self):
        plugin = self.chance.choice((NVIDIA, SRIOV))
        with self.site.keeper.down(plugin.name), self.twin.keeper.down(plugin.name):
            self.wait(lambda: not self.twin.counts().get(plugin.resource, 1), "the twin to lose the devices")
            self.wait_for_the_twins_devices()

    def kubelet_restart(self):
        for site in self.sites:
            site.node.kubelet.kill()
            site.node.kubelet.start()

    def wait_for_the_twins_devices(self):
        self.wait(lambda: self.site.counts() == self.twin.counts(), "the twin's devices")

    def judge(self):
        self.twin.wait_full(limit_seconds=LIMIT_SECONDS)
        self.wait_for_the_twins_devices()
        self.site.node.create(pod := Pod.of(unique("soak"), dict.fromkeys(self.site.full, 1)))
        assert self.site.outcome(pod) is None
        self.site.node.clear()


@pytest.mark.timeout(0)
@pytest.mark.skipif(not FAULTS, reason="NUMAPLACE_VENDORS_SOAK is not set")
def test_each_fault_ends_with_the_twins_devices(tools, scratch, logs, installed, present, tables):
    """Every second fault meets a starved daemon."""
    if not {NVIDIA, SRIOV} <= set(present):
        pytest.skip("nvidia and sriov are not both built")
    outages, streams = defaultdict(list), defaultdict(int)
    with ExitStack() as stack:
        site, twin = sites = [
            stack.enter_context(
                vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False, attached=attached)
            )
            for attached in (True, False)
        ]
        for one in sites:
            one.run(NVIDIA)
            one.run(SRIOV, registry=True)
            one.wait_full()
        soak = Soak(site, twin)
        stack.callback(lambda: soak.daemon.kill())
        for number, name in enumerate(soak.chance.choices((*DAEMON_FAULTS, *PEER_FAULTS), k=FAULTS)):
            soak.prepare()
            print(number, name, flush=True)
            before = set(further_streams(site.directory))
            starving = throttled(soak.daemon.pid, STARVED_MILLICORES) if number % 2 else nullcontext()
            with starving, watched(site.node) as capacity:
                getattr(soak, name)()
                soak.judge()
            dips = filter(None, (capacity.dip(*one) for one in site.full.items()))
            outages[name].append(max((dip.seconds for dip in dips), default=0))
            streams[name] += bool(set(further_streams(site.directory)) - before)
    for name, seconds in outages.items():
        row = {"fault": name, "times": len(seconds), "longest": f"{max(seconds):.2f} s"}
        tables.add("Attached: the time without devices", row | {"handed back": streams[name]})
    assert not any(outages["exit"] + outages["upgrade"])
    assert not streams["upgrade"]
