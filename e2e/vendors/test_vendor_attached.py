"""numaplace in front of each vendor's plugin, which registers with the kubelet as it always does."""

from __future__ import annotations

import os
import random
import signal
import time
from collections import defaultdict

import pytest
from harness.flows import run_one_by_one
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR, OWN_FOLDER
from numaplace.daemon.features.relay.attach.crash_loop import RECORD
from vendors.capacity import watched
from vendors.plugins import AMD, INTEL, NVIDIA, SRIOV
from vendors.site import vendor_site

EVENTS = int(os.environ.get("NUMAPLACE_VENDORS_SOAK", "0"))
SEED = int(os.environ.get("NUMAPLACE_VENDORS_SEED", "7"))
WAYS = [(SRIOV, False), (SRIOV, True), (NVIDIA, False), (AMD, False), (INTEL, False)]


def homes(site, plugin, count):
    pods = [Pod.of(unique("attached"), {plugin.resource: 1}) for _ in range(count)]
    run_one_by_one(site.node, pods)
    truth = site.hardware.devices[plugin.resource]
    found = [truth[one] for pod in pods for one in site.held(pod, plugin.resource)]
    site.node.clear()
    return found


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("plugin", "registry"), WAYS, ids=[one.name + "-registry" * registry for one, registry in WAYS]
)
def test_the_strategy_outlasts_restarts_and_the_plugin_outlasts_numaplace(
    tools, scratch, logs, installed, present, plugin, registry
):
    if plugin not in present:
        pytest.skip(f"{plugin.name} is not built")
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False, attached=True) as site:
        daemon, kubelet = site.daemon, site.node.kubelet
        if plugin not in (NVIDIA, SRIOV) and kubelet.minor < FALLS_BACK_FROM_MINOR:
            pytest.skip(f"numaplace does not attach to {plugin.name} on this kubelet")

        def attached_anew(change):
            before = daemon.log.read_text().count('"registered"')
            result = change()
            until(
                lambda: daemon.log.read_text().count('"registered"') > before,
                "a registration",
                detail=site.tails,
            )
            site.wait_attached()
            assert homes(site, plugin, 4) == [0, 1, 0, 1]
            return result

        vendor = attached_anew(lambda: site.run(plugin, registry=registry))
        attached_anew(lambda: vendor.signal(signal.SIGKILL))
        exits = len(site.keeper.exits)
        for leave in (daemon.crash, daemon.terminate):
            leave()
            assert len(homes(site, plugin, 2)) == 2
            assert site.counts() == site.full
            attached_anew(daemon.start)
        attached_anew(lambda: (daemon.kill(), daemon.start()))
        assert len(site.keeper.exits) == exits
        attached_anew(lambda: (kubelet.kill(), kubelet.start()))


@pytest.mark.timeout(0)
@pytest.mark.skipif(not EVENTS, reason="NUMAPLACE_VENDORS_SOAK is not set")
def test_no_order_of_restarts_and_kills_leaves_the_node_without_its_devices(
    tools, scratch, logs, installed, present, tables
):
    """Half of the events wait for numaplace to attach. The others meet it at any step of its start."""
    if not {NVIDIA, SRIOV} <= set(present):
        pytest.skip("nvidia and sriov are not both built")
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False, attached=True) as site:
        daemon, kubelet, chance = site.daemon, site.node.kubelet, random.Random(SEED)
        vendors = [site.run(NVIDIA), site.run(SRIOV, registry=True)]
        site.wait_full()

        def restart_plugin():
            exits = len(site.keeper.exits)
            chance.choice(vendors).signal(chance.choice((signal.SIGTERM, signal.SIGKILL)))
            until(lambda: len(site.keeper.exits) > exits, "the plugin to exit")

        events = {
            "the daemon exits": daemon.terminate,
            "the daemon is killed": daemon.crash,
            "its container is killed and restarted": lambda: (
                daemon.kill(),
                daemon.start(),
                daemon.wait_ready(),
            ),
            "a plugin restarts": restart_plugin,
            "the kubelet restarts": lambda: (kubelet.kill(), kubelet.start()),
        }
        outages = defaultdict(list)
        for name in chance.choices(list(events), k=EVENTS):
            # The kills must not count as a crash loop.
            (kubelet.device_plugins / OWN_FOLDER / RECORD).unlink(missing_ok=True)
            if not daemon.alive:
                daemon.start()
            daemon.wait_ready()
            if chance.random() < 0.5:
                site.wait_attached()
            else:
                time.sleep(chance.uniform(0, 0.3))
            with watched(site.node) as capacity:
                events[name]()
                site.wait_full(limit_seconds=40)
                for plugin in (NVIDIA, SRIOV):
                    assert len(homes(site, plugin, 1)) == 1
            dips = filter(None, (capacity.dip(*one) for one in site.full.items()))
            outages[name].append(max((dip.seconds for dip in dips), default=0))
    for name, seconds in outages.items():
        row = {"event": name, "times": len(seconds), "longest": f"{max(seconds):.2f} s"}
        tables.add("Attached: the time without devices", row)
    assert not any(outages["the daemon exits"])
