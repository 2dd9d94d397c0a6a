"""What goes wrong around steering: refused pods, a kubelet that restarts, lists that are not taken."""

import asyncio
from dataclasses import replace

import pytest
from cluster_site import NODE, created, env_of, known
from daemon_site import GPU, LIMIT_SECONDS, VF, Clock, RecordedLog, Served, http_anywhere, until
from gated_site import TIMES, box, ended, gate_settings, gated_daemon, homes, in_turn, spec, steered_turn
from numaplace.daemon.features.steering.suspension import CircuitBreaker
from numaplace.daemon.features.steering.turns import planner
from numaplace.daemon.features.steering.turns.calls import Calls
from numaplace.daemon.node import Node
from numaplace.daemon.resources.published import PublishedTopology
from numaplace.demo.emulator import NO_FAULTS, Faults
from numaplace.metrics.metrics import Metrics
from numaplace.util.errors import NumaplaceError
from steering_site import gpu_site, hidden, home, published, quiet, reasons, write_checkpoint
from turn_requests import turn

FAILURES = "numaplace_steering_failures_total"


@pytest.fixture
async def site(root):
    made = gpu_site(root)
    async with made.kubelet:
        yield made


def refuse(api, name, limits, *, reason="TopologyAffinityError", phase="Failed"):
    """Have the API server tell of a pod that the kubelet has refused."""
    amounts = {"limits": {str(one): str(amount) for one, amount in limits.items()}}
    api.put(
        {
            "metadata": {"namespace": "default", "name": name, "uid": f"uid-{name}"},
            "spec": {
                "nodeName": NODE,
                "containers": [{"name": "main", "image": "x", "resources": amounts}],
            },
            "status": {"phase": phase, "reason": reason},
        }
    )


async def test_a_refused_pod_opens_the_circuit_breaker(site, api):
    site.resources = (VF, GPU)
    refuse(api, "before-our-time", {GPU: 1})
    async with gated_daemon(site, env=env_of(site, api), steering={"backoff": "1m"}) as served:
        await steered_turn(site, served)
        refuse(api, "evicted", {GPU: 1}, reason="Evicted")
        refuse(api, "other-resource", {VF: 1})
        refuse(api, "refused", {GPU: 1})
        await until(lambda: hidden(site, GPU) == set())
        assert reasons(served) == {"held-off-after-a-refusal"}
        status = served.steering_status
        assert status.trips == 1
        assert 0 < status.held_off_seconds <= 60
        assert homes(await site.kubelet.admit(spec("second"))) == [0], "all is exposed"
        assert home(site, await in_turn(site, served, "third", {GPU: 1})) == {0}
        (line,) = [one for one in served.log.troubles if "rejected" in one["event"]]
        assert line["pod"] == "default/refused"
        await ended(served, "admitted", 3)
        served.clock.skip(60)
        await until(lambda: reasons(served) == {"gate-in-use"})
        assert served.steering_status.held_off_seconds is None
        assert home(site, await in_turn(site, served, "fourth", {GPU: 1})) == {1}
        assert served.count("numaplace_steering_breaker_trips_total") == 1


async def test_a_reload_keeps_the_breaker_open(site, api):
    async with gated_daemon(site, env=env_of(site, api), http=(http := http_anywhere())) as served:
        await steered_turn(site, served)
        refuse(api, "refused", {GPU: 1})
        await until(lambda: hidden(site, GPU) == set())
        packing = gate_settings(site, strategy="most-allocated", http=http)
        assert await served.node.apply(site.config(**packing))
        await until(lambda: reasons(served) == {"held-off-after-a-refusal"})


async def test_a_new_start_with_another_configuration_keeps_it_open_too(site):
    clock = Clock()
    breaker = CircuitBreaker(1, clock() + 60, "default/refused")
    log, metrics = RecordedLog(), Metrics(version="test", clock=clock)
    config = site.config(**gate_settings(site, http=http_anywhere()))
    node = Node(config, metrics=metrics, log=log, clock=clock, breaker=breaker, times=TIMES)
    async with node.running():
        served = Served(node, metrics, log, clock)
        await until(lambda: served.registered and reasons(served) == {"held-off-after-a-refusal"})
        await site.registered()
        assert [home(site, await in_turn(site, served, name, {GPU: 1})) for name in "ab"] == [{0}, {0}]


async def test_a_refusal_while_nothing_is_withheld_is_not_ours(site, api):
    async with gated_daemon(site, env=env_of(site, api)) as served:
        refuse(api, "refused", {GPU: 1})
        created(api, "next", {GPU: 1})
        await known(served, "next")
        assert served.steering_status.trips == 0


async def test_a_refusal_by_the_next_kubelet_is_not_ours(site, api):
    """A kubelet admits its running pods again at its start, and never saw the former kubelet's lists."""
    async with gated_daemon(site, env=env_of(site, api)) as served:
        await steered_turn(site, served)
        await site.kubelet.stop()
        await until(lambda: not served.exposure.withheld)
        refuse(api, "running", {GPU: 1})
        created(api, "next", {GPU: 1})
        await known(served, "next")
        assert served.steering_status.trips == 0


async def test_a_pod_that_takes_nothing_that_devices_need_leaves_a_turn_alone(site, api):
    async with gated_daemon(site, env=env_of(site, api)) as served:
        await steered_turn(site, served)
        created(api, "ended", {"cpu": 5, "memory": "1Gi"}, phase="Succeeded")
        created(api, "shares", {"memory": "1Gi"})
        await known(served, "shares")
        await served.listed(2)
        assert homes(await site.kubelet.admit(spec("second"))) == [1]


async def test_a_pod_with_pinned_memory_that_bypasses_the_gate_ends_a_turn(site, api):
    """It may take the memory of the only NUMA node that is exposed."""
    async with gated_daemon(site, env=env_of(site, api)) as served:
        await steered_turn(site, served)
        created(api, "memory", {"cpu": "1500m", "memory": "9Gi"})
        await until(lambda: hidden(site, GPU) == set())


async def test_a_kubelet_that_restarts_is_told_all_until_it_lists_its_pods_again(site):
    async with gated_daemon(site) as served:
        first = (await in_turn(site, served, "p0", {GPU: 1})).containers["main"][GPU]
        await ended(served, "admitted")
        write_checkpoint(site, *first, "GPU-of-a-pod-that-is-not-listed-yet")
        await site.kubelet.restart()
        await site.registered()
        await until(lambda: "does not yet show" in str(served.steering_status.decision))
        served.clock.skip(TIMES.start_seconds)
        assert reasons(served) == {"kubelet-just-started"}
        second = await in_turn(site, served, "p1", {GPU: 1})
        assert home(site, second) == {0}
        write_checkpoint(site, *first, *second.containers["main"][GPU])
        await until(lambda: reasons(served) == {"gate-in-use"})
        assert home(site, await in_turn(site, served, "p2", {GPU: 1})) == {1}


async def test_the_first_list_after_a_restart_shows_all(site):
    """A running pod's devices are looked for in it."""
    async with gated_daemon(site) as served:
        await steered_turn(site, served)
        first = []
        site.kubelet.on_publish = lambda resource: first.append((resource, hidden(site, resource)))
        await site.kubelet.restart()
        await site.registered()
        assert dict(reversed(first))[GPU] == set()


async def test_podresources_that_does_not_answer_costs_no_pod(site):
    async with gated_daemon(site, deadline="1s", times=replace(TIMES, list_seconds=0.1)) as served:
        await in_turn(site, served, "p0", {GPU: 1})
        await ended(served, "admitted")
        site.kubelet.faults = Faults(delays_seconds={"List": 10 * LIMIT_SECONDS})
        response = await turn(served, spec("p1"))
        assert (response["verdict"], response["reason"]) == ("allow", "state-unknown")
        assert homes(await site.kubelet.admit(spec("p1"))) == [0]
        assert served.count("numaplace_steering_lists_total") == 0
        site.kubelet.faults = NO_FAULTS


async def test_a_stream_that_takes_nothing_does_not_hold_up_an_allocate(site):
    async with gated_daemon(site, deadline="200ms") as served:
        await steered_turn(site, served)
        with served.service(GPU).broadcaster.following():
            assert homes(await site.kubelet.admit(spec("second"))) == [1]
            assert served.count(FAILURES, reason="deadline") == 1
            await until(lambda: hidden(site, GPU) == set())


async def test_before_a_binding_a_slow_kubelet_has_its_time(site, monkeypatch):
    """No admission waits then: a busy machine must not end steering."""

    async def slowly(_topology, timeout_seconds):
        await asyncio.sleep(min(timeout_seconds, 0.3))
        return timeout_seconds > 0.3

    async with gated_daemon(site, times=replace(TIMES, delivery_seconds=0.05)) as served:
        monkeypatch.setattr(PublishedTopology, "delivered", slowly)
        await steered_turn(site, served)
        assert not served.count(FAILURES)


def outages(served):
    return [line["event"].split()[1] for line in served.log.lines if line["event"].startswith("steering ")]


@pytest.mark.parametrize(("owner", "name"), [(planner, "plan_turn"), (Calls, "deliver_next")])
async def test_a_bug_in_steering_costs_no_pod(site, monkeypatch, owner, name):
    def fail(*_args, **_kwargs):
        raise NumaplaceError("on purpose")

    async with gated_daemon(site) as served:
        monkeypatch.setattr(owner, name, fail)
        for number in range(3):
            await in_turn(site, served, f"p{number}", {GPU: 1})
        await quiet(served)
        assert served.count(FAILURES, reason="error") == 3
        assert outages(served) == ["failed;"]


async def test_each_outage_is_logged_and_only_a_steered_pod_ends_it(site, monkeypatch):
    async def undelivered(*_):
        return False

    async def admit(name, gpus):
        admitted = served.count("numaplace_turns_total", end="admitted")
        of = spec(name, box(devices={GPU: gpus}))
        response = await turn(served, of)
        await site.kubelet.admit(of)
        await ended(served, "admitted", admitted + 1)
        await site.kubelet.remove(("default", name))
        return response["steered"]

    async with gated_daemon(site) as served:
        await in_turn(site, served, "first", {GPU: 1})
        await ended(served, "admitted")
        for outage in range(2):
            with monkeypatch.context() as broken:
                broken.setattr(PublishedTopology, "delivered", undelivered)
                assert not await admit(f"unsteered-{outage}", 1)
            assert not await admit(f"only-fits-one-node-{outage}", 4)
            assert outages(served)[2 * outage :] == ["failed;"]
            assert await admit(f"steered-{outage}", 1)
        assert outages(served) == ["failed;", "works"] * 2


async def test_a_daemon_that_comes_back_in_a_burst_steers_on(site):
    async with gated_daemon(site) as served:
        found = [home(site, await in_turn(site, served, f"p{number}", {GPU: 1})) for number in range(3)]
    assert published(site, GPU)
    async with gated_daemon(site) as served:
        found += [home(site, await in_turn(site, served, f"q{number}", {GPU: 1})) for number in range(3)]
        assert found == [{0}, {1}] * 3
        assert not served.log.troubles
