"""Single steps of leaving a plugin, beside sockets that only listen. Registrations are recorded, not sent."""

import asyncio
import json
import socket
from contextlib import ExitStack, closing
from unittest.mock import AsyncMock

import pytest
from numaplace.adapters.kubelet.attach import hand_back, inspector
from numaplace.adapters.kubelet.attach.hand_back import AbandonedRecords, HandBack, sparing_returned_plugin
from numaplace.adapters.kubelet.attach.inspector import Inspector
from numaplace.adapters.kubelet.attach.links import Links
from numaplace.adapters.kubelet.attach.registrations import Registrations
from numaplace.adapters.kubelet.attach_records import RecordFile, new_record, record_files
from numaplace.adapters.kubelet.channel import new_server, serving, unix_target
from numaplace.adapters.kubelet.constants import CHECKPOINT, KUBELET_SOCKET
from numaplace.adapters.kubelet.sockets import socket_identity
from numaplace.core.attaching import Devices, Phase, Result
from numaplace.util.errors import PeerError
from waiting import LIMIT_SECONDS

GPU, PLUGIN = "nvidia.com/gpu", "nvidia-gpu.sock"


class Node:
    def __init__(self, directory, stack):
        self.directory, self._stack = directory, stack
        self.kubelet, self.plugin = self.listen(KUBELET_SOCKET), self.listen(PLUGIN)
        self.register, self.check_plugin_responds = AsyncMock(), AsyncMock()

    def listen(self, name):
        listener = self._stack.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(str(self.directory / name))
        listener.listen(socket.SOMAXCONN)
        return listener

    def record(self, pod_resources="missing"):
        return new_record(
            self.directory,
            GPU,
            socket=self.directory / PLUGIN,
            kubelet=socket_identity(self.directory / KUBELET_SOCKET),
            device_ids=frozenset({"GPU-a"}),
            pod_resources=self.directory / pod_resources,
        )

    async def attached_daemon(self):
        """Return the holder of a new record."""
        holder = self._stack.enter_context(closing(HandBack(self.directory, self.record())))
        await holder.write_record()
        return holder

    @property
    def hand_backs(self):
        return sum(call.args[0].resolve().name == PLUGIN for call in self.register.await_args_list)


@pytest.fixture
def node(root, monkeypatch):
    with ExitStack() as stack:
        made = Node(root, stack)
        monkeypatch.setattr(Registrations, "register", made.register)
        monkeypatch.setattr(hand_back, "check_plugin_responds", made.check_plugin_responds)
        monkeypatch.setattr(inspector, "RESTART_SECONDS", 0)
        yield made


async def begun(coroutine):
    """Return a task that has run until it waits for time."""
    task = asyncio.create_task(coroutine)
    for _ in range(10):
        await asyncio.sleep(0)
    return task


async def test_only_an_exited_plugin_is_waited_for_and_only_while_the_kubelet_runs(node, monkeypatch):
    for name in ("RESTART_SECONDS", "LONGEST_WAIT_SECONDS"):
        monkeypatch.setattr(inspector, name, 3600)
    watching = Inspector(node.directory, node.record(), visited=None)
    assert (await begun(watching.wait_for_restart())).done()
    node.plugin.close()
    waiting = await begun(watching.wait_for_restart())
    assert not waiting.done()
    node.kubelet.close()
    await asyncio.wait_for(waiting, LIMIT_SECONDS)


async def test_clearing_fails_if_the_plugin_has_changed_meanwhile(node):
    clear = HandBack(node.directory, node.record()).steps[Phase.CLEARING_AGAIN]
    assert await clear() is Result.DONE
    node.register.side_effect = lambda _: node.plugin.close()
    assert await clear() is Result.FAILED


async def test_the_devices_are_unknown_if_the_path_of_pod_resources_is_too_long(node):
    inspection = await Inspector(node.directory, node.record("x" * 200), visited=None).inspect()
    assert inspection.devices is Devices.UNKNOWN


async def test_a_new_grpc_server_of_another_api_is_no_second_plugin(node):
    (node.directory / CHECKPOINT).write_text(json.dumps({"Data": {"RegisteredDevices": {GPU: ["GPU-a"]}}}))
    watching, server = Inspector(node.directory, node.record(), visited=None), new_server()
    server.add_insecure_port(unix_target(node.directory / "other.sock"))
    async with serving(server):
        assert not (await watching.inspect()).has_second_plugin


def test_only_a_link_to_the_same_socket_is_reused(root):
    links = Links(root, GPU)
    links.create(root / "numaplace.sock")
    link = links.to(root / PLUGIN)
    assert link.resolve().name == PLUGIN
    assert links.to(root / PLUGIN) == link


async def test_only_the_last_visit_waits_for_the_holder_of_a_record(node):
    holder, records = await node.attached_daemon(), AbandonedRecords()
    assert (await begun(records.visit(node.directory))).result()
    last = await begun(records.visit(node.directory, is_last=True))
    holder.close()
    assert await last
    assert node.hand_backs == 1


async def test_a_failed_hand_back_is_repeated_at_the_next_visit(node):
    (await node.attached_daemon()).close()
    records = AbandonedRecords()
    node.check_plugin_responds.side_effect = PeerError("no response", code="DEADLINE_EXCEEDED")
    assert not await records.visit(node.directory, is_last=True)
    node.check_plugin_responds.side_effect = None
    assert await records.visit(node.directory, is_last=True)
    assert (node.hand_backs, record_files(node.directory)) == (1, [])


async def test_a_record_on_a_read_only_disk_is_handed_back_once_however_often_it_is_visited(
    node, monkeypatch
):
    (await node.attached_daemon()).close()
    monkeypatch.setattr(RecordFile, "remove", RecordFile.unlock)
    records = AbandonedRecords()
    for _ in range(3):
        assert await records.visit(node.directory, is_last=True)
    assert node.hand_backs == 1


async def test_a_returned_plugin_that_may_not_bear_a_second_stream_gets_no_record(node):
    node.plugin.close()
    (node.directory / PLUGIN).unlink()
    node.listen("kubevirt-nvidia.com-gpu.sock")
    async with sparing_returned_plugin(
        node.directory, GPU, pod_resources=node.directory / "missing", is_older_kubelet=True
    ):
        assert record_files(node.directory) == []
    node.register.assert_not_awaited()
