"""docs/databases.md, word for word, beside a Burstable pod. The judge is the runtime, not numaplace.

The test does only what the page's sentences say: it edits ``values.yaml``, and repeats one ``doctor``.
"""

from collections.abc import Iterator

import pytest
from cluster.builds import built
from cluster.fresh import Fresh, fresh_cluster
from cluster.manual import Section, add_values, prepare_node
from cluster.page_node import REPLICAS, Replicas, machine, page_node
from cluster.testsite import NodeSite
from harness.waiters import until

pytestmark = pytest.mark.timeout(900)

ALL_CPUS = frozenset(machine().node_of_cpu())


@pytest.fixture(scope="module")
def fresh_session() -> Iterator[Fresh]:
    with fresh_cluster(built("scratch"), topology=machine()) as cluster:
        yield cluster


@pytest.fixture(params=[0, 1], ids=["1.37", "1.34"])
def node(fresh: Fresh, request: pytest.FixtureRequest) -> NodeSite:
    return fresh.site.nodes[request.param]


@pytest.fixture
def with_sidecar() -> bool:
    return True


@pytest.fixture
def replicas(fresh: Fresh, node: NodeSite, with_sidecar: bool) -> Iterator[Replicas]:
    with page_node(fresh, node, with_sidecar=with_sidecar) as running:
        yield running


def section(fresh: Fresh, node: NodeSite, heading: str) -> Section:
    return Section(fresh, "docs/databases.md", heading, {"worker-1": node.name})


def install(fresh: Fresh, node: NodeSite) -> None:
    prepare_node(fresh.shell, node.name)
    page = section(fresh, node, "Install numaplace")
    fresh.shell("cp docs/examples/values.yaml .")
    add_values(fresh, *page.yaml)
    page.run()


def assert_the_removal_returns_all_cpus(fresh: Fresh, node: NodeSite, neighbour: str) -> None:
    page = section(fresh, node, "Remove it")
    page.run("helm upgrade")

    def doctor() -> str:
        return fresh.shell("kubectl numaplace doctor --all-nodes || true").out

    until(lambda: doctor().endswith(": 1 ok\n"), "doctor", limit_seconds=120, detail=doctor)
    page.run()
    Section(fresh, "README.md", "Remove").run()
    assert {pod: fresh.cpus(pod) for pod in (neighbour, *REPLICAS)} == dict.fromkeys(
        (neighbour, *REPLICAS), ALL_CPUS
    )


def test_the_page(fresh: Fresh, node: NodeSite, replicas: Replicas) -> None:
    (neighbour,) = fresh.run(node, {"cpu": "100m"})
    install(fresh, node)
    assert {fresh.cpus(pod) for pod in REPLICAS} == {fresh.cpus(neighbour)}
    section(fresh, node, "Sidecars").run()
    assert replicas.balance() == {0: 3, 1: 3}
    section(fresh, node, "Restart the databases").run()
    section(fresh, node, "Verify it").run()
    assert replicas.balance() == {0: 3, 1: 3}
    assert replicas.starts() == dict.fromkeys(REPLICAS, 3)
    assert replicas.sidecar_cpus() == {fresh.cpus(neighbour)}
    assert [len(fresh.cpus(pod)) for pod in REPLICAS] == [4] * len(REPLICAS)
    assert fresh.cpus(neighbour) == ALL_CPUS.difference(*map(fresh.cpus, REPLICAS))
    assert len(fresh.cpus(neighbour)) == len(ALL_CPUS) - 4 * len(REPLICAS)

    assert_the_removal_returns_all_cpus(fresh, node, neighbour)
    assert replicas.starts() == dict.fromkeys(REPLICAS, 3)
    assert replicas.sidecar_cpus() == {ALL_CPUS}


@pytest.mark.parametrize("with_sidecar", [False], ids=["Guaranteed"])
@pytest.mark.parametrize("node", [0], ids=["1.37"], indirect=True)
def test_the_removal_without_a_restart(fresh: Fresh, node: NodeSite, replicas: Replicas) -> None:
    """All pods are older than numaplace, so none has its annotation."""
    (neighbour,) = fresh.run(node, {"cpu": "100m"})
    install(fresh, node)
    until(lambda: replicas.balance() == {0: 3, 1: 3}, "the running replicas to be pinned")
    assert_the_removal_returns_all_cpus(fresh, node, neighbour)
    assert replicas.starts() == dict.fromkeys(REPLICAS, 1)
