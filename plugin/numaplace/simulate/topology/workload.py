"""Invents resource names and typical pods for a machine, because a topology file has neither.

On a machine with GPUs, pods with one GPU arrive first, and then one pod takes all GPUs that are left. A
vendor's plugin chooses good GPUs for each single pod. So this workload tests something else: whether the
small pods leave a good set of GPUs for a large pod.

In the notes, a pod is *split* if it uses more NUMA nodes than it needs (``core.state.misaligned``).
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from numaplace.core.model.names import MEMORY
from numaplace.core.model.pci import GPUDIRECT, DeviceKind, level_between
from numaplace.core.model.quantity import binary_text
from numaplace.core.model.text import counted, listed
from numaplace.core.model.vendors import KNOWN_PLUGINS
from numaplace.simulate.scenario.records import NumaNode
from numaplace.simulate.topology.hardware import NVIDIA, Hardware, PciDevice

_OTHER_GPU, _NIC, _OTHER_NIC, _VF = (f"example.com/{name}" for name in ("gpu", "nic", "other-nic", "vf"))
_VFS_PER_PORT, _NETWORK_PODS = 8, 8
_MOST_PORTS = 16
"""If a file has more NICs than this, they are assumed to be VFs and not physical ports."""
_MIB, _GIB = 1 << 20, 1 << 30


@dataclass(frozen=True, slots=True)
class TypicalWorkload:
    """The invented resources and pods of a machine.

    ``resources`` has the devices of each resource, and ``pods`` has the requests of each pod. ``goal`` is the
    Helm chart's name for a strategy: ``pack`` or ``spread``. ``story`` describes the pods in a sentence, and
    ``notes`` state the assumptions. ``vfs`` is the number of SR-IOV virtual functions (VFs) into which each
    NIC is divided. It is 0 if pods get whole devices.
    """

    resources: Mapping[str, Sequence[PciDevice]]
    pods: Mapping[str, Mapping[str, Any]]
    goal: str
    story: str
    notes: Sequence[str]
    vfs: int = 0

    @property
    def pods_without_nics(self) -> Mapping[str, Mapping[str, Any]]:
        """The same pods, with the NICs removed from the requests of the pods that have GPUs."""
        return {name: {key: pod[key] for key in pod if key != _NIC} for name, pod in self.pods.items()}


def typical_workload(hardware: Hardware) -> TypicalWorkload:
    """Return the workload of a machine whose NUMA nodes all have CPUs and memory."""
    return _gpu_workload(hardware) if hardware.of_kind(DeviceKind.GPU) else _network_workload(hardware)


def _gpu_workload(hardware: Hardware) -> TypicalWorkload:
    names = {plugin.pci_vendor: plugin.own_resources[0] for plugin in KNOWN_PLUGINS if plugin.pci_vendor}
    resources: dict[str, list[PciDevice]] = {name: [] for name in (*names.values(), _OTHER_GPU)}
    for gpu in hardware.of_kind(DeviceKind.GPU):
        resources[names.get(gpu.vendor or NVIDIA, _OTHER_GPU)].append(gpu)
    # Take the resource with the most GPUs, because a processor's integrated graphics may be listed too.
    resource, gpus = max(resources.items(), key=lambda item: len(item[1]))
    all_nics = hardware.of_kind(DeviceKind.NIC)
    candidates = [nic for nic in all_nics if nic.rdma] or all_nics
    nearest = [_nearest(gpu, candidates) for gpu in gpus]
    nics = [nic for nic in candidates if any(nic in some for some in nearest)]
    others = [nic for nic in candidates if nic not in nics]

    last = (len(gpus) + 1) // 2
    sizes = {f"infer-{number}": 1 for number in range(len(gpus) - last)} | {"train": last}
    pods = {}
    for name, size in sizes.items():
        # A pod gets NICs in proportion to its GPUs. If NICs are scarce, the training pod still gets one,
        # because it needs a NIC most.
        share = min(size * len(nics) // len(gpus), size * min(map(len, nearest)))
        if nics and name == "train":
            share = max(share, 1)
        pods[name] = {resource: size} | ({_NIC: share} if share else {})
    cpus, memory_bytes = _share_of_each(hardware.nodes, [gpu.numa for gpu in gpus])

    notes = ["Assuming that pods share the node: a pod that takes all its GPUs is never split."]
    if not hardware.links and len(gpus) > 2:
        notes.append(
            "No NVLinks or XGMI links were read: assuming none, or the same between all GPUs. "
            "If they join all GPUs, a split alone matters little."
        )
    story = f"The pod train takes {counted(last, 'GPU')}"
    story += f", after {counted(len(sizes) - 1, 'pod')} with one GPU." if len(sizes) > 1 else "."
    if without_rdma := len(all_nics) - len(candidates):
        notes.append(f"Ignoring {counted(without_rdma, 'NIC')} without RDMA.")
    if others:
        notes.append(f"No pod requests {listed(nic.id for nic in others)}: every GPU has a nearer NIC.")
    if not nics:
        notes.append("The file has no NIC, so pairs of GPUs and NICs are not compared.")
    elif all(level_between(gpu.site, nic.site) > GPUDIRECT for gpu in gpus for nic in nics):
        notes.append(
            f"No GPU has a NIC within {GPUDIRECT.label}, so a near NIC may still lack GPUDirect RDMA. If a "
            "virtual machine hides the PCI tree, use the provider's NCCL file, here and as host.topologyFile."
        )
    return TypicalWorkload(
        resources | {_NIC: nics, _OTHER_NIC: others},
        {name: pods[name] | _amounts(size * cpus, size * memory_bytes) for name, size in sizes.items()},
        "pack",
        story,
        notes,
    )


def _network_workload(hardware: Hardware) -> TypicalWorkload:
    """Return equal pods with exclusive CPUs, and with a VF if the machine has NICs."""
    nics = hardware.of_kind(DeviceKind.NIC)
    vfs = _VFS_PER_PORT if len(nics) <= _MOST_PORTS else 0
    if not nics:
        note = "The file has no GPU or NIC: the pods request only CPUs and memory."
    elif vfs:
        note = f"The file has no GPU: assuming {vfs} VFs on each NIC, all in one resource."
    else:
        note = "The file has no GPU: assuming that all NICs are VFs of one resource."
    nodes = list(dict.fromkeys(nic.numa for nic in nics)) or [None]
    homes = [nodes[number % len(nodes)] for number in range(_NETWORK_PODS)]
    amounts = ({_VF: 1} if nics else {}) | _amounts(*_share_of_each(hardware.nodes, homes))
    pods = {f"app-{number}": amounts for number in range(_NETWORK_PODS)}
    return TypicalWorkload({_VF: nics}, pods, "spread", f"{_NETWORK_PODS} equal pods arrive.", [note], vfs)


def _nearest(gpu: PciDevice, nics: Sequence[PciDevice]) -> set[PciDevice]:
    """Return the NICs that are nearest to a GPU. All distances that allow GPUDirect RDMA count as equal."""
    levels = {nic: max(level_between(gpu.site, nic.site), GPUDIRECT) for nic in nics}
    least = min(levels.values(), default=None)
    return {nic for nic, level in levels.items() if level == least}


def _share_of_each(nodes: Sequence[NumaNode], users: Sequence[int | None]) -> tuple[int, int]:
    """Return the number of CPUs and the bytes of memory to request for each GPU, or for each pod.

    ``users`` has the NUMA node of each GPU or pod, or ``None`` if it may be on any. At least half of each
    NUMA node's CPUs and memory stays free, so that only the devices decide the result.
    """
    counts = Counter(users)
    cpus, sizes = [], []
    for node in nodes:
        if parts := 2 * (counts[node.id] + counts[None]):
            hugepages = sum(size for name, size in node.sizes.items() if name != MEMORY)
            cpus.append(len(node.cpus) // parts)
            sizes.append((node.sizes[MEMORY] - hugepages) // parts)
    unit = _GIB if min(sizes) >= _GIB else _MIB
    return min(cpus), min(sizes) // unit * unit


def _amounts(cpus: int, memory_bytes: int) -> dict[str, Any]:
    """Return a container's amounts. They are empty if the machine is too small to give it CPUs and memory."""
    return {"cpu": cpus, "memory": binary_text(memory_bytes)} if cpus and memory_bytes > 0 else {}
