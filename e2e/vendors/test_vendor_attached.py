"""numaplace in front of each vendor's plugin, which registers with the kubelet as it always does."""

import signal
from contextlib import ExitStack
from functools import partial

import pytest
from harness.flows import run_one_by_one
from harness.personas import PersonaProcess
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import FALLS_BACK_FROM_MINOR
from personas import SQUAT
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


def attached_after(site, plugin, change):
    """Make the change, wait until numaplace has attached again, and check that pods follow the strategy."""
    log = site.daemon.log
    before = log.read_text().count('"registered"')
    result = change()
    until(lambda: log.read_text().count('"registered"') > before, "a registration", detail=site.tails)
    site.wait_attached()
    assert homes(site, plugin, 4) == [0, 1, 0, 1]
    return result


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

        attached_anew = partial(attached_after, site, plugin)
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


@pytest.mark.timeout(300)
def test_nvidias_plugin_keeps_its_gpus_through_reloads_and_an_overlap(
    tools, scratch, logs, installed, present
):
    """After 0.20, each of these gives the plugin's socket another name."""
    if NVIDIA not in present:
        pytest.skip("nvidia is not built")
    with (
        vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False, attached=True) as site,
        ExitStack() as stack,
    ):
        # A resource whose plugin has gone explains one unknown socket, which then is no sign of a plugin.
        other = PersonaProcess(SQUAT, site.directory, site.node.folder)
        stack.callback(other.kill)
        other.start()
        until(lambda: SQUAT.resource in site.node.allocatable(), "the other resource")
        other.kill()

        attached_anew = partial(attached_after, site, NVIDIA)
        old = attached_anew(lambda: site.run(NVIDIA))
        for _ in range(2):
            attached_anew(lambda: old.signal(signal.SIGHUP))
        if (site.directory / "nvidia-gpu.sock").exists():
            return
        new = site.process(NVIDIA, "newer")
        stack.callback(new.kill)
        new.start()
        until(lambda: "Registered device plugin" in new.tail(), "the newer plugin", detail=new.tail)
        assert len(homes(site, NVIDIA, 2)) == 2
        attached_anew(lambda: site.keeper.retire(NVIDIA.name))
        with site.node.kubelet.until_detached():
            site.daemon.terminate()
        assert len(homes(site, NVIDIA, 2)) == 2
        assert site.counts() == site.full
