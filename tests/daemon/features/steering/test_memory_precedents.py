"""A restarted kubelet holds the pinned memory of finished init containers, which no API shows.

The memory manager then rejects a pod that seems to fit. That costs one failed pod, not one after another.
"""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest
from cluster_site import env_of, known
from daemon_site import GPU, until
from gated_site import TIMES, bound, ended, gated, homes, spec
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MARKER
from numaplace.core.state.attribution import NO_SPECS
from numaplace.daemon.pod_specs import PodSpecs
from numaplace.demo.emulator import ContainerSpec, Faults
from steering_site import GIB, gpu_site, guaranteed, quiet
from turn_requests import manifest, turn

UNEXPECTED = "UnexpectedAdmissionError"
NO_MEMORY = (
    "Pod was rejected: Allocate failed due to [memorymanager] failed to get the default NUMA affinity, no "
    "NUMA nodes with enough memory is available, which is unexpected"
)
PLUGINS_ERROR = "Pod was rejected: Allocate failed due to rpc error: code = Unknown, which is unexpected"
DEVICES = pytest.mark.parametrize("devices", [{}, {MARKER: 1}, {GPU: 1}], ids=["plain", "marker", "GPU"])


def running(of):
    return manifest(of) | bound(manifest(of))


@asynccontextmanager
async def after_a_restart(root, api, **changes):
    """Each NUMA node has a database of 12 GiB, whose init container holds 12 more of its 32."""
    site = gpu_site(root, scope=Scope.POD)
    main = ContainerSpec("main", {}, cpus=2, memory_bytes=12 * GIB)
    async with gated(site, marker=True, env=env_of(site, api), **changes) as served:
        for node in (0, 1):
            database = spec(f"db{node}", main, init=(replace(main, name="init"),))
            api.put(running(database))
            await known(served, database.name)
            # The emulator admits no pod again, but it holds as much for a larger init container.
            larger = (replace(main, name="init", memory_bytes=24 * GIB),)
            assert homes(await site.kubelet.admit(replace(database, init_containers=larger)))[-1] == node
        await quiet(served)
        yield site, served


def replica(name, devices):
    return guaranteed(name, devices, gib=12)


async def rejected(site, api, served, of):
    api.put(running(of))
    await known(served, of.name)
    assert (await site.kubelet.admit(of)).reason == UNEXPECTED


async def reported(api, served, of, message=NO_MEMORY):
    api.put(running(of) | {"status": {"phase": "Failed", "reason": UNEXPECTED, "message": message}})
    await until(lambda: not served.knows(of.name))


async def fail_once(site, api, served, devices, message=NO_MEMORY):
    first = replica("first", devices)
    assert (await turn(served, first))["verdict"] == "allow"
    await rejected(site, api, served, first)
    await reported(api, served, first, message)
    await ended(served, "gone")


@DEVICES
async def test_the_replacements_are_denied_with_the_kubelets_reason(root, api, devices):
    async with after_a_restart(root, api) as (site, served):
        await fail_once(site, api, served, devices)
        for name in "ab":
            response = await turn(served, replica(name, devices))
            assert (response["verdict"], response["reason"]) == ("reject", UNEXPECTED)
            assert response["cause"].startswith(f"{UNEXPECTED}: the kubelet has rejected a pod")
        assert (await turn(served, guaranteed("small", devices, gib=1)))["verdict"] == "allow"
        assert served.steerer.suspension.trips == 0


@DEVICES
async def test_a_device_plugins_error_denies_no_replacement(root, api, devices):
    async with after_a_restart(root, api) as (site, served):
        await fail_once(site, api, served, devices, PLUGINS_ERROR)
        assert (await turn(served, replica("next", devices)))["verdict"] == "allow"


@pytest.mark.parametrize("devices", [{MARKER: 1}, {GPU: 1}], ids=["marker", "GPU"])
async def test_a_waiting_replica_is_denied_before_the_api_server_reports_the_rejection(root, api, devices):
    async with after_a_restart(root, api) as (site, served):
        first = replica("first", devices)
        assert (await turn(served, first))["verdict"] == "allow"
        second = asyncio.ensure_future(turn(served, replica("second", devices)))
        await rejected(site, api, served, first)
        assert (await second)["verdict"] == "reject"


async def test_a_pod_counts_that_seemed_certain_to_fit_before_the_specs_were_read(root, api, monkeypatch):
    async with after_a_restart(root, api) as (site, served):
        first = replica("first", {})
        with monkeypatch.context() as starting:
            starting.setattr(PodSpecs, "specs", NO_SPECS)
            assert (await turn(served, first))["numaNodes"] == [0]
        await rejected(site, api, served, first)
        await reported(api, served, first)
        assert (await turn(served, replica("next", {})))["verdict"] == "reject"


async def test_a_model_that_stays_certain_and_wrong_costs_two_pods(root, api, monkeypatch):
    async with after_a_restart(root, api) as (site, served):
        monkeypatch.setattr(PodSpecs, "specs", NO_SPECS)
        for name in "ab":
            assert (await turn(served, replica(name, {})))["numaNodes"] == [0]
            await rejected(site, api, served, replica(name, {}))
            await reported(api, served, replica(name, {}))
        assert (await turn(served, replica("c", {})))["verdict"] == "reject"


async def test_a_list_that_is_late_lets_no_replacement_pass(root, api):
    async with after_a_restart(root, api, times=replace(TIMES, list_seconds=0.1)) as (site, served):
        await fail_once(site, api, served, {})
        site.kubelet.faults = Faults(delays_seconds={"List": 60.0})
        assert (await turn(served, replica("next", {})))["verdict"] == "reject"
