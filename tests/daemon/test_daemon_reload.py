"""SIGHUP: accepted in place, by a new start, or refused with nothing changed."""

import asyncio
import json
import os
import signal
import socket
import sys
from asyncio import create_subprocess_exec
from asyncio.subprocess import PIPE
from typing import Any

import pytest
from daemon_site import (
    GPU,
    MACHINE,
    SIZES,
    SOURCES,
    VF,
    VFS_PER_NODE,
    Site,
    fetch,
    free_port,
    http_anywhere,
    preferred,
    samples,
    total,
    until,
)
from forked_daemon import forked_daemon
from grpc import aio
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.core.model.names import ResourceName
from numaplace.demo.emulator import Faults, KubeletEmulator, Registration
from numaplace.demo.process import DaemonProcess
from numaplace.util.errors import InputError
from numaplace.util.logs import MAX_LINE_LENGTH

PLAIN = {"weights": "cpu=0,memory=0"}


def registrations(site: Site) -> tuple[Registration, ...]:
    return site.kubelet.registrations


async def test_the_strategy_changes_without_a_stream_gap(site: Site) -> None:
    async with site.serving(strategy="most-allocated", **PLAIN) as served:
        await site.admit("there", {VF: 1}, affinity=0b10)
        assert await site.nodes("packed", {VF: 1}) == {1}
        before = site.kubelet.endpoints, registrations(site)
        assert await served.node.apply(site.config(strategy="least-allocated", **PLAIN))
        assert await site.nodes("spread", {VF: 1}) == {0}
        assert await served.node.apply(site.config(strategy="most-allocated", weights="intel.com/vf=0"))
        assert (site.kubelet.endpoints, registrations(site)) == before
        by_strategy = [line["strategy"] for line in served.log.events("decision")[1:]]
        assert by_strategy == ["most-allocated", "least-allocated"]


async def test_a_resource_that_goes_takes_its_series_along_and_comes_back(site: Site) -> None:
    whole = site.document()["resources"]
    async with site.serving(http=(http := http_anywhere())) as served:
        await site.admit("p", {VF: 1, GPU: 1})
        await served.scrape()
        assert await served.node.apply(site.config(resources=whole[:1], http=http))
        await site.kubelet.wait_until(lambda: [one.resource for one in site.kubelet.endpoints] == [VF])
        own = {name for name, labels in await served.scrape() if ("resource", GPU) in labels}
        assert not own & {
            "numaplace_decisions_total", "numaplace_devices", "numaplace_registered",
            "numaplace_registrations_total", "numaplace_decision_duration_seconds_count",
        }  # fmt: skip
        await site.admit("still-served", {VF: 1})
        assert await served.node.apply(site.config(http=http))
        await site.registered()
        await site.admit("again", {GPU: 1})
        assert len(registrations(site)) == 3, "the resource that stayed was left alone"


async def test_a_resource_with_other_selectors_is_made_anew(site: Site) -> None:
    resources = site.document()["resources"]
    resources[0]["sriov"] = {"pfNames": ["ens1"]}
    async with site.serving() as served:
        assert await served.node.apply(site.config(resources=resources))
        await site.kubelet.wait_registered(VF, count=8)
        assert {site.truth[one] for one in site.kubelet.allocatable(VF)} == {1}


@pytest.mark.parametrize("finds", ["nothing", "a broken file"])
async def test_devices_that_a_resource_gives_up_are_free_for_another(site: Site, finds: str) -> None:
    """Whatever the first look of the new source brings."""
    (file := site.root / "devices.yaml").write_text("- {")
    source = {"sriov": {"pfNames": ["ens9"]}} if finds == "nothing" else {"declared": {"file": str(file)}}
    taker = ResourceName("intel.com/taker")
    whole = {"sriov": {"pfNames": ["ens0"]}}
    async with site.serving(resources=[{"name": VF, **whole}], wait=False) as served:
        await site.kubelet.wait_registered(VF, count=8)
        resources = [{"name": VF, **source}, {"name": taker, **whole}]
        assert await served.node.apply(site.config(resources=resources))
        await site.kubelet.wait_registered(taker, count=8)


@pytest.mark.parametrize("left", [{"pfNames": ["ens1"]}, SOURCES[VF]["sriov"]], ids=["the rest", "all"])
async def test_a_new_resource_before_one_that_changes_has_its_devices_at_once(
    site: Site, left: dict[str, Any]
) -> None:
    """A device that several entries match belongs to the first one."""
    taker = ResourceName("intel.com/taker")
    async with site.serving(
        resources=[{"name": VF, "sriov": {"drivers": ["iavf", "none"]}}], rescanInterval="1h"
    ) as served:
        resources = [{"name": taker, "sriov": {"pfNames": ["ens0"]}}, {"name": VF, "sriov": left}]
        assert await served.node.apply(site.config(resources=resources, rescanInterval="1h"))
        await site.kubelet.wait_registered(taker, count=VFS_PER_NODE)
        await site.kubelet.wait_registered(VF, count=VFS_PER_NODE)


@pytest.mark.parametrize("keeps", [["ens1"], []])
async def test_a_device_that_a_pod_holds_is_not_offered_by_another_resource(
    site: Site, keeps: list[str]
) -> None:
    """The kubelet knows devices by resource, and would give it to a second pod."""
    taker = ResourceName("intel.com/taker")
    site.poll_seconds = 0.2
    async with site.serving(resources=[{"name": VF, **SOURCES[VF]}]) as served:
        admission = await site.admit("holder", {VF: 1}, affinity=0b01)
        [held] = admission.containers["main"][VF]
        await served.listed(2)
        resources = [{"name": VF, "sriov": {"pfNames": keeps}}] if keeps else []
        resources.append({"name": taker, "sriov": {"pfNames": ["ens0"]}})
        assert await served.node.apply(site.config(resources=resources))
        await site.kubelet.wait_registered(taker, count=VFS_PER_NODE - 1)
        assert held not in site.kubelet.published(taker)
        [line] = [one for one in served.log.events("devices left out") if one["resource"] == taker]
        assert line["reasons"][held] == f"held by a pod as {VF}"
        site.kubelet.end(("default", "holder"))
        await served.listed(2)
        await served.rescan(taker)
        await site.kubelet.wait_registered(taker, count=VFS_PER_NODE)


async def test_a_start_with_another_name_offers_no_device_that_a_pod_holds(site: Site) -> None:
    """Not even before the first List: a pod may be waiting for one."""
    taker = ResourceName("intel.com/taker")
    async with site.serving(resources=[{"name": VF, **SOURCES[VF]}]):
        held = (await site.admit("holder", {VF: 1})).containers["main"][VF]
    offered: set[str] = set()
    site.kubelet.on_publish = lambda resource: offered.update(site.kubelet.published(resource))
    site.kubelet.faults = Faults(delays_seconds={"List": 0.2})
    async with site.serving(resources=[{"name": taker, **SOURCES[VF]}], wait=False):
        await site.kubelet.wait_registered(taker, count=SIZES[VF] - 1)
    assert offered
    assert offered.isdisjoint(held)


async def test_nothing_is_half_applied(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    """A resource that cannot be made is found out before any is stopped."""
    whole = site.document()["resources"]
    async with site.serving(resources=whole[:1], strategy="most-allocated") as served:
        before = site.kubelet.endpoints

        def refuse(*_: Any, **__: Any) -> None:
            raise InputError("no room for the socket's name")

        monkeypatch.setattr("numaplace.daemon.resources.in_service.RunningResource", refuse)
        with pytest.raises(InputError):
            await served.node.apply(site.config(resources=whole[1:]))
        assert site.kubelet.endpoints == before
        await site.admit("p", {VF: 1})
        assert served.log.events("decision")[0]["strategy"] == "most-allocated"


async def reloaded(daemon: DaemonProcess, event: str) -> dict[str, Any]:
    since = len(daemon.lines)
    daemon.send(signal.SIGHUP)
    return dict(
        await daemon.wait_line(lambda line: event in str(line["event"]), since=since, timeout_seconds=60)
    )


async def test_by_signal(site: Site) -> None:
    http = http_anywhere()
    config = site.write(site.document(http=http, strategy="most-allocated", **PLAIN))
    async with forked_daemon(config) as daemon:
        await site.registered()
        await site.admit("there", {VF: 1}, affinity=0b10)
        before = site.kubelet.endpoints

        config.write_text(config.read_text() + "\nstrategie: none\n")
        line = await reloaded(daemon, "reload refused")
        assert "strategie" in str(line["problems"])
        assert await site.nodes("packed", {VF: 1}) == {1}

        site.write(site.document(http=http, strategy="least-allocated", **PLAIN))
        await reloaded(daemon, "reloaded")
        assert await site.nodes("spread", {VF: 1}) == {0}
        assert site.kubelet.endpoints == before

        with socket.socket() as taken:
            taken.bind(("127.0.0.1", 0))
            taken.listen()
            address = f"127.0.0.1:{taken.getsockname()[1]}"
            site.write(site.document(http={"address": address}, strategy="most-allocated", **PLAIN))
            line = await reloaded(daemon, "reload refused")
            assert "cannot listen" in str(line["problems"])
        await site.registered()
        assert await site.nodes("as-before", {VF: 2}) == {0}, "the former configuration is served again"

        other = free_port()
        site.write(site.document(http={"address": f"127.0.0.1:{other}"}, **PLAIN))
        await reloaded(daemon, "reloaded")
        await until(lambda: len(site.kubelet.endpoints) == len(SIZES))
        await site.registered()
        _, page = await fetch(other, "/metrics")
        found = samples(page)
        assert total(found, "numaplace_reloads_total", result="accepted") == 2
        assert total(found, "numaplace_reloads_total", result="refused") == 2


@pytest.mark.parametrize("problem", ["taken", "long"])
async def test_what_cannot_be_served_ends_the_start_with_a_sentence(site: Site, problem: str) -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        changes: dict[str, Any] = {"http": {"address": f"127.0.0.1:{taken.getsockname()[1]}"}}
        says = "http.address: cannot listen on 127.0.0.1"
        if problem == "long":
            directory = site.root / ("d" * 80)
            changes = {"kubelet": {**site.document()["kubelet"], "devicePluginDirectory": str(directory)}}
            says = "choose a shorter directory"
        config = site.write(site.document(**changes))
        environment = {key: value for key, value in os.environ.items() if not key.startswith("NUMAPLACE_")}
        process = await create_subprocess_exec(
            sys.executable, "-m", "numaplace", "run", "--config", str(config), stderr=PIPE, env=environment
        )
        _, text = await process.communicate()
        assert process.returncode == 2
        assert says in text.decode().splitlines()[-1]
        assert "Traceback" not in text.decode()


class Caller:
    """Asks for a preferred device again and again, as pods that come would have the kubelet do."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._over = False
        self.answered = 0
        self.failures: list[str] = []

    async def run(self) -> None:
        available = sorted(self._site.kubelet.allocatable(VF))
        while not self._over:
            endpoint = self._site.endpoint(VF)
            # As the kubelet: one connection to each server that it has accepted.
            async with self._site.plugin(VF) as stub:
                while not self._over and endpoint == self._site.endpoint(VF):
                    try:
                        assert await preferred(stub, available, size=1)
                        self.answered += 1
                    except aio.AioRpcError as error:
                        self.failures.append(f"{error.code().name}: {error.details()}")

    async def __aenter__(self) -> Caller:
        self._task = asyncio.create_task(self.run())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._over = True
        await self._task


async def test_a_reload_that_needs_another_node_keeps_the_servers(site: Site) -> None:
    def change(number: int) -> None:
        address = f"127.0.0.1:{free_port()}" if number % 2 else "off"
        site.write(site.document(http={"address": address}, pollInterval=f"{number + 1}s", **PLAIN))

    change(0)
    async with forked_daemon(site.root / "config.yaml") as daemon:
        await site.registered()
        before = site.kubelet.endpoints, registrations(site)
        for number in range(1, 4):
            change(number)
            since = len(daemon.lines)
            async with Caller(site) as caller:
                daemon.send(signal.SIGHUP)
                await daemon.wait_line(
                    lambda line: "starting again" in line["event"], since=since, timeout_seconds=60
                )
                answered = caller.answered
                await until(lambda caller=caller, answered=answered: caller.answered > answered)
            await daemon.wait_line(lambda line: line["event"] == "reloaded", since=since, timeout_seconds=60)
            assert caller.failures == []
        assert [await site.nodes(name, {VF: 1}) for name in "ab"] in ([{0}, {1}], [{1}, {0}])
        assert (site.kubelet.endpoints, registrations(site)) == before


async def test_a_reload_moves_the_servers_to_another_kubelet_directory(site: Site) -> None:
    document = site.document()
    async with forked_daemon(site.write(document)) as daemon:
        await site.registered()
        async with KubeletEmulator(site.root / "k", MACHINE) as other:
            document["kubelet"]["devicePluginDirectory"] = str(other.device_plugins_dir)
            document["kubelet"]["podResourcesSocket"] = str(other.pod_resources_socket)
            site.write(document)
            await reloaded(daemon, "reloaded")
            await other.wait_registered(VF, count=SIZES[VF])
            await until(lambda: not site.kubelet.endpoints)


async def test_devices_from_elsewhere_need_no_new_socket(site: Site) -> None:
    resources = site.document()["resources"]
    async with site.serving(resources=resources) as served:
        before = site.kubelet.endpoints
        async with Caller(site) as caller:
            for names in (["ens0"], ["ens1"], ["ens0", "ens1"]):
                resources[0]["sriov"] = {"pfNames": names}
                assert await served.node.apply(site.config(resources=resources))
                count = VFS_PER_NODE * len(names)
                await site.kubelet.wait_until(lambda count=count: len(site.kubelet.allocatable(VF)) == count)
        assert caller.failures == []
        assert site.kubelet.endpoints == before


async def test_sigterm_answers_what_is_in_flight(site: Site) -> None:
    site.kubelet.faults = Faults(delays_seconds={"List": 0.2})
    async with forked_daemon(site.write(site.document(**PLAIN))) as daemon:
        await site.registered()
        available = sorted(site.kubelet.allocatable(VF))
        async with site.plugin(VF) as stub:
            await preferred(stub, available, size=1)
            calls = [asyncio.create_task(preferred(stub, available, size=1)) for _ in range(10)]
            # A response to a later call on the same connection shows that the daemon has received these.
            await asyncio.sleep(0)
            await stub.GetDevicePluginOptions(pb.Empty())
            stopped = asyncio.create_task(daemon.stop())
            answers = await asyncio.gather(*calls, return_exceptions=True)
        assert [one for one in answers if isinstance(one, Exception)] == []
        assert await stopped == 0


async def test_no_file_ends_the_daemon_or_fills_its_log(site: Site) -> None:
    config = site.write(site.document(**PLAIN))
    good = config.read_text()
    async with forked_daemon(config) as daemon:
        await site.registered()
        for text in (
            "a: " + "[" * 330 + "]" * 330,
            f"weights: {{cpu: {'9' * 5000}}}",
            "k" * 500_000 + ": {" + ", ".join(f"a{number}: b" for number in range(1000)) + "}",
            "",
            "# nothing",
        ):
            config.write_text(text)
            line = await reloaded(daemon, "reload refused")
            assert len(json.dumps(line)) < 2 * MAX_LINE_LENGTH
            await site.admit(f"after-{len(text)}", {VF: 1})
        config.write_text(good)
        for _ in range(300):
            daemon.send(signal.SIGHUP)
        assert await daemon.stop() == 0, "however many reloads wait, the end comes first"
        assert daemon.noise == []
