"""What pods request is known from the kubelet's Pods API, without an API server."""

from unittest.mock import Mock

import pytest
from cluster_site import NODE, connected, created, env_of, known, settled
from daemon_site import GPU, GPUS_PER_NODE, VF, Served, Site, pod, until
from doubles.apiserver import FakeApiServer
from numaplace.core.model.pod import Container, Pod
from numaplace.core.state.attribution import Specs
from numaplace.daemon.pod_specs import PodSpecs
from numaplace.demo.emulator import ContainerSpec, Faults, PodSpec

USED = "the kubelet's Pods API is used"


@pytest.fixture
def with_api(site: Site) -> Site:
    site.pods_api = True
    site.poll_seconds = 0.1
    site.resources = (VF,)
    return site


def decisions(served: Served, name: str) -> list[dict[str, object]]:
    return [line for line in served.log.events("decision") if line["pod"] == f"default/{name}"]


async def test_a_container_goes_where_the_rest_of_its_request_fits(with_api: Site) -> None:
    """No such container was seen before, and the VF may be asked about first: only the spec tells."""
    with_api.resources = (VF, GPU)
    site = with_api
    async with site.serving(strategy="most-allocated") as served:
        assert await site.nodes("fills-0", {GPU: GPUS_PER_NODE}) == {0}
        assert await site.nodes("also-on-0", {VF: 1}) == {0}
        for number in range(3):
            assert await site.nodes(f"pair-{number}", {VF: 1, GPU: 1}) == {1}
        asked = decisions(served, "pair-0")
    assert [(line["request"], line["container"]) for line in asked] == [({VF: 1, GPU: 1}, "main")] * 2
    assert len(served.log.events(USED)) == 1
    assert served.log.troubles == []


async def test_the_newest_of_several_pods_is_told_by_its_request(with_api: Site) -> None:
    site = with_api
    async with site.serving() as served:
        await site.kubelet.admit(pod("sleeper", containers=(ContainerSpec("main", {}),)))
        await site.admit("asker", {VF: 1})
        assert len(decisions(served, "asker")) == 1


async def test_a_pod_with_200_containers_among_500_pods(with_api: Site) -> None:
    """Of several containers with the same request, the next one asks."""
    site = with_api
    for number in range(500):
        await site.kubelet.admit(pod(f"p{number}", containers=(ContainerSpec("main", {}, cpus=0),)))
    containers = (
        *(ContainerSpec(f"c{number}", {}) for number in range(197)),
        *(ContainerSpec(f"vf{number}", {VF: 1}) for number in range(3)),
    )
    async with site.serving() as served:
        before = site.kubelet.api_calls["ListPods"]
        admission = await site.kubelet.admit(PodSpec("default", "large", containers))
        asked = decisions(served, "large")
        calls = site.kubelet.api_calls["ListPods"] - before
    assert admission.admitted
    assert [line["request"] for line in asked] == [{VF: 1}] * 3
    assert calls <= 2, "one for the pod, and perhaps one in the background"
    assert served.count("numaplace_fallbacks_total") == 0


async def test_a_socket_that_hangs_costs_one_decision_a_part_of_its_deadline(with_api: Site) -> None:
    site = with_api
    site.kubelet.faults = Faults(delays_seconds={"ListPods": 3600.0})
    async with site.serving(deadline="2s") as served:
        placed = [await site.nodes(f"p{number}", {VF: 1}) for number in range(4)]
    assert sorted(map(sorted, placed)) == [[0], [0], [1], [1]]
    # A decision that waited for its whole deadline would be a fallback.
    assert served.count("numaplace_fallbacks_total") == 0


async def test_a_kubelet_without_the_api_is_a_normal_one(with_api: Site) -> None:
    site = with_api
    site.kubelet.faults = Faults(errors={"ListPods": "UNIMPLEMENTED"})
    async with site.serving() as served:
        assert await site.nodes("p", {VF: 1})
        (line,) = await until(
            lambda: served.log.events("the kubelet's Pods API is not served: a normal state before 1.37")
        )
        assert line["level"] == "info"
        assert served.log.troubles == []


async def test_what_the_api_server_has_told_is_not_asked_for(with_api: Site, api: FakeApiServer) -> None:
    site = with_api
    async with connected(site, api) as served:
        await until(lambda: served.log.events(USED))
        created(api, "p", {VF: 1})
        await known(served, "p")
        before = site.kubelet.api_calls["ListPods"]
        await site.admit("p", {VF: 1})
        (line,) = decisions(served, "p")
        assert line["request"] == {VF: 1}
        assert site.kubelet.api_calls["ListPods"] == before


async def test_an_event_needs_no_permission_to_watch_pods(with_api: Site, api: FakeApiServer) -> None:
    """And it is found with a static pod: kubectl looks for the UID that the kubelet has given it."""
    site = with_api
    api.refuse.update({"list": 403, "watch": 403})
    async with site.serving(env=env_of(site, api)) as served:
        await site.admit("p", {VF: 1})
        await settled(served)
        (event,) = await until(lambda: tuple(api.events.values()))
    assert event["involvedObject"]["uid"] == "uid-1"
    assert event["source"]["host"] == NODE


async def test_an_api_server_that_is_away_is_told_of_once(with_api: Site, api: FakeApiServer) -> None:
    """With the kubelet's word for who a pod is, its Event is tried at once, and sent later."""
    site = with_api
    async with connected(site, api) as served:
        api.refuse.update({"list": 503, "watch": 503, "events": 503})
        api.hang_up()
        await until(lambda: served.count("numaplace_cluster_watch_connected") == 0)
        await until(lambda: served.log.troubles)
        await site.admit("p", {VF: 1})
        await settled(served)
        await until(lambda: any("events" in path for _, path, _ in api.requests))
        api.refuse.clear()
        await until(lambda: api.events)
    assert [line["event"] for line in served.log.troubles] == [
        "pods cannot be watched; will retry, decisions use PodResources alone"
    ]


async def test_a_pod_may_choose_its_own_strategy_where_the_node_allows_it(
    with_api: Site, api: FakeApiServer
) -> None:
    """What it may not choose, or has misspelt, is said in an Event; no pod fails for it."""
    site = with_api
    allowed = {"podOverrides": ["strategy"]}
    async with site.serving(env=env_of(site, api), placement=allowed) as served:
        assert await site.nodes("first", {VF: 1}) == {0}
        packed = {"numaplace.io/strategy": "most-allocated"}
        assert await site.nodes("packed", {VF: 1}, annotations=packed) == {0}
        assert await site.nodes("spread", {VF: 1}) == {1}
        wrong = {"numaplace.io/strategy": "most", "numaplace.io/weights": "cpu=0"}
        assert await site.nodes("wrong", {VF: 1}, annotations=wrong) == {1}
        await settled(served)
        events = await until(lambda: [one for one in api.events.values() if one["type"] == "Warning"])
    (event,) = events
    assert (event["reason"], event["involvedObject"]["name"]) == ("NUMAOverrideIgnored", "wrong")
    assert "numaplace.io/strategy" in event["message"]
    assert "numaplace.io/weights: placement.podOverrides does not allow it" in event["message"]


@pytest.mark.parametrize(("uid", "cpus"), [("same", 2), ("predecessor", 28)])
def test_the_api_server_knows_a_resize_and_the_kubelet_a_successor(uid: str, cpus: int) -> None:
    def known_as(uid: str, cpus: int) -> dict[tuple[str, str], Pod]:
        return {("default", "p"): Pod(uid, "default", "p", (Container("main", {"cpu": cpus * 1000}),))}

    specs = PodSpecs(None, Mock(specs=Specs(known_as(uid, 2))), observe=Mock(), log=Mock(), clock=Mock())
    specs._reader = Mock(pods=known_as("same", 28))
    assert specs.specs.pods["default", "p"].containers[0].whole_cpus == cpus
