"""Endpoints, metrics and command output of the last release keep working.

``cases/released/a8285d8/outputs.json`` holds what ``exclusive_node`` and ``steered_node`` returned,
and the names of all its metrics.
"""

from __future__ import annotations

import asyncio
import io
import json
from dataclasses import replace
from pathlib import Path

import pytest
from cluster_site import env_of
from daemon_site import GPU, MACHINE, SOURCES, VF, build_site, http_anywhere, pod, until
from in_memory import short_folder
from nri_site import PATIENT_RUNTIME, Node
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.cluster.fake import FakeApiServer
from numaplace.metrics.metrics import Metrics
from numaplace.nri.fake import FakeRuntime
from personas import Persona
from personas.vendors import AMD, SQUAT
from steering_site import hidden, placed, quiet, steered, steering_site

RELEASED = Path(__file__).parents[1] / "cases/released/a8285d8/outputs.json"
FLEET = ("nodes", "report", f"fit {GPU}=4")


async def command(*argv):
    out, err = io.StringIO(), io.StringIO()
    console = Console(out=out, err=err, env={"NODE_NAME": "worker"})
    assert await asyncio.to_thread(main, (*argv, "-o", "json"), console) in (0, 1), err.getvalue()
    return json.loads(out.getvalue())


async def outputs(served, site, paths):
    await served.poller.live(timeout_seconds=60)
    found = {path: json.loads((await served.page(path))[1]) for path in paths}
    for line in (*FLEET, "inspect", "topology"):
        found[line] = await command(*line.split(), "--config", str(site.root / "config.yaml"))
    series = {" ".join([name, *sorted(dict(labels))]) for name, labels in await served.scrape()}
    found["/metrics"] = dict.fromkeys(sorted(series), 0)
    found["/healthz"], found["/readyz"] = [(await served.page(path))[0] for path in ("/healthz", "/readyz")]
    return found


async def exclusive_node(root):
    """NRI, the relay and NodeResourceTopology are on; the last pod is misaligned."""
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    node, api = Node(site, FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)), FakeApiServer()
    with api.serving(), short_folder() as directory:
        resources = [{"name": name, **source} for name, source in SOURCES.items()]
        settings = {
            "resources": [*resources, {"name": AMD.resource, "relay": {}}],
            "relay": {"directory": str(directory)},
            "cluster": {"nodeResourceTopology": True},
            "deadline": "500ms",
            "env": env_of(site, api),
        }
        async with (
            site.kubelet,
            node.runtime.running(),
            Persona(AMD, directory, AMD.devices((0, 1))),
            Persona(SQUAT, directory, SQUAT.devices((0,))),
            node.serving("exclusive", **settings) as served,
        ):
            await node.run_whole(pod("pair", {GPU: 3, VF: 1}), 2)
            await site.admit("filler", {GPU: 3})
            await site.admit("wide", {GPU: 2})
            await site.kubelet.wait_registered(AMD.resource, count=2, timeout_seconds=60)
            await until(lambda: served.count("numaplace_node_resource_topology_writes_total"))
            await until(lambda: served.node.pages.relay.parked)
            paths = ("/state", "/steering", "/topology", "/nri", "/relay", "/node-resource-topology")
            return await outputs(served, site, paths)


async def steered_node(root):
    site = steering_site(root)
    async with site.kubelet, steered(site, http=http_anywhere()) as served:
        await placed(site, "first", {GPU: 1})
        await quiet(served)
        await until(lambda: hidden(site, GPU))
        return await outputs(served, site, ("/state", "/steering", "/topology"))


def fields(value, path=""):
    """Yield the path and JSON type of every value."""
    if isinstance(value, dict):
        for key, item in value.items():
            yield from fields(item, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from fields(item, f"{path}[]")
    else:
        yield path, type(value).__name__


@pytest.mark.parametrize("scenario", [exclusive_node, steered_node])
async def test_no_released_field_route_or_label_is_missing(root, scenario):
    released = json.loads(RELEASED.read_text())[scenario.__name__]
    found = await scenario(root)
    # A counter has no series before its first event, so only series that exist are compared.
    series, released_series = found.pop("/metrics"), released.pop("/metrics")
    names = {entry.split()[0] for entry in series}
    assert {entry for entry in released_series if entry.split()[0] in names} <= series.keys()
    current = set(fields(found))
    paths = {path for path, _ in current}
    assert [
        (path, kind)
        for path, kind in set(fields(released)) - current
        if kind != "NoneType" or path not in paths
    ] == []


def test_no_released_metric_is_missing():
    names = Metrics(version="1", clock=lambda: 0.0).names()
    assert set(json.loads(RELEASED.read_text())["metrics"]) <= set(names)


@pytest.mark.parametrize("scenario", [exclusive_node, steered_node])
async def test_commands_read_a_released_daemon(root, scenario):
    released = json.loads(RELEASED.read_text())[scenario.__name__]

    async def respond(reader, writer):
        path = (await reader.readuntil(b"\r\n\r\n")).split()[1].decode()
        status = b"200 OK" if path in released else b"404 Not Found"
        writer.write(b"HTTP/1.0 %s\r\n\r\n%s" % (status, json.dumps(released.get(path)).encode()))
        writer.close()

    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    async with site.kubelet, await asyncio.start_server(respond, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        config = str(site.write(site.document(http={"address": address})))
        for line in (*FLEET, "topology"):
            assert contains(await command(*line.split(), "--config", config), released[line]), line
        inspected = await command("inspect", "--config", config)
    for key in ("steering", "pairs", "relay", "nri"):
        assert contains(inspected[key], released["inspect"][key]), key


def contains(current, released):
    """Objects may have gained fields."""
    if isinstance(released, dict):
        return all(key in current and contains(current[key], item) for key, item in released.items())
    if isinstance(released, list):
        return len(current) == len(released) and all(map(contains, current, released))
    return current == released
