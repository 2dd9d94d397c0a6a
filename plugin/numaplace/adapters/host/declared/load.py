"""Parses the YAML file in which a user declares a resource's devices.

::

    devices:
      - id: widget-0               # required, unique, at most 63 characters
        numaNode: 0                # or numaNodes: [0, 1]; with neither, the device has no topology
        group: board-a             # devices in the same group share hardware
        kind: nic                  # or gpu, for GPU-NIC pairs; by default guessed from the resource's name
        pciAddress: 0000:17:00.0   # or pciPath: [pci0000:15, 0000:15:01.0, ..., 0000:17:00.0]
        healthy: true
        deviceNodes: [/dev/widget0, {hostPath: /dev/w, containerPath: /dev/w0, permissions: rw}]
        env: {WIDGET: "0"}         # values of a container's devices are joined with commas
        mounts: [{hostPath: /opt/widget, containerPath: /opt/widget, readOnly: true}]
        cdiDevices: [example.com/widget=0]
        annotations: {}
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from numaplace.config.yamlfile.document import Scalar, parse_document, read_text
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import BOOL, TEXT, choice, integer, matching
from numaplace.config.yamlfile.names import DEVICE_ID, NUMA_NODE, PCI_ADDRESS, PCI_NAME
from numaplace.config.yamlfile.readers import Leaf
from numaplace.core.model.device import ContainerEdits, Device, DeviceNode, Mount
from numaplace.core.model.mask import MAX_NODE
from numaplace.core.model.names import DeviceId
from numaplace.core.model.pci import DeviceKind, PciPath
from numaplace.util.errors import ConfigError

MAX_FILE_BYTES = 4 << 20
TOP_KEYS = ("devices",)
DEVICE_KEYS = (
    "id",
    "numaNode",
    "numaNodes",
    "group",
    "kind",
    "pciAddress",
    "pciPath",
    "healthy",
    "deviceNodes",
    "env",
    "mounts",
    "cdiDevices",
    "annotations",
)
_ID = replace(DEVICE_ID, quoted=True)
_QUOTED_TEXT = replace(TEXT, quoted=True)
# The kernel writes -1 for a device without a NUMA node.
_NODE = replace(integer(-1, MAX_NODE), allowed=f"{NUMA_NODE.allowed}, or -1 for no topology")
_PATH = matching("/.*", "an absolute path")
_KIND = choice((DeviceKind.GPU, DeviceKind.NIC))
_PERMISSIONS = matching("(?!.*(.).*\\1)[mrw]+", "letters of mrw, each once")
_CDI_NAME = matching(
    r"[A-Za-z][\w.-]*/[A-Za-z][\w.-]*=[\w.:-]+", "a CDI device name such as example.com/widget=0"
)


def load_declared(file: Path) -> tuple[Device, ...]:
    """Return the devices of ``file`` in its order. Raises ``ConfigError`` with every problem found."""
    text = read_text(file, max_bytes=MAX_FILE_BYTES)
    top, problems = parse_document(text, source=str(file), list_key=TOP_KEYS[0])
    devices = tuple(_devices(Keys(top, "", problems)))
    if problems:
        raise ConfigError(problems)
    return devices


def _devices(keys: Keys) -> Iterator[Device]:
    first: dict[DeviceId, str] = {}
    allowed = f"a mapping of {', '.join(DEVICE_KEYS)}"
    for one in keys.mappings(TOP_KEYS[0], allowed=allowed, required="a list of devices"):
        device = _device(one)
        if device.id in first:
            one.problem(f'duplicate id "{device.id}", first at {first[device.id]}', name="id")
        elif device.id:
            first[device.id] = f"{one.place('id')}: {one.path('id')}"
        yield device
    keys.reject_unknown_keys()


def _device(keys: Keys) -> Device:
    id_ = keys.required("id", _ID, DeviceId(""))
    nodes = {keys.value("numaNode", _NODE, -1), *keys.values("numaNodes", _NODE)} - {-1}
    if {"numaNode", "numaNodes"} <= keys.section.entries.keys():
        keys.problem("may not be set together with numaNode", name="numaNodes")
    device = Device(
        id=id_,
        nodes=tuple(sorted(nodes)),
        group=keys.value("group", _QUOTED_TEXT, ""),
        kind=keys.value("kind", _KIND, DeviceKind.OTHER),
        address=(address := keys.value("pciAddress", PCI_ADDRESS, "").lower()),
        pci_path=_pci_path(keys, address),
        healthy=keys.value("healthy", BOOL, default=True),
        edits=ContainerEdits(
            device_nodes=tuple(_device_nodes(keys)),
            env=keys.texts("env", _QUOTED_TEXT),
            mounts=tuple(map(_mount, keys.mappings("mounts"))),
            cdi_devices=keys.values("cdiDevices", _CDI_NAME),
            annotations=keys.texts("annotations", _QUOTED_TEXT),
        ),
    )
    keys.reject_unknown_keys()
    return device


def _pci_path(keys: Keys, address: str) -> PciPath:
    """Return the device's PCI path. If only an address is given, the path consists of that address."""
    path = keys.values("pciPath", PCI_NAME)
    if address and path:
        keys.problem("may not be set together with pciAddress", name="pciPath")
    return path or ((address,) if address else ())


def _device_nodes(keys: Keys) -> Iterator[DeviceNode]:
    for name, item in keys.items("deviceNodes", allowed="a list of paths and mappings"):
        if isinstance(item, Scalar):
            path = keys.read(Leaf(_PATH), item, name=name, default="")
            yield DeviceNode(path, path)
        elif (one := keys.open(name, item)) is not None:
            paths = _host_and_container(one)
            yield DeviceNode(*paths, one.value("permissions", _PERMISSIONS, "rw"))
            one.reject_unknown_keys()


def _mount(keys: Keys) -> Mount:
    mount = Mount(*_host_and_container(keys), keys.value("readOnly", BOOL, default=True))
    keys.reject_unknown_keys()
    return mount


def _host_and_container(keys: Keys) -> tuple[str, str]:
    host = keys.required("hostPath", _PATH, "")
    return host, keys.value("containerPath", _PATH, host)
