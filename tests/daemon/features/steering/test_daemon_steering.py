"""A stock Topology Manager that follows the strategy, because of what ListAndWatch publishes."""

import asyncio
import re
from pathlib import Path

import pytest
from daemon_site import GPU, GPUS_PER_NODE, VF, http_anywhere, until
from gated_site import box, ended, gate_settings, gated, gated_daemon, in_turn, spec, steered_turn
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.podresources.poller import PollerTimes
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MARKER, ResourceName
from numaplace.core.topology_manager.options import PolicyName
from steering_site import (
    gpu_site,
    guaranteed,
    hidden,
    home,
    placed,
    published,
    quiet,
    reasons,
    steering,
    steering_site,
)
from turn_requests import turn
from waiting import LIMIT_SECONDS

DASHBOARD = Path(__file__).parents[4] / "charts/numaplace/dashboards/numaplace.json"
WIDGET = ResourceName("example.com/widget")
ALIGNING = [PolicyName.SINGLE_NUMA_NODE, PolicyName.RESTRICTED, PolicyName.BEST_EFFORT]


@pytest.fixture
async def site(root):
    made = steering_site(root)
    async with made.kubelet:
        yield made


async def gpu_homes(site, served, count):
    return [home(site, await in_turn(site, served, f"p{number}", {GPU: 1})) for number in range(count)]


@pytest.mark.parametrize("scope", list(Scope))
@pytest.mark.parametrize("policy", ALIGNING)
async def test_a_burst_is_spread_with_cpus_and_memory(root, policy, scope):
    site = gpu_site(root, policy=policy, scope=scope)
    async with gated(site) as served:
        assert await gpu_homes(site, served, 6) == [{0}, {1}] * 3
        assert not served.log.troubles


async def test_without_steering_the_lowest_node_fills_first(site):
    async with gated_daemon(site, steering={"mode": "off"}) as served:
        assert await gpu_homes(site, served, 3) == [{0}] * 3
        assert served.steering_status is None


@pytest.mark.parametrize("order", [(VF, GPU), (GPU, VF)])
async def test_pods_that_ask_for_two_resources_stay_on_one_node(site, order):
    async with gated_daemon(site) as served:
        homes = []
        for number in range(6):
            both = guaranteed(f"p{number}", {GPU: 1, VF: 1})
            await turn(served, both)
            homes.append(home(site, await site.kubelet.admit(both, resource_order=order)))
        assert homes == [{0}, {1}] * 3


async def test_the_next_list_is_in_force_before_allocate_is_answered(site):
    async with gated_daemon(site) as served, site.plugin(GPU) as stub:
        assert [(await turn(served, spec(name)))["numaNodes"] for name in "ab"] == [[0], [1]]
        assert not hidden(site, GPU)
        first = next(one for one in published(site, GPU) if site.truth[one] == 0)
        request = pb.AllocateRequest(container_requests=[pb.ContainerAllocateRequest(devices_ids=[first])])
        await stub.Allocate(request, timeout=LIMIT_SECONDS)
        assert hidden(site, GPU) == {0}
        assert published(site, GPU)[first] == (0,), "who has a device keeps its topology"


async def test_a_list_that_comes_between_the_look_and_the_devices_splits_no_pod(site):
    """The Topology Manager has chosen NUMA node 0; then its devices are hidden. So the kubelet offers all."""
    async with gated_daemon(site) as served, site.plugin(GPU) as stub:
        await steered_turn(site, served)
        free = [one for one in published(site, GPU) if one not in site.kubelet.in_use(GPU)]
        ask = pb.ContainerPreferredAllocationRequest(available_deviceIDs=free, allocation_size=2)
        answer = await stub.GetPreferredAllocation(
            pb.PreferredAllocationRequest(container_requests=[ask]), timeout=LIMIT_SECONDS
        )
        assert {site.truth[one] for one in answer.container_responses[0].deviceIDs} == {0}


async def test_nothing_is_sent_when_nothing_has_changed(site):
    async with gated_daemon(site) as served, site.plugin(GPU) as stub:
        await steered_turn(site, served)
        stream = stub.ListAndWatch(pb.Empty())
        await stream.read()
        before = served.count("numaplace_steering_lists_total")
        await served.listed(4)
        assert served.count("numaplace_steering_lists_total") == before
        another = asyncio.ensure_future(stream.read())
        await asyncio.sleep(0)
        assert not another.done()
        another.cancel()


async def test_pods_that_go_and_pods_without_our_devices_count_for_the_next_turn(site):
    """No periodic List shows them."""
    async with gated_daemon(site, weights="cpu=1,memory=0,nvidia.com/gpu=0", pollInterval="10m") as served:
        await in_turn(site, served, "gone", {GPU: 1})
        await ended(served, "admitted")
        await site.kubelet.remove(("default", "gone"))
        assert home(site, await in_turn(site, served, "first", {GPU: 1})) == {0}
        assert home(site, await in_turn(site, served, "second", {GPU: 1}, cpus=3)) == {1}
        await ended(served, "admitted", 3)
        assert home(site, await placed(site, "cpus", {}, cpus=3)) == {0}
        assert home(site, await in_turn(site, served, "third", {GPU: 1})) == {1}
        assert not served.log.troubles


async def test_packing_leaves_the_emptiest_node_to_the_pod_that_needs_it(site):
    async with gated_daemon(site, strategy="most-allocated") as served:
        for number in range(GPUS_PER_NODE + 1):
            await in_turn(site, served, f"p{number}", {GPU: 1}, cpus=1, gib=1)
        await ended(served, "admitted", GPUS_PER_NODE + 1)
        for number in range(GPUS_PER_NODE):
            await site.kubelet.remove(("default", f"p{number}"))
        assert home(site, await in_turn(site, served, "two", {GPU: 2}, cpus=1, gib=1)) == {1}
        assert home(site, await in_turn(site, served, "all", {GPU: GPUS_PER_NODE}, cpus=1, gib=1)) == {0}


async def test_an_unhealthy_device_keeps_its_topology(site):
    file = site.root / "widgets.yaml"

    def write(*sick):
        rows = [
            f"- {{id: w{n}, numaNode: {n // 4}, healthy: {str(n not in sick).lower()}}}" for n in range(8)
        ]
        file.write_text("\n".join(rows))

    write(3, 7)
    async with gated_daemon(site, resources=[{"name": WIDGET, "declared": {"file": str(file)}}]) as served:
        await in_turn(site, served, "first", {WIDGET: 1})
        await ended(served, "admitted")
        assert (await turn(served, spec("second", box(devices={WIDGET: 1}))))["steered"]
        assert {one for one, nodes in published(site, WIDGET).items() if not nodes} == {"w0", "w1", "w2"}


async def test_every_device_is_given_in_the_end(site):
    async with gated_daemon(site) as served:
        for number in range(2 * GPUS_PER_NODE):
            await in_turn(site, served, f"p{number}", {GPU: 1}, cpus=1, gib=1)
        assert len(site.kubelet.in_use(GPU)) == 2 * GPUS_PER_NODE


@pytest.mark.parametrize("settings", [gate_settings, steering], ids=["gate", "no gate"])
@pytest.mark.parametrize("reason", ["no-strategy", "policy-unknown", "topology-manager-policy-none"])
async def test_where_it_cannot_steer_it_says_so_once(root, reason, settings):
    site = gpu_site(root, policy=PolicyName.NONE if reason.endswith("none") else PolicyName.SINGLE_NUMA_NODE)
    if reason == "policy-unknown":
        (root / "kubelet.yaml").unlink()
    changes = {"strategy": "none"} if reason == "no-strategy" else {}
    async with site.kubelet, site.serving(**settings(site, **changes)) as served:
        await quiet(served)
        assert reasons(served) == {reason}
        for number in range(3):
            await placed(site, f"p{number}", {GPU: 1})
        await served.listed(3)
        assert len(served.log.events("steering")) == 1
        assert served.count("numaplace_steering_lists_total") == 0


@pytest.mark.parametrize("policy", ALIGNING)
async def test_without_the_gate_nothing_is_withheld_and_it_says_why(root, policy):
    site = gpu_site(root, policy=policy)
    async with site.kubelet, site.serving(**steering(site, http=http_anywhere())) as served:
        for number in range(3):
            await quiet(served)
            assert home(site, await placed(site, f"p{number}", {GPU: 1})) == {0}
        assert served.count("numaplace_steering_lists_total") == 0
        (line,) = served.log.events("steering")
        assert "gate" in line["why"]
        assert '"reason":"no-gate"' in (await served.page("/steering"))[1].replace(" ", "")


@pytest.mark.parametrize(
    ("policy", "settings"),
    [(PolicyName.NONE, gate_settings), (PolicyName.SINGLE_NUMA_NODE, steering)],
    ids=["policy none", "no gate"],
)
async def test_where_it_cannot_steer_no_list_is_made_for_it(root, policy, settings):
    site = gpu_site(root, policy=policy)

    async def lists_and_questions(served, name):
        await placed(site, name, {GPU: 1})
        # Time enough for a List that a grant would lead to.
        await asyncio.sleep(0.3)
        asked = [one for one in site.kubelet.calls if one.method == "GetPreferredAllocation"]
        return served.count("numaplace_podresources_calls_total", method="List") - len(asked)

    async with site.kubelet, site.serving(**settings(site, pollInterval="10m")) as served:
        before = await lists_and_questions(served, "p0")
        assert await lists_and_questions(served, "p1") == before


@pytest.mark.parametrize("off", [{"steering": {"mode": "off"}}, {"gate": {}}], ids=["mode", "gate"])
async def test_settings_change_in_place(site, off):
    async with gated_daemon(site, http=(http := http_anywhere())) as served:
        await steered_turn(site, served)
        without = sum(not nodes for nodes in published(site, GPU).values())
        await served.shows(without, "numaplace_steering_withheld_devices", numa_node="0")
        assert await served.node.apply(site.config(**gate_settings(site, http=http, **off)))
        await until(lambda: not hidden(site, GPU))
        assert home(site, await site.kubelet.admit(spec("second"))) == {0}
        await served.shows(0, "numaplace_steering_withheld_devices")
        assert await served.node.apply(site.config(**gate_settings(site, http=http)))
        await quiet(served)
        assert home(site, await in_turn(site, served, "third", {GPU: 1})) == {1}


@pytest.mark.parametrize("resource", [GPU, MARKER])
async def test_the_dashboards_steering_counters_have_data(site, resource):
    drawn = set(re.findall(r"numaplace_(?:steering|turn)\w*_(?:total|bucket)", DASHBOARD.read_text()))
    async with gated_daemon(site, marker=True) as served:
        for name in "ab":
            await in_turn(site, served, name, {resource: 1})
        await ended(served, "admitted", 2)
        empty = {name for name in drawn if not served.count(name)}
        assert empty == {"numaplace_steering_failures_total", "numaplace_steering_breaker_trips_total"}
        assert served.count("numaplace_steering_grants_total", resource=resource, effect="changed") == 1
        assert served.count("numaplace_turn_requests_total", outcome="allow", reason="nothing-to-gain") == 1


async def test_the_health_of_other_plugins_devices_is_followed_only_with_the_gate(site):
    """Their health decides whether the gate denies a pod, even while steering is off."""

    async def reads_of_the_capacity(served):
        await quiet(served)
        before = served.count("numaplace_podresources_calls_total", method="GetAllocatableResources")
        for _ in range(5):
            served.clock.skip(PollerTimes().followed_interval_seconds)
            await served.listed(2)
        return served.count("numaplace_podresources_calls_total", method="GetAllocatableResources") - before

    async with gated_daemon(site, steering={"mode": "off"}, http=(http := http_anywhere())) as served:
        assert await reads_of_the_capacity(served) >= 4
        assert await served.node.apply(site.config(**gate_settings(site, http=http, gate={})))
        assert await reads_of_the_capacity(served) < 4
