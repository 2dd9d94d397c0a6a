"""Finds the network devices that carry the host's default route.

If a pod got such a device, the node would lose its network connection.

This follows ``HasDefaultRoute`` of the SR-IOV network device plugin. That function sees only the route's own
device, while this module also finds the devices below bonds, bridges, VLANs and Open vSwitch.
"""

from collections.abc import Iterator, Mapping
from pathlib import Path

from numaplace.adapters.host.files import exists, names_in, read_text, to_int
from numaplace.adapters.host.roots import HostRoots

_HOST_NET = "1/net"
"""The path, below procfs, of the network namespace of the host's PID 1."""
_UP, _REJECT = 0x1, 0x200
_IFF_UP = 0x1
_LOWER = "lower_"
_OPEN_VSWITCH = "ovs-system"
"""The device that holds the ports of all Open vSwitch bridges. A bridge's own device lists none of them."""


def default_route_carriers(roots: HostRoots) -> Mapping[str, str] | None:
    """Map each network device that carries a default route to the device that the route names.

    For example, if the route goes through ``bond0``, both ``bond0`` and its member ``eth0`` map to ``bond0``.
    Return ``None`` if the host's routes are not visible from here.
    """
    directory = roots.procfs / _HOST_NET
    if not exists(directory / "route"):
        return None
    found: dict[str, str] = {}
    for device in (*_by_ipv4(directory), *_by_ipv6(directory)):
        waiting = [device]
        while waiting:
            name = waiting.pop()
            if name not in found:
                found[name] = device
                waiting += _lower_devices(name, roots.sysfs / "class/net")
    return found


def may_carry_routes(name: str, roots: HostRoots) -> bool:
    """Return False if the network device is known to be down. It then carries no traffic, even in a bond."""
    flags = to_int(read_text(roots.sysfs / "class/net" / name / "flags"), base=16)
    return flags is None or bool(flags & _IFF_UP)


def _by_ipv4(directory: Path) -> Iterator[str]:
    for line in read_text(directory / "route").splitlines()[1:]:
        fields = line.split()
        if len(fields) >= 8 and fields[1] == fields[7] == "00000000" and _is_usable_route(fields[3]):
            yield fields[0]


def _by_ipv6(directory: Path) -> Iterator[str]:
    for line in read_text(directory / "ipv6_route").splitlines():
        fields = line.split()
        # The kernel's own entry for "no route" is a default route through lo.
        if len(fields) == 10 and fields[1] == "00" and _is_usable_route(fields[8]) and fields[9] != "lo":
            yield fields[9]


def _is_usable_route(flags: str) -> bool:
    value = to_int(flags, base=16)
    return value is not None and value & (_UP | _REJECT) == _UP


def _lower_devices(name: str, devices: Path) -> Iterator[str]:
    below = [one.removeprefix(_LOWER) for one in names_in(devices / name) if one.startswith(_LOWER)]
    if below:
        yield from below
    elif name != _OPEN_VSWITCH and not exists(devices / name / "device") and exists(devices / _OPEN_VSWITCH):
        yield _OPEN_VSWITCH
