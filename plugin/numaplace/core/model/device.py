"""Devices, and the changes that they make to a container, such as mounts and environment variables."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from functools import cached_property, lru_cache

from numaplace.core.model.mask import MAX_NODE, mask_of
from numaplace.core.model.names import DeviceId, Unit
from numaplace.core.model.pci import DeviceKind, PciPath

JsonObject = Mapping[str, object]


@dataclass(frozen=True, slots=True)
class DeviceNode:
    """A device file: host path, container path, cgroup permissions (of ``mrw``)."""

    host_path: str
    container_path: str
    permissions: str = "rw"

    @classmethod
    def below_dev(cls, name: str) -> DeviceNode:
        return cls(f"/dev/{name}", f"/dev/{name}")


@dataclass(frozen=True, slots=True)
class Mount:
    """A bind mount."""

    host_path: str
    container_path: str
    read_only: bool = True


@dataclass(frozen=True, slots=True)
class ContainerEdits:
    """The changes that one device makes to a container.

    If several devices set the same variable in ``env``, their values are joined with commas, in the order of
    the devices. Their values in ``env_json`` are merged into one JSON object per variable. For the other
    fields, the container gets the union of all devices' entries, without duplicates.
    """

    env: Mapping[str, str] = frozendict()
    env_json: Mapping[str, JsonObject] = frozendict()
    device_nodes: tuple[DeviceNode, ...] = ()
    mounts: tuple[Mount, ...] = ()
    cdi_devices: tuple[str, ...] = ()
    annotations: Mapping[str, str] = frozendict()


NO_EDITS = ContainerEdits()


def combine(edits: Iterable[ContainerEdits]) -> ContainerEdits:
    """Combine the edits of a container's devices, in their order, by the rule of ``ContainerEdits``."""
    env: dict[str, list[str]] = {}
    env_json: dict[str, dict[str, object]] = {}
    nodes: dict[DeviceNode, None] = {}
    mounts: dict[Mount, None] = {}
    cdi: dict[str, None] = {}
    annotations: dict[str, str] = {}
    for one in edits:
        for key, value in one.env.items():
            values = env.setdefault(key, [])
            if value not in values:
                values.append(value)
        for key, mapping in one.env_json.items():
            env_json.setdefault(key, {}).update(mapping)
        nodes.update(dict.fromkeys(one.device_nodes))
        mounts.update(dict.fromkeys(one.mounts))
        cdi.update(dict.fromkeys(one.cdi_devices))
        annotations.update(one.annotations)
    return ContainerEdits(
        env={key: ",".join(values) for key, values in env.items()},
        env_json=env_json,
        device_nodes=tuple(nodes),
        mounts=tuple(mounts),
        cdi_devices=tuple(cdi),
        annotations=annotations,
    )


@dataclass(frozen=True, slots=True)
class Device:
    """One device of a resource.

    - ``nodes`` are its NUMA nodes, ascending. They are empty if it has no topology (unknown or -1).
    - ``group`` names the hardware that it shares with other devices: the PF of a VF, or the GPU of a
      partition. It is empty if the device shares none.
    - ``pci_path`` is its PCI path, or for a VF that of its PF. It is empty if it is not known.
    - ``address`` is its own PCI address. It is set only if the scan of the host or a DRA driver reports the
      address separately from the id.
    - ``unit`` says what hardware a container gets with this device, such as a whole card or a time slice. It
      is normally ``None``, because the format of a real plugin's id shows the unit. It is set for invented
      ids, as in a simulation.
    - ``hive`` names the XGMI hive of an AMD GPU, in which all GPUs are linked. It is empty if there is none,
      or if it is not known.
    - ``manages_switches`` is true for a device that looks like a NIC, but only connects to the machine's
      NVSwitches.
    """

    id: DeviceId
    nodes: tuple[int, ...] = ()
    group: str = ""
    healthy: bool = True
    edits: ContainerEdits = NO_EDITS
    pci_path: PciPath = ()
    kind: DeviceKind = DeviceKind.OTHER
    address: str = ""
    unit: Unit | None = None
    hive: str = ""
    manages_switches: bool = False

    @property
    def mask(self) -> int:
        """The mask of its NUMA nodes; 0 without topology."""
        return _mask_of(self.nodes)


_mask_of = lru_cache(maxsize=256)(mask_of)
"""A cached ``mask_of``, because hundreds of devices share a few sets of NUMA nodes."""


class DeviceTable(dict[DeviceId, Device]):
    """A resource's devices by id, with sets that are derived once. It must not be changed."""

    @classmethod
    def of(cls, devices: Iterable[Device] | Mapping[DeviceId, Device]) -> DeviceTable:
        if isinstance(devices, DeviceTable):
            return devices
        return cls(devices if isinstance(devices, Mapping) else {device.id: device for device in devices})

    @cached_property
    def healthy(self) -> frozenset[DeviceId]:
        return frozenset(id_ for id_, device in self.items() if device.healthy)

    @cached_property
    def by_mask(self) -> Mapping[int, frozenset[DeviceId]]:
        """The device ids by NUMA mask. As in the kubelet, a mask omits NUMA node ids above 63."""
        by_nodes: dict[tuple[int, ...], list[DeviceId]] = {}
        for id_, device in self.items():
            by_nodes.setdefault(device.nodes, []).append(id_)
        groups: dict[int, frozenset[DeviceId]] = {}
        for nodes, ids in by_nodes.items():
            mask = sum(1 << node for node in set(nodes) if 0 <= node <= MAX_NODE)
            groups[mask] = groups.get(mask, frozenset()).union(ids)
        return groups


_PCI_NAME = r"[0-9a-f]{4,8}:[0-9a-f]{2}(?::[0-9a-f]{2}\.[0-7])?"
_NUMBER = re.compile(rf"({_PCI_NAME}|\d+)")


@lru_cache(maxsize=1024)
def natural_key(text: str) -> tuple[tuple[int, int, str], ...]:
    """Return a sort key under which ``vf2`` comes before ``vf10``; ties are broken by the plain text.

    PCI addresses are hexadecimal, so they are compared as text: ``0000:0f:00.0`` comes after
    ``0000:07:00.0``. The keys are cached, because the same ids are sorted for each container.
    """
    parts = (
        # Compare numbers by length and then as text, because int() rejects thousands of digits.
        (0, len(digits := part.lstrip("0")), digits) if part.isdigit() and part.isascii() else (1, 0, part)
        for part in _NUMBER.split(text)
        if part
    )
    return (*parts, (2, 0, text))
