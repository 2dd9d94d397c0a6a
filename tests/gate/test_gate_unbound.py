"""The pods that the gate takes from its watch instead of reading them."""

from itertools import count
from types import SimpleNamespace

import pytest
from gate.gate_site import PODS, REJECT, VF, gate_site
from numaplace.core.model.exclusive_label import EXCLUSIVE_LABEL
from numaplace.gate import unbound
from waiting import until

CREATED, CREATED_SECONDS = {"creationTimestamp": "1970-01-01T00:01:00Z"}, 60
_numbers = count()


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=CREATED_SECONDS + 1, time=lambda: clock.now)
    monkeypatch.setattr(unbound, "time", clock)
    return clock


@pytest.fixture
async def site(tmp_path, clock):
    async with gate_site(tmp_path) as running:
        yield running


def stored(site, name="p"):
    return site.api.objects.by_path[f"{PODS}/{name}"]


async def reads_of(site, name="p"):
    """Bind the pod, and return how often the gate has read it for that."""
    before = len(site.api.requests)
    assert await site.bind(name) == ""
    return sum(path == f"{PODS}/{name}" for _, path, _ in site.api.requests[before:])


async def show(site, *names):
    """Send the stored pods through the watch, and wait until the gate has seen an ordinary pod after them."""
    last = f"last-{next(_numbers)}"
    site.pod(last, {}, status={"qosClass": "BestEffort"})
    for name in (*names, last):
        site.api.put(stored(site, name))

    async def seen():
        return not await reads_of(site, last)

    await until(seen)


async def test_only_pods_that_may_need_a_turn_get_one(site):
    devices = [{"name": "init", "resources": {"limits": {VF: "1"}}}]
    kinds = {
        "guaranteed": ("Guaranteed", {}),
        "init": ("Burstable", {"initContainers": devices}),
        "best-effort": ("BestEffort", {}),
        "burstable": ("Burstable", {}),
    }
    for name, (qos, spec) in kinds.items():
        site.pod(name, {"cpu": "1", "memory": "1Gi"}, status={"qosClass": qos}, **spec)
    await show(site, *kinds)
    assert [await reads_of(site, name) for name in kinds] == [0, 0, 0, 0]
    assert [one["pod"]["metadata"]["name"] for one in site.daemons["n1"].turns] == ["guaranteed", "init"]


async def test_a_burstable_pod_that_asks_for_exclusive_cpus_is_announced_with_its_label(site):
    for value in ("false", "true"):
        metadata = {"labels": {EXCLUSIVE_LABEL: value}}
        site.pod(value, {"cpu": "1", "memory": "1Gi"}, metadata=metadata, status={"qosClass": "Burstable"})
    await show(site, "false", "true")
    assert [await reads_of(site, name) for name in ("false", "true")] == [0, 0]
    [turn] = site.daemons["n1"].turns
    assert turn["pod"]["metadata"]["labels"] == {EXCLUSIVE_LABEL: "true"}


async def test_a_pod_that_gets_the_label_while_it_is_pending_is_announced(site):
    site.pod("p", {"cpu": "1", "memory": "1Gi"}, status={"qosClass": "Burstable"})
    await show(site, "p")
    stored(site)["metadata"]["labels"] = {EXCLUSIVE_LABEL: "true"}
    await show(site, "p")
    assert await site.bind() == ""
    assert [one["pod"]["metadata"]["name"] for one in site.daemons["n1"].turns] == ["p"]


@pytest.mark.parametrize("age", [1, 3600])
async def test_a_watched_pod_gets_the_same_turn_without_a_read_once(site, clock, age):
    clock.now = CREATED_SECONDS + age
    site.pod(metadata=CREATED)
    await show(site, "p")
    assert [await reads_of(site), await reads_of(site)] == [0, 1]
    watched, read = site.daemons["n1"].turns
    assert watched["pod"] == read["pod"]


@pytest.mark.parametrize("age", [-1, unbound.NEW_SECONDS])
async def test_a_lagging_watch_does_not_hide_a_later_preemption(site, clock, age):
    site.daemons["n1"].response = REJECT
    site.pod(metadata=CREATED)
    await show(site, "p")
    site.status()["nominatedNodeName"] = "n1"
    clock.now = CREATED_SECONDS + age
    assert await site.bind() == ""


@pytest.mark.parametrize(
    ("age", "response", "readable", "result"),
    [
        (3600, {"steered": True}, False, "steered"),
        (3600, {"verdict": "unavailable"}, False, "denied"),
        (3600, REJECT, False, "error"),
        (3600, REJECT, True, "denied"),
        (1, REJECT, False, "denied"),
    ],
)
async def test_only_an_older_pod_s_rejection_needs_a_read(site, clock, *, age, response, readable, result):
    clock.now, site.daemons["n1"].response = CREATED_SECONDS + age, response
    site.pod(metadata=CREATED)
    await show(site, "p")
    if not readable:
        site.api.refuse["objects"] = 504
    assert bool(await site.bind()) == (result == "denied")
    assert ((await site.metric("bindings_total"))[result], len(site.daemons["n1"].turns)) == (1, 1)


async def test_a_rejected_pod_that_differs_from_its_copy_is_judged_again(site, clock):
    clock.now, site.daemons["n1"].response = CREATED_SECONDS + 3600, REJECT
    site.pod(metadata=CREATED)
    await show(site, "p")
    changed = stored(site)["metadata"]["annotations"] = {"numaplace.io/strategy": "none"}
    await site.bind()
    assert [one["pod"]["metadata"]["annotations"] for one in site.daemons["n1"].turns] == [{}, changed]


async def test_no_copy_is_used_after_the_watch_has_failed(site):
    site.pod(metadata=CREATED)
    await show(site, "p")
    site.api.refuse["watch"] = 500
    site.api.hang_up()
    await site.wait_metric("problem", {"daemons": 1, "pods": 1})
    assert await reads_of(site) == 1


@pytest.mark.parametrize(("padding", "reads"), [(0, 0), (unbound.MAX_COPY_BYTES, 1)])
async def test_a_change_replaces_the_copy(site, padding, reads):
    site.pod(metadata=CREATED)
    await show(site, "p")
    stored(site)["metadata"]["annotations"] = {"numaplace.io/strategy": "none", "other": "x" * padding}
    await show(site, "p")
    assert await reads_of(site) == reads
    assert site.daemons["n1"].turns[0]["pod"]["metadata"]["annotations"] == {"numaplace.io/strategy": "none"}


async def test_a_pod_takes_a_turn_before_the_watch_shows_its_scheduling_gate_removed(site):
    site.pod(metadata=CREATED, schedulingGates=[{"name": "example.com/quota"}])
    await show(site, "p")
    del stored(site)["spec"]["schedulingGates"]
    assert (await reads_of(site), len(site.daemons["n1"].turns)) == (1, 1)


async def test_a_pod_that_has_left_the_watch_takes_no_turn(site):
    site.pod(metadata=CREATED)
    await show(site, "p")
    site.api.delete("default", "p")
    await show(site)
    stored(site)["spec"]["nodeName"] = "n2"
    assert (await reads_of(site), site.daemons["n1"].turns) == (1, [])


@pytest.mark.parametrize("forged", [{"name": "other"}, {"namespace": "other"}])
async def test_a_review_with_the_uid_of_another_pod_starts_no_turn(site, forged):
    site.pod(metadata=CREATED)
    await show(site, "p")
    assert (await site.bind(uid="uid-p", **forged), site.daemons["n1"].turns) == ("", [])


async def test_the_copies_are_bounded(tmp_path, monkeypatch):
    monkeypatch.setattr(unbound, "MAX_COPIES", 2)
    async with gate_site(tmp_path) as site:
        await show(site)
        for name in "abc":
            site.pod(name)
        await show(site, *"abc")
        assert [await reads_of(site, name) for name in "abc"] == [1, 0, 0]
