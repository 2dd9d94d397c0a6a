"""Kubelet, vendors and numaplace are restarted: how long devices are away, and what pods see."""

import signal
from collections.abc import Iterator
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.flows import run_one_by_one
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.waiters import until
from vendors.plugins import ALL, Installed, VendorPlugin
from vendors.restarts import Restart, let_pass, restart
from vendors.site import VendorSite, vendor_site
from vendors.tables import Tables

AWAY = "pods while away"
AFTER = "pods after"
OUTAGE_SECONDS = 0.5
RESTART_QUIET_SECONDS = 8.0
"""Longer than any vendor takes to see that kubelet.sock is another one, and to end then."""
VENDOR_QUIET_SECONDS = 2.0


@pytest.fixture(scope="module", params=["direct", "relayed"])
def site(
    request: pytest.FixtureRequest,
    tools: Tools,
    scratch: Path,
    logs: LogKeeper,
    installed: Installed,
    present: tuple[VendorPlugin, ...],
) -> Iterator[VendorSite]:
    relayed = request.param == "relayed"
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=relayed) as site:
        for plugin in present:
            site.run(plugin)
        site.wait_full()
        yield site


@pytest.fixture(autouse=True)
def kept(site: VendorSite) -> Iterator[Pod]:
    """A pod with a device of each vendor, which no restart may touch."""
    pod = Pod.of(unique("kept"), {plugin.resource: 1 for plugin in site.plugins.values()})
    run_one_by_one(site.node, [pod])
    held = site.node.held()[pod.name]
    yield pod
    # A kubelet that has just started reads its pods one after the other.
    until(lambda: site.node.held().get(pod.name) == held, "the pod to hold what it held")
    assert site.node.running(pod.name) == {"main"}
    assert site.node.times_created(pod.name, "main") == 1
    site.node.clear()


def report(tables: Tables, site: VendorSite, seen: Restart, what: str) -> None:
    row = {"restarted": what, "way": way(site), "ready after": f"{seen.ready - seen.started:.2f} s"}
    dips = {plugin.name: seen.dip_text(plugin) for plugin in site.plugins.values()}
    pods = {moment: seen.pods_text(moment) for moment in (AWAY, AFTER)}
    tables.add(
        "Time without all devices", row | dips | pods | {"exits": site.keeper.exits_text(seen.started)}
    )


def way(site: VendorSite) -> str:
    return "direct" if site.daemon is None else "relayed"


@pytest.mark.timeout(240)
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=lambda how: how.name)
def test_the_kubelet(site: VendorSite, tables: Tables, how: signal.Signals) -> None:
    with restart(site) as seen:
        (site.node.kubelet.stop if how == signal.SIGTERM else site.node.kubelet.kill)()
        site.node.kubelet.start()
        seen.is_ready()
        seen.create_pods(AFTER, site.plugins.values())
        seen.settle(quiet_seconds=RESTART_QUIET_SECONDS)
        report(tables, site, seen, f"kubelet, {how.name}")
    if site.daemon is not None:
        assert seen.exits() == []
        # The pods created right after the start race with the first device list, so only the table has them.
        later = Pod.of(unique("later"), {plugin.resource: 1 for plugin in site.plugins.values()})
        site.node.create(later)
        assert site.outcome(later) is None


@pytest.mark.timeout(240)
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=lambda how: how.name)
def test_numaplace(site: VendorSite, tables: Tables, how: signal.Signals) -> None:
    daemon = site.daemon
    if daemon is None:
        pytest.skip("there is none")
    with restart(site) as seen:
        if how == signal.SIGTERM:
            daemon.terminate()
        else:
            daemon.kill()
        daemon.start()
        seen.create_pods(AWAY, site.plugins.values())
        daemon.wait_ready()
        seen.is_ready()
        seen.create_pods(AFTER, site.plugins.values())
        seen.settle(quiet_seconds=RESTART_QUIET_SECONDS)
        report(tables, site, seen, f"numaplace, {how.name}")
    assert {one.vendor for one in seen.exits()} <= {one.name for one in site.plugins.values() if one.exits}


@pytest.mark.timeout(240)
@pytest.mark.parametrize("how", [signal.SIGTERM, signal.SIGKILL], ids=lambda how: how.name)
@pytest.mark.parametrize("plugin", ALL, ids=lambda plugin: plugin.name)
def test_a_vendor(site: VendorSite, tables: Tables, plugin: VendorPlugin, how: signal.Signals) -> None:
    if plugin.name not in site.plugins:
        pytest.skip(f"{plugin.name} is not built")
    with restart(site) as seen:
        with site.keeper.down(plugin.name, by=how):
            seen.create_pods(AWAY, [plugin])
            let_pass(OUTAGE_SECONDS)
        seen.is_ready()
        seen.settle(quiet_seconds=VENDOR_QUIET_SECONDS)
        report(tables, site, seen, f"{plugin.name}, {how.name}")
    others = [one for one in site.plugins.values() if one != plugin]
    assert [one.name for one in others if seen.dip(one)] == []
    if site.daemon is not None:
        assert seen.dip(plugin) is None
        assert seen.refused[AWAY] == []
