"""Bursts with the binding gate: pods are planned ahead, and no surprise costs a pod its admission."""

import asyncio
import json
import random
from dataclasses import replace

import msgspec
import pytest
from cluster_site import env_of
from daemon_site import GPU, VF, until
from gated_site import TIMES, bind, bound, box, ended, gated, homes, spec, steered_turn
from numaplace.adapters.apiserver.objects import read_pod
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MARKER
from numaplace.core.model.podresources import ContainerUse, DeviceBlock, PodUse
from numaplace.core.model.prices import DELETION_PRICE, MARKER_PRICE
from numaplace.core.steering.arrivals import split_pod
from numaplace.core.steering.queue.value import ADMISSIONS_SHARE, BINDINGS_SHARE, LOOKUP_SHARE
from numaplace.core.steering.turn import MAX_CONTAINERS
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.steering.turns import planner
from numaplace.demo.emulator import ContainerSpec
from steering_site import gpu_site, hidden, kubelet_document, quiet, steering_site, write_checkpoint
from turn_requests import manifest, turn


async def store(api, served, pod):
    """Bind a pod at the API server. The kubelet has not received it yet."""
    api.put(manifest(pod) | bound(manifest(pod)))
    await until(lambda: (pod.namespace, pod.name) in served.steerer.turns._shell._announced)


async def allowed_and_stored(api, served, pod):
    response = await turn(served, pod)
    assert response["verdict"] == "allow"
    await store(api, served, pod)
    return response


async def waiting(served, pod, **fields):
    """Send a request, and return its future once the daemon has queued it."""
    response = asyncio.ensure_future(turn(served, pod, **fields))
    await until(lambda: any(one.pod.name == pod.name for one in queue_of(served).waiting))
    return response


def queue_of(served):
    return served.steerer.turns._shell.queue


def let_wait(served, share):
    """Skip this part of the time of the last request."""
    request = queue_of(served).waiting[-1]
    served.clock.skip(request.after(share) - served.clock())


def events(api, reason):
    return {
        event["involvedObject"]["name"]: event["message"]
        for event in list(api.events.values())
        if event["reason"] == reason
    }


async def held_back(served, pod):
    """Send a request that has to wait, also after new Lists, and return its future."""
    response = await waiting(served, pod)
    await served.listed(2)
    assert not response.done()
    return response


def gpus(name, count, cpus=1):
    return spec(name, box(cpus=cpus, devices={GPU: count}))


async def running(site, served, *pods):
    """Admit pods on NUMA nodes 0 and 1, in this order."""
    for number, pod in enumerate(pods):
        assert await bind(site, served, pod) == [number]
        await ended(served, "admitted", number + 1)


async def gate_use(served):
    return json.loads((await served.page("/steering"))[1])["gate"]


@pytest.mark.parametrize("resource", [GPU, MARKER])
async def test_pods_of_one_shape_are_allowed_together_and_spread_in_any_order(root, resource):
    site = gpu_site(root)
    async with gated(site, marker=True) as served:
        pods = [spec(f"p{number}", box(cpus=2, devices={resource: 1})) for number in range(6)]
        responses = await asyncio.gather(*(turn(served, pod) for pod in pods))
        assert sorted(response["numaNodes"] for response in responses) == [[0]] * 3 + [[1]] * 3
        found = [homes(await site.kubelet.admit(pod))[0] for pod in reversed(pods)]
        assert [sorted(found[at : at + 2]) for at in (0, 2, 4)] == [[0, 1]] * 3
        await ended(served, "admitted", 6)
        assert served.count("numaplace_turns_total", interrupted="true") == 0
        await until(lambda: not served.exposure.withheld)
        assert not served.log.troubles


@pytest.mark.parametrize("devices", [{GPU: 1}, {GPU: 1, VF: 1}], ids=["one resource", "two"])
async def test_the_next_topology_leaves_with_the_last_preference_and_spares_the_chosen_devices(root, devices):
    site = steering_site(root)
    async with gated(site) as served:
        pods = [spec(f"p{number}", box(cpus=2, devices=devices)) for number in range(2)]
        assert [(await turn(served, pod))["numaNodes"] for pod in pods] == [[0], [1]]
        calls, seen = served.steerer.turns.calls, []

        def granted(grant, note=calls.granted):
            published = served.steerer.context.resources()[grant[0]].devices().devices
            seen.append(
                (bool(served.exposure.withheld), [one.nodes for one in published if one.id in grant[1]])
            )
            note(grant)

        calls.granted = granted
        assert homes(await site.kubelet.admit(pods[0])) == [0]
        assert seen == [(False, [(0,)])] * (len(devices) - 1) + [(True, [(0,)])]
        assert homes(await site.kubelet.admit(pods[1])) == [1]


async def test_another_shape_waits_until_the_earlier_pod_is_bound_but_not_for_its_admission(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        first, second = spec("first", box(cpus=2)), spec("second")
        assert (await turn(served, first))["numaNodes"] == [0]
        response = await held_back(served, second)
        await store(api, served, first)
        assert (await response)["numaNodes"] == [1]
        assert [homes(await site.kubelet.admit(pod)) for pod in (first, second)] == [[0], [1]]


@pytest.mark.parametrize("seed", range(4))
async def test_a_burst_lands_as_the_same_pods_do_one_at_a_time(root, api, seed):
    dice = random.Random(seed)
    shapes = [{VF: 1}, {VF: 2}, {GPU: 1}, {VF: 1, GPU: 1}, {MARKER: 1}, {}]
    pods = [spec(f"p{n}", box(cpus=dice.randint(1, 2), devices=dice.choice(shapes))) for n in range(6)]
    site = steering_site(root, policy=dice.choice([PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED]))
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        expected = []
        for number, pod in enumerate(pods, 1):
            expected.append(await bind(site, served, pod))
            await ended(served, "admitted", number)
        for pod in pods:
            await site.kubelet.remove(pod)

        burst, admitted = [replace(pod, name=f"again-{pod.name}") for pod in pods], []
        for number, pod in enumerate(burst):
            response = asyncio.ensure_future(turn(served, pod))
            await until(lambda: response.done() or any(one.wait for one in queue_of(served).waiting))  # noqa: B023
            if not response.done():
                admitted += [homes(await site.kubelet.admit(one)) for one in burst[len(admitted) : number]]
            assert (await response)["verdict"] == "allow"
            await store(api, served, pod)
        assert len(admitted) < len(burst) - 1, "pods were allowed ahead of the kubelet"
        admitted += [homes(await site.kubelet.admit(pod)) for pod in burst[len(admitted) :]]
        assert admitted == expected


async def test_a_pod_without_a_turn_costs_only_the_pods_that_it_may_overtake_their_steering(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        pods = [spec(f"p{number}") for number in range(4)]
        for pod in pods[:3]:
            await allowed_and_stored(api, served, pod)
        assert (await turn(served, pods[3]))["numaNodes"] == [1]
        late = spec("late", box(cpus=2))
        assert (await turn(served, late, waitSeconds=0.01))["verdict"] == "busy"
        found = [homes(await site.kubelet.admit(pod)) for pod in (*pods[:3], late, pods[3])]
        assert found == [[0], [1], [0], [0], [0]]
        for pod in (late, pods[3]):
            await store(api, served, pod)
        await until(lambda: events(api, "NUMANotSteered").keys() == {"late", "p3"})


async def busy_behind_steps(served, api):
    """Leave two bound pods, a planned pod and a busy pod on their way. The last two are not bound."""
    pods = spec("a", box(cpus=2)), spec("b"), spec("planned", box(cpus=3)), spec("busy")
    for pod in pods[:2]:
        await allowed_and_stored(api, served, pod)
    assert (await turn(served, pods[2]))["numaNodes"] == [1]
    assert (await turn(served, pods[3], waitSeconds=0.01))["verdict"] == "busy"
    return pods


@pytest.mark.parametrize("order", [(2, 3), (3, 2)], ids=["as allowed", "overtaken"])
async def test_a_busy_pod_and_the_pod_that_it_may_overtake_are_planned_in_the_order_of_their_bindings(
    root, api, order
):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        pods = await busy_behind_steps(served, api)
        for number in order:
            await store(api, served, pods[number])
        assert (await turn(served, spec("next")))["numaNodes"] == ([0] if order[0] == 2 else [1])
        found = [homes(await site.kubelet.admit(pods[number])) for number in (0, 1, *order)]
        assert found == [[0], [1], [1], [0]]
        await ended(served, "admitted", 4)
        assert not events(api, "NUMANotSteered")
        assert served.count("numaplace_turns_total", interrupted="true") == 0


async def test_hurried_requests_pass_behind_the_last_step_and_its_allocate_waits_for_their_bindings(
    root, api
):
    site, times = gpu_site(root), replace(TIMES, hold_seconds=30)
    async with gated(site, env=env_of(site, api), times=times, deadline="10s") as served:
        first, *others = spec("first", box(cpus=2)), spec("a", box(cpus=3)), spec("b")
        await turn(served, first)
        responses = [await waiting(served, pod) for pod in others]
        let_wait(served, BINDINGS_SHARE)
        await store(api, served, first)
        assert [(await response)["verdict"] for response in responses] == ["busy", "busy"]
        admission = asyncio.ensure_future(site.kubelet.admit(first))
        await until(lambda: served.steerer.context.in_use(GPU))
        await served.listed(2)
        assert not admission.done()
        for pod in reversed(others):
            await store(api, served, pod)
        assert homes(await admission) == [0]
        assert [homes(await site.kubelet.admit(pod)) for pod in reversed(others)] == [[1], [1]]


async def test_an_allocate_that_waits_for_a_binding_in_vain_leaves_time_for_its_list(root, api):
    site, times = gpu_site(root), replace(TIMES, hold_seconds=30)
    async with gated(site, env=env_of(site, api), times=times, deadline="3s") as served:
        pods = await busy_behind_steps(served, api)
        assert [homes(await site.kubelet.admit(pod)) for pod in pods[:2]] == [[0], [1]]
        assert not served.exposure.withheld
        assert not served.count("numaplace_steering_failures_total")


async def test_an_overtaken_pod_is_planned_anew_after_another_pod_took_its_plan(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        early, late, busy = spec("early", box(cpus=2)), spec("late", box(cpus=2)), spec("busy")
        assert [(await turn(served, pod))["numaNodes"] for pod in (early, late)] == [[0], [1]]
        await store(api, served, late)
        assert (await turn(served, busy, waitSeconds=0.01))["verdict"] == "busy"
        for pod in (early, busy):
            await store(api, served, pod)
        await until(lambda: queue_of(served).state_after is not None)
        assert [homes(await site.kubelet.admit(pod)) for pod in (late, early)] == [[0], [1]]


async def test_an_overtaken_pod_without_a_new_plan_counts_as_interrupted(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        pods = await busy_behind_steps(served, api)
        for pod in pods:
            await site.kubelet.admit(pod)
        await ended(served, "admitted", 4)
        assert served.count("numaplace_turns_total", interrupted="true") == 1


async def test_a_busy_pod_that_its_predecessors_topology_rejects_opens_the_circuit_breaker(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await bind(site, served, spec("first", box(cpus=6)))
        await allowed_and_stored(api, served, gpus("second", 2))
        unbound, large = spec("unbound", box(devices={})), gpus("large", 3)
        assert (await turn(served, unbound))["verdict"] == "allow"
        assert (await turn(served, large, waitSeconds=0.01))["verdict"] == "busy"
        for pod in (large, unbound):
            await store(api, served, pod)
        await until(lambda: queue_of(served).state_after is not None)
        large = read_pod(msgspec.json.encode(manifest(gpus("large", 3))))
        served.steerer.pod_rejected(large, "TopologyAffinityError")
        assert served.steerer.suspension.trips == 1


@pytest.mark.parametrize("cause", ["the kubelet caught up", "a pod without a turn", "a deletion"])
async def test_a_busy_pod_keeps_true_topology_if_its_state_or_moment_is_uncertain(root, api, cause):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        *ahead, _, busy = await busy_behind_steps(served, api)
        if cause == "the kubelet caught up":
            while ahead:
                await site.kubelet.admit(ahead.pop(0))
        elif cause == "a deletion":
            api.delete("default", ahead.pop().name)
        else:
            ahead.append(spec("direct", ContainerSpec("main", {GPU: 1})))
            await store(api, served, ahead[-1])
        await store(api, served, busy)
        await served.listed(2)
        for pod in ahead:
            await site.kubelet.admit(pod)
        assert not served.exposure.withheld
        assert homes(await site.kubelet.admit(busy)) == [0]
        await until(lambda: "busy" in events(api, "NUMANotSteered"))


@pytest.mark.parametrize("cause", ["a changed spec", "a new list"])
async def test_busy_pods_are_planned_in_no_other_order_than_that_of_their_bindings(root, api, cause):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await running(site, served, gpus("first", 1, cpus=6))
        ahead, early, later = gpus("ahead", 2), gpus("z", 3), gpus("later", 1)
        # A list is not in the order of the bindings.
        api.put(manifest(later))
        await allowed_and_stored(api, served, ahead)
        assert (await turn(served, spec("unbound", box(cpus=2))))["verdict"] == "allow"
        for pod in (early, later):
            assert (await turn(served, pod, waitSeconds=0.01))["verdict"] == "busy"
        served.steerer.context.pods._server._paced._call = lambda: None
        for pod in (early, later):
            api.put(manifest(pod) | bound(manifest(pod)))
        pods = served.steerer.context.pods
        await until(lambda: ("default", "later") in pods.announced.pods)
        before = pods.announced.pods
        if cause == "a new list":
            api.forget_history()
            await until(lambda: pods.announced.pods is not before)
        else:
            changed, old = manifest(early) | bound(manifest(early)), before["default", "z"]
            changed["spec"]["containers"][0]["resources"]["limits"]["ephemeral-storage"] = "1Gi"
            api.put(changed)
            await until(lambda: before["default", "z"] is not old)
        served.steerer.pods_changed()
        await served.listed(2)
        assert [homes(await site.kubelet.admit(pod)) for pod in (ahead, early, later)] == [[1], [0], [1]]


async def test_a_busy_pod_whose_spec_is_dropped_does_not_meet_a_later_plan(root, api, monkeypatch):
    monkeypatch.setattr(
        "numaplace.adapters.apiserver.pods.size_bytes", lambda pod: (pod.name == "busy") << 40
    )
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        *ahead, planned, busy = await busy_behind_steps(served, api)
        api.put(manifest(busy) | bound(manifest(busy)))
        await store(api, served, planned)
        await served.listed(2)
        assert [homes(await site.kubelet.admit(pod)) for pod in (*ahead, busy)] == [[0], [1], [0]]


async def test_a_busy_pod_that_a_strict_policy_rejects_leaves_no_topology_to_the_next_pod(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        object.__setattr__(served.steerer.context, "rejection", lambda pod: "no" * (pod.name == "busy"))
        *ahead, planned, busy = await busy_behind_steps(served, api)
        for pod in (busy, planned):
            await store(api, served, pod)
        await served.listed(2)
        for pod in ahead:
            await site.kubelet.admit(pod)
        assert not served.exposure.withheld


async def test_a_pod_off_its_plan_does_not_take_the_plan_of_a_pod_behind_another_shape(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        plain, last = (spec(name, box(cpus=4, devices={})) for name in ("plain", "last"))
        between = gpus("a", 1), gpus("b", 1, cpus=2)
        for pod in (plain, *between):
            await allowed_and_stored(api, served, pod)
        assert (await turn(served, last))["numaNodes"] == [1]
        # A pod that no List shows pushes the first pod to the NUMA node of the last.
        shell, short = served.steerer.turns._shell, spec("short", box(cpus=4, devices={}))
        shell._listed = lambda: None
        await site.kubelet.admit(short)
        assert homes(await site.kubelet.admit(plain)) == [1]
        await site.kubelet.remove(short)
        await served.listed(2)
        del shell._listed
        await ended(served, "admitted")
        assert (await turn(served, spec("busy"), waitSeconds=0.01))["verdict"] == "busy"
        for pod in between:
            await site.kubelet.admit(pod)
        await until(lambda: served.log.troubles or served.count("numaplace_turns_total", end="admitted") == 3)
        assert not served.log.troubles


async def test_a_pod_is_denied_only_for_pods_that_are_bound(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        first, second, third = (spec(name, box(devices={GPU: 3})) for name in "abc")
        await allowed_and_stored(api, served, first)
        assert (await turn(served, second))["verdict"] == "allow"
        response = await held_back(served, third)
        await store(api, served, second)
        assert (await response)["verdict"] == "reject"


async def test_an_unused_turn_costs_the_next_pod_neither_a_denial_nor_the_strategy(root, api):
    site, times = gpu_site(root), replace(TIMES, arrival_seconds=4)
    async with gated(site, times=times, env=env_of(site, api)) as served:
        await bind(site, served, spec("first", box(devices={GPU: 3})))
        await ended(served, "admitted")
        unused = replace(spec("unused", box(devices={GPU: 3})), namespace="other")
        assert (await turn(served, unused))["numaNodes"] == [1]
        honest = spec("honest", box(devices={GPU: 2}))
        response = await waiting(served, honest)
        served.clock.skip(times.arrival_seconds)
        assert (await response)["numaNodes"] == [1]
        assert homes(await site.kubelet.admit(honest)) == [1]


@pytest.mark.parametrize("how", ["overdue", "repeated"])
async def test_a_namespace_that_leaves_turns_unused_gets_none_until_a_pod_is_bound(root, api, how):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await bind(site, served, spec("first"))
        await ended(served, "admitted")
        unused = replace(spec("unused", box(cpus=2)), namespace="other")
        for number in (1, 2):
            assert (await turn(served, unused))["steered"]
            if how == "overdue":
                served.clock.skip(TIMES.arrival_seconds)
                await ended(served, "overdue", number)
        assert (await turn(served, unused))["reason"] == "unused-turns"
        await until(lambda: not hidden(site, GPU))

        assert (await turn(served, spec("honest")))["steered"]
        assert (await turn(served, unused, waitSeconds=0.001))["reason"] == "unused-turns"
        response = await waiting(served, unused)
        assert homes(await site.kubelet.admit(spec("honest"))) == [1]
        assert (await response)["reason"] == "unused-turns"
        assert not served.exposure.withheld

        real = replace(spec("real"), namespace="other")
        await site.kubelet.admit(real)
        await store(api, served, real)
        await until(lambda: "other" not in queue_of(served).unused)
        assert (await turn(served, unused))["numaNodes"] == [1]


async def test_a_pod_that_its_predecessors_topology_would_harm_waits_for_that_admission(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await bind(site, served, spec("first", box(cpus=6)))
        second, large = spec("second", box(devices={GPU: 2})), spec("large", box(devices={GPU: 3}))
        assert (await allowed_and_stored(api, served, second))["steered"]
        # It fits only NUMA node 0, which is withheld for the second pod.
        response = await held_back(served, large)
        assert homes(await site.kubelet.admit(second)) == [1]
        assert (await response)["numaNodes"] == [0]
        assert homes(await site.kubelet.admit(large)) == [0]


async def test_a_pod_that_cannot_outwait_its_predecessors_keeps_its_plan(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await bind(site, served, spec("first", box(cpus=6)))
        second, large = gpus("second", 2), gpus("large", 3)
        await allowed_and_stored(api, served, second)
        response = await held_back(served, large)
        let_wait(served, ADMISSIONS_SHARE)
        assert (await response)["numaNodes"] == [0]
        assert [homes(await site.kubelet.admit(pod)) for pod in (second, large)] == [[1], [0]]


async def test_a_pod_that_its_predecessors_topology_rejects_opens_the_circuit_breaker(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await bind(site, served, spec("first", box(cpus=6)))
        await allowed_and_stored(api, served, gpus("second", 2))
        response = await held_back(served, gpus("large", 3))
        let_wait(served, ADMISSIONS_SHARE)
        assert (await response)["numaNodes"] == [0]
        assert hidden(site, GPU) == {0}
        large = read_pod(msgspec.json.encode(manifest(gpus("large", 3))))
        served.steerer.pod_rejected(large, "TopologyAffinityError")
        assert served.steerer.suspension.trips == 1


async def test_the_next_shape_does_not_wait_for_the_paced_review_of_pods(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        served.steerer.context.pods._server._paced._call = lambda: None
        first = spec("first", box(cpus=2))
        await turn(served, first)
        response = await held_back(served, spec("second"))
        await store(api, served, first)
        assert (await response)["numaNodes"] == [1]


async def test_a_request_right_after_the_queue_was_closed_gets_its_turn(root):
    site = gpu_site(root)
    async with gated(site) as served:
        await steered_turn(site, served)
        turns, large = served.steerer.turns, read_pod(msgspec.Raw(json.dumps(manifest(gpus("large", 5)))))
        await site.kubelet.admit(spec("second"))
        turns.close()
        assert (await turns.verdicts.take(large, wait_seconds=5, check=False)).verdict == "reject"


@pytest.mark.parametrize(("cpu_seconds", "threads"), [(60, 0), (-1, 1)], ids=["quick", "slow"])
async def test_only_a_slow_plan_needs_a_thread(root, monkeypatch, cpu_seconds, threads):
    started, in_thread = [], planner.in_thread
    monkeypatch.setattr(planner, "ON_LOOP_CPU_SECONDS", cpu_seconds)
    monkeypatch.setattr(planner, "in_thread", lambda *a, **k: started.append(k) or in_thread(*a, **k))
    site = gpu_site(root)
    async with gated(site) as served:
        await site.kubelet.admit(spec("first"))
        assert (await turn(served, spec("second")))["numaNodes"] == [1]
        assert len(started) == threads


async def test_a_pod_that_the_kubelet_skips_shifts_no_later_pod(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await steered_turn(site, served)
        await store(api, served, spec("second"))
        third = spec("third", box(cpus=2))
        await allowed_and_stored(api, served, third)
        api.delete("default", "second")
        await ended(served, "gone")
        await until(lambda: not hidden(site, GPU))
        assert homes(await site.kubelet.admit(third)) == [0]


async def test_a_marker_pod_off_its_plan_is_reported_and_ends_the_steering(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        await bind(site, served, spec("first"))
        second, third = (
            spec("second", box(cpus=4, devices={MARKER: 1})),
            spec("third", box(cpus=3, devices={MARKER: 1})),
        )
        assert (await allowed_and_stored(api, served, second))["numaNodes"] == [1]
        assert (await allowed_and_stored(api, served, third))["numaNodes"] == [0]
        assert homes(await site.kubelet.admit(third)) == [1]
        await until(lambda: "as predicted" in events(api, "NUMANotSteered").get("third", ""))
        assert not served.exposure.withheld


async def test_waiting_requests_are_bounded_for_each_namespace(root, monkeypatch):
    monkeypatch.setattr("numaplace.core.steering.queue.advance.MAX_WAITING_PER_NAMESPACE", 2)
    site = gpu_site(root)
    async with gated(site) as served:
        await steered_turn(site, served)
        large = [spec(f"p{number}", box(cpus=2)) for number in range(4)]
        responses = [await waiting(served, pod) for pod in large[:2]]
        assert (await turn(served, large[2]))["verdict"] == "busy"
        responses.append(await waiting(served, replace(large[3], namespace="other")))
        for response in responses:
            response.cancel()
        await asyncio.wait(responses)


async def test_a_plan_ends_at_its_deadline_and_the_next_pod_gets_its_verdict(root, monkeypatch):
    site = gpu_site(root)
    async with gated(site, times=replace(TIMES, plan_seconds=2)) as served:
        plan_turn = planner.plan_turn

        def slow(model, state, pod, **more):
            if pod.name == "costly":
                served.clock.skip(2.5)
            return plan_turn(model, state, pod, **more)

        monkeypatch.setattr(planner, "plan_turn", slow)
        monkeypatch.setattr(planner, "ON_LOOP_CPU_SECONDS", -1)
        response = await turn(served, spec("costly"))
        assert (response["verdict"], response["reason"]) == ("allow", "out-of-time")
        await site.kubelet.admit(spec("costly"))
        assert (await turn(served, spec("large", box(devices={GPU: 5}))))["verdict"] == "reject"


@pytest.mark.parametrize("announced", [True, False], ids=["a rejected pod runs", "a container is split"])
async def test_denials_stop_once_the_node_contradicts_the_model(root, announced):
    """The file names a strict policy, and a flag has overridden it."""
    site = gpu_site(root, policy=PolicyName.BEST_EFFORT)
    in_file = PolicyName.RESTRICTED if announced else PolicyName.SINGLE_NUMA_NODE
    document = kubelet_document(policy=in_file, scope=Scope.CONTAINER, managers=True)
    (root / "kubelet.yaml").write_text(json.dumps(document))
    async with gated(site) as served:
        wide, wider = spec("wide", box(devices={GPU: 5})), spec("wider", box(cpus=9, devices={GPU: 1}))
        assert (await turn(served, wider))["verdict"] == "reject"
        if announced:
            assert (await turn(served, wide))["verdict"] == "reject"
        assert not (await gate_use(served)).get("contradiction")
        assert (await site.kubelet.admit(wide)).admitted
        await served.listed(2)
        response = await turn(served, wider)
        assert (response["verdict"], response["reason"]) == ("allow", "model-contradicted")
        assert "pod default/wide" in (await gate_use(served))["contradiction"]


async def test_a_pod_that_misses_the_strategy_for_lack_of_the_marker_is_told(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        for number, name in enumerate(("by-chance", "missed"), 1):
            pod = spec(name, box(cpus=2, devices={}))
            await allowed_and_stored(api, served, pod)
            assert homes(await site.kubelet.admit(pod)) == [0]
            await ended(served, "admitted", number)
        await until(lambda: events(api, "NUMANotSteered"))
        assert events(api, "NUMANotSteered") == {
            "missed": "The pod does not follow the goal, which prefers NUMA 1. "
            "To accept that, label it numaplace.io/inject-marker=false. "
            f"Otherwise recreate the pod with {MARKER}: 1 in the limits of its containers. If its namespace "
            "has the label numaplace.io/inject-marker=true, that is added for you, except for memory alone. "
            f"{MARKER_PRICE}. {DELETION_PRICE} [nothing-steerable]"
        }
        assert (await gate_use(served))["unmarked"] == ["default/by-chance", "default/missed"]


async def test_a_pod_with_only_pinned_memory_is_told_but_a_daemon_set_s_pod_is_not(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        await running(site, served, spec("first", box(devices={MARKER: 1})))
        for number, (name, owner) in enumerate((("agent", "DaemonSet"), ("database", "StatefulSet")), 2):
            pod = spec(name, box(cpus=0.5, devices={}))
            assert (await turn(served, pod))["verdict"] == "allow"
            document = manifest(pod)
            document["metadata"]["ownerReferences"] = [{"kind": owner}]
            api.put(document | bound(document))
            await until(lambda name=name: served.knows(name))
            assert (await site.kubelet.admit(pod)).admitted
            await ended(served, "admitted", number)
        await until(lambda: events(api, "NUMANotSteered"))
        assert list(events(api, "NUMANotSteered")) == ["database"]
        (group,) = (await gate_use(served))["unsteered"]
        assert group["pods"] == ["default/database"]
        assert f"add {MARKER}: 1" in group["remedy"]
        assert "inject-marker" not in group["remedy"]


@pytest.mark.parametrize("bound_in_time", [False, True], ids=["slow binding", "stalled kubelet"])
async def test_an_overdue_pod_does_not_meet_a_later_plan(root, api, bound_in_time):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await running(site, served, gpus("first", 1, cpus=6), gpus("second", 2))
        late = gpus("late", 3)
        assert (await turn(served, late))["numaNodes"] == [0]
        if bound_in_time:
            await store(api, served, late)
        served.clock.skip(TIMES.arrival_seconds)
        await ended(served, "overdue")
        if bound_in_time:
            assert (await turn(served, gpus("next", 1)))["reason"] == "state-unknown"
            assert homes(await site.kubelet.admit(late)) == [0]
        else:
            await store(api, served, late)
            response = await held_back(served, gpus("next", 1))
            assert homes(await site.kubelet.admit(late)) == [0]
            assert (await response)["numaNodes"] == [1]


@pytest.mark.parametrize(
    "ahead", [[spec("ab", box("a"), box("b"))], [spec("a"), spec("b")]], ids=["steps", "pods"]
)
async def test_a_pod_waits_if_any_earlier_topology_would_harm_it(root, api, ahead):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await running(site, served, gpus("first", 1, cpus=5), gpus("second", 3))
        for pod in ahead:
            await allowed_and_stored(api, served, pod)
        assert hidden(site, GPU) == {0}
        response = await held_back(served, gpus("large", 2))
        for pod in ahead:
            api.delete(pod.namespace, pod.name)
        assert (await response)["verdict"] == "allow"
        assert homes(await site.kubelet.admit(gpus("large", 2))) == [0]


async def test_a_pod_with_only_the_marker_takes_no_other_pods_topology(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        await running(site, served, spec("first", box(cpus=2, devices={MARKER: 1})))
        plain, steered = (
            spec("plain", ContainerSpec("main", {MARKER: 1})),
            spec("p", box(devices={MARKER: 1})),
        )
        await allowed_and_stored(api, served, plain)
        assert (await allowed_and_stored(api, served, steered))["numaNodes"] == [1]
        assert (await site.kubelet.admit(plain)).admitted
        assert homes(await site.kubelet.admit(steered)) == [1]


async def test_a_pod_that_has_ended_causes_no_denial_while_the_api_server_lags(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        job, ahead = gpus("job", 4), gpus("ahead", 1)
        await running(site, served, job)
        await allowed_and_stored(api, served, ahead)
        await site.kubelet.remove(job)
        response = await held_back(served, gpus("new", 4))
        assert homes(await site.kubelet.admit(ahead)) == [0]
        assert (await response)["numaNodes"] == [1]


@pytest.mark.parametrize("checkpoint_read", [False, True])
async def test_a_pod_that_ends_before_any_list_shows_it_costs_the_next_pod_nothing(
    root, api, checkpoint_read
):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await running(site, served, spec("first"))
        short, poller = spec("short"), served.steerer.context.lists
        await allowed_and_stored(api, served, short)
        poller._times, times = replace(poller._times, in_flight=0), poller._times
        await until(lambda: not poller._in_flight)
        assert homes(await site.kubelet.admit(short)) == [1]
        if checkpoint_read:
            served.steerer.context.node.written({GPU: served.steerer.context.in_use(GPU)})
        await site.kubelet.remove(short)
        api.delete("default", "short")
        await ended(served, "gone")
        poller._times = times
        poller._call_finished.notify()
        assert await bind(site, served, spec("next")) == [1]


async def test_a_grant_that_a_killed_kubelet_never_recorded_costs_the_next_pod_nothing(root):
    site = gpu_site(root)
    async with gated(site) as served:
        await running(site, served, spec("first"))
        context = served.steerer.context
        write_checkpoint(site, *context.in_use(GPU))
        context.node.granted(GPU, [min(context.state.devices[GPU].keys() - context.in_use(GPU))])
        await site.kubelet.restart()
        await site.registered()
        await quiet(served)
        assert await bind(site, served, spec("next")) == [1]


@pytest.mark.parametrize("arrives", [True, False])
async def test_a_backlog_waits_for_a_late_watch_while_the_kubelet_makes_progress(root, api, arrives):
    site, times = gpu_site(root), replace(TIMES, arrival_seconds=100, admission_seconds=200)
    async with gated(site, times=times, env=env_of(site, api)) as served:
        pods = [spec(f"p{number}") for number in range(4)]
        for pod in pods:
            await turn(served, pod)
        for number, pod in enumerate(pods[:3]):
            # A minute, in parts after which the last List is not stale.
            for _ in range(3):
                served.clock.skip(20)
                await served.listed(2)
            assert homes(await site.kubelet.admit(pod)) == [number % 2]
            await ended(served, "admitted", number + 1)
        if arrives:
            assert homes(await site.kubelet.admit(pods[3])) == [1]
            await ended(served, "admitted", 4)
        else:
            served.clock.skip(20)
            await ended(served, "overdue")


async def test_a_pod_that_is_admitted_after_its_deletion_costs_the_next_pod_nothing(root, api):
    """The kubelet learns of a forced deletion only after the admission, and the daemon before it."""
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await running(site, served, spec("first"))
        short, poller = spec("short"), served.steerer.context.lists
        await allowed_and_stored(api, served, short)
        api.delete("default", "short")
        await ended(served, "gone")
        poller._times, times = replace(poller._times, in_flight=0), poller._times
        await until(lambda: not poller._in_flight)
        assert (await site.kubelet.admit(short)).admitted
        await site.kubelet.remove(short)
        poller._times = times
        poller._call_finished.notify()
        assert await bind(site, served, spec("next")) == [1]


@pytest.mark.parametrize("still_admitted", [False, True])
async def test_the_deletion_of_a_bound_pod_costs_the_pods_before_it_nothing(root, api, still_admitted):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await running(site, served, spec("first"))
        ahead, deleted, behind = gpus("ahead", 1, cpus=2), spec("deleted"), gpus("behind", 2)
        for pod in (ahead, deleted, behind):
            await allowed_and_stored(api, served, pod)
        api.delete("default", "deleted")
        await ended(served, "gone")
        await served.listed(2)
        assert homes(await site.kubelet.admit(ahead)) == [1]
        assert not served.exposure.withheld
        for pod in (deleted, behind) if still_admitted else (behind,):
            assert homes(await site.kubelet.admit(pod)) == [0]


async def test_a_pod_is_not_mistaken_for_its_listed_predecessor(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        old, ahead = gpus("web-0", 1), gpus("ahead", 1, cpus=2)
        await site.kubelet.admit(old)
        await served.listed(2)
        await allowed_and_stored(api, served, ahead)
        response = await held_back(served, old)
        await site.kubelet.remove(old)
        assert homes(await site.kubelet.admit(ahead)) == [1]
        assert (await response)["numaNodes"] == [0]


async def test_a_second_request_for_a_bound_pod_counts_it_once(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        await allowed_and_stored(api, served, gpus("twice", 4))
        assert (await turn(served, gpus("twice", 4)))["verdict"] == "allow"
        assert (await turn(served, gpus("other", 4)))["numaNodes"] == [1]


async def test_a_pod_with_many_containers_and_nothing_to_align_disturbs_no_turn(root):
    site = gpu_site(root)
    async with gated(site) as served:
        await steered_turn(site, served)
        many = spec("many", *(ContainerSpec(f"c{number}") for number in range(MAX_CONTAINERS + 1)))
        assert (await turn(served, many))["reason"] == "nothing-steerable"
        assert homes(await site.kubelet.admit(spec("second"))) == [1]


async def test_a_namespace_with_rejected_pods_lets_other_namespaces_go_first(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        first = gpus("first", 1)
        await turn(served, first)
        too_large = [replace(gpus(f"large{number}", 5), namespace="other") for number in range(3)]
        responses = [await waiting(served, pod) for pod in (*too_large, gpus("honest", 2))]
        await served.listed(2)
        await store(api, served, first)
        assert (await responses[-1])["numaNodes"] == [1]
        assert [(await responses[0])["verdict"], responses[1].done(), responses[2].done()] == [
            "reject",
            False,
            False,
        ]
        await store(api, served, gpus("honest", 2))
        assert [(await response)["verdict"] for response in responses[1:3]] == ["reject"] * 2


async def test_a_device_on_two_numa_nodes_does_not_contradict_the_model(root):
    """The kubelet lists such a device once for each of its NUMA nodes."""
    async with gated(gpu_site(root)) as served:

        def split(*ids):
            blocks = tuple(DeviceBlock("example.com/nic", (id_,), (numa,)) for numa, id_ in enumerate(ids))
            pods = (PodUse("default", "p", (ContainerUse("main", devices=blocks),)),)
            return split_pod(
                served.steerer.context.probe.model, replace(served.steerer.context.snapshot, pods=pods)
            )

        assert (split("a", "a"), split("a", "b")) == (None, ("default", "p"))


async def test_a_node_without_a_policy_takes_no_turns_and_misses_none(root):
    site = gpu_site(root, policy=PolicyName.NONE)
    async with gated(site) as served:
        for name in "abc":
            assert (await turn(served, spec(name)))["reason"] == "topology-manager-policy-none"
            assert (await site.kubelet.admit(spec(name))).admitted
        use = await gate_use(served)
        assert (use["requests"], use["unannounced"]) == (3, 0)
        assert not queue_of(served).has_pods


@pytest.mark.parametrize("how", ["deleted", "held by a finalizer", "replaced", "bound elsewhere"])
async def test_a_pod_that_is_deleted_during_its_binding_delays_nobody(root, api, how):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api), lookups=True) as served:
        await running(site, served, spec("first"))
        lost, stays = spec("lost", box(cpus=2)), spec("stays", box(cpus=2))
        for pod in (lost, stays):
            api.put(manifest(pod))
        assert [(await turn(served, pod))["numaNodes"] for pod in (lost, stays)] == [[1], [0]]
        changed = manifest(lost)
        changed["metadata"] |= {
            "held by a finalizer": {"deletionTimestamp": "2026-01-01T00:00:00Z"},
            "replaced": {"uid": "new"},
        }.get(how, {})
        changed["spec"] |= {"nodeName": "another"} if how == "bound elsewhere" else {}
        api.delete("default", "lost") if how == "deleted" else api.put(changed)
        served.clock.skip(LOOKUP_SHARE * TIMES.arrival_seconds)
        await ended(served, "gone")
        await store(api, served, stays)
        assert (await turn(served, spec("next")))["numaNodes"] == [0]
        assert [homes(await site.kubelet.admit(pod)) for pod in (stays, spec("next"))] == [[1], [0]]
        assert not queue_of(served).unused


async def test_a_pod_that_ends_right_after_its_admission_costs_no_plan_while_the_api_server_lags(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        short, second, shell = spec("short"), spec("second", box(cpus=2)), served.steerer.turns._shell
        for pod in (short, second):
            await allowed_and_stored(api, served, pod)
        shell._listed = lambda: None
        await site.kubelet.admit(short)
        await site.kubelet.remove(short)
        await served.listed(2)
        del shell._listed
        await ended(served, "gone")
        assert served.exposure.withheld
        [home] = homes(await site.kubelet.admit(second))
        assert (await turn(served, spec("next")))["numaNodes"] == [1 - home]


async def test_a_device_that_is_freed_in_a_turn_draws_no_planned_pod_to_its_numa_node(root):
    site = gpu_site(root)
    async with gated(site) as served:
        staying, old = gpus("staying", 1), gpus("old", 1)
        for pod in (staying, old):
            await site.kubelet.admit(pod)
        assert (await turn(served, spec("new")))["numaNodes"] == [1]
        await site.kubelet.remove(old)
        assert homes(await site.kubelet.admit(spec("new"))) == [1]


async def test_a_kubelet_that_restarts_in_a_turn_gets_the_topology_of_running_pods(root):
    site = gpu_site(root)
    async with gated(site) as served:
        await site.kubelet.admit(gpus("running", 1))
        assert (await turn(served, spec("new")))["numaNodes"] == [1]
        broadcaster, first_lists = served.service(GPU).broadcaster, []

        def following(follow=broadcaster.following):
            first_lists.append(broadcaster.current.devices)
            return follow()

        broadcaster.following = following
        assert not any(one.nodes == (0,) for one in broadcaster.current.devices)
        await site.kubelet.restart()
        await until(lambda: first_lists)
        assert all(one.nodes for one in first_lists[0])


async def test_a_lookup_that_fails_ends_no_turn(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api), lookups=True) as served:
        api.refuse["list"] = 500
        await steered_turn(site, served)
        served.clock.skip(LOOKUP_SHARE * TIMES.arrival_seconds)
        await until(lambda: queue_of(served).looked_up_at > 0 and not queue_of(served).looking_up)
        assert homes(await site.kubelet.admit(spec("second"))) == [1]


async def test_a_burst_after_unused_turns_waits_for_its_first_binding_and_is_steered(root, api):
    site = gpu_site(root)
    async with gated(site, env=env_of(site, api)) as served:
        for _ in range(3):
            response = await turn(served, spec("trial"))
        assert response["reason"] == "unused-turns"
        burst = [await waiting(served, spec(name)) for name in "abc"]
        await store(api, served, spec("trial"))
        assert homes(await site.kubelet.admit(spec("trial"))) == [0]
        assert [(await response)["numaNodes"] for response in burst] == [[1], [0], [1]]


async def test_a_bug_in_the_queue_allows_the_waiting_pods_with_true_topology(root, monkeypatch):
    site = gpu_site(root)
    async with gated(site) as served:
        await steered_turn(site, served)
        response = await waiting(served, spec("other", box(cpus=2)))
        with monkeypatch.context() as patch:
            patch.setattr("numaplace.core.steering.queue.advance._Change._allocated", lambda *_: 1 / 0)
            assert (await site.kubelet.admit(spec("second"))).admitted
        assert (await response)["verdict"] == "allow"
        assert served.count("numaplace_steering_failures_total", reason="error") == 1
        await until(lambda: not hidden(site, GPU))
