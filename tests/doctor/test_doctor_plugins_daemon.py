"""Other plugins on the node, the running daemon, and limits."""

import asyncio
import contextlib
import socket
import threading
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
from daemon.daemon_site import http_anywhere
from demo.emulator.smallplugin import SmallPlugin, device
from doctor_site import GPU_ONLY, VF_ONLY, Patient, Report
from numaplace.adapters.kubelet.sockets import socket_name
from numaplace.api.client import DaemonClient
from numaplace.api.codec import decode
from numaplace.api.incidents import Incident, Incidents
from numaplace.api.node_resource_topology import PublisherStatus
from numaplace.core.model.names import ResourceName
from numaplace.demo.emulator import Faults
from numaplace.doctor.checks.cluster import CONNECTED
from numaplace.doctor.checks.table import examine
from numaplace.doctor.cpu_shares import SharesFact
from numaplace.doctor.facts import DaemonFact, LimitsFact, Sample
from numaplace.doctor.findings import Level
from numaplace.metrics.metrics import Metrics
from numaplace.metrics.parse import parse_samples

VF, NVIDIA = "intel.com/vf", "nvidia.com/gpu"
OWN_NAME = Path("/proc/self/comm").read_text().strip()


@contextlib.asynccontextmanager
async def vendor(patient: Patient, resource: str, ids: list[str], *, endpoint: str = "vendor.sock") -> Any:
    folder = patient.kubelet.device_plugins_dir
    async with SmallPlugin(folder, resource, [device(one, [0]) for one in ids], endpoint=endpoint) as plugin:
        await plugin.register()
        await patient.kubelet.wait_registered(ResourceName(resource), count=len(ids))
        yield


async def test_a_vendors_plugin_in_numaplaces_place(running: Patient) -> None:
    """The ids are ours, and nobody of ours serves."""
    async with vendor(running, VF, [running.host.vf("0000:1b:00.0", 0)]):
        report = await running.examine(resources=VF_ONLY)
    found = report.problem("other-plugins", "resource-conflict")
    assert "remove its DaemonSet" in found.advice


async def test_devices_that_are_not_numaplaces(running: Patient) -> None:
    renamed = [VF_ONLY[0] | {"name": "example.com/vf"}]
    async with contextlib.AsyncExitStack() as stack:
        async with running.site.serving(resources=VF_ONLY):
            await stack.enter_async_context(vendor(running, VF, ["shared-0", "shared-1"]))
            report = await running.examine(resources=VF_ONLY)
        async with running.site.serving(resources=renamed):
            after = await running.examine(resources=renamed)
    report.problem("other-plugins", "unknown-devices", "shared-0")
    report.assert_remedied("other-plugins unknown-devices", "another resource name", after=after)


@pytest.mark.parametrize(
    ("resources", "endpoint", "who"),
    [
        (VF_ONLY, "intel.com_vf.sock", "SR-IOV network device plugin"),
        (VF_ONLY, "intel.com_vf", "ROCm"),
        (VF_ONLY, "intel.com-vf.sock", "Intel"),
        (GPU_ONLY, "nvidia-gpu.sock", "NVIDIA"),
    ],
)
async def test_a_vendors_socket(running: Patient, resources: Any, endpoint: str, who: str) -> None:
    """It listens, whether it has registered by now or not."""
    async with (
        running.site.serving(resources=resources),
        SmallPlugin(running.kubelet.device_plugins_dir, "x/y", [], endpoint=endpoint),
    ):
        own = {"own_procfs": Path("/proc")}
        report = await running.examine(resources=resources, reach=own)
    found = report.problem("other-plugins", "socket-conflict", who, endpoint)
    assert "one of the two" in found.advice
    assert found.detail.startswith(OWN_NAME)


async def test_a_vendors_socket_in_the_watchers_folder(running: Patient) -> None:
    folder = running.site.root / "plugins_registry"
    folder.mkdir()
    async with (
        running.site.serving(resources=VF_ONLY),
        SmallPlugin(folder, VF, [], endpoint="intel.com_vf.sock"),
    ):
        report = await running.examine(resources=VF_ONLY)
    report.problem("other-plugins", "socket-conflict", "SR-IOV", "plugins_registry")


async def test_plugins_of_other_resources_are_no_trouble(running: Patient) -> None:
    http = http_anywhere()
    async with (
        running.site.serving(resources=VF_ONLY, http=http),
        vendor(running, "vendor.com/fpga", ["f0"], endpoint="nvidia-gpu.sock"),
    ):
        report = await running.examine(resources=VF_ONLY, http=http)
    assert report.worse_than_ok() == []
    report.one("other-plugins", Level.OK, "other-sockets-found", "nvidia-gpu.sock")


async def test_numaplace_twice(running: Patient) -> None:
    async with (
        running.site.serving(resources=VF_ONLY),
        vendor(running, VF, ["v0"], endpoint=socket_name(VF, "0")),
    ):
        report = await running.examine(resources=VF_ONLY)
    assert "two releases" in report.warning("other-plugins", "duplicate-daemon", "2 sockets").advice


async def test_a_pods_device_that_is_gone(running: Patient) -> None:
    async with running.site.serving(resources=VF_ONLY):
        admission = await running.site.admit("holder", {ResourceName(VF): 1})
        (gone,) = admission.containers["main"][ResourceName(VF)]
        running.host.remove(gone)
        report = await running.examine(resources=VF_ONLY)
    found = report.warning("other-plugins", "allocated-devices-missing", gone)
    assert "VFs that were created again" in found.advice


async def test_the_daemon_does_not_run(running: Patient) -> None:
    report = await running.examine(http=http_anywhere())
    assert "systemctl start numaplace" in report.warning("daemon", "not-running").advice
    assert report.ok


async def test_a_daemon_whose_pages_are_elsewhere(running: Patient) -> None:
    async with running.site.serving():
        report = await running.examine(http=http_anywhere())
    found = report.one("daemon", Level.UNKNOWN, "endpoints-unreachable", NVIDIA)
    assert "in the daemon's pod" in found.advice


async def test_pages_that_are_off(running: Patient) -> None:
    report = await running.examine()
    assert "http.address" in report.one("daemon", Level.UNKNOWN, "http-disabled").advice


async def test_a_daemon_that_is_not_ready(patient: Patient) -> None:
    http = http_anywhere()
    patient.kubelet.device_plugins_dir.mkdir()
    async with patient.site.serving(wait=False, http=http):
        report = await patient.examine(http=http)
    found = report.problem("daemon", "not-ready", "not registered", NVIDIA)
    assert "the daemon's log" in found.advice
    assert "check pod-resources" in report.warning("daemon", "state-unknown").advice


async def test_a_daemon_that_fell_back(running: Patient) -> None:
    http = http_anywhere()
    running.kubelet.faults = Faults(errors={"List": "UNAVAILABLE"})
    async with running.site.serving(http=http):
        for number in range(3):
            assert not (await running.examine(http=http)).with_code("daemon", "fallbacks-used")
            await running.site.admit(f"holder-{number}", {ResourceName(VF): 1})
        running.kubelet.faults = Faults()
        report = await running.examine(http=http)
    found = report.warning("daemon", "fallbacks-used", VF)
    assert "PodResources was slow or unavailable" in found.advice


class Teapot(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(418)
        self.end_headers()

    def log_message(self, *_: Any) -> None:
        pass


@contextlib.contextmanager
def teapot() -> Iterator[str]:
    with HTTPServer(("127.0.0.1", 0), Teapot) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        yield f"127.0.0.1:{server.server_address[1]}"
        server.shutdown()
        thread.join()


async def test_something_else_at_the_address(running: Patient) -> None:
    with teapot() as address:
        report = await running.examine(http={"address": address})
        http = http_anywhere()
        async with running.site.serving(http=http):
            after = await running.examine(http=http)
    report.problem("daemon", "address-in-use", "418")
    report.assert_remedied("daemon address-in-use", "another port", after=after)


@pytest.mark.parametrize("path", ["/readyz", "/metrics", "/relay"])
async def test_a_slow_endpoint_is_not_taken_for_a_missing_one(running, path):
    http, resources = http_anywhere(), [{"name": NVIDIA, "relay": {}}]

    async def forward(reader, writer):
        with contextlib.closing(writer):
            asked = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
            if asked == path:
                await reader.read()
                return
            status, body = await DaemonClient(f"http://{http['address']}", timeout_seconds=30).request(asked)
            writer.write(b"HTTP/1.0 %d -\r\n\r\n%b" % (status, body))

    async with (
        running.site.serving(wait=False, http=http, resources=resources),
        await asyncio.start_server(forward, "127.0.0.1", 0) as server,
    ):
        slow = {"address": f"127.0.0.1:{server.sockets[0].getsockname()[1]}"}
        report = await running.examine(reach={"timeout_seconds": 2}, http=slow, resources=resources)
        after = await running.examine(http=http, resources=resources)
    report.warning("daemon", "endpoints-slow", path)
    wrong = {"not-running", "address-in-use", "daemon-config-differs"}
    assert not wrong & {one.code for one in report.findings}
    assert not after.with_code("daemon", "endpoints-slow")


async def test_a_silent_program_at_the_address(running):
    """doctor cannot tell it from a slow daemon."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        taken = {"address": f"127.0.0.1:{silent.getsockname()[1]}"}
        report = await running.examine(reach={"timeout_seconds": 2}, http=taken)
        http = http_anywhere()
        async with running.site.serving(http=http):
            after = await running.examine(http=http)
    report.assert_remedied("daemon endpoints-slow", "another port", after=after)


async def test_no_http_at_the_address(running: Patient) -> None:
    async def rude(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(b"SSH-2.0-rude\r\n")
        await writer.drain()
        writer.close()

    async with await asyncio.start_server(rude, "127.0.0.1", 0) as server:
        port = server.sockets[0].getsockname()[1]
        report = await running.examine(http={"address": f"127.0.0.1:{port}"})
    report.warning("daemon", "not-running")


def scraped(**values: float) -> tuple[Sample, ...]:
    labels = {"numaplace_registered": {"resource": VF}}
    given = {"numaplace_build_info": 1.0, "numaplace_snapshot_age_seconds": 1.0, **values}
    return tuple(Sample(name, labels.get(name, {}), value) for name, value in given.items())


@pytest.mark.parametrize(
    ("values", "level", "code", "shown", "advice"),
    [
        ({"numaplace_snapshot_age_seconds": 300}, Level.WARNING, "state-stale", "300 s", "pod-resources"),
        ({"numaplace_registered": 0}, Level.PROBLEM, "not-registered", VF, "daemon's log"),
        (
            {"numaplace_inotify_available": 0},
            Level.WARNING,
            "inotify-unavailable",
            "numaplace_inotify_available",
            "max_user_instances",
        ),
        (
            {"process_open_fds": 900, "process_max_fds": 1024},
            Level.WARNING,
            "open-files-near-limit",
            "900 of 1024",
            "LimitNOFILE",
        ),
    ],
)
async def test_what_the_daemons_metrics_tell(running, values, level, code, shown, advice):
    facts = await running.facts()
    seen = DaemonFact("http://127.0.0.1:1", 200, "ready", scraped(**values))
    report = Report(examine(replace(facts, daemon=seen)))
    found = report.one("daemon", level, code, shown)
    assert [finding for finding in report.worse_than_ok() if finding.check == "daemon"] == [found]
    assert advice in found.advice


async def test_the_counters_of_a_daemon_without_incidents_cause_no_warning(running):
    samples = scraped(numaplace_starved_decisions_total=9, numaplace_fallbacks_total=9)
    seen = DaemonFact("http://127.0.0.1:1", 200, "ready", samples)
    assert Report(examine(replace(await running.facts(), daemon=seen))).worse_than_ok() == []


@pytest.mark.parametrize(
    ("kind", "reason", "least", "code"),
    [
        ("fallback", "stale", 3, "fallbacks-used"),
        ("fallback", "snapshot", 3, "fallbacks-used"),
        ("fallback", "deadline", 3, "fallbacks-used"),
        ("fallback", "invalid-request", 1, "fallbacks-used"),
        ("bug", "error", 1, "fallbacks-used"),
        ("starved", "", 3, "cpu-starved"),
        ("rate-limited", "RESOURCE_EXHAUSTED", 3, "pod-resources-rate-limited"),
        ("omission", "container-unknown", 3, "variables-omitted"),
        ("omission", "deadline", 3, "variables-omitted"),
        ("omission", "device-unknown", 1, "variables-omitted"),
        ("not-relayed", "not-relayed", 1, "variables-omitted"),
    ],
)
async def test_a_fault_that_a_slow_moment_can_cause_must_repeat(running, kind, reason, least, code):
    facts = await running.facts(variables=True)
    for count, expected in ((least - 1, []), (least, [code])):
        incidents = Incidents((Incident(kind, reason, VF, count),) if count else ())
        seen = DaemonFact("http://127.0.0.1:1", 200, "ready", scraped(), incidents=incidents)
        assert [one.code for one in Report(examine(replace(facts, daemon=seen))).worse_than_ok()] == expected


async def test_a_starved_daemon_on_cgroup_v1_is_told_what_its_pod_lacks(running):
    incidents, slow = Incidents((Incident("starved", count=3),)), frozenset({"/state"})
    seen = DaemonFact("http://127.0.0.1:1", 200, "ready", scraped(), incidents=incidents, timed_out=slow)
    facts = replace(await running.facts(), daemon=seen, kubelet_program="v1.34.3")
    unmounted = SharesFact("/kubepods/burstable/pod1", of_pod=2, of_class=1024)
    for shares in (None, unmounted):
        report = Report(examine(replace(facts, shares=shares)))
        for code in ("cpu-starved", "endpoints-slow"):
            found = report.warning("daemon", code)
            assert ("cgroup v1" in found.detail, "extraVolumeMounts" in found.advice) == (bool(shares),) * 2


async def test_a_daemon_that_waits_or_has_no_locks(running: Patient) -> None:
    facts = await running.facts()
    for state, expected in (
        ("serving", []),
        ("waiting", ["handover-waiting"]),
        ("unlocked", ["handover-unlocked"]),
    ):
        samples = (*scraped(), Sample("numaplace_handover_state", {"state": state}, 1))
        seen = DaemonFact("http://127.0.0.1:1", 200, "ready", samples)
        found = [one for one in examine(replace(facts, daemon=seen)) if one.check == "daemon" and one.advice]
        assert [finding.code for finding in found] == expected


def watched(connected: float | None, *failures: str) -> DaemonFact:
    samples = scraped() if connected is None else scraped(**{CONNECTED: connected})
    incidents = Incidents(tuple(Incident("watch", code, count=4) for code in failures))
    return DaemonFact("http://127.0.0.1:1", 200, "ready", samples, incidents=incidents)


@pytest.mark.parametrize(
    ("mode", "seen", "level", "code", "advice"),
    [
        ("false", watched(None), Level.OK, "api-server-not-used", ""),
        ("auto", watched(None), Level.OK, "api-server-not-used", ""),
        ("true", watched(None), Level.WARNING, "api-server-not-used", "NODE_NAME"),
        ("auto", watched(1, "403"), Level.OK, "watch-connected", ""),
        ("auto", watched(0, "403"), Level.WARNING, "watch-disconnected", "list and watch of pods"),
        ("true", watched(0, "UNAVAILABLE"), Level.WARNING, "watch-disconnected", "NetworkPolicy"),
        ("true", watched(0, "500"), Level.WARNING, "watch-disconnected", "daemon's log"),
    ],
)
async def test_the_api_server(running, mode, seen, level, code, advice):
    facts = await running.facts(cluster={"enabled": mode})
    (found,) = [one for one in examine(replace(facts, daemon=seen)) if one.check == "cluster"]
    assert (found.level, found.code) == (level, code)
    assert advice in found.advice


async def test_a_certificate_that_fails_is_named_instead_of_the_network(running):
    daemon = watched(0, "UNAVAILABLE")
    facts = replace(
        await running.facts(cluster={"enabled": "true"}), daemon=daemon, certificate_problem="why"
    )
    (found,) = [one for one in examine(facts) if one.check == "cluster"]
    assert (found.code, found.detail) == ("watch-disconnected", "why")
    assert ("kube-root-ca.crt" in found.advice, "NetworkPolicy" in found.advice) == (True, False)


@pytest.mark.parametrize(
    ("page", "level", "code"),
    [
        (None, Level.WARNING, "topology-not-published"),
        ('{"problem": ""}', Level.OK, "topology-published"),
        ('{"problem": "403", "advice": "allow it"}', Level.WARNING, "topology-publish-failed"),
        (
            '{"problem": "nfd also writes it", "otherProducer": "nfd"}',
            Level.WARNING,
            "topology-producer-conflict",
        ),
    ],
)
async def test_what_schedulers_are_told(running: Patient, page: str | None, level: Level, code: str) -> None:
    facts = await running.facts(cluster={"nodeResourceTopology": True})
    published = None if page is None else decode(page, PublisherStatus)
    daemon = replace(watched(1), published=published)
    (_, found) = [one for one in examine(replace(facts, daemon=daemon)) if one.check == "cluster"]
    assert (found.level, found.code) == (level, code)


def test_the_daemon_has_the_metrics_that_are_read() -> None:
    assert CONNECTED in Metrics(version="1", clock=lambda: 0.0).names()


@pytest.mark.parametrize(
    "line",
    [
        "numaplace_a",
        'numaplace_a{b="c 1',
        "numaplace_a{b} 1",
        "numaplace_a x y z",
        "numaplace_a 1 " + "9" * 400,
    ],
)
def test_a_malformed_metric_line_loses_only_itself(line: str) -> None:
    version = '1 "quoted" \\ {odd}'
    text = Metrics(version=version, clock=lambda: 0.0).render()[0].decode()
    found = DaemonFact("http://x", samples=tuple(parse_samples(f"{line}\n{text}")))
    assert [sample.labels for sample in found.values("numaplace_build_info")] == [{"version": version}]


def test_the_daemons_open_files_survive_the_parser() -> None:
    text = Metrics(version="1", clock=lambda: 0.0).render()[0].decode()
    found = DaemonFact("http://x", samples=tuple(parse_samples(text)))
    (opened,), (allowed,) = found.values("process_open_fds"), found.values("process_max_fds")
    assert 0 < opened.value < allowed.value


async def test_no_inotify_instance_left(running: Patient) -> None:
    def none_left() -> Any:
        raise OSError(24, "Too many open files")

    report = await running.examine(reach={"open_inotify": none_left})
    assert (
        "fs.inotify.max_user_instances" in report.warning("limits", "inotify-unavailable", "Too many").advice
    )


async def test_low_limits(running: Patient) -> None:
    running.host.tree.file("proc/sys/fs/inotify/max_user_instances", "16")
    report = await running.examine()
    assert "sysctl" in report.warning("limits", "inotify-limits-low", "max_user_instances is 16").advice
    facts = await running.facts()
    few = replace(facts, limits=LimitsFact(128, 65536, open_files=256))
    assert "LimitNOFILE" in Report(examine(few)).warning("limits", "open-files-limit-low", "256").advice


async def test_limits_that_cannot_be_seen(running: Patient) -> None:
    running.host.tree.remove("proc/sys/fs/inotify/max_user_watches")
    report = await running.examine()
    report.one("limits", Level.UNKNOWN, "inotify-limits-unknown")
