"""KEP-6007's worked examples on a stock kubelet: the daemon puts pods where the KEP does."""

from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest
from daemon_site import Site
from doubles.host import FakeHost
from doubles.runtime import FakeRuntime
from nri_site import Node
from numaplace.adapters.host.host import parse_cpulist
from numaplace.core.model.names import ResourceName
from numaplace.core.model.topology import NumaTopology
from numaplace.demo.emulator import ContainerSpec, EmulatedNode, KubeletEmulator, PodSpec
from yaml_text import read_yaml

CASES = Path(__file__).parents[3] / "cases" / "scenarios"
GIB = 1 << 30
VF, GPU = ResourceName("intel.com/sriov-nic"), ResourceName("nvidia.com/gpu")
SOURCES = {VF: {"sriov": {"drivers": ["iavf"]}}, GPU: {"gpu": {"vendor": "nvidia"}}}
Document = dict[str, Any]


def examples() -> Iterator[Any]:
    for name in ("kep-6007-example-1.yaml", "kep-6007-example-2.yaml"):
        case = read_yaml((CASES / name).read_text())
        for variant in case["variants"]:
            if variant["placement"]["enforcement"] == "kubelet":
                yield pytest.param(case["scenario"], variant, id=f"{case['id']} {variant['id']}")


def build(root: Path, document: Document) -> Site:
    """The example's node."""
    host, truth = FakeHost(root / "host"), dict[str, int]()
    nodes = {one["id"]: one for one in document["numaNodes"]}
    size = {node: int(one["memory"].removesuffix("Gi")) * GIB for node, one in nodes.items()}
    for node, one in nodes.items():
        distances = [10 if node == other else 21 for other in nodes]
        host.numa_node(node, cpus=one["cpus"], memory_bytes=size[node], distances=distances)
    for one in document["devices"]:
        node = one["numa"]
        if one["resource"] == VF:
            ids = host.pf(f"0000:{node + 1}b:00.0", f"ens{node}", numa=node, vfs=one["count"], vf_offset=0x80)
        else:
            ids = [
                host.gpu("nvidia", f"0000:{node + 5}{slot}:00.0", numa=node) for slot in range(one["count"])
            ]
        truth |= dict.fromkeys(ids, node)
    cpus = {node: parse_cpulist(one["cpus"]) for node, one in nodes.items()}
    machine = EmulatedNode(
        NumaTopology(nodes=tuple(nodes), cpus=cpus),
        memory_bytes=size,
        static_cpus=False,
        static_memory=False,
    )
    return Site(root, host, KubeletEmulator(root, machine, seed=5), truth, pods_api=True)


@asynccontextmanager
async def serving(root: Path, document: Document, placement: Document) -> AsyncIterator[Node]:
    site, runtime = build(root, document["node"]), FakeRuntime(root / "nri.sock")
    used = {one["resource"] for one in document["node"]["devices"]}
    node = Node(site, runtime)
    async with (
        site.kubelet,
        runtime.running(),
        node.serving(
            "exclusive",
            nri={"memory": True, "reservedCPUs": document["kubelet"]["reservedSystemCPUs"]},
            resources=[{"name": name, **SOURCES[name]} for name in used],
            strategy=placement["strategy"],
            weights=placement.get("weights", ""),
            placement={"policy": "single-numa-node", "scope": "pod", "podOverrides": ["strategy"]},
        ),
    ):
        yield node


async def run(node: Node, name: str, amounts: Document, **annotations: str) -> set[int]:
    """Return the NUMA nodes of the pod's CPUs, memory and devices."""
    cores, memory = amounts["cpu"], int(amounts["memory"].removesuffix("Gi")) * GIB
    devices = {resource: amounts[resource] for resource in (VF, GPU) if resource in amounts}
    spec = PodSpec(
        "default",
        name,
        (ContainerSpec("main", devices, cpus=cores, memory_bytes=memory),),
        annotations={f"numaplace.io/{key}": value for key, value in annotations.items()},
    )
    quota = {"cpu_quota": cores * 100_000, "cpu_period": 100_000}
    [made] = await node.run_pod(spec, cores=cores, memory_limit_bytes=memory, **quota)
    has = node.now(made)
    cpus = parse_cpulist(has.cpus)
    assert len(cpus) == cores
    sysfs = node.site.host.roots.sysfs
    homes = {
        int(folder.name.removeprefix("node"))
        for folder in sysfs.glob("devices/system/node/node*")
        if cpus & parse_cpulist((folder / "cpulist").read_text())
    }
    return homes | parse_cpulist(has.mems) | node.numa_nodes(name)


@pytest.mark.parametrize(("document", "variant"), list(examples()))
async def test_a_pod_is_where_the_kep_puts_it(root: Path, document: Document, variant: Document) -> None:
    async with serving(root, document, variant["placement"]) as node:
        for one in document["allocated"]:
            # The emptiest NUMA node is the next one.
            found = await run(node, f"there-{one['numa']}", one, strategy="least-allocated")
            assert found == {one["numa"]}
        for step in document["steps"]:
            made = step["create"]
            if made["name"] in variant["expect"]:
                expected = set(variant["expect"][made["name"]]["numa"])
                assert await run(node, made["name"], made["containers"][0]) == expected
