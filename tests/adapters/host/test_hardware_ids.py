"""Which ids name the same hardware under different resources."""

from numaplace.adapters.host.hardware_ids import by_hardware, cards_of_shares


def test_only_shares_of_a_card_with_a_hardware_id_have_a_card():
    ids = ["GPU-a::1", "GPU-b-2", "GPU-c", "0000:18:02.0", "0::1", "card0-3"]
    assert cards_of_shares(ids) == {"GPU-a::1": "GPU-a", "GPU-b-2": "GPU-b"}


def test_other_ids_count_only_for_scanned_resources():
    resource_of = {"GPU-a::1": "theirs", "0000:18:02.0": "theirs", "0": "theirs", "widget": "ours"}
    expected = {"GPU-a": "theirs", "0000:18:02.0": "theirs", "widget": "ours"}
    assert by_hardware(resource_of, scanned={"ours"}) == expected
