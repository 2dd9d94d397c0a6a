"""A shared container runs beside its devices only while it has enough CPUs there."""

import pytest
from allocation_node import allocator
from numaplace.core.managers.cpu.bits import bits_of
from numaplace.core.model.pod import Container
from numaplace.core.pinning.ledger import Holding, Ledger
from numaplace.core.pinning.shared import shared_beside


def shared(request=0, limit=0, **more):
    limits = {"cpu": 1000 * limit} if limit else {}
    return Container("main", {"cpu": int(1000 * request), **more}, limits | more)


def usable(per_node, exclusive, *containers):
    """Return how many CPUs each container can use. Their devices and the exclusive CPUs are on NUMA 0."""
    ledger = Ledger({("db", "main"): Holding(bits_of(range(per_node - exclusive, per_node)))})
    followers = {(f"pod-{n}", "main"): ([0b01], one) for n, one in enumerate(containers)}
    beside = shared_beside(allocator(per_node=per_node), ledger, followers)
    return [beside[key].bit_count() if key in beside else 2 * per_node - exclusive for key in followers]


@pytest.mark.parametrize(
    ("per_node", "exclusive", "containers", "expected"),
    [
        pytest.param(32, 30, [shared()], [34], id="only a GPU"),
        pytest.param(32, 30, [shared(2, 10)], [34], id="the limit does not fit (nri-plugins#670)"),
        pytest.param(32, 30, [shared(2, 2)], [2], id="it cannot burst"),
        pytest.param(32, 20, [shared(1, 8)], [12], id="the limit fits"),
        pytest.param(32, 20, [shared(1, 8), shared(1, 8)], [12, 44], id="limits add up"),
        pytest.param(32, 20, [shared(1, 12), shared(4, 4)], [12, 12], id="a limit displaces no request"),
        pytest.param(32, 20, [shared(10, 10), shared(4, 4)], [12, 44], id="requests add up"),
        pytest.param(32, 16, [shared(), shared(1, 20)], [16, 16], id="half of the CPUs are shared"),
        pytest.param(96, 80, [shared()], [16], id="16 CPUs are enough without a limit"),
        pytest.param(96, 81, [shared()], [111], id="15 are not"),
        pytest.param(32, 30, [shared(1, 10, **{"hugepages-1Gi": 1 << 30})], [2], id="hugepages"),
    ],
)
def test_the_cpus_that_shared_containers_can_use(per_node, exclusive, containers, expected):
    assert usable(per_node, exclusive, *containers) == expected
