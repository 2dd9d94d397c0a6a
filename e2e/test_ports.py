"""The harness's choice of ports."""

from harness.ports import free_ports


def test_servers_that_start_together_get_different_ports():
    ports = [port for _ in range(1000) for port in free_ports(1)]
    assert len(set(ports)) == 1000
