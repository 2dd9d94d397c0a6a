"""Packing leaves linked GPUs free together."""

import pytest
from numaplace.core.model.device import Device
from numaplace.core.model.located import locate
from numaplace.core.model.names import Strategy
from numaplace.core.model.pci import DeviceKind
from numaplace.core.placement.index import index_devices
from numaplace.core.placement.pick import pick_devices
from servers import functions


def pick(layout, count, *, used="", taken="", parts=("",), strategy=Strategy.MOST_ALLOCATED, freed_at=None):
    devices = [
        Device(gpu.name + part, (0,), pci_path=gpu.path, kind=DeviceKind.GPU)
        for gpu in functions([layout])
        for part in parts
    ]
    index = index_devices(devices)
    return pick_devices(
        index.rank.keys() - {*used.split(), *taken.split()},
        count,
        index=index,
        strategy=strategy,
        nodes=[0],
        taken=taken.split(),
        freed_at=freed_at or {},
        located=locate("example.com/card", devices),
    )


@pytest.mark.parametrize(
    ("layout", "used", "count", "expected"),
    [
        pytest.param("(GG) (GG)", "G2", 1, "G3", id="the neighbor is in use"),
        pytest.param("(GG) (GG)", "G0", 2, "G2 G3", id="two GPUs share a switch"),
        pytest.param("(GG) (GG) (GG)", "G4", 3, "G0 G1 G5", id="the odd GPU fills a switch"),
        pytest.param("(GG) G", "", 1, "G2", id="a GPU without neighbors"),
        pytest.param("G,G G,G", "G2", 1, "G3", id="host bridges"),
        pytest.param("((GG)(GG)) ((GG)(GG))", "G4 G5", 2, "G6 G7", id="the root port is in use"),
        pytest.param("((GG)(GG)) ((GG)(GG))", "G0 G1 G6", 1, "G7", id="the switch before the root port"),
        pytest.param("(GG) (GGGG)", "G2", 1, "G3", id="an idle switch stays idle"),
        pytest.param("(GG) (GGGG)", "G2", 2, "G0 G1", id="unless the request fills it"),
    ],
)
def test_whole_gpus(layout, used, count, expected):
    assert pick(layout, count, used=used).ids == expected.split()


def test_the_time_of_release_only_breaks_ties():
    picked = pick("(GG) (GG) (GG)", 1, used="G2 G4", freed_at={"G3": 20.0, "G5": 10.0})
    assert (picked.ids, picked.equally_good) == (["G5"], {"G3", "G5"})


def test_a_vendors_plugin_keeps_its_choice_of_several_gpus():
    assert pick("(GG) (GG)", 2, used="G0").equally_good == {"G1", "G2", "G3"}


def test_a_reused_gpu_gets_its_neighbor():
    assert pick("(GG) (GG)", 1, used="G0", taken="G2").ids == ["G3"]


def test_a_mig_slice_comes_from_the_card_in_use():
    assert pick("G G", 1, used="G1/gi0", parts=("/gi0", "/gi1", "/gi2")).ids == ["G1/gi1"]


def test_time_slices_are_not_drawn_to_the_busy_card():
    assert pick("G G", 1, used="G1::0", parts=("::0", "::1")).ids == ["G0::0"]


@pytest.mark.parametrize("strategy", [Strategy.NONE, Strategy.LEAST_ALLOCATED])
def test_other_strategies_ignore_the_neighbors(strategy):
    assert pick("(GG) (GG)", 1, used="G2", strategy=strategy).ids == ["G0"]
