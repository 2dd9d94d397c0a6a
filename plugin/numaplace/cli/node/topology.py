"""``numaplace topology``: which GPUs and NICs are near each other on the PCI bus."""

import asyncio
from argparse import ArgumentParser
from collections.abc import Iterator, Sequence
from pathlib import Path

from numaplace.adapters.host.files import names_in
from numaplace.adapters.host.host import read_topology
from numaplace.adapters.host.pci import PciBus
from numaplace.adapters.host.places import GPU_AND_NIC_CLASSES, PciPlaces
from numaplace.adapters.host.roots import HostRoots
from numaplace.api.topology import PciDevices, PciTopology
from numaplace.cli.console import Console, add_config_option, add_output_option, command_parser
from numaplace.cli.node.inspection import daemon_client
from numaplace.cli.node.matrix import Matrix, as_document, as_text, matrix_of
from numaplace.config.load import load_config
from numaplace.config.schema import HostConfig
from numaplace.core.model.mask import mask_of
from numaplace.core.model.pci import DeviceKind, site_of
from numaplace.util.errors import InputError


def parser() -> ArgumentParser:
    command = command_parser(
        "topology",
        "Shows the PCIe distance between GPUs and NICs, with the levels of `nvidia-smi topo -m`:\n"
        "PIX (one PCIe switch), PXB (one root port), PHB (one host bridge), NODE (one NUMA node),\n"
        "SYS (none of these). GPUDirect RDMA works up to PXB by default.\n"
        "With a running daemon, lists the devices of all resources of the node; otherwise every GPU\n"
        "and network card of this machine. Needs no root.",
        epilog="example: numaplace topology -o json | jq '.devices[] | {name, ids, levels}'",
    )
    add_config_option(command)
    command.add_argument(
        "--sysfs", metavar="DIR", type=Path, help="where the host's /sys is mounted (default: host.sysfs)"
    )
    command.add_argument(
        "--daemon",
        metavar="URL",
        help="the daemon's URL, or none to scan this machine (default: http.address on this "
        "machine; none with --sysfs)",
    )
    add_output_option(command)
    return command


def main(argv: Sequence[str], console: Console) -> int:
    """Print the PCIe distances between the devices, and return the exit code.

    Raises ``InputError`` if sysfs cannot be read, or if the daemon that ``--daemon`` names does not respond.
    """
    arguments = parser().parse_args(argv)
    config = load_config(console.config_file(arguments.config), env=console.env, flags={}).config
    client = daemon_client(arguments.daemon, config, console, elsewhere=arguments.sysfs is not None)
    response = asyncio.run(client.read(PciTopology)) if client else None
    if response is None and arguments.daemon not in (None, "none"):
        raise InputError(f"--daemon {arguments.daemon}: no numaplace daemon responds at /topology")
    sysfs = arguments.sysfs or config.host.sysfs
    devices = response.devices if response else ()
    # A daemon that the user has named may be on another machine, so this machine's devices are no substitute.
    if not devices and arguments.daemon in (None, "none"):
        devices = tuple(machine_devices(sysfs, config.host))
    matrix: Matrix = matrix_of(devices, read_topology(sysfs))
    if arguments.output != "table":
        console.say_result(as_document(matrix), arguments.output)
    else:
        console.say(as_text(matrix, colour=console.colour))
    return 0


def machine_devices(sysfs: Path, host: HostConfig) -> Iterator[PciDevices]:
    """Yield the machine's GPUs and network cards.

    VFs are left out, because a VF has the same position in the PCI tree as its PF.
    """
    bus, places = PciBus(sysfs), PciPlaces(HostRoots(sysfs=sysfs, topology_file=host.topology_file))
    if not bus.readable:
        raise InputError(f"{bus.directory}: not a readable directory: is the host's /sys mounted elsewhere?")
    places.refresh()
    if places.problems:
        raise InputError("\n".join(places.problems))
    for function in bus.functions(classes=GPU_AND_NIC_CLASSES):
        if not function.is_vf:
            place = places.place_of(function.address)
            if place.kind is DeviceKind.OTHER:
                continue
            node = places.node_of(function.address, function.numa_node)
            mask = mask_of((node,)) if node is not None and node >= 0 else 0
            names = (name for kind in ("net", "infiniband") for name in names_in(f"{function.path}/{kind}"))
            ids = (function.address, *names)
            yield PciDevices("", place.kind, ids, site_of(place.path, mask))
