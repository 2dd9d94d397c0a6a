"""A daemon with the binding gate in use, on the emulated kubelet."""

from contextlib import asynccontextmanager
from dataclasses import replace

from cluster_site import NODE
from daemon_site import GPU, PATIENT, http_anywhere, pod, until
from numaplace.demo.emulator import ContainerSpec
from steering_site import GIB, decided, guaranteed, hidden, quiet, steering
from turn_requests import turn

TIMES = replace(PATIENT, arrival_seconds=20, admission_seconds=20, slow_poll_seconds=0.02, at_rest_seconds=5)
GATE = {"serviceAccount": "infra/gate"}


def gate_settings(site, *, marker=False, **changes):
    return steering(site, **{"weights": "", "deadline": "5s", "gate": GATE | {"marker": marker}, **changes})


@asynccontextmanager
async def gated(site, **changes):
    """Run the kubelet, and ``gated_daemon``."""
    async with site.kubelet, gated_daemon(site, **changes) as served:
        yield served


@asynccontextmanager
async def gated_daemon(site, *, times=TIMES, lookups=False, **changes):
    """Run a daemon with the gate's settings.

    Without ``lookups``, a test need not create its pods at the API server before they are bound.
    """
    settings = gate_settings(site, **{"http": http_anywhere(), **changes})
    async with site.serving(times=times, **settings) as served:
        if "env" in changes:
            await until(lambda: served.count("numaplace_cluster_watch_connected") == 1)
        if not lookups:
            served.steerer.context.may_be_bound = None
        if "pollInterval" in changes:
            await until(lambda: decided(served), "a first decision")
        else:
            await quiet(served)
        yield served


def box(name="main", cpus=1, **more):
    return ContainerSpec(name, more.pop("devices", {GPU: 1}), cpus=cpus, memory_bytes=GIB, **more)


def spec(name, *containers, init=()):
    return pod(name, containers=containers or (box(),), init_containers=init)


async def bind(site, served, of):
    """Request a turn for the pod and admit it. Return the NUMA node of each container's CPUs."""
    assert (await turn(served, of))["verdict"] == "allow"
    return homes(await site.kubelet.admit(of))


async def in_turn(site, served, name, devices, **size):
    """Request a turn for a Guaranteed pod with one container, admit it, and return the admission."""
    of = guaranteed(name, devices, **size)
    assert (await turn(served, of))["verdict"] == "allow"
    admission = await site.kubelet.admit(of)
    assert admission.admitted, admission.message
    return admission


def homes(admission):
    assert admission.admitted, admission.message
    return [min(cpus) // 8 for cpus in admission.cpus.values()]


async def steered_turn(site, served):
    """Leave only one turn open, in which NUMA node 0 is withheld."""
    await bind(site, served, spec("first"))
    response = await turn(served, spec("second"))
    assert (response["steered"], response["numaNodes"]) == (True, [1])
    await until(lambda: hidden(site, GPU) == {0})
    # The API server never shows the first pod. Until it is listed, a bound pod would count as ahead of it.
    await ended(served, "admitted")


async def ended(served, end, count=1):
    await until(lambda: served.count("numaplace_turns_total", end=end) == count, f"a turn to be {end}")


def bound(pod_object):
    return {"spec": {**pod_object["spec"], "nodeName": NODE}}
