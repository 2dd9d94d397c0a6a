"""The simulator's model of each plugin responds to GetPreferredAllocation as the real plugin does."""

import random
from collections import Counter
from dataclasses import replace

import pytest
from numaplace.core.managers.devices import PreferredCall
from numaplace.core.model.device import Device
from numaplace.simulate.plugins.choice import vendors_of
from numaplace.simulate.scenario.records import Machine
from vendors.gpus import BRIDGES, card_of, start
from vendors.host import nvidia_gpus, set_amd_links
from vendors.plugins import AMD, NVIDIA, SRIOV
from vendors.site import vendor_site

CALLS = 150


@pytest.fixture
def site(tools, scratch, logs, installed):
    with vendor_site(tools, scratch, installed=installed, logs=logs, relayed=False, strategy="none") as made:
        yield made


def run(site, plugin):
    if plugin.missing(site.installed):
        pytest.skip(f"{plugin.name} is not in NUMAPLACE_VENDORS")
    site.run(plugin)
    site.wait_full()


def listed(site, plugin):
    return sorted(site.node.allocatable()[plugin.resource])


def model_of(site, plugin, *, linked=()):
    node_of = site.hardware.devices[plugin.resource]
    devices = tuple(Device(id_, (node_of.get(id_, 0),)) for id_ in reversed(listed(site, plugin)))
    if plugin is NVIDIA:
        # The mock driver reports one PCIe switch for the GPUs of each NUMA node.
        devices = tuple(replace(gpu, pci_path=(f"pci{gpu.mask}", "root", gpu.id)) for gpu in devices)
    links = {frozenset(pair): 1 for pair in linked}
    machine = Machine((), devices={plugin.resource: devices}, links={plugin.resource: links})
    return vendors_of(machine).get(plugin.resource)


def calls(site, plugin, *, required=True):
    chance, ids = random.Random(plugin.name), listed(site, plugin)
    for _ in range(CALLS):
        offer = chance.sample(ids, chance.randint(2, len(ids)))
        size = chance.randint(1, min(len(offer), 6))
        reused = chance.sample(offer, chance.choice((0, chance.randrange(size)))) if required else ()
        yield PreferredCall(plugin.resource, tuple(offer), tuple(reused), size)


def real(site, plugin, call):
    return site.preferred_directly(plugin, call.available, call.size, required=call.must_include)


@pytest.mark.parametrize("devices", BRIDGES)
def test_nvidias_whole_gpus(site, devices):
    plugin = start(site, devices)
    uuids = list(nvidia_gpus(site.installed))
    model = model_of(site, plugin, linked=[(uuids[one], uuids[other]) for one, other in BRIDGES[devices]])
    for call in calls(site, plugin):
        # The plugin crashes if the GPUs that remain after its division are the best set.
        if not BRIDGES[devices] or len(call.available) % call.size < 2:
            assert set(model(call)) == set(real(site, plugin, call)), call


def test_nvidias_time_slices(site):
    plugin = start(site, "time-slices")
    model = model_of(site, plugin)
    for call in calls(site, plugin):
        # The plugin breaks ties at random, so cards count as equal if they have as many free slices.
        free = Counter(card_of(share) for share in call.available if share not in call.must_include)
        ours, theirs = (
            Counter(card_of(share) for share in response if share not in call.must_include)
            for response in (model(call), real(site, plugin, call))
        )
        assert sorted((free[card], n) for card, n in ours.items()) == sorted(
            (free[card], n) for card, n in theirs.items()
        ), call


@pytest.mark.parametrize("hives", [(), ((0, 2), (1, 3)), ((1, 2),)], ids=["all", "across-numa", "one"])
def test_amds_gpus(site, hives):
    addresses = list(site.hardware.devices[AMD.resource])
    if hives:
        set_amd_links(site.hardware.root, xgmi=hives)
    run(site, AMD)
    model = model_of(site, AMD, linked=[(addresses[one], addresses[other]) for one, other in hives])
    for call in calls(site, AMD):
        assert set(model(call)) == set(real(site, AMD, call)), call


def test_intels_shares(site):
    plugin = start(site, "intel-shares")
    model = model_of(site, plugin)
    # The plugin ignores required devices, and the kubelet then takes any part of its response.
    for call in calls(site, plugin, required=False):
        assert set(model(call)) == set(real(site, plugin, call)), call


def test_the_sriov_plugin_has_no_preference(site):
    run(site, SRIOV)
    assert (site.has_preference(SRIOV), model_of(site, SRIOV)) == (False, None)
