"""Attaching waits for the kubelet's plugin watcher only where that may register a plugin once more."""

import os
import socket
import time

import pytest
from numaplace.adapters.kubelet.sockets import SocketIdentity
from numaplace.daemon.features.relay.attach.starts import START_SECONDS, PluginStarts

HOUR = 3600


class Node:
    def __init__(self, root):
        self.directory, self.pool = root / "device-plugins", root / "plugins_registry/a.com_vf.sock"
        self.now, self.kubelet = 0.0, SocketIdentity(1, 1, 1)
        self.starts = PluginStarts(lambda: self.now)

    def scan(self):
        self.starts.scan(self.directory, self.kubelet)

    def find_socket(self, *, age_seconds=0):
        self.pool.parent.mkdir(exist_ok=True)
        self.pool.unlink(missing_ok=True)
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(str(self.pool))
        os.utime(self.pool, (0, time.time() - age_seconds))
        self.scan()

    def wait(self, *, has_record=False):
        return self.starts.seconds_to_wait(self.pool, may_have_missed_exit=has_record)


@pytest.fixture
def node(root, monkeypatch):
    monkeypatch.setattr(time, "time", lambda: 2.0 * HOUR)
    return Node(root)


@pytest.mark.parametrize("age_seconds", [0, HOUR, -HOUR], ids=["steady", "set forward", "set back"])
def test_after_a_reset_the_wait_counts_from_the_first_devices_whatever_the_wall_clock_does(node, age_seconds):
    node.find_socket(age_seconds=2 * HOUR)
    node.find_socket(age_seconds=age_seconds)
    waits = []
    for node.now in (5, 6, 6.5):
        node.scan()
        waits.append(node.wait())
    assert waits == [1.5, 0.5, 0]


def test_after_an_orderly_boot_nothing_waits(node):
    node.scan()
    node.find_socket()
    assert node.wait() == 0


@pytest.mark.parametrize(("age_seconds", "wait"), [(0, 1.5), (START_SECONDS, 0)])
def test_a_late_daemon_waits_only_for_a_young_socket(node, age_seconds, wait):
    node.find_socket(age_seconds=age_seconds)
    assert node.wait() == wait


@pytest.mark.parametrize(
    ("has_record", "age_seconds", "wait"), [(True, -HOUR, 2.5), (True, 3, 0), (False, 0, 0)]
)
def test_a_restart_waits_for_two_rounds_if_the_kubelet_has_missed_the_exit(
    node, has_record, age_seconds, wait
):
    node.find_socket(age_seconds=HOUR)
    assert node.wait() == 0
    node.find_socket(age_seconds=age_seconds)
    assert node.wait(has_record=has_record) == wait


def test_a_kubelet_that_restarts_beside_a_killed_plugin_dials_its_socket(node):
    node.find_socket(age_seconds=HOUR)
    assert node.wait() == 0
    node.kubelet = SocketIdentity(1, 2, 2)
    node.scan()
    node.find_socket()
    assert node.wait() == 1.5


@pytest.mark.parametrize("is_seen_without_socket", [False, True])
def test_a_plugin_that_dies_before_it_has_devices_leaves_a_dead_socket(node, is_seen_without_socket):
    node.scan()
    node.find_socket(age_seconds=2)
    if is_seen_without_socket:
        node.pool.unlink()
        node.scan()
    node.find_socket(age_seconds=1)
    assert node.wait() == 1.5
    node.find_socket()
    assert node.wait() == 0


def test_a_plugin_that_registers_by_itself_is_not_waited_for(node):
    node.pool = node.directory / node.pool.name
    node.find_socket()
    assert node.wait(has_record=True) == 0


@pytest.mark.parametrize(
    ("had_devices", "age_seconds", "kubelet_age_seconds", "wait"),
    [(False, 3, HOUR, 7.5), (True, 3, HOUR, 0), (False, 11, HOUR, 0), (False, 3, 1, 0)],
    ids=["false start", "restart", "long ago", "under another kubelet"],
)
def test_after_such_a_plugins_false_start_the_kubelet_still_dials(
    node, had_devices, age_seconds, kubelet_age_seconds, wait
):
    node.pool = node.directory / node.pool.name
    node.kubelet = SocketIdentity(1, 1, (2 * HOUR - kubelet_age_seconds) * 10**9)
    node.find_socket(age_seconds=age_seconds)
    if had_devices:
        node.wait()
    node.find_socket()
    assert node.wait() == wait


def test_only_a_new_socket_renews_a_start(node):
    node.find_socket(age_seconds=HOUR)
    assert node.starts.recent == [node.pool]
    node.now = START_SECONDS
    node.scan()
    assert node.starts.recent == []
    node.find_socket()
    assert node.starts.recent == [node.pool]
