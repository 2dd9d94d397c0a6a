from pathlib import Path

import pytest
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.names import Strategy
from numaplace.core.model.pci import DeviceKind
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.pick import pick_devices
from yaml_text import read_yaml

CASES = read_yaml((Path(__file__).parents[2] / "cases/placement/devices.yaml").read_text())


@pytest.mark.parametrize("case", CASES, ids=[case["id"] for case in CASES])
def test_devices_inside_the_mask(case):
    devices = [
        Device(id=device_id, nodes=(0,), group=group)
        for group, ids in case["groups"].items()
        for device_id in ids
    ]
    index = index_devices(devices)
    musts = case.get("must_include", [])
    picked = pick_devices(
        index.ordered(set(case["free"]).difference(musts)),
        case["size"] - len(musts),
        index=index,
        strategy=Strategy(case["strategy"]),
        nodes=[0],
        taken=musts,
        freed_at=case.get("freed_at", {}),
        located=locate(case.get("resource", "example.com/card"), devices),
    )
    assert sorted([*musts, *picked.ids]) == case["expect"]


def test_nodes_are_filled_one_after_the_other():
    index = index_devices([Device(id=f"d{node}-{i}", nodes=(node,)) for node in (0, 1) for i in range(4)])
    picked = pick_devices(
        index.ordered(index.rank), 5, index=index, strategy=Strategy.NONE, nodes=[1, 0], freed_at={}
    )
    assert picked.ids == ["d1-0", "d1-1", "d1-2", "d1-3", "d0-0"]
    assert picked.equally_good == {f"d0-{i}" for i in range(4)}, "the last one is any of these"


def test_many_devices_without_a_group_stay_cheap():
    index = index_devices([Device(id=f"d{i}") for i in range(4000)])
    picked = pick_devices(
        index.ordered(index.rank), 3000, index=index, strategy=Strategy.MOST_ALLOCATED, nodes=[], freed_at={}
    )
    assert picked.ids == [f"d{i}" for i in range(3000)]


@pytest.mark.parametrize(
    ("strategy", "expected"),
    [
        (Strategy.NONE, ["a0", "a1", "b0"]),
        (Strategy.MOST_ALLOCATED, ["b0", "a0", "b1"]),
        (Strategy.LEAST_ALLOCATED, ["b0", "a0", "b1"]),
    ],
)
def test_each_free_partner_keeps_a_device(strategy, expected):
    devices = [
        Device(
            id=f"{card}{i}",
            nodes=(0,),
            group=card,
            pci_path=(f"pci-{card}", "root", "switch", "port", card),
            kind=DeviceKind.NIC,
        )
        for card, count in (("a", 3), ("b", 4))
        for i in range(count)
    ]
    index, own = index_devices(devices), locate("intel.com/vf", devices)
    spare = dict.fromkeys(own.at, 1)
    picked = pick_devices(
        index.rank,
        3,
        index=index,
        strategy=strategy,
        nodes=[0],
        freed_at={},
        located=own,
        free_partners=spare,
    )
    assert picked.ids == expected


@pytest.mark.parametrize(("count", "expected"), [(2, ["b0", "c0"]), (3, ["b0", "c0", "a0"])])
def test_a_bond_takes_the_port_of_a_free_gpu_only_if_it_has_all_others(count, expected):
    devices = [
        Device(
            f"{port}{i}",
            (0,),
            port,
            pci_path=(f"pci-{port}", "root", "switch", "port", port),
            kind=DeviceKind.NIC,
        )
        for port in "abc"
        for i in range(2)
    ]
    index, own = index_devices(devices), locate("intel.com/vf", devices)
    spread, spare = Strategy.LEAST_ALLOCATED, {own.sites["a0"]: 2}
    picked = pick_devices(
        index.rank,
        count,
        index=index,
        strategy=spread,
        nodes=[0],
        freed_at={},
        located=own,
        free_partners=spare,
    )
    assert picked.ids == expected
