"""The machine that QEMU emulates, as a value: NUMA nodes, and the PCI cards on each one's own root bus."""

import itertools
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

FIRST_BUS = 0x40
BUSES_PER_NODE = 0x20
AGENT_PORT = 10000
POD_RESOURCES_PORT = 10001
KUBELET_PORT = 10255
DAEMON_PORT = 9477
DISPLAY = "virtio-gpu-pci"


@dataclass(frozen=True, slots=True)
class NumaNode:
    """One NUMA node. Without CPUs it has memory only.

    ``ports`` is the number of ports of one igb NIC, each a PF with seven VFs. ``displays`` are QEMU's display
    adapters. ``switches`` replaces both by that many PCIe switches, each with a single-port NIC and a display
    adapter. With ``later``, the firmware assigns the NUMA node a CPU that is not plugged in yet, so the
    kernel reserves an id for it. ``hugepages`` is the number of pages of 2 MiB, which are part of its memory.
    """

    cpus: int = 2
    memory_mib: int = 1024
    later: bool = False
    ports: int = 2
    displays: tuple[str, ...] = ()
    switches: int = 0
    hugepages: int = 0


@dataclass(frozen=True, slots=True)
class Machine:
    """A guest. The index of a NUMA node in ``nodes`` is its id in the firmware.

    The kernel assigns ids in the order in which the firmware names NUMA nodes, CPUs before memory. So its ids
    equal the indexes if NUMA nodes with CPUs come first, then those with ``later``, then those with only
    memory.
    """

    nodes: tuple[NumaNode, ...]
    # Slots for memory that is hot-plugged later.
    memory_slots: int = 0
    # systemd is the first process, and the cgroup driver of containerd and the kubelet.
    systemd: bool = False
    # Each port of the NICs is connected to a Unix socket (wire.py).
    wired: bool = False
    # A tap device of the test's network namespace, to which the guest's eth1 is connected.
    tap: str = ""
    # The first content of the writable disk. init.sh lays its ``files`` over the root directory, and mounts
    # its ``var/lib/containerd``.
    disk_content: Path | None = None
    # The writable disk's file, if it shall outlast this guest. A later guest can then boot with it.
    kept_disk: Path | None = None
    more_kernel_arguments: str = ""

    @property
    def cpus(self) -> int:
        return sum(node.cpus for node in self.nodes)

    @property
    def kernel_arguments(self) -> str:
        """The kernel's command line.

        ``possible_cpus`` keeps unplugged CPUs from bringing their NUMA nodes online. ``mitigations=off``
        avoids a switch of page tables at every system call, which is expensive with an emulated TLB.
        ``no_timer_check`` is needed on a busy machine, where the emulated timer is late and the kernel would
        give up.
        """
        arguments = f"possible_cpus={self.cpus} mitigations=off no_timer_check intel_iommu=on"
        if any(node.hugepages for node in self.nodes):
            pages = ",".join(f"{number}:{node.hugepages}" for number, node in enumerate(self.nodes))
            arguments += f" hugepagesz=2M hugepages={pages}"
        # The kernel passes an argument that it does not know to init.sh, as a variable.
        return f"{arguments} with_systemd=1" if self.systemd else arguments

    def bus(self, node: int) -> int:
        """The number of the node's PCI root bus."""
        return FIRST_BUS + BUSES_PER_NODE * node

    def pf(self, node: int, port: int) -> str:
        """The PCI address of a port; behind switches, ``port`` is the number of the switch."""
        if self.nodes[node].switches:
            return f"0000:{self._below_switch(node, port):02x}:00.0"
        return f"0000:{self.bus(node) + 1:02x}:00.{port}"

    def vf(self, node: int, port: int, index: int) -> str:
        """The PCI address of a VF: the ports' VFs interleave (igb's VF offset is 128, its stride 2)."""
        pf = self.pf(node, port)
        number = int(pf[-1]) + 2 * index
        return f"{pf[:7]}:{0x10 + number // 8:02x}.{number % 8}"

    def display(self, node: int, number: int) -> str:
        """The PCI address of a display adapter; behind switches, ``number`` is that of the switch."""
        if self.nodes[node].switches:
            return f"0000:{self._below_switch(node, number) + 1:02x}:00.0"
        slot = number + (1 if self.nodes[node].ports else 0)
        return f"0000:{self.bus(node) + 1 + slot:02x}:00.0"

    def _below_switch(self, node: int, number: int) -> int:
        """Return the bus of a switch's NIC. A switch uses four buses: two itself, and one for each card."""
        return self.bus(node) + 4 * number + 3

    def ports(self) -> Iterator[tuple[int, int]]:
        """Node and number of each port."""
        for number, node in enumerate(self.nodes):
            yield from ((number, port) for port in range(node.switches or node.ports))

    def arguments(self) -> list[str]:
        """QEMU's arguments for processors, memory and cards."""
        sockets = self.cpus + sum(node.later for node in self.nodes)
        memory = sum(node.memory_mib for node in self.nodes)
        room = (
            f",slots={self.memory_slots},maxmem={memory + 1024 * self.memory_slots}M"
            if self.memory_slots
            else ""
        )
        return [
            *("-machine", "q35,kernel-irqchip=split"),
            # With a thread for each CPU, a tenth of all boots hang, and in another tenth QEMU crashes: one
            # CPU uses a memory map that another has just replaced (iotlb_to_section). A single thread takes
            # 1 s longer.
            # A node with Multus fills half of the default cache for translated code at each boot.
            *("-accel", "tcg,thread=single,tb-size=2000"),
            # Fewer instructions to emulate than with "max": Python is a fifth faster.
            *("-cpu", "Nehalem"),
            *("-smp", f"{self.cpus},maxcpus={sockets},sockets={sockets},cores=1,threads=1"),
            *("-m", f"{memory}M{room}"),
            *("-device", "intel-iommu,intremap=on,caching-mode=on"),
            *self._numa(),
            *(part for number in range(len(self.nodes)) for part in self._cards(number)),
        ]

    def _numa(self) -> Iterator[str]:
        cpus, unplugged = itertools.count(), itertools.count(self.cpus)
        for number, node in enumerate(self.nodes):
            option = f"node,nodeid={number}"
            if node.memory_mib:
                yield from ("-object", f"memory-backend-ram,id=memory{number},size={node.memory_mib}M")
                option += f",memdev=memory{number}"
            own = [next(cpus) for _ in range(node.cpus)] or [next(unplugged)] * node.later
            if own:
                option += f",cpus={own[0]}-{own[-1]}"
            yield from ("-numa", option)

    def _cards(self, number: int) -> Iterator[str]:
        node = self.nodes[number]
        if not node.ports and not node.displays and not node.switches:
            return
        root = f"root{number}"
        yield from (
            "-device",
            f"pxb-pcie,id={root},bus=pcie.0,bus_nr={self.bus(number)},numa_node={number}",
        )
        slots = itertools.count()
        if node.switches:
            for switch in range(node.switches):
                yield from _switch(root, switch, 16 * number, f"igb,id=pf{number}.{switch}", DISPLAY)
            return
        if node.ports:
            nic = _slot(root, next(slots), 16 * number)
            yield from nic.arguments
            for port in range(node.ports):
                # With Alternative Routing-ID Interpretation (ARI), each function must name the next one.
                more = port + 1 < node.ports
                several = ",multifunction=on" if node.ports > 1 else ""
                several += ",x-pcie-ari-nextfn-1=on" if more else ""
                card = f"igb,id=pf{number}.{port},bus={nic.bus},addr=0.{port}{several}"
                yield from ("-device", f"{card},netdev={wire_name(number, port)}" if self.wired else card)
        for display in node.displays:
            slot = _slot(root, next(slots), 16 * number)
            yield from (*slot.arguments, "-device", f"{display},bus={slot.bus}")


def wire_name(node: int, port: int) -> str:
    """The name of a port's socket, which is beside that of QEMU's monitor."""
    return f"wire{node}.{port}"


def _wires(machine: Machine, folder: Path) -> Iterator[str]:
    for port in machine.ports():
        name = wire_name(*port)
        yield from ("-netdev", f"stream,id={name},server=on,addr.type=unix,addr.path={folder / name}")


def _uplink(tap: str) -> Iterator[str]:
    yield from ("-netdev", f"tap,id=uplink,ifname={tap},script=no,downscript=no")
    yield from ("-device", "virtio-net-pci,netdev=uplink,bus=pcie.0,romfile=")


def _switch(root: str, number: int, chassis: int, *cards: str) -> Iterator[str]:
    """Yield a root port, a switch below it, and a card below each of the switch's other ports."""
    port = _slot(root, number, chassis)
    switch = f"{port.bus}.up"
    yield from (*port.arguments, "-device", f"x3130-upstream,id={switch},bus={port.bus}")
    for place, card in enumerate(cards):
        bus = f"{port.bus}.down{place}"
        # Chassis and slot together have to be unique.
        where = f"chassis={chassis + 8 + 2 * number + place},slot={place}"
        yield from ("-device", f"xio3130-downstream,id={bus},bus={switch},{where}")
        yield from ("-device", f"{card},bus={bus}")


@dataclass(frozen=True, slots=True)
class _Slot:
    bus: str
    arguments: tuple[str, ...]


def _slot(root: str, number: int, chassis: int) -> _Slot:
    bus = f"{root}.{number}"
    device = (
        f"pcie-root-port,id={bus},bus={root},chassis={chassis + number + 1},slot={number},addr={number:x}"
    )
    return _Slot(bus, ("-device", device))


def command(
    machine: Machine, built: Mapping[str, Path], *, disk: Path, control: Path, ports: Mapping[int, int]
) -> list[str]:
    """Return the command that runs the machine.

    ``built`` has the files that build.sh has built, and ``disk`` is the guest's writable disk. ``control`` is
    the socket of QEMU's monitor. ``ports`` maps the guest's TCP ports to ports on this machine's loopback
    address.
    """
    tools = built["packages"] / "root"
    libraries = tools / "lib/x86_64-linux-gnu", tools / "usr/lib/x86_64-linux-gnu"
    forwards = "".join(f",hostfwd=tcp:127.0.0.1:{here}-:{there}" for there, here in ports.items())
    disks = (("base", True), ("app", True), ("payload", True), (None, False), ("image", True))
    drives: list[str] = []
    for number, (name, read_only) in enumerate(disks):
        path = built[name] if name else disk
        options = "readonly=on" if read_only else "cache=unsafe"
        drives += ["-drive", f"file={path},format=raw,if=none,id=disk{number},{options}"]
        drives += ["-device", f"virtio-blk-pci,drive=disk{number},bus=pcie.0"]
    return [
        str(libraries[0] / "ld-linux-x86-64.so.2"),
        "--library-path",
        ":".join(map(str, libraries)),
        str(tools / "usr/bin/qemu-system-x86_64"),
        *("-L", str(tools / "usr/share/qemu"), "-L", str(tools / "usr/share/seabios")),
        *("-nodefaults", "-no-user-config", "-no-reboot", "-display", "none", "-serial", "stdio"),
        *("-qmp", f"unix:{control},server=on,wait=off"),
        *machine.arguments(),
        *(_wires(machine, control.parent) if machine.wired else ()),
        *drives,
        *("-netdev", f"user,id=management,restrict=on{forwards}"),
        *("-device", "virtio-net-pci,netdev=management,bus=pcie.0,romfile="),
        *(_uplink(machine.tap) if machine.tap else ()),
        *("-kernel", str(built["kernel"]), "-initrd", str(built["initrd"])),
        *(
            "-append",
            f"console=ttyS0 quiet panic=-1 {machine.kernel_arguments} {machine.more_kernel_arguments}",
        ),
    ]
