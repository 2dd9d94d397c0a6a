"""The DRA devices of emulated nodes: 8 GPUs, each on a switch with the NIC of the same number."""

import contextlib
from collections import Counter
from collections.abc import Collection, Iterator
from itertools import groupby

import aiohttp
from cluster.api import Api, Json
from cluster.dra_driver import DRA
from harness.hardware import NVIDIA, VF
from harness.waiters import until

Claimed = frozenset[tuple[str, int]]
"""Devices, each as its extended resource and its number."""

_RESOURCES = {"gpu.example.com": NVIDIA, "nic.example.com": VF}
_CLAIMS = f"{DRA}/namespaces/default/resourceclaims"


def numa_node(device: int) -> int:
    return device // 4


def _order(node: str, resource: str) -> list[int]:
    """NVIDIA's driver lists its GPUs in the order of a Go map: each rotation equally often. dranet sorts."""
    first = int(node.removeprefix("e")) if resource == NVIDIA else 0
    return [(first + n) % 8 for n in range(8)]


@contextlib.contextmanager
def device_classes(api: Api) -> Iterator[None]:
    """Create the classes, and delete them with all slices afterwards."""
    for driver, resource in _RESOURCES.items():
        selectors = [{"cel": {"expression": f"device.driver == '{driver}'"}}]
        spec = {"selectors": selectors, "extendedResourceName": resource}
        api.create(f"{DRA}/deviceclasses", {"metadata": {"name": driver}, "spec": spec})
    try:
        yield
    finally:
        api.delete(f"{DRA}/deviceclasses")
        api.delete(f"{DRA}/resourceslices")


def publish(api: Api, node: str) -> None:
    for driver, resource in _RESOURCES.items():
        devices = [
            {"name": str(n), "attributes": {"resource.kubernetes.io/numaNode": {"int": numa_node(n)}}}
            for n in _order(node, resource)
        ]
        pool = {"name": node, "generation": 1, "resourceSliceCount": 1}
        spec = {"driver": driver, "nodeName": node, "pool": pool, "devices": devices}
        api.create(f"{DRA}/resourceslices", {"metadata": {"name": f"{node}-{driver}"}, "spec": spec})


async def claimed_by(api: aiohttp.ClientSession, pod: Json) -> Claimed:
    """Return the devices that the scheduler has allocated for a bound pod's extended resources."""
    status = pod["status"].get("extendedResourceClaimStatus")
    if status is None:
        return frozenset()
    async with api.get(f"{_CLAIMS}/{status['resourceClaimName']}") as response:
        allocation = (await response.json())["status"]["allocation"]
    return frozenset(
        (_RESOURCES[one["driver"]], int(one["device"])) for one in allocation["devices"]["results"]
    )


def wait_for_release(api: Api, pods: Collection[str]) -> None:
    def left() -> set[str]:
        return {claim["metadata"]["ownerReferences"][0]["name"] for claim in api.items(_CLAIMS)} & set(pods)

    until(lambda: not left(), "the claims to be deleted", limit_seconds=120, every_seconds=0.25, detail=left)


def next_gpus_on_one_numa_node(node: str, claimed: Claimed) -> int:
    free = (n for n in _order(node, NVIDIA) if (NVIDIA, n) not in claimed)
    return next((len(list(run)) for _, run in groupby(free, numa_node)), 0)


def gpus_without_nic(claimed: Claimed) -> Counter[str]:
    """Count the GPUs of a pod with NICs, and those that lack a NIC on their switch or their NUMA node."""
    gpus, nics = ({n for name, n in claimed if name == resource} for resource in (NVIDIA, VF))
    apart = Counter(map(numa_node, gpus)) - Counter(map(numa_node, nics))
    return Counter({"of": len(gpus), "switch": len(gpus - nics), "NUMA node": apart.total()} if nics else {})
