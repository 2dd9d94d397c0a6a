"""Behind the relay, pods get devices as good as the vendor's own plugin chooses in the same state."""

import random
from collections import Counter
from dataclasses import replace
from itertools import combinations

import pytest
from harness.flows import run_one_by_one
from harness.pods import Pod, unique
from harness.waiters import until
from vendors.gpus import BRIDGES, card_of, start
from vendors.host import nvidia_gpus, set_amd_links
from vendors.plugins import AMD
from vendors.site import vendor_site

STRATEGIES = ("none", "most-allocated", "least-allocated")
STEPS = 16


@pytest.fixture
def site(request, tools, scratch, logs, installed):
    relayed = request.param != "direct"
    strategy = request.param if relayed else "none"
    with vendor_site(
        tools, scratch, installed=installed, logs=logs, relayed=relayed, strategy=strategy
    ) as made:
        yield made


def run_pod(site, plugin, size):
    pod = Pod.of(unique("choice"), {plugin.resource: size})
    run_one_by_one(site.node, [pod])
    return pod.name, site.held(pod, plugin.resource)


def quality(site, devices, ids, in_use):
    """Return figures of which more is better: links for whole GPUs, cards and their load for shares."""
    if devices not in BRIDGES:
        busy = Counter(map(card_of, in_use))
        return len(set(map(card_of, ids))), -max(busy[card_of(share)] for share in ids)
    index = list(nvidia_gpus(site.installed)).index
    pairs = list(combinations(sorted(map(index, ids)), 2))
    return sum(pair in BRIDGES[devices] for pair in pairs), sum(a // 4 == b // 4 for a, b in pairs)


@pytest.mark.parametrize("devices", [*BRIDGES, "time-slices", "intel-shares"])
@pytest.mark.parametrize("site", STRATEGIES, indirect=True)
def test_no_pod_gets_worse_devices_than_from_the_plugin_alone(site, devices, tables):
    plugin = start(site, devices)
    rng = random.Random(f"{devices} {site.daemon.strategy}")
    everything, running, results = site.node.allocatable()[plugin.resource], {}, []
    for _ in range(STEPS):
        size = rng.choice((1, 2, 2, 3, 4))
        while running and (sum(map(len, running.values())) + size >= len(everything) or rng.random() < 0.2):
            del running[rng.choice(sorted(running))]
        site.node.clear(but=running)
        in_use = frozenset().union(*running.values())
        free = sorted(everything - in_use)
        alone = quality(
            site, devices, site.preferred_directly(plugin, rng.sample(free, len(free)), size), in_use
        )
        name, ids = run_pod(site, plugin, size)
        running[name] = ids
        results.append((quality(site, devices, ids, in_use), alone))
    worse = [pair for pair in results if any(ours < theirs for ours, theirs in zip(*pair, strict=True))]
    row = {"devices": devices, "strategy": site.daemon.strategy, "pods": STEPS, "worse": len(worse)}
    tables.add("Pods that get worse devices than the plugin alone would choose", row)
    assert worse == []
    if BRIDGES.get(devices):
        assert any(alone[0] for _, alone in results), "the plugin does not see the bridges"


@pytest.mark.parametrize("site", ["direct", *STRATEGIES], indirect=True)
def test_eight_pods_with_a_time_slice_use_eight_gpus(site):
    plugin = start(site, "time-slices")
    assert len({card_of(share) for _ in range(8) for share in run_pod(site, plugin, 1)[1]}) == 8


@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("site", STRATEGIES[1:], indirect=True)
def test_whole_gpus_follow_the_strategy(site, size):
    plugin = start(site, "bridges")
    node_of = site.hardware.devices[plugin.resource]
    landed = [{node_of[gpu] for gpu in run_pod(site, plugin, size)[1]} for _ in range(8 // size)]
    packed = [{0}] * (4 // size) + [{1}] * (4 // size)
    assert landed == (packed if site.daemon.strategy == "most-allocated" else [{0}, {1}] * (4 // size))


@pytest.mark.parametrize("devices", [name for name, pairs in BRIDGES.items() if pairs])
@pytest.mark.parametrize("site", ["most-allocated"], indirect=True)
def test_single_gpus_fill_one_bridge_after_the_other(site, devices):
    plugin = start(site, devices)
    until(lambda: "linked GPUs" in site.daemon.log.read_text(), "the bridges", detail=site.daemon.tail)
    index = list(nvidia_gpus(site.installed)).index
    for _ in range(3):
        assert tuple(sorted(index(*run_pod(site, plugin, 1)[1]) for _ in range(2))) in BRIDGES[devices]


@pytest.fixture
def eight_amd_gpus(monkeypatch, installed):
    if AMD.missing(installed):
        pytest.skip("amd is not in NUMAPLACE_VENDORS")
    monkeypatch.setattr("vendors.host.GPUS_PER_NODE", 4)
    return replace(AMD, devices=8)


@pytest.mark.parametrize(
    ("hives", "expected"),
    [
        pytest.param((), [[0, 1], [4, 5]], id="one-hive"),
        pytest.param(((0, 2), (1, 3), (4, 6), (5, 7)), [[0, 2], [4, 6]], id="pairs"),
        pytest.param(((0, 4), (1, 5), (2, 6), (3, 7)), [[0, 4], [1, 5]], id="across-numa"),
        pytest.param(((0, 1),), [[0, 1], [2, 3]], id="partly-unknown"),
    ],
)
@pytest.mark.parametrize("site", ["least-allocated"], indirect=True)
def test_amds_gpus_follow_the_strategy_unless_that_costs_a_link(eight_amd_gpus, site, hives, expected):
    if hives:
        set_amd_links(site.hardware.root, xgmi=hives)
    site.run(eight_amd_gpus)
    site.wait_full()
    index = list(site.hardware.devices[AMD.resource]).index
    assert [sorted(map(index, run_pod(site, AMD, 2)[1])) for _ in expected] == expected
