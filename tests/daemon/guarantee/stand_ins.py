"""A stand-in for each row of the table of vendors, and for each form of its devices.

A *stand-in* describes a vendor's device plugin: its resource names, socket, device ids and preference.
"""

from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from itertools import combinations

from ground_truth import Choose


def best_linked(devices, optional, required, size):
    def link(one, other):
        bridged = one.bridge is not None and one.bridge == other.bridge
        return 20 * bridged + 3 * bool(one.switch and one.switch == other.switch) + (one.numa == other.numa)

    sets = ((*required, *more) for more in combinations(optional, size - len(required)))
    return max(sets, key=lambda ids: sum(link(devices[a], devices[b]) for a, b in combinations(ids, 2)))


def least_busy(devices, optional, required, size):
    chosen, free = list(required), list(optional)
    while len(chosen) < size:
        busy = Counter(one.card for id_, one in devices.items() if id_ not in free)
        taken = Counter(devices[id_].card for id_ in chosen[len(required) :])
        chosen.append(min(free, key=lambda id_: (busy[devices[id_].card], taken[devices[id_].card])))
        free.remove(chosen[-1])
    return chosen


def nearest_by_address(devices, optional, required, size):
    def distance(ids):
        pairs = combinations((devices[id_] for id_ in ids), 2)
        return sum((a.card != b.card) + (a.numa != b.numa) + 3 * (a.bridge != b.bridge) for a, b in pairs)

    free = Counter(devices[id_].card for id_ in optional)
    ordered = sorted((id_ for id_ in devices if id_ in optional), key=lambda id_: free[devices[id_].card])
    return min(((*required, *more) for more in combinations(ordered, size - len(required))), key=distance)


def distinct_cards(devices, optional, required, size):
    first = {}
    for id_ in (*required, *optional):
        first.setdefault(devices[id_].card, id_)
    return list(dict.fromkeys((*required, *first.values(), *optional)))[:size]


def one_numa_node(devices, optional, required, size):
    offered = Counter(devices[id_].numa for id_ in (*required, *optional))
    home = next((numa for numa, count in offered.items() if count >= size), None)
    return [*required, *sorted(optional, key=lambda id_: devices[id_].numa != home)][:size]


@dataclass(frozen=True)
class StandIn:
    """One vendor plugin. ``row`` is its title in the table of vendors.

    The first of ``names`` is its usual resource name. Any other name suggests the wrong kind of device.

    ``ids`` is the format of its device ids, which may use a GPU's ``uuid``, ``address`` and ``number``, and
    the number of its ``part``. ``driver`` is the vendor whose kernel driver shows the GPU in sysfs.
    ``lookup`` names the further sysfs files that map an id to its GPU.
    """

    row: str
    names: tuple[str, ...]
    socket: str
    ids: str = "{address}"
    choose: Choose | None = None
    parts: int = 1
    has_shares: bool = False
    is_booked: bool = False
    is_locatable: bool = True
    driver: str = "nvidia"
    lookup: str = ""
    ways: tuple[str, ...] = ("attached", "redirected")


_NVIDIA_NAMES = ("nvidia.com/gpu", "nvidia.com/rdma-ready")
_ANY_WAY = ("attached", "redirected", "own")
_SHARES = {"parts": 2, "has_shares": True}
_UNKNOWN_SOCKET = {"socket": "other.sock", "ways": ("direct", "redirected"), "is_locatable": False}

_nvidia = partial(StandIn, "the NVIDIA device plugin", socket="nvidia-{name}.sock")
_gke = partial(StandIn, "GKE's GPU device plugin", ("nvidia.com/gpu",), "nvidiaGPU-1700000000.sock")
_amd = partial(
    StandIn,
    "the ROCm device plugin, or another one built like it",
    socket="{prefix}_{name}",
    choose=nearest_by_address,
    driver="amd",
)
_intel = partial(
    StandIn,
    "an Intel device plugin",
    ("gpu.intel.com/xe",),
    "{prefix}-{name}.sock",
    "card{number}-{part}",
    distinct_cards,
    driver="intel",
)
_kubevirt = partial(StandIn, "a GPU device plugin for KubeVirt", socket="kubevirt-{name}.sock")

GPUS: Mapping[str, StandIn] = {
    "nvidia": _nvidia(_NVIDIA_NAMES, ids="{uuid}", choose=best_linked, ways=_ANY_WAY),
    "time-slices": _nvidia(
        _NVIDIA_NAMES,
        socket="nvidia-{name}-3fa9c01e.sock",
        ids="{uuid}::{part}",
        choose=least_busy,
        **_SHARES,
    ),
    "mig": _nvidia(
        ("nvidia.com/mig-3g.40gb", "nvidia.com/gpu"),
        ids="MIG-{number:04}{part:04}-0000-5000-8000-00000000000a",
        choose=lambda _devices, optional, required, size: [*required, *optional][:size],
        parts=2,
        is_locatable=False,
    ),
    "hami": StandIn(
        "the device plugin of HAMi, Volcano or Aliyun",
        ("nvidia.com/gpu",),
        "nvidia-{name}.sock",
        "{uuid}-{part}",
        is_booked=True,
        **_SHARES,
    ),
    "gke": _gke("nvidia{number}"),
    "gke-shares": _gke("nvidia{number}/vgpu{part}", **_SHARES),
    "amd": _amd(("amd.com/gpu", "amd.com/spx_nps1"), ways=_ANY_WAY),
    "amd-partitions": _amd(("amd.com/dpx_nps1", "amd.com/gpu"), lookup="kfd", **_SHARES),
    "intel": _intel(),
    "intel-shares": _intel(**_SHARES),
    "gaudi": StandIn(
        "the Gaudi device plugin",
        ("habana.ai/gaudi",),
        "{name}_habanalabs.sock",
        "AM{number}4012345",
        is_locatable=False,
    ),
    "kubevirt-pci": StandIn(
        "KubeVirt's PCI device plugin",
        ("example.com/gpu", "example.com/hostdev"),
        "kubevirt-{prefix}-{name}.sock",
        "9{number:02}",
        lookup="iommu",
    ),
    "kubevirt-gpu": _kubevirt(
        ("nvidia.com/GH100",), ids="9{number:02}", choose=one_numa_node, lookup="iommu"
    ),
    "vgpu": _kubevirt(
        ("nvidia.com/GRID_T4-2Q", "nvidia.com/vf-2q"),
        ids="{number:04}{part:04}-0000-4000-8000-00000000000a",
        lookup="mdev",
        **_SHARES,
    ),
    "neuron": StandIn(
        "the Neuron device plugin", ("aws.amazon.com/neuron",), ids="{number}", **_UNKNOWN_SOCKET
    ),
    "tpu": StandIn("GKE's TPU device plugin", ("google.com/tpu",), ids="{number}", **_UNKNOWN_SOCKET),
    "other": StandIn("a GPU device plugin", ("example.com/gpu",), ids="{number}", **_UNKNOWN_SOCKET),
}

_sriov = partial(StandIn, "the SR-IOV network device plugin", socket="{prefix}_{name}.sock", ways=_ANY_WAY)
COMPUTE_VFS = _sriov(("nvidia.com/rdma_vf", "example.com/gpu_net"))
STORAGE_VFS = _sriov(("intel.com/storage_vf", "nvidia.com/a100_storage"))
SHARED_RDMA = StandIn(
    "the RDMA shared device plugin",
    ("rdma/shared_ib", "mellanox.com/gpu_ib"),
    "{name}.sock",
    ways=("direct",),
)

ALL = (*GPUS.values(), COMPUTE_VFS, STORAGE_VFS, SHARED_RDMA)
