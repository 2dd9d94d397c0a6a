"""``assess`` keeps its promise: observe a node, apply the printed values, recreate the pods, and compare."""

import random
import re
import textwrap
from dataclasses import replace

import pytest
import yaml
from daemon_site import until
from effort import part
from numaplace.config.load import load_each_config
from numaplace.core.model.pci import Level, level_between, site_of
from numaplace.simulate.plugins.nvidia import best_linked
from personas import NVIDIA, SRIOV
from vendor_server import OBSERVE, vendor_server

LAYOUTS = ("(GN) (GN) (GN) (GN)", "(GGNN) (GGNN)", "((GG)(NN)) ((GG)(NN))", "G G G G N N N N")
NIC_RESOURCES = ("nvidia.com/rdma-vf", "rdma/ib", "intel.com/sriov_vf")
COUNTS = ("gpusWithoutNearNic", "gpusSharingPort", "farNics")


def nvidias_plugin(server):
    """All GPUs have the same NVLinks, as with an NVSwitch, so the plugin chooses by the PCI tree."""
    sites = {id_: site_of(one.path, 1 << one.numa) for id_, one in server.functions.items()}

    def link(one, other):
        return len(Level) - level_between(sites[one], sites[other])

    def prefer(request, _):
        offered, required = list(request.available_deviceIDs), list(request.must_include_deviceIDs)
        return best_linked(offered, required, request.allocation_size, link=link)

    return replace(NVIDIA, prefer=prefer)


async def create(server, requests):
    for number, request in enumerate(requests):
        await server.site.admit(f"p{number}", request)


async def round_trip(server, nics, requests, *, relayed):
    """Return the promised and the reported counts, and the text of ``assess`` afterwards.

    ``relayed`` are the plugins that numaplace must serve before the pods are recreated.
    """
    plugins = [(nvidias_plugin(server), server.gpus), (nics, server.nics)]
    running = [await server.vendor(*plugin) for plugin in plugins]
    await create(server, requests)
    async with server.serving(**OBSERVE):
        await server.sees(resources=2, pods=len(requests))
        (group,) = (await server.document("assess"))["groups"]
        values = textwrap.dedent(re.search(r"chart values:\n((?:  .*\n)+)", await server.text("assess"))[1])
    advice = {key: group["recommended"][key] for key in ("enforcement", "strategy")}
    (promise,) = (one for one in group["estimates"] if advice.items() <= one.items())
    for number in range(len(requests)):
        await server.kubelet.remove(("default", f"p{number}"))

    file = server.site.root / "values.yaml"
    file.write_text(values)
    config = load_each_config(file, on_node=False)["config"].config
    relay = {"attach": config.relay.attach, "accept": config.relay.accept}
    async with server.serving(strategy=config.strategy, relay=relay) as served:
        for (vendor, devices), persona in zip(plugins, running, strict=True):
            # The chart's admission policy selects a plugin's pods by its vendor.
            if vendor.name in yaml.safe_load(values).get("relay", {}).get("vendors", ()):
                await persona.kill()
                await until(lambda vendor=vendor: not server.endpoints(vendor.resource))
                await server.relay.listening()
                await server.relay.vendor(vendor, devices=devices)
        for vendor in relayed:
            await until(lambda vendor=vendor: served.node.resources.registered.get(vendor.resource))
            await server.relay.at_kubelet(vendor.resource)
        await until(
            lambda: sum(len(one.sites) for one in served.node.services.state.now.located.values()) == 16
        )
        await create(server, requests)
        await served.listed(2)
        report, text = await server.document("report"), await server.text("assess")
    reported = {key: sum(one[key] for one in report["gpus"]) for key in COUNTS}
    reported["splitContainers"] = len(report["containers"])
    return {key: promise[key] for key in reported}, reported, text


@pytest.mark.parametrize("version", ["v1.36.1", "v1.37.2"])
@pytest.mark.parametrize("seed", range(part(12)))
async def test_the_report_equals_the_estimate(root, api, seed, version):
    chance = random.Random(seed)
    resource = NIC_RESOURCES[seed % len(NIC_RESOURCES)]
    nics = replace(SRIOV, resource=resource, socket=f"{resource.replace('/', '_')}.sock")
    sizes = []
    while free := 8 - sum(sizes):
        sizes.append(chance.randint(1, min(free, 3)))
    requests = [{NVIDIA.resource: size, resource: chance.choice((1, size))} for size in sizes]
    async with vendor_server(root, api, chance.choices(LAYOUTS, k=2)) as server:
        server.set_version(version)
        promised, reported, text = await round_trip(server, nics, requests, relayed=(NVIDIA, nics))
    assert reported == promised
    assert "change nothing" in text


async def test_only_the_gpus_are_promised_where_numaplace_cannot_attach(root, api):
    async with vendor_server(root, api, [LAYOUTS[0]] * 2) as server:
        server.set_version("v1.30.3")
        requests = [{NVIDIA.resource: 1, SRIOV.resource: 1}] * 8
        promised, _, text = await round_trip(server, SRIOV, requests, relayed=[NVIDIA])
    assert promised["gpusWithoutNearNic"] > 2
    assert f"does not choose {SRIOV.resource}" in text


@pytest.mark.parametrize("resource", ["a.example.com/efa", "z.example.com/efa"])
async def test_the_nics_of_an_unknown_plugin_stay_random(root, api, resource):
    """The replay orders resources by name, which must not let all GPUs follow their NICs."""
    nics = replace(SRIOV, name="other", resource=resource, socket="other.sock")
    async with vendor_server(root, api, [LAYOUTS[0]] * 2) as server:
        promised, _, text = await round_trip(
            server, nics, [{NVIDIA.resource: 1, resource: 1}] * 8, relayed=[NVIDIA]
        )
    assert promised["gpusWithoutNearNic"] > 2
    assert f"does not choose {resource}" in text
    assert "chart values" not in text
    assert "change nothing" not in text
