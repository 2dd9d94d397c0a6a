"""Device plugins that do what none should: the kubelet and the other plugins do not notice."""

import asyncio
import os
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

import grpc
import pytest
from daemon_site import Served, Site, http_anywhere, pod
from doctor.doctor_site import Patient
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.device import Device
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.relay.report import VendorProblem
from personas import NVIDIA, SMARTER, SQUAT, SRIOV, Persona
from relay_site import QUICK, SILENT_SECONDS, RelaySite, relay_site, soon

HOSTILE = ResourceName("hostile.example/gpu")
GOOD = ResourceName(SQUAT.resource)


@pytest.fixture
async def relay(site: Site) -> AsyncIterator[RelaySite]:
    async with relay_site(site) as made:
        yield made


async def plugin(relay: RelaySite) -> Persona:
    """A plugin that behaves, so far."""
    made = await relay.vendor(SRIOV, resource=HOSTILE)
    await relay.at_kubelet(HOSTILE)
    return made


async def register(relay: RelaySite, times: int = 3, **request: object) -> None:
    for _ in range(times):
        with suppress(grpc.aio.AioRpcError):
            await relay.register(**{"resource_name": HOSTILE, **request})


async def floods(relay: RelaySite) -> None:
    await plugin(relay)
    requests = [{"resource_name": HOSTILE}] * 50
    flood = [asyncio.ensure_future(relay.register(*requests)) for _ in range(4)]
    await soon(lambda: relay.served.log.events(f"a vendor's device plugin {VendorProblem.FLOOD.value}"))
    for one in flood:
        one.cancel()
    await asyncio.gather(*flood, return_exceptions=True)


async def sends_20_mib(relay: RelaySite) -> None:
    made = await plugin(relay)
    for size in (10_000, 10_001):
        made.service.set_devices([Device(f"{number:08d}".ljust(2000, "x")) for number in range(size)])
        await soon(lambda: relay.served.count("numaplace_vendor_lists_refused_total"))
    assert relay.allocatable(HOSTILE) == 8


async def repeats_ids(relay: RelaySite) -> None:
    made = await plugin(relay)
    shown = [made.vendor.published(one) for one in made.service.devices]
    for times in (1, 2, 3):
        message = pb.ListAndWatchResponse(devices=[*shown[times:], *shown[-1:] * times])
        made.service._list = lambda message=message: message
        made.service.publish()
        await soon(lambda left=8 - times: relay.allocatable(HOSTILE) == left)


async def hangs(relay: RelaySite) -> None:
    made = await plugin(relay)
    made.stop()
    relay.stack.callback(made.cont)
    refused = await relay.site.kubelet.admit(pod("victim", {HOSTILE: 1}))
    assert not refused.admitted


async def never_answers_allocate(relay: RelaySite) -> None:
    made = await plugin(relay)
    made.service.allocate_hook = lambda _request: asyncio.Event().wait()
    refused = await relay.site.kubelet.admit(pod("victim", {HOSTILE: 1}))
    assert not refused.admitted


async def takes_another_ones_name(relay: RelaySite) -> None:
    victim = await relay.vendor(NVIDIA, resource=HOSTILE)
    await relay.at_kubelet(HOSTILE)
    thief = await relay.vendor(SMARTER, resource=HOSTILE)
    await soon(lambda: thief.registered)
    await relay.site.admit("victim", {HOSTILE: 1})
    assert victim.asked("Allocate")


async def changes_its_options(relay: RelaySite) -> None:
    made = await plugin(relay)
    for number in range(4):
        options = pb.DevicePluginOptions(pre_start_required=bool(number % 2))
        await register(relay, 1, endpoint=made.endpoint, options=options)
    assert len(relay.served.log.events("registered")) <= 2, "one for each resource"


async def belongs_to_another_user(relay: RelaySite) -> None:
    if os.geteuid() != 0:
        pytest.skip("only root can start a process of another user")
    relay.stack.callback(listen_as_another_user(relay.directory / "x.sock"))
    await register(relay, endpoint="x.sock")


def listen_as_another_user(path: Path) -> Callable[[], object]:
    """Return what ends it. The folder is closed to that user: the socket is bound before."""
    code = """
import os, socket, sys
os.setuid(65534)
bound = socket.socket(fileno=int(sys.argv[1]))
bound.listen()
print(flush=True)
sys.stdin.read()
"""
    with socket.socket(socket.AF_UNIX) as bound:
        bound.bind(str(path))
        command = [sys.executable, "-c", code, str(bound.fileno())]
        process = subprocess.Popen(
            command, pass_fds=[bound.fileno()], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
    assert process.stdout is not None
    process.stdout.readline()
    return process.communicate


@dataclass(frozen=True)
class Case:
    """``said`` is in one line of the log, ``shown`` in one finding of doctor, which has the ``code``."""

    act: Callable[[RelaySite], Awaitable[None]]
    said: str
    shown: str
    code: str = "plugin-fault"

    def __str__(self) -> str:
        return getattr(self.act, "__name__", self.said)


def wrong(name: str, shown: str, **request: object) -> Case:
    async def act(relay: RelaySite) -> None:
        await register(relay, **request)

    act.__name__ = name
    return Case(act, VendorProblem.MALFORMED.value, shown)


CASES = (
    Case(floods, VendorProblem.FLOOD.value, VendorProblem.FLOOD.value),
    Case(sends_20_mib, VendorProblem.LIST_REFUSED.value, "the kubelet's limit is 4194304"),
    Case(repeats_ids, VendorProblem.LIST_REPAIRED.value, "duplicate ids"),
    Case(hangs, VendorProblem.HANGS.value, "does not respond", "plugin-unresponsive"),
    Case(never_answers_allocate, VendorProblem.SLOW.value, VendorProblem.SLOW.value),
    Case(takes_another_ones_name, "is not used", "when the other exits", "registration-parked"),
    Case(changes_its_options, VendorProblem.OPTIONS.value, "changed options"),
    Case(belongs_to_another_user, VendorProblem.UNREACHABLE.value, "user 65534 listens there"),
    wrong("has_another_version", "version 'v1alpha1'", version="v1alpha1"),
    wrong("leads_out_of_the_folder", "endpoint '../kubelet.sock'", endpoint="../kubelet.sock"),
    wrong("has_a_name_that_is_none", "resource name 'a b/c'", resource_name="a b/c"),
)


@pytest.mark.parametrize("case", CASES, ids=str)
async def test_a_hostile_plugin(relay: RelaySite, case: Case) -> None:
    # A busy machine can make a sound plugin miss the short limit, so only the cases that need it have it.
    limits = {hangs: {"silent": SILENT_SECONDS}, never_answers_allocate: {"call": 1.0}}
    times = replace(QUICK, **limits.get(case.act, {}))
    config = {"http": http_anywhere(), "relay_times": times}
    async with relay.serving(SQUAT, accept=["hostile.example/*"], **config) as served:
        await relay.listening()
        await relay.vendor(SQUAT)
        await relay.at_kubelet(GOOD)
        await case.act(relay)
        await relay.site.admit("other", {GOOD: 1})
        lines = await soon(lambda: served.log.events(f"a vendor's device plugin {case.said}"))
        # On a busy machine, the sound plugin may keep a pod waiting too.
        assert len([line for line in lines if line.get("resource") != GOOD]) == 1, "said once"
        findings = await look(relay, served)
        shown = [finding.code for finding in findings if case.shown in f"{finding.summary} {finding.detail}"]
        assert shown == [case.code], findings


async def look(relay: RelaySite, served: Served) -> list:
    report = await Patient(relay.site).examine(
        resources=[{"name": GOOD, "relay": {}}],
        relay={"directory": str(relay.directory), "accept": ["hostile.example/*"]},
        http={"address": f"127.0.0.1:{served.node.port}"},
    )
    return [one for one in report.worse_than_ok() if one.check == "relay"]
