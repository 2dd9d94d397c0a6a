"""A marked pod that has no turn gets the Event ``NUMANotSteered``, unless there was nothing to steer."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from cluster_site import env_of, known
from daemon_site import until
from gated_site import TIMES, bind, bound, box, ended, gated, homes, spec
from numaplace.adapters.apiserver.events import Note
from numaplace.core.model.names import MARKER
from numaplace.core.topology_manager.options import PolicyName
from numaplace.daemon.features.steering.turns.missed import MissedTurns
from steering_site import gpu_site, quiet, steering
from turn_requests import manifest, turn


def marked(name, containers=1):
    return spec(name, *(box(f"c{number}", devices={MARKER: 1}) for number in range(containers)))


@asynccontextmanager
async def daemon(site, **changes):
    """Like ``gated``, on a kubelet that outlives the daemon."""
    settings = steering(site, steering={}, gate={"serviceAccount": "infra/gate", "marker": True}, **changes)
    async with site.serving(times=TIMES, **settings) as served:
        await site.registered(MARKER)
        await quiet(served)
        yield served


async def admit(site, pod):
    assert (await site.kubelet.admit(pod)).admitted


def told(api):
    events = (one for one in list(api.events.values()) if one["reason"] == "NUMANotSteered")
    return sorted((one["involvedObject"]["name"], one["message"]) for one in events)


async def store(api, served, pod):
    api.put(manifest(pod) | bound(manifest(pod)))
    await known(served, pod.name)


async def only_event(api, served, name):
    """Return the message of the only Event. Events are sent in order, so earlier pods have none."""
    await until(lambda: name in dict(told(api)))
    await served.listed(2)
    ((_, message),) = told(api)
    return message


@pytest.mark.parametrize("is_spec_late", [False, True], ids=["watched", "the API server is late"])
async def test_only_the_pod_that_the_gate_has_not_announced_is_told(root, api, is_spec_late):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        steered, missed = marked("steered"), marked("missed", containers=2)
        assert await bind(site, served, steered) == [0]
        await ended(served, "admitted")
        await store(api, served, steered)
        if not is_spec_late:
            await store(api, served, missed)
        assert homes(await site.kubelet.admit(missed)) == [0, 0]
        await served.listed(2)
        await store(api, served, missed)
        assert "webhook did not see the pod" in await only_event(api, served, "missed")


def test_a_list_from_before_the_call_does_not_blame_the_markers_previous_holder():
    def listed(pod, at_seconds):
        use = SimpleNamespace(key=pod.key, markers=("m0",))
        context.state.observation = SimpleNamespace(pods=[use], taken_at_seconds=at_seconds)
        return [one.name for one, _ in missed.found(is_in_turn=lambda _: False)]

    previous, new = marked("previous"), marked("new")
    specs = SimpleNamespace(pods={one.key: one for one in (previous, new)})
    context = SimpleNamespace(clock=lambda: 10.0, state=SimpleNamespace(), specs=specs)
    missed = MissedTurns(context)
    missed.allocated(["m0"], None)
    assert (listed(previous, 9.0), listed(new, 11.0)) == ([], ["new"])


async def test_a_pod_that_ran_before_the_daemons_start_is_not_told(root, api):
    site = gpu_site(root)
    async with site.kubelet:
        async with daemon(site):
            await admit(site, marked("old"))
        async with daemon(site, env=env_of(site, api)) as served:
            await store(api, served, marked("old"))
            await admit(site, marked("new"))
            await store(api, served, marked("new"))
            await only_event(api, served, "new")


@pytest.mark.parametrize("is_announced", [True, False])
async def test_a_pod_is_told_why_steering_is_off(root, api, is_announced):
    site = gpu_site(root)
    (root / "kubelet.yaml").unlink()
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        pod = marked("early")
        if is_announced:
            assert (await turn(served, pod))["reason"] == "policy-unknown"
        await admit(site, pod)
        await store(api, served, pod)
        assert "kubelet.yaml" in await only_event(api, served, "early")


@pytest.mark.parametrize(
    ("policy", "changes"),
    [
        (PolicyName.NONE, {}),
        (PolicyName.SINGLE_NUMA_NODE, {"strategy": "none"}),
        (PolicyName.SINGLE_NUMA_NODE, {"steering": {"mode": "off"}}),
    ],
)
async def test_no_pod_is_told_on_a_node_that_is_not_meant_to_steer(root, api, policy, changes):
    site = gpu_site(root, policy=policy)
    async with gated(site, marker=True, env=env_of(site, api), **changes) as served:
        await admit(site, marked("unannounced"))
        await store(api, served, marked("unannounced"))
        await until(lambda: not served.steerer.turns.report.missed._calls)
        served.node.services.send_event(Note("default", "last", "uid", "", "NUMANotSteered", "", ""))
        await only_event(api, served, "last")


async def test_a_pod_that_arrives_after_its_turn_is_told(root, api):
    site = gpu_site(root)
    async with gated(site, marker=True, env=env_of(site, api)) as served:
        late = marked("late")
        await turn(served, late)
        served.clock.skip(60)
        await ended(served, "overdue")
        await site.kubelet.admit(late)
        await store(api, served, late)
        assert "too long after" in await only_event(api, served, "late")
