"""Restarts of kubelet, vendors and numaplace in random order, many of each (NUMAPLACE_VENDORS_SOAK=50)."""

import os
import random
import signal
import statistics
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pytest
from harness.backend import Tools
from harness.flows import run_one_by_one
from harness.kubelet_log import last_start
from harness.kubelet_restarts import assert_as_soon, devices_after_start
from harness.logs import LogKeeper
from harness.pods import Pod, unique
from harness.waiters import until
from vendors.plugins import Installed, VendorPlugin
from vendors.restarts import let_pass
from vendors.site import VendorSite, vendor_site
from vendors.tables import Tables

EACH = int(os.environ.get("NUMAPLACE_VENDORS_SOAK", "0"))
SEED = int(os.environ.get("NUMAPLACE_VENDORS_SEED", "7"))
BACK_SECONDS = 40.0
WAYS = (signal.SIGTERM, signal.SIGKILL)
TOO_SOON = "kubelet, before it had devices"


@pytest.fixture
def site(
    tools: Tools,
    scratch: Path,
    logs: LogKeeper,
    installed: Installed,
    present: tuple[VendorPlugin, ...],
) -> Iterator[VendorSite]:
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=True) as site:
        for plugin in present:
            site.run(plugin)
        site.wait_full()
        yield site


@pytest.fixture
def direct(
    tools: Tools,
    scratch: Path,
    logs: LogKeeper,
    installed: Installed,
    present: tuple[VendorPlugin, ...],
) -> Mapping[str, Sequence[float]]:
    """How soon after its starts a kubelet has devices of each resource without numaplace, in seconds."""
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False) as site:
        for plugin in present:
            site.run(plugin)
        return devices_after_start(site)


@pytest.mark.skipif(not EACH, reason="NUMAPLACE_VENDORS_SOAK says how many restarts of each")
@pytest.mark.timeout(300 + 3 * 30 * EACH)
def test_restarts_in_random_order(
    direct: Mapping[str, Sequence[float]],
    site: VendorSite,
    present: tuple[VendorPlugin, ...],
    tables: Tables,
) -> None:
    """No pod is refused if the kubelet has devices, and it has them as soon as without numaplace."""
    rng = random.Random(SEED)
    events = ["kubelet", "vendor", "numaplace"] * EACH
    rng.shuffle(events)
    kept = Pod.of(unique("kept"), {plugin.resource: 1 for plugin in present})
    run_one_by_one(site.node, [kept])
    held = site.node.held()[kept.name]
    seconds: dict[str, list[float]] = {}
    after_start: dict[str, list[float]] = {}
    refused: Counter[str] = Counter()
    reasons: list[str] = []
    for event in events:
        exits, offset = len(site.keeper.exits), site.node.kubelet.log.stat().st_size
        plugin = rng.choice(present)
        _restart(site, event, plugin, rng)
        back = time.monotonic()
        # At once: the capacity may not be back.
        pod = Pod.of(unique("s"), {plugin.resource: 1})
        site.node.create(pod)
        refusal = site.outcome(pod, limit_seconds=BACK_SECONDS)
        site.node.delete(pod.name)
        site.wait_full(limit_seconds=BACK_SECONDS)
        seconds.setdefault(event, []).append(time.monotonic() - back)
        when = ""
        if event == "kubelet":
            start = last_start(site.node.kubelet.log, offset=offset)
            for resource, moment in start.devices.items():
                after_start.setdefault(resource, []).append(moment)
            when = f", {start.pods[pod.name] * 1000:.1f} ms after its start"
            if not start.had_devices(plugin.resource, pod.name):
                event = TOO_SOON
        if refusal:
            if plugin.exits and "its device plugin has been unavailable" in refusal.message:
                # Intel's is away for some 6 s, up to 5 s after numaplace's restart.
                event = "a plugin that exits with its stream"
            refused[event] += 1
            exited = site.keeper.exits[exits:]
            reasons.append(f"{event}, {plugin.name}{when}, exits {exited}: {refusal.message}")
        let_pass(rng.random() * 2)
    until(lambda: site.node.held().get(kept.name) == held, "the kept pod to hold what it held")
    assert site.node.times_created(kept.name, "main") == 1
    exits_of = Counter((one.vendor, one.code) for one in site.keeper.exits)
    for plugin in present:
        moments = after_start[plugin.resource]
        row = {"vendor": plugin.name}
        row |= {"without numaplace, median": f"{statistics.median(direct[plugin.resource]):.3f} s"}
        row |= {"behind it, median": f"{statistics.median(moments):.3f} s", "latest": f"{max(moments):.3f} s"}
        tables.add("From the kubelet's start to devices", row)
    for event, each in seconds.items():
        row = {"restarted": event, "times": len(each), "pods refused": refused[event]}
        row |= {
            "all back after, median": f"{statistics.median(each):.2f} s",
            "longest": f"{max(each):.2f} s",
        }
        tables.add("Restarts in random order, a pod at once after each", row)
    for (vendor, code), times in sorted(exits_of.items()):
        tables.add("Processes that ended", {"vendor": vendor, "exit code": code, "times": times})
    for reason in reasons:
        tables.add("Refused pods", {"restart, vendor, and why": reason})
    assert refused["kubelet"] == refused["vendor"] == refused["numaplace"] == 0
    assert_as_soon(after_start, direct)


def _restart(site: VendorSite, event: str, plugin: VendorPlugin, rng: random.Random) -> None:
    how = rng.choice(WAYS)
    if event == "kubelet":
        (site.node.kubelet.stop if how == signal.SIGTERM else site.node.kubelet.kill)()
        site.node.kubelet.start()
    elif event == "vendor":
        with site.keeper.down(plugin.name, by=how):
            let_pass(rng.random())
    else:
        assert site.daemon is not None
        if how == signal.SIGTERM:
            site.daemon.terminate()
        else:
            site.daemon.kill()
        let_pass(rng.random())
        site.daemon.start()
        site.daemon.wait_ready()
