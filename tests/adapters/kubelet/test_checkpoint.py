"""The device manager's checkpoint, and what is not one."""

import asyncio
import json
import threading
from pathlib import Path

import pytest
from effort import examples
from hypothesis import given, settings
from hypothesis import strategies as st
from numaplace.adapters.kubelet.checkpoint import Checkpoint, read_checkpoint
from numaplace.adapters.kubelet.constants import CHECKPOINT
from numaplace.config.yamlfile.files import read_regular
from numaplace.core.model.podresources import DeviceBlock

# As kubelet v1.37.2 writes it (devicemanager/checkpoint, Data).
WRITTEN = {
    "Data": {
        "PodDeviceEntries": [
            {"PodUID": "u1", "ContainerName": "c", "ResourceName": "a.com/x",
             "DeviceIDs": {"0": ["d0", "d1"], "1": ["d1"]}, "AllocResp": "CgA="},
            {"PodUID": "u2", "ContainerName": "c", "ResourceName": "a.com/x",
             "DeviceIDs": {"-1": ["d2"]}, "AllocResp": "CgA="},
            {"PodUID": "u2", "ContainerName": "d", "ResourceName": "a.com/y", "DeviceIDs": {}},
        ],
        "RegisteredDevices": {"a.com/x": ["d0", "d1", "d2", "d3"]},
    },
    "Checksum": 1234567890,
}  # fmt: skip


FOUND = {"a.com/x": {"d0", "d1", "d2"}, "a.com/y": frozenset()}


def test_the_devices_of_each_container(tmp_path):
    (tmp_path / CHECKPOINT).write_text(json.dumps(WRITTEN))
    assert read_checkpoint(tmp_path) == {
        ("u1", "c"): (DeviceBlock("a.com/x", ("d0", "d1"), (0,)), DeviceBlock("a.com/x", ("d1",), (1,))),
        ("u2", "c"): (DeviceBlock("a.com/x", ("d2",)),),
        ("u2", "d"): (DeviceBlock("a.com/y", ()),),
    }


@pytest.mark.parametrize("data", [{"PodDeviceEntries": None}, {}])
def test_a_kubelet_without_pods(tmp_path, data):
    (tmp_path / CHECKPOINT).write_text(json.dumps({"Data": data, "Checksum": 0}))
    assert read_checkpoint(tmp_path) == {}


@pytest.mark.parametrize(
    "text",
    [
        "",
        "{}",
        "[]",
        "null",
        '{"Data": {"PodDeviceEntries": [{"ResourceName": 1}]}}',
        '{"Data": {"PodDeviceEntries": [{"ResourceName": "a", "DeviceIDs": ["of", "old", "kubelets"]}]}}',
        '{"Data": {"PodDeviceEntries": [{"ResourceName": "a", "DeviceIDs": {"first": ["d0"]}}]}}',
        "[" * 100_000,
    ],
)
def test_what_is_no_checkpoint_is_not_known(tmp_path, text):
    (tmp_path / CHECKPOINT).write_text(text)
    assert read_checkpoint(tmp_path) is None


def test_no_file_is_not_known(tmp_path):
    assert read_checkpoint(tmp_path) is None
    (tmp_path / CHECKPOINT).mkdir()
    assert read_checkpoint(tmp_path) is None


@settings(max_examples=examples(50))
@given(st.binary(max_size=200))
def test_garbage_raises_nothing(tmp_path, garbage):
    (tmp_path / CHECKPOINT).write_bytes(garbage)
    assert read_checkpoint(tmp_path) in (None, {})


async def test_a_file_that_hangs_is_read_again_and_holds_up_no_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A disk is slow when the node has just booted; the kubelet may not write again for days."""
    monkeypatch.setattr("numaplace.adapters.kubelet.checkpoint.READ_SECONDS", 0.05)
    (tmp_path / CHECKPOINT).write_text("{}")
    release = threading.Event()
    monkeypatch.setattr(
        "numaplace.adapters.kubelet.checkpoint.read_regular", lambda *_, **__: release.wait(60)
    )
    checkpoint = Checkpoint(tmp_path)
    try:
        for _ in range(2):
            with pytest.raises(TimeoutError):
                await checkpoint.refresh()
        async with asyncio.timeout(5):
            await asyncio.get_running_loop().shutdown_default_executor()
    finally:
        release.set()


async def test_it_is_read_anew_only_when_it_has_changed(tmp_path):
    checkpoint = Checkpoint(tmp_path)
    assert not await checkpoint.refresh()
    for text, found in [(json.dumps(WRITTEN), FOUND), ('{"Data": {}}', {}), ("{", None)]:
        (tmp_path / CHECKPOINT).write_text(text)
        assert await checkpoint.refresh()
        assert checkpoint.devices == found
        assert not await checkpoint.refresh()
    (tmp_path / CHECKPOINT).unlink()
    assert await checkpoint.refresh()
    assert checkpoint.devices is None


async def test_the_event_loop_is_free_while_it_is_read(tmp_path, monkeypatch):
    """Up to 16 MiB of JSON, while the kubelet waits for an answer."""
    threads = []

    def read(path, **limits):
        threads.append(threading.current_thread())
        return read_regular(path, **limits)

    monkeypatch.setattr("numaplace.adapters.kubelet.checkpoint.read_regular", read)
    (tmp_path / CHECKPOINT).write_text(json.dumps(WRITTEN))
    assert await Checkpoint(tmp_path).refresh()
    assert threads != [threading.current_thread()]
    assert len(threads) == 1
