"""The kubelet's connections, in this kernel's table of Unix sockets."""

import socket
from pathlib import Path

import pytest
from numaplace.adapters.kubelet.connections import closed_connections, kubelet_connections


@pytest.fixture
def server(root):
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"{root}/as bound.sock")
        listener.listen()
        # A server in a container has bound another path than the daemon sees.
        yield listener, Path(listener.getsockname()).rename(f"{root}/seen.sock")


def test_a_connection_is_found_until_it_closes(server):
    listener, path = server
    with socket.socket(socket.AF_UNIX) as client:
        client.connect(str(path))
        with listener.accept()[0]:
            found = kubelet_connections(path, Path("/proc"))
            inodes = found.to(path)
            assert len(inodes) == 1
            assert not closed_connections(found.table, inodes)
    assert closed_connections(found.table, inodes) == inodes


@pytest.mark.parametrize("content", [b"\xff\0", b"0: 00000002 00000000 00010000 0001 01 7 /other.sock\n"])
def test_a_table_without_the_kubelets_socket_is_not_used(server, tmp_path, content):
    (tmp_path / "1/net").mkdir(parents=True)
    (tmp_path / "1/net/unix").write_bytes(content)
    assert kubelet_connections(server[1], tmp_path) is None


def test_an_unreadable_table_closes_no_connection(tmp_path):
    assert not closed_connections(tmp_path / "missing", frozenset({7}))
