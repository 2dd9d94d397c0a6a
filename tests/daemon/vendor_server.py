"""A server whose GPUs and NICs belong to vendors' plugins, and the commands that an evaluator runs on it."""

import asyncio
import io
import json
from contextlib import asynccontextmanager
from dataclasses import replace

import servers
from attach_site import AttachSite
from daemon_site import MACHINE, Site, until
from doubles.host import FakeHost
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.core.model.device import Device
from numaplace.demo.emulator import KubeletEmulator
from relay_site import relay_site

OBSERVE = {"strategy": "none", "relay": {"attach": False}}


class VendorServer(AttachSite):
    """``gpus`` and ``nics`` are the devices for the plugins to list."""

    def __init__(self, relay, api, functions):
        super().__init__(relay, api)
        self.functions = functions
        self.gpus, self.nics = (
            [Device(id_, (one.numa,)) for id_, one in functions.items() if one.letter == letter]
            for letter in "GN"
        )

    def settings(self, relay=None, **changes):
        kubelet = {**self.site.document()["kubelet"], "configFile": str(self.site.kubelet_file())}
        return super().settings(relay, **{**changes, "kubelet": kubelet, "deadline": "10s"})

    async def sees(self, *, resources, pods=0):
        """Wait until the daemon knows the kubelet and the pods, and has looked for the devices' PCI paths."""

        def seen():
            view = self.relay.served.node.services.view()
            return view and view.kubelet_minor and (len(view.located), len(view.pods)) == (resources, pods)

        await until(seen, "the daemon to see the node")

    async def text(self, *argv):
        env = {"NUMAPLACE_CONFIG": str(self.site.root / "config.yaml")}
        console = Console(out=io.StringIO(), err=io.StringIO(), env=env)
        assert await asyncio.to_thread(main, argv, console) in (0, 1), console.err.getvalue()
        return console.out.getvalue()

    async def document(self, *argv):
        return json.loads(await self.text(*argv, "-o", "json"))


class FlatHost(FakeHost):
    """Shows no bridges, as Hyper-V does."""

    def put_below(self, address, *bridges):
        pass


@asynccontextmanager
async def vendor_server(root, api, numa_nodes, *, flat=False):
    """``numa_nodes`` are two, as in ``servers``. Each port has one VF, and the kubelet aligns nothing."""
    host = (FlatHost if flat else FakeHost)(root / "host")
    for node in (0, 1):
        host.numa_node(node, cpus=f"{node * 8}-{node * 8 + 7}", memory_bytes=32 << 30)
    functions = servers.install(host, numa_nodes, vfs=1)
    machine = replace(MACHINE, static_cpus=False, static_memory=False)
    async with (
        KubeletEmulator(root, machine, seed=7) as kubelet,
        relay_site(Site(root, host, kubelet, poll_seconds=0.3, pods_api=True)) as relay,
    ):
        yield VendorServer(relay, api, functions)
