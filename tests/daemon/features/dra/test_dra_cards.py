"""The entries of ResourceSlices as devices: NUMA node, resource name, and one device per card."""

import asyncio
import json
import tracemalloc
from unittest.mock import Mock

import pytest
from daemon_site import usual_host
from dra_objects import DRIVER, NUMA, PCI, device_class, entry, resource_slice
from numaplace.adapters.apiserver.budget import SHARE_BYTES, Share
from numaplace.adapters.apiserver.objects import Change
from numaplace.daemon.features.dra.cards import cards_of
from numaplace.daemon.features.dra.claims import ClaimTracker
from numaplace.daemon.features.dra.first_fit import first_fit_orders
from numaplace.daemon.features.dra.objects import (
    DEVICE_CLASS,
    SLICE,
    ObjectStore,
    current_devices,
)
from numaplace.util.slices import at_once
from numaplace.util.threads import MAX_LEFT_BEHIND

ON_0, ON_1 = "0000:50:00.0", "0000:60:00.0"


def read(kind, *objects):
    return kind.read_page(json.dumps({"metadata": {}, "items": objects}).encode()).items


@pytest.fixture(scope="module")
def cards(tmp_path_factory):
    roots = usual_host()[0].linked_at(tmp_path_factory.mktemp("dra") / "host").roots

    def of(*slices, classes=()):
        entries = current_devices(read(SLICE, *slices))
        served = [found for found in read(DEVICE_CLASS, *classes) if found.resource]
        return {
            key[1:]: card for key, card in cards_of(entries, served, numa_nodes=(0, 1), roots=roots).items()
        }

    return of


@pytest.mark.parametrize(
    ("attributes", "nodes"),
    [
        ({PCI: ON_1}, (1,)),
        ({PCI: f"0000{ON_1}"}, (1,)),
        ({PCI: ON_1, NUMA: 0}, (1,)),
        ({PCI: "0000:ff:00.0", NUMA: 1}, (1,)),
        ({"pciAddr": ON_1}, (1,)),
        ({"pcieBusID": f"0000{ON_1}"}, (1,)),
        ({"parentPciAddr": ON_1}, (1,)),
        ({"dra.net/pciAddress": ON_1}, (1,)),
        ({NUMA: [1, 0]}, (1,)),
        ({NUMA: 0}, (0,)),
        ({"numa": 1}, (1,)),
        ({f"{DRIVER}/numaNode": 1}, (1,)),
        ({"dra.net/numaNode": -1}, ()),
        ({NUMA: 7}, ()),
        ({NUMA: True}, ()),
        ({PCI: f"../devices/{ON_1}"}, ()),
        ({}, ()),
    ],
)
def test_numa_node(cards, attributes, nodes):
    assert cards(resource_slice([entry("a", attributes)]))["pool", "a"].device.nodes == nodes


def test_partitions_are_their_card(cards):
    counters = {"consumesCounters": [{"counterSet": "gpu-0-counters"}]}
    entries = [
        entry("gpu-0-mig-1g", {}, **counters),
        entry("gpu-0", {PCI: ON_1}, **counters),
        entry("gpu-0-vfio", {PCI: ON_1}),
        entry("gpu-1", {PCI: ON_0}, taints=[{"effect": "NoSchedule"}]),
    ]
    found = [card.device for card in cards(resource_slice(entries)).values()]
    assert [(one.id, one.nodes, one.healthy) for one in found] == [
        *[("gpu-0", (1,), True)] * 3,
        ("gpu-1", (0,), False),
    ]


@pytest.mark.parametrize(("driver", "names"), [(DRIVER, ["gpu-0"]), ("example.com", ["gpu-0", "gpu-admin"])])
def test_the_entry_of_nvidias_driver_for_monitoring_is_no_gpu(cards, driver, names):
    found = cards(resource_slice([entry("gpu-0", {PCI: ON_0}), entry("gpu-admin", {})], driver=driver))
    assert sorted(name for _, name in found) == names


def test_only_a_pools_newest_generation_counts_and_pools_may_repeat_names(cards):
    found = cards(
        resource_slice([entry("old", {})], name="1"),
        resource_slice([entry("a", {})], name="2", generation=2),
        resource_slice([entry("a", {})], name="3", pool="other"),
    )
    assert {key: card.device.id for key, card in found.items()} == {
        ("pool", "a"): "a",
        ("other", "a"): f"{DRIVER}/other/a",
    }


@pytest.mark.parametrize(
    ("expression", "selected"),
    [
        (f"device.driver == '{DRIVER}' && device.attributes['{DRIVER}'].type == 'gpu'", True),
        (f'(device.driver == "{DRIVER}") &&\n (device.attributes["{DRIVER}"]["index"] == 3)', True),
        (f"device.attributes['{DRIVER}'].type == 'mig'", False),
        ("device.driver == 'other.example.com'", False),
        (f"!(device.driver == '{DRIVER}')", False),
        (f"device.driver == '{DRIVER}' && device.attributes['{DRIVER}'].index > 5", False),
    ],
)
def test_a_class_names_the_resource(cards, expression, selected):
    gpus = resource_slice([entry("a", {"type": "gpu", "index": 3})])
    card = cards(gpus, classes=[device_class("nvidia.com/gpu", expression)])["pool", "a"]
    assert card.resource == ("nvidia.com/gpu" if selected else DRIVER)


@pytest.mark.parametrize(
    ("slices", "order"),
    [
        ([resource_slice([entry("b", {}), entry("a", {})])], "ba"),
        ([resource_slice([entry("a", {})], name="2"), resource_slice([entry("b", {})], name="1")], "ba"),
        ([resource_slice([entry("a", {})], pool="z", generation=2), resource_slice([entry("b", {})])], "ba"),
        ([resource_slice([entry("a", {}, taints=[{"effect": "NoSchedule"}]), entry("b", {})])], "b"),
        ([resource_slice([entry("a", {PCI: ON_0}), entry("a-mig", {PCI: ON_0})])], ""),
        ([resource_slice([entry("a", {}, allowMultipleAllocations=True)])], ""),
    ],
    ids=["position", "slice", "pool", "taint", "partitions", "shared"],
)
def test_the_order_of_first_fit(cards, slices, order):
    located = {(DRIVER, *key): card for key, card in cards(*slices).items()}
    classes = read(DEVICE_CLASS, device_class(None))
    orders = first_fit_orders(current_devices(read(SLICE, *slices)), classes, cards=located)
    expected = tuple((DRIVER, name) for name in order)
    assert orders == ({"deviceclass.resource.kubernetes.io/gpus": expected} if order else {})


def test_the_store_is_bounded_on_both_paths(monkeypatch):
    monkeypatch.setitem(SHARE_BYTES, Share.SLICES, 15_000)
    store, devices = ObjectStore(SLICE, Share.SLICES, lambda: None), [entry(str(n), {}) for n in range(10)]
    first, second = read(SLICE, resource_slice(devices, name="1"), resource_slice(devices, name="2"))
    for item in (first, first, second):
        store.apply(Change(item=item))
    assert (list(store.items), store.budget.dropped) == (["1"], 1)
    store.apply(Change(item=first, deleted=True))
    store.apply(Change(item=second))
    assert (list(store.items), store.budget.dropped) == (["2"], 0)
    listing = store.listing()
    at_once(listing.take((first, second)))
    listing.complete()
    assert (list(store.items), store.budget.dropped) == (["1"], 1)


def test_8000_devices_with_all_attributes_fit_and_their_size_is_not_underestimated():
    attributes = {PCI: ON_1, NUMA: 1} | {f"attribute{n}": "x" * 64 for n in range(30)}
    text = resource_slice([entry(f"gpu-{n}", attributes) for n in range(125)])
    tracemalloc.start()
    try:
        [kept] = read(SLICE, text)
        kept_bytes = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert kept_bytes < kept.size_bytes < SHARE_BYTES[Share.SLICES] / 64


async def test_a_sysfs_that_hangs_does_not_block_the_event_loop(monkeypatch):
    """With too many hanging threads, no further thread starts that the task could wait for."""
    left_behind = Mock(side_effect=[MAX_LEFT_BEHIND, AssertionError("retried without a pause")])
    monkeypatch.setattr("numaplace.util.threads._left_behind", left_behind)
    tracker = ClaimTracker(Mock(clock=lambda: 0.0), cluster=Mock())
    [gpus] = read(SLICE, resource_slice([entry("a", {})]))
    tracker._slices.apply(Change(item=gpus))
    locating = asyncio.create_task(tracker.tasks()["dra-devices"]())
    await asyncio.sleep(0)
    assert (left_behind.call_count, locating.cancel()) == (1, True)
