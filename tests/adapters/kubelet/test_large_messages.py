"""Seeded fuzzing of the wire scanners with messages above the sizes at which they begin to work."""

import random

import pytest
from damaged import damaged
from effort import part
from google.protobuf.message import DecodeError
from kubelet_side import plain_pods, pod
from numaplace.adapters.kubelet import entries
from numaplace.adapters.kubelet.api import deviceplugin_pb2, podresources_pb2
from numaplace.adapters.kubelet.podresources import convert as podresources
from numaplace.adapters.kubelet.podsapi import convert as podsapi
from numaplace.daemon.features.relay.vendors.device_list import REMEMBERED_BYTES, VendorLists
from numaplace.util.errors import PeerError
from pods_side import marshalled, reply

LARGE_BYTES = max(2 * entries.MAX_FIELDS, REMEMBERED_BYTES)
LIST = deviceplugin_pb2.ListAndWatchResponse
RUNS = (b"\xff", b"\x80", b"\x00", b"\x0a", b"\x13", b"\x14", b"\x13\x14", b"\x12\x00", b"\x0a\x7f")


def devices(count, width):
    topology = deviceplugin_pb2.TopologyInfo(nodes=[deviceplugin_pb2.NUMANode(ID=1)])
    listed = [deviceplugin_pb2.Device(ID=f"{number:{width}}", topology=topology) for number in range(count)]
    return LIST(devices=listed).SerializeToString()


def broken(chance, usual, *, longest_run):
    """Damage a few bytes, or insert a long run of bytes that begin a field."""
    if chance.random() < 0.5:
        return damaged(chance, usual)
    place = chance.choice((0, len(usual), chance.randrange(len(usual))))
    return usual[:place] + chance.choice(RUNS) * chance.randint(1, longest_run) + usual[place:]


def nested_messages(message):
    children = [
        child
        for field, value in message.ListFields()
        if field.message_type
        for child in (value if field.is_repeated else [value])
    ]
    return len(children) + sum(map(nested_messages, children))


class Metered(bytes):
    reads = 0

    def __getitem__(self, index):
        self.reads += 1
        return super().__getitem__(index)


def test_the_field_count_has_bounded_work_and_misses_nothing_that_the_parser_builds(monkeypatch):
    monkeypatch.setattr(entries, "MAX_FIELDS", 40)
    verdicts = set()
    for seed in range(part(6000)):
        chance = random.Random(seed)
        raw = Metered(broken(chance, devices(chance.randint(4, 20), 20), longest_run=2000))
        refused = entries.has_too_many_fields(raw, LIST)
        assert raw.reads <= 20 * (entries.MAX_FIELDS + 1), seed
        try:
            built = nested_messages(LIST.FromString(bytes(raw)))
        except DecodeError:
            continue
        assert refused or built <= entries.MAX_FIELDS, seed
        verdicts.add(refused)
    assert verdicts == {True, False}


def outcome(read, raw):
    try:
        return read(raw)
    except PeerError, DecodeError:
        return None


def pods_api():
    usual = reply(*(marshalled(f"p{number}", padding=1000) for number in range(270)))
    return usual, podsapi.PodsDecoder().decode, lambda raw: podsapi.PodsDecoder().decode(raw)


def pod_resources():
    kind = podresources_pb2.ListPodResourcesResponse
    usual = kind(pod_resources=[pod(f"{number:1000}") for number in range(270)]).SerializeToString()
    return usual, podresources.ListDecoder().decode, plain_pods


def vendor_list():
    lists = VendorLists()
    return (
        devices(270, 1000),
        lambda raw: lists.read(raw, known_nodes={1}),
        lambda raw: VendorLists().read(raw, known_nodes={1}),
    )


@pytest.mark.parametrize("source", [pods_api, pod_resources, vendor_list])
def test_a_large_damaged_message_is_read_as_by_the_plain_parser(source):
    usual, incremental, plain = source()
    assert len(usual) > LARGE_BYTES
    for seed in range(part(60)):
        raw = broken(random.Random(seed), usual, longest_run=20_000)
        assert outcome(incremental, raw) == outcome(plain, raw), seed
    assert incremental(usual) == plain(usual)
