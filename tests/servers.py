"""Servers written as their PCI trees, for scenarios and for fake hosts.

Each NUMA node is a string. A word is a host bridge, and commas separate its root ports. ``G`` is a GPU, ``N``
and ``S`` are NICs of two networks, a lower-case letter is a second port of the card before it, and
parentheses are a PCIe switch.
"""

from dataclasses import dataclass
from itertools import count

from doubles.host import FakeHost

XE9680 = ["(GN) (GN) (GN) (GN)"] * 2
"""Dell PowerEdge XE9680, as in the presets of github.com/NVIDIA/k8s-launch-kit, without its storage card."""


@dataclass(frozen=True)
class Function:
    """A GPU or a port. ``name`` is its letter and its number among those, such as ``N3``."""

    name: str
    numa: int
    path: tuple[str, ...]

    @property
    def letter(self) -> str:
        return self.name[0]


def functions(numa_nodes: list[str]) -> list[Function]:
    found: list[Function] = []
    buses = (f"0000:{bus:02x}" for bus in count(1))
    for numa, text in enumerate(numa_nodes):
        for word in text.split():
            host = next(buses)
            for slot, part in enumerate(word.split(","), start=1):
                above: list[tuple[str, ...]] = []
                for letter in part:
                    if letter == ")":
                        above.pop()
                        continue
                    # Each child of a switch has a downstream port of its own.
                    bridges = (
                        (*above[-1], f"{next(buses)}:00.0")
                        if above
                        else (f"pci{host}", f"{host}:{slot:02x}.0")
                    )
                    path = (*bridges, f"{next(buses)}:00.0")
                    if letter == "(":
                        above.append(path)
                        continue
                    if letter.islower():
                        path = (*found[-1].path[:-1], found[-1].path[-1][:-1] + "1")
                    number = sum(one.letter == letter.upper() for one in found)
                    found.append(Function(f"{letter.upper()}{number}", numa, path))
    return found


def distances_from(node, ids, *, per_socket):
    return [10 if node == other else 12 if node // per_socket == other // per_socket else 32 for other in ids]


def node_section(numa_nodes, resources, *, vfs=2, cpus=8, per_socket=1):
    """Return a scenario's ``node``. ``resources`` maps letters or names to resources; VFs are ``N3.0``."""
    ids = range(len(numa_nodes))
    devices = []
    for one in functions(numa_nodes):
        entry = {"numa": one.numa, "pciPath": list(one.path), "kind": "gpu", "ids": [one.name]}
        if one.letter != "G":
            entry |= {"kind": "nic", "ids": [f"{one.name}.{vf}" for vf in range(vfs)], "group": one.name}
        devices.append({"resource": resources.get(one.name) or resources[one.letter], **entry})
    return {
        "numaNodes": [{"id": n, "cpus": f"{n * cpus}-{(n + 1) * cpus - 1}", "memory": "64Gi"} for n in ids],
        "distances": [distances_from(node, ids, per_socket=per_socket) for node in ids],
        "devices": devices,
    }


def install(host: FakeHost, numa_nodes: list[str], *, vfs: int) -> dict[str, Function]:
    """Add the cards to a fake host, and return the function of each device id."""
    found = {}
    for one in functions(numa_nodes):
        host.put_below(one.path[-1], *one.path[:-1])
        if one.letter == "G":
            found[host.gpu("nvidia", one.path[-1], numa=one.numa)] = one
        else:
            found |= dict.fromkeys(
                host.pf(one.path[-1], f"ens{one.name}", numa=one.numa, vfs=vfs, vf_offset=0x80, vf_stride=2),
                one,
            )
    return found
