"""Only a client that is still being forbidden is reported."""

from numaplace.daemon.features.steering.turns.forbidden import FORGET_SECONDS, MOST_CLIENTS, ForbiddenClients


def test_requests_count_in_a_row_for_each_address():
    now = 0.0
    clients = ForbiddenClients(lambda: now)
    for _ in range(6):
        now += 10
        for address, allowed in (("near", True), ("far", False), ("new", now > 50)):
            clients.note(address, allowed=allowed)
    assert clients.counts() == {"far": 6}
    now += FORGET_SECONDS
    assert clients.counts() == {}
    clients.note("far", allowed=False)
    assert clients.counts() == {"far": 1}


def test_many_clients_take_bounded_memory():
    clients = ForbiddenClients(lambda: 0.0)
    for number in range(3 * MOST_CLIENTS):
        clients.note(str(number), allowed=False)
    assert len(clients.counts()) == MOST_CLIENTS
