"""numaplace in front of each vendor's plugin, which registers with the kubelet as it always does."""

from __future__ import annotations

import signal

import pytest
from harness.flows import run_one_by_one
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from vendors.plugins import AMD, INTEL, NVIDIA, SRIOV
from vendors.site import vendor_site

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
            with kubelet.until_detached():
                leave()
            assert len(homes(site, plugin, 2)) == 2
            assert site.counts() == site.full
            attached_anew(daemon.start)
        attached_anew(lambda: (daemon.kill(), daemon.start()))
        assert len(site.keeper.exits) == exits
        attached_anew(lambda: (kubelet.kill(), kubelet.start()))
