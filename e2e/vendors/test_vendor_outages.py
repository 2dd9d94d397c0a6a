"""Vendors that are away, stopped, replaced, there before the kubelet, or come by its plugin watcher."""

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.flows import run_one_by_one
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.waiters import until
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET, OWN_DIRECTORY
from numaplace.daemon.features.relay.times import RelayTimes
from vendors.plugins import ALL, INTEL, NVIDIA, SRIOV, Installed, VendorPlugin
from vendors.process import DEVICE_PLUGINS
from vendors.restarts import let_pass, restart
from vendors.site import VendorSite, vendor_site
from vendors.tables import Tables

STOPPED_SECONDS = 8.0
TOGETHER_SECONDS = 3.0


@pytest.fixture(params=["direct", "relayed"])
def site(
    request: pytest.FixtureRequest, tools: Tools, scratch: Path, logs: LogKeeper, installed: Installed
) -> Iterator[VendorSite]:
    relayed = request.param == "relayed"
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=relayed) as site:
        yield site


def need(present: tuple[VendorPlugin, ...], *plugins: VendorPlugin) -> None:
    for plugin in plugins:
        if plugin not in present:
            pytest.skip(f"{plugin.name} is not built")


def way(site: VendorSite) -> str:
    return "direct" if site.daemon is None else "relayed"


def test_a_pod_waits_for_a_vendor_that_is_away(
    site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables
) -> None:
    need(present, NVIDIA)
    site.run(NVIDIA)
    for seconds in (0.5, 4.0):
        with restart(site) as seen:
            with site.keeper.down(NVIDIA.name):
                seen.create_pods("meanwhile", [NVIDIA])
                let_pass(seconds)
            seen.is_ready()
            seen.settle(quiet_seconds=1.0)
            row = {
                "way": way(site),
                "away": f"{seconds:g} s",
                "pod created meanwhile": seen.pods_text("meanwhile"),
            }
            tables.add("NVIDIA's plugin away", row | {"time without all devices": seen.dip_text(NVIDIA)})
        if site.daemon is not None:
            assert bool(seen.refused["meanwhile"]) is (seconds > RelayTimes().admission_wait)


def test_a_stopped_process(site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables) -> None:
    need(present, NVIDIA)
    vendor = site.run(NVIDIA)
    site.wait_full()
    gpu, plain = Pod.of(unique("gpu"), {NVIDIA.resource: 1}), Pod.of(unique("plain"), {"cpu": 1})
    vendor.signal(signal.SIGSTOP)
    stopped = time.monotonic()
    site.node.create(gpu)
    # The kubelet admits one pod after the other: this one comes behind.
    let_pass(1.0)
    site.node.create(plain)
    created = time.monotonic()
    try:
        until(
            lambda: site.node.running(plain.name) or time.monotonic() > stopped + STOPPED_SECONDS,
            "the plain pod, or the vendor's return",
        )
        plain_seconds = time.monotonic() - created
        until(lambda: time.monotonic() > stopped + STOPPED_SECONDS, "the vendor's return")
    finally:
        vendor.signal(signal.SIGCONT)
    # Without numaplace it runs as well.
    assert site.outcome(gpu) is None
    tables.add(
        f"NVIDIA's plugin stopped (SIGSTOP) for {STOPPED_SECONDS:g} s",
        {
            "way": way(site),
            "pod with a GPU": "ran",
            "plain pod ran after": f"{plain_seconds:.2f} s",
        },
    )
    assert site.outcome(plain) is None


@pytest.mark.parametrize("plugin", ALL, ids=lambda plugin: plugin.name)
def test_a_newer_process_takes_over(
    site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables, plugin: VendorPlugin
) -> None:
    need(present, plugin)
    site.run(plugin)
    site.wait_full()
    name = f"{plugin.name}-newer"
    site.keeper.run(site.process(plugin, name), name)
    let_pass(TOGETHER_SECONDS)
    began = time.monotonic()
    site.keeper.retire(plugin.name)
    ended = time.monotonic()
    let_pass(1.0)
    counted = site.counts()[plugin.resource]
    pods = [Pod.of(unique("after"), {plugin.resource: 1}) for _ in range(2)]
    refusals = []
    for pod in pods:
        site.node.create(pod)
        refusals.append(site.outcome(pod))
    refused = [one for one in refusals if one is not None]
    row = {
        "vendor": plugin.name,
        "way": way(site),
        "older took to end": f"{ended - began:.2f} s",
        "devices 1 s after": f"{counted} of {plugin.devices}",
        "pods refused": f"{len(refused)} of {len(pods)}",
        "exits": site.keeper.exits_text(),
        "reason": refused[0].message[:90] if refused else "",
    }
    tables.add("Two processes of a vendor side by side, then the older one is ended (SIGTERM)", row)
    if site.daemon is not None:
        assert refused == []
        site.wait_full()


def test_vendors_that_start_while_the_kubelet_is_down(
    site: VendorSite, present: tuple[VendorPlugin, ...], tables: Tables
) -> None:
    if site.daemon is None:
        pytest.skip("the vendors would wait or end")
    site.node.kubelet.stop()
    for plugin in present:
        site.run(plugin)
    let_pass(3.0)
    assert site.keeper.exits == []
    site.node.kubelet.start()
    started = time.monotonic()
    site.wait_full(limit_seconds=5)
    row = {"vendors": len(present), "all devices after": f"{time.monotonic() - started:.2f} s"}
    tables.add("Vendors that start before the kubelet", row)


def test_the_plugin_watcher(site: VendorSite, present: tuple[VendorPlugin, ...]) -> None:
    need(present, SRIOV)
    until(site.registry.is_dir, "the plugin watcher's folder")
    site.run(SRIOV, registry=True)
    site.wait_full()
    run_one_by_one(site.node, [Pod.of(unique("watcher"), {SRIOV.resource: 2})])
    # It registers there, not at kubelet.sock: in that folder is its socket.
    assert any(path.is_socket() for path in site.registry.iterdir())


def test_another_socket_to_register_at(site: VendorSite, present: tuple[VendorPlugin, ...]) -> None:
    """Under NVIDIA's operator the plugin sees the kubelet's own folder; its environment can be set."""
    need(present, NVIDIA)
    if site.daemon is None:
        pytest.skip("there is one socket only")
    ours = f"{DEVICE_PLUGINS}/{OWN_DIRECTORY}/{KUBELET_SOCKET}"
    folder = site.node.kubelet.device_plugins
    until((folder / OWN_DIRECTORY / KUBELET_SOCKET).is_socket, "numaplace's socket in the kubelet's folder")
    site.run(NVIDIA, env={"KUBELET_SOCKET": ours}, directory=folder)
    site.wait_full()
    (relayed,) = site.daemon.page("/relay")["resources"]
    assert relayed["state"] == "serving"
    assert Path(relayed["endpoint"]).match(NVIDIA.socket)
    run_one_by_one(site.node, [Pod.of(unique("gpu"), {NVIDIA.resource: 2})])
    # The kubelet removes the plugin's own socket at its start.
    site.node.kubelet.stop()
    site.node.kubelet.start()
    site.wait_full()
    run_one_by_one(site.node, [Pod.of(unique("gpu"), {NVIDIA.resource: 1})])
    site.daemon.terminate()
    site.daemon.start()
    site.daemon.wait_ready()
    run_one_by_one(site.node, [Pod.of(unique("gpu"), {NVIDIA.resource: 1})])
    assert site.keeper.exits == []


def test_intel_s_second_resource(site: VendorSite, present: tuple[VendorPlugin, ...]) -> None:
    need(present, INTEL)
    site.run(INTEL, arguments=("-enable-monitoring",))
    site.wait_full()
    site.node.wait_for_devices("gpu.intel.com/monitoring", 1)
    run_one_by_one(site.node, [Pod.of(unique("both"), {INTEL.resource: 1, "gpu.intel.com/monitoring": 1})])
