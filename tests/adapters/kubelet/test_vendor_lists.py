"""Lists of vendors' device plugins, made fit for the kubelet."""

from hypothesis import given
from hypothesis import strategies as st
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.constants import HEALTHY, LIST_LIMIT_BYTES, UNHEALTHY
from numaplace.daemon.features.relay.vendors.device_list import VendorList, VendorLists


def message(*devices, health=HEALTHY) -> bytes:
    return pb.ListAndWatchResponse(
        devices=[
            pb.Device(
                ID=id_, health=health, topology=pb.TopologyInfo(nodes=[pb.NUMANode(ID=n) for n in nodes])
            )
            for id_, nodes in devices
        ]
    ).SerializeToString()


def test_ids_of_any_kind_pass():
    ids = ["\0", "a b", "ä", "x" * 200]
    found = VendorLists().read(message(*((one, [0]) for one in ids)), known_nodes=(0,))
    assert [device.id for device in found.devices] == ids
    assert not found.repairs


def test_an_id_given_twice_is_the_last_device_and_an_empty_one_is_none():
    found = VendorLists().read(message(("a", [0]), ("", [0]), ("a", [1])), known_nodes=(0, 1))
    assert [(device.id, device.nodes) for device in found.devices] == [("a", (1,))]
    assert found.repairs == ("1 empty ids", "1 duplicate ids")


def test_numa_nodes_that_are_not_there_are_left_out():
    found = VendorLists().read(message(("a", [-1]), ("b", [0, 9]), ("c", [1, 0])), known_nodes=(0, 1))
    assert [device.nodes for device in found.devices] == [(), (0,), (0, 1)]
    assert found.repairs == ("2 unknown NUMA nodes",)


def test_health_is_the_word_that_the_kubelet_takes():
    assert not VendorLists().read(message(("a", [])), known_nodes=()).devices[0].nodes
    for word in (UNHEALTHY, "", "healthy", "sick"):
        assert not VendorLists().read(message(("a", []), health=word), known_nodes=()).devices[0].healthy


def test_a_list_above_the_kubelets_limit_and_one_that_is_none_are_not_taken():
    assert "the kubelet's limit is" in VendorLists().read(b"x" * (LIST_LIMIT_BYTES + 1), known_nodes=())
    assert "cannot be decoded" in VendorLists().read(b"\xff\xff\xff", known_nodes=())


@given(st.binary(max_size=200))
def test_no_message_raises(text):
    assert isinstance(VendorLists().read(text, known_nodes=(0, 1)), VendorList | str)


lists = st.lists(
    st.tuples(st.sampled_from(["", "a", "b", "c"]), st.lists(st.integers(-1, 2), max_size=2)), max_size=5
)


@given(st.lists(st.tuples(lists, st.sampled_from([HEALTHY, UNHEALTHY]), st.sets(st.integers(0, 2)))))
def test_a_reader_that_remembers_devices_finds_what_a_new_one_finds(messages):
    reader = VendorLists()
    for devices, health, known_nodes in messages:
        text = message(*devices, health=health)
        assert reader.read(text, known_nodes=known_nodes) == VendorLists().read(text, known_nodes=known_nodes)


def test_a_device_that_did_not_change_or_is_as_before_is_the_same_object():
    reader = VendorLists()
    both = [message(("a", [0]), ("b", [1]), health=health) for health in (HEALTHY, UNHEALTHY)]
    first, second, third = (reader.read(text, known_nodes=(0, 1)).devices for text in (*both, both[0]))
    assert first != second
    assert all(one is again for one, again in zip(first, third, strict=True))
