"""The object that schedulers read: one for each node, with one producer."""

from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any

import pytest
from adapters.apiserver.cluster_tools import NODE, client_of
from doubles.apiserver import FakeApiServer
from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.configz import fetch_node_uid
from numaplace.core.model.names import CPU
from numaplace.core.model.topology import NumaTopology
from numaplace.core.state.zones import ZoneAmount
from numaplace.daemon.features.nrt.objects import (
    NO_DEFINITION,
    OBJECTS,
    OTHER_PRODUCER,
    WRITTEN_AT,
    Content,
    NodeResourceTopology,
)
from numaplace.util.errors import PeerError

PATH = f"{OBJECTS}/{NODE}"
NOW = datetime(2026, 5, 1, tzinfo=UTC)


def content(available: int = 4) -> Content:
    topology = NumaTopology((0, 2), distances={0: {0: 10, 2: 21}, 2: {0: 21, 2: 10}})
    return Content(topology, {0: {CPU: ZoneAmount(8, 6, available)}}, {"topologyManagerPolicy": "restricted"})


@pytest.fixture
async def client(api: FakeApiServer) -> AsyncIterator[ApiClient]:
    with client_of(api.url) as client:
        yield client


@pytest.fixture
def target(client: ApiClient) -> NodeResourceTopology:
    return NodeResourceTopology(client, NODE, lambda: NOW)


def written_by(api: FakeApiServer, manager: str, *, age: timedelta) -> None:
    """Have the object as another producer leaves it."""
    time = (NOW - age).isoformat().replace("+00:00", "Z")
    managed = [{"manager": manager, "operation": "Update", "time": time, "fieldsV1": {"f:zones": {}}}]
    item: dict[str, Any] = {"metadata": {"name": NODE, "managedFields": managed}, "zones": []}
    api.objects.by_path.pop(PATH, None)
    api.objects.create(OBJECTS, item)


async def test_the_object(api: FakeApiServer, target: NodeResourceTopology) -> None:
    await target.write(content())
    found = api.objects.by_path[PATH]
    assert found["metadata"]["labels"] == {"app.kubernetes.io/managed-by": "numaplace"}
    assert found["attributes"] == [{"name": "topologyManagerPolicy", "value": "restricted"}]
    resources = [{"name": "cpu", "capacity": "8", "allocatable": "6", "available": "4"}]
    costs = [{"name": "node-0", "value": 10}, {"name": "node-2", "value": 21}]
    assert found["zones"][0] == {"name": "node-0", "type": "Node", "costs": costs, "resources": resources}
    await target.write(content(3))
    assert api.objects.by_path[PATH]["zones"][0]["resources"][0]["available"] == "3"
    assert [method for method, _, _ in api.requests] == ["GET", "POST", "PUT"]


async def test_labels_of_others_stay(api: FakeApiServer, target: NodeResourceTopology) -> None:
    await target.write(content())
    found = api.objects.by_path[PATH]
    changed = {**found, "metadata": {**found["metadata"], "labels": {"team": "a"}}}
    api.objects.replace(PATH, changed)
    await target.write(content(3))
    found = api.objects.by_path[PATH]
    assert found["metadata"]["labels"] == {"team": "a"}
    assert WRITTEN_AT in found["metadata"]["annotations"], "each write is a change"
    assert found["zones"][0]["resources"][0]["available"] == "3"


async def test_an_answer_is_lost(api: FakeApiServer, target: NodeResourceTopology) -> None:
    """The request has been carried out, and is made once more."""
    await target.write(content())
    found = api.objects.by_path[PATH]
    api.objects.replace(PATH, {**found, **content(3).fields()})
    await target.write(content(3))
    await target.write(content(2))
    assert api.objects.by_path[PATH]["zones"][0]["resources"][0]["available"] == "2"


async def test_a_deleted_object_comes_back(api: FakeApiServer, target: NodeResourceTopology) -> None:
    await target.write(content())
    del api.objects.by_path[PATH]
    await target.write(content())
    assert PATH in api.objects.by_path


async def test_another_producer_that_is_at_work(api: FakeApiServer, target: NodeResourceTopology) -> None:
    written_by(api, "nfd-topology-updater", age=timedelta(seconds=50))
    with pytest.raises(PeerError, match="nfd-topology-updater") as caught:
        await target.write(content())
    assert caught.value.code == OTHER_PRODUCER
    assert api.objects.by_path[PATH]["zones"] == [], "it is left as it was"


async def test_the_object_of_a_producer_that_has_gone(
    api: FakeApiServer, target: NodeResourceTopology
) -> None:
    written_by(api, "nfd-topology-updater", age=timedelta(hours=1))
    await target.write(content())
    assert api.objects.by_path[PATH]["zones"]


async def test_the_object_changes_under_us(api: FakeApiServer, target: NodeResourceTopology) -> None:
    await target.write(content())
    written_by(api, "resource-topology-exporter", age=timedelta())
    with pytest.raises(PeerError, match="resource-topology-exporter") as caught:
        await target.write(content(3))
    assert caught.value.code == OTHER_PRODUCER


async def test_a_cluster_that_does_not_know_the_kind(
    api: FakeApiServer, target: NodeResourceTopology
) -> None:
    api.refuse["objects"] = 404
    with pytest.raises(PeerError) as caught:
        await target.write(content())
    assert caught.value.code == NO_DEFINITION


@pytest.fixture
def owned(api, client):
    register_node(api, "uid-1")
    return NodeResourceTopology(client, NODE, lambda: NOW, partial(fetch_node_uid, client, NODE))


def register_node(api, uid):
    api.objects.by_path[f"/api/v1/nodes/{NODE}"] = {"metadata": {"name": NODE, "uid": uid}}


def owners(api):
    return [owner["uid"] for owner in api.objects.by_path[PATH]["metadata"]["ownerReferences"]]


async def test_the_node_owns_the_object_also_after_it_was_deleted(api, owned):
    await owned.write(content())
    node = {"apiVersion": "v1", "kind": "Node", "name": NODE, "uid": "uid-1"}
    assert api.objects.by_path[PATH]["metadata"]["ownerReferences"] == [node]
    api.objects.by_path.clear()
    await owned.write(content(3))
    assert owners(api) == ["uid-1"]
    api.objects.by_path.clear()
    register_node(api, "uid-2")
    await owned.write(content(2))
    assert owners(api) == ["uid-2"]


async def test_an_existing_object_gets_its_owner(api, owned):
    before = [{"kind": "Namespace", "uid": "other"}, {"kind": "Node", "uid": "uid-0"}]
    api.objects.create(OBJECTS, {"metadata": {"name": NODE, "ownerReferences": before}})
    await owned.write(content())
    assert owners(api) == ["other", "uid-1"]


async def test_the_object_is_written_where_owners_may_not_be_changed(api, owned):
    api.objects.create(OBJECTS, {"metadata": {"name": NODE}})
    replace = api.objects.replace
    api.objects.replace = lambda path, item: (
        (403, {}) if item["metadata"]["ownerReferences"] else replace(path, item)
    )
    await owned.write(content())
    await owned.write(content(3))
    assert api.objects.by_path[PATH]["zones"][0]["resources"][0]["available"] == "3"
    assert [method for method, _, _ in api.requests].count("PUT") == 3, "the change is tried once"
