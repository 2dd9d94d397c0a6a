"""What a resource is, by its name, ids, socket and PCI functions."""

from dataclasses import replace

import pytest
from numaplace.core.model.device import Device
from numaplace.core.model.kinds import usual_kind
from numaplace.core.model.located import locate
from numaplace.core.model.pci import DeviceKind
from numaplace.core.model.topology import NumaTopology
from numaplace.core.model.vendors import KNOWN_PLUGINS, SHARED_RDMA
from numaplace.core.scheduling.request import by_importance
from numaplace.core.state.node_state import NodeState

GPU = "nvidia.com/gpu"
UUID = "8932f937-d72c-4106-c12f-20bd9faed9f"


def on_card(id_, card, kind=DeviceKind.GPU):
    return Device(id_, (0,), pci_path=("pci0000:00", f"0000:0{card}:00.0"), kind=kind)


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        (GPU, "gpu"),
        ("nvidia.com/mig-1g.10gb", "gpu"),
        ("nvidia.com/A100", "gpu"),
        ("nvidia.com/GRID_T4-2Q", "gpu"),
        ("amd.com/gpu_vf", "gpu"),
        ("nice.example/gpu", "gpu"),
        ("intel.com/sriov_vf", "nic"),
        ("rdma/hca_shared_devices_a", "nic"),
        ("nvidia.com/rdma_vf", "nic"),
        ("nvidia.com/rail0", "nic"),
        ("nvidia.com/ibp26s0", "nic"),
        ("mellanox.com/ib", "nic"),
        ("mellanox.com/gpu_rdma", "nic"),
        ("rdma/gpu_fabric", "nic"),
        ("spidernet.io/shared_cx5_gpu1", "nic"),
        ("gpu.example.com/vf0", "nic"),
        ("nvidia.com/compute", "other"),
        ("ibm.com/spyre_pf", "other"),
        ("example.com/widget", "other"),
    ],
)
def test_the_kind_that_a_name_suggests(name, kind):
    assert usual_kind(name) == kind


def test_a_vendors_own_names_suggest_its_kind():
    for plugin in KNOWN_PLUGINS:
        for pattern in plugin.own_resources:
            assert usual_kind(pattern) is plugin.kind, pattern


def test_gpus_lead_a_network_that_is_named_after_them():
    assert by_importance(["a.example/widget", "mellanox.com/gpu_rdma", GPU])[0] == GPU


@pytest.mark.parametrize(
    ("form", "unit", "cards"),
    [
        ("GPU-" + UUID + "{card}::{share}", "time-slice", 2),
        ("MIG-" + UUID + "{card}::{share}", "time-slice", 2),
        ("nvidia{card}/vgpu{share}", "time-slice", 2),
        ("card{card}-{share}", "time-slice", 2),
        ("GPU-" + UUID + "{card}-{share}", "booked", 2),
        ("GPU-" + UUID + "{card}-_-{share}", "booked", 2),
        ("amdgpu_xcp_{card}{share}", "partition", 2),
        ("{card}{share}" + UUID, "partition", 2),
        ("MIG-" + UUID + "{card}{share}", "instance", 0),
        ("nvidia{card}/gi{share}", "instance", 0),
    ],
)
def test_each_share_has_its_card(form, unit, cards):
    # The first card has only one share left.
    ids = {form.format(card=card, share=share): card for card, share in ((0, 1), (1, 0), (1, 1))}
    sharing = locate(GPU, [on_card(id_, card) for id_, card in ids.items()]).sharing
    assert (sharing.unit, sharing.shared, sharing.whole) == (unit, bool(cards), not cards)
    assert sorted(sharing.capacity.values()) == [1, 2][:cards]


@pytest.mark.parametrize(
    ("devices", "unit"),
    [
        pytest.param([Device("card0-0"), Device("card1-0")], "whole", id="one share for each card"),
        pytest.param([Device("fpga-1"), Device("fpga-2")], "unknown", id="numbered"),
        pytest.param([on_card("acc-1", 1), on_card("acc-2", 2)], "whole", id="numbered, on two cards"),
        pytest.param([on_card(id_, 1, DeviceKind.NIC) for id_ in "ab"], "whole", id="VFs of one port"),
    ],
)
def test_devices_that_are_not_known_to_be_shares(devices, unit):
    assert locate("example.com/device", devices).sharing.unit == unit


@pytest.mark.parametrize(
    ("name", "device", "sockets", "kind", "is_known"),
    [
        ("example.com/gpu_net", Device("a"), [], "gpu", False),
        ("example.com/gpu_net", on_card("a", 1, DeviceKind.NIC), [], "nic", True),
        ("example.com/gpu_net", on_card("a", 1, DeviceKind.OTHER), [], "other", True),
        ("example.com/gpu", Device("a"), [], "gpu", True),
        ("nvidia.com/with-rdma", Device(f"GPU-{UUID}0"), [], "gpu", True),
        ("habana.ai/goya", Device("AM30032490"), ["goya_habanalabs.sock"], "gpu", True),
        ("nvidia.com/gpu_net", Device("a"), ["nvidia.com_gpu_net.sock"], "gpu", False),
        ("gpu.intel.com/i915_monitoring", Device("all"), [], "other", True),
    ],
)
def test_a_kind_is_known_from_anything_but_a_word_in_the_name(name, device, sockets, kind, is_known):
    found = locate(name, [device], sockets=sockets)
    assert (found.kind, found.is_kind_known) == (kind, is_known)


@pytest.mark.parametrize(
    ("name", "ids", "nodes", "socket", "is_it"),
    [
        ("gpu_direct", range(63), (), "gpu_direct.sock", True),
        ("ib", range(2), (), "ib.sock", True),
        ("npu", range(8), (), "npu.sock", False),
        ("ib", range(1, 63), (), "ib.sock", False),
        ("ib", range(63), (0,), "ib.sock", False),
        ("ib", range(63), (), "other.sock", False),
    ],
)
def test_the_rdma_shared_plugin_is_known_by_its_ids_and_socket(name, ids, nodes, socket, is_it):
    found = locate(f"example.com/{name}", [Device(str(id_), nodes) for id_ in ids], sockets=[socket])
    assert (found.plugin is SHARED_RDMA) == is_it


def test_a_classification_outlasts_health_events_and_restarts_but_not_other_devices():
    listed = [Device(id_, (0,)) for id_ in "ab"]
    state = NodeState(NumaTopology((0,))).with_devices(GPU, listed)
    state = state.with_bridges(GPU, "ab", [frozenset("ab")])
    state = state.with_places({GPU: locate(GPU, [on_card("a", 1), on_card("b", 2)])})
    known = state.located[GPU]
    assert known.bridges.sets == (frozenset("ab"),)
    for devices in ([replace(listed[0], healthy=False), listed[1]], [], listed):
        state = state.with_devices(GPU, devices)
        assert state.located[GPU] is known
    sliced = state.with_devices(GPU, [Device("a::0", (0,)), Device("a::1", (0,))]).located[GPU]
    assert (sliced.sharing.shared, sliced.is_final) == (True, False)
