"""Runs two daemons, and collects what they serve and store. ``make record`` saves this for each release."""

import asyncio
import io
import json
from dataclasses import replace
from pathlib import Path

from cluster_site import env_of
from daemon_site import GPU, MACHINE, SOURCES, VF, build_site, pod, until
from doubles.apiserver import FakeApiServer
from doubles.runtime import FakeRuntime
from gated_site import gated, steered_turn
from in_memory import short_folder
from nri_site import PATIENT_RUNTIME, Node
from numaplace.adapters.kubelet.constants import OWN_DIRECTORY as OWN_FILES
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.pinning.annotation import ANNOTATION
from personas import Persona
from personas.vendors import AMD, SQUAT
from steering_site import steering_site

OWN_DIRECTORY = "/var/lib/numaplace"
FLEET = ("nodes", "report", f"fit {GPU}=4")


async def command(*argv):
    out, err = io.StringIO(), io.StringIO()
    console = Console(out=out, err=err, env={"NODE_NAME": "worker"})
    assert await asyncio.to_thread(main, (*argv, "-o", "json"), console) in (0, 1), err.getvalue()
    return json.loads(out.getvalue())


async def outputs(served, site, paths):
    await served.poller.live(timeout_seconds=60)
    found = {path: json.loads((await served.page(path))[1]) for path in paths}
    # Later versions must derive these outputs from the recorded /state. So the commands read that response,
    # because a second request would report another age.
    daemons = site.root / "daemons"
    daemons.write_text(f"worker {json.dumps(found['/state'])}\n")
    for line in FLEET:
        found[line] = await command(*line.split(), "--daemons", str(daemons))
    for line in ("inspect", "topology"):
        found[line] = await command(*line.split(), "--config", str(site.root / "config.yaml"))
    series = {" ".join([name, *sorted(dict(labels))]) for name, labels in await served.scrape()}
    found["/metrics"] = dict.fromkeys(sorted(series), 0)
    found["/healthz"], found["/readyz"] = [(await served.page(path))[0] for path in ("/healthz", "/readyz")]
    return found


async def exclusive_node(root, stored=None):
    """NRI, the relay and NodeResourceTopology are on; the last pod is misaligned.

    The daemon's own files and the containers' annotations are saved in the directory ``stored``.
    """
    site = build_site(root, machine=replace(MACHINE, static_cpus=False, static_memory=False))
    node, api = Node(site, FakeRuntime(root / "nri.sock", PATIENT_RUNTIME)), FakeApiServer()
    with api.serving(), short_folder() as parent:
        directory = parent / "device-plugins"
        directory.mkdir()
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
            await until(lambda: served.relay.parked)
            if stored is not None:
                _save_own_files(site, stored)
                relay_file = parent / "relay.json"
                await until(relay_file.exists)
                (stored / "relay.json").write_text(relay_file.read_text().replace(str(parent), OWN_DIRECTORY))
                values = (container.annotations[ANNOTATION] for container in node.runtime.containers.values())
                (stored / "annotations.jsonl").write_text("".join(f"{value}\n" for value in values))
            paths = ("/state", "/steering", "/topology", "/nri", "/relay", "/node-resource-topology")
            return await outputs(served, site, paths)


async def steered_node(root):
    """A turn is open."""
    site = steering_site(root)
    async with gated(site) as served:
        await steered_turn(site, served)
        return await outputs(served, site, ("/state", "/steering", "/topology"))


def _save_own_files(site, stored):
    """Save the files in the kubelet's directory, without the sockets."""
    own = site.kubelet.device_plugins_dir / OWN_FILES
    for file in filter(Path.is_file, own.rglob("*")):
        (copy := stored / OWN_FILES / file.relative_to(own)).parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(file.read_bytes())


SCENARIOS = {"exclusive_node": exclusive_node, "steered_node": steered_node}
