"""KEP-6007's counter rises once for each decision of the Topology Manager that steering has changed."""

import pytest
from daemon_site import GPU, VF
from gated_site import bind, box, ended, gated, spec
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MARKER
from numaplace.core.topology_manager.options import PolicyName
from steering_site import steering_site

COUNTER = "numaplace_numa_score_selection_total"


@pytest.mark.parametrize("policy", [PolicyName.SINGLE_NUMA_NODE, PolicyName.BEST_EFFORT])
@pytest.mark.parametrize("devices", [{MARKER: 1}, {VF: 1, GPU: 1, MARKER: 1}], ids=["marker", "devices"])
async def test_a_steered_pod_counts_once(root, policy, devices):
    site = steering_site(root, policy=policy)
    async with gated(site, marker=True) as served:
        homes = [await bind(site, served, spec(name, box(devices=devices))) for name in "abcd"]
        assert homes == [[0], [1], [0], [1]]
        await ended(served, "admitted", 4)
        assert served.count(COUNTER, numa_allocation_strategy="least-allocated") == 2


@pytest.mark.parametrize(("scope", "decisions"), [(Scope.CONTAINER, 2), (Scope.POD, 1)])
async def test_the_scope_says_what_a_decision_is(root, scope, decisions):
    site = steering_site(root, scope=scope)
    async with gated(site) as served:
        await bind(site, served, spec("large", box(cpus=4, devices={GPU: 2})))
        assert await bind(site, served, spec("two", box("a"), box("b"))) == [1, 1]
        await ended(served, "admitted", 2)
        assert served.count(COUNTER) == decisions
