"""One mock server, as nvidia-smi, rocm-smi, lstopo and NCCL describe it.

A layout has a text for each NUMA node, and in it a word for each root port. ``G`` is a GPU and ``N`` a NIC;
a ``-`` separates the switches below one root port. So ``GN-N G`` has a GPU with one NIC at PIX and one at
PXB, and a GPU at PHB to these. Each NUMA node has one host bridge and 32 CPUs.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import count, groupby


@dataclass(frozen=True)
class Card:
    """``position`` has the numbers of its NUMA node, root port and switch."""

    name: str
    address: str
    position: tuple[int, int, int]

    @property
    def is_gpu(self) -> bool:
        return self.name.startswith("GPU")

    def level(self, other: Card) -> str:
        shared = sum(self.position[:depth] == other.position[:depth] for depth in (1, 2, 3))
        return ("SYS", "PHB", "PXB", "PIX")[shared]


def cards_of(layout: Sequence[str]) -> list[Card]:
    numbers, buses, names = {"G": count(), "N": count()}, count(0x10), {"G": "GPU", "N": "NIC"}
    return [
        Card(f"{names[letter]}{next(numbers[letter])}", f"0000:{next(buses):02x}:00.0", (node, root, switch))
        for node, text in enumerate(layout)
        for root, word in enumerate(text.split())
        for switch, letters in enumerate(word.split("-"))
        for letter in letters
    ]


def _are_linked(one: Card, other: Card, links: str | None) -> bool:
    """``links`` has a word with the GPUs' numbers for each bridge, such as ``02 13``; ``None`` links all."""
    numbers = {one.name[-1], other.name[-1]}
    return one.is_gpu and other.is_gpu and (links is None or any(map(numbers.issubset, links.split())))


def rocm_smi(layout: Sequence[str], links: str | None = None) -> str:
    gpus = [card for card in cards_of(layout) if card.is_gpu]
    lines = [f"{' ROCm System Management Interface ':=^80}"]
    for title, cells in {"Weight": ("40", "15"), "Hops": ("2", "1"), "Link Type": ("PCIE", "XGMI")}.items():
        lines += [
            f" {title} between two GPUs ".center(80, "="),
            " " * 7 + "".join(f"{gpu.name:13}" for gpu in gpus),
        ]
        for gpu in gpus:
            row = ("0" if other is gpu else cells[_are_linked(gpu, other, links)] for other in gpus)
            lines.append(f"{gpu.name:7}" + "".join(f"{cell:13}" for cell in row))
        lines.append("")
    lines.append(f"{' Numa Nodes ':=^80}")
    for number, gpu in enumerate(gpus):
        lines += [
            f"GPU[{number}]\t\t: (Topology) Numa {key}: {gpu.position[0]}" for key in ("Node", "Affinity")
        ]
    return "\n".join((*lines, f"{' End of ROCm SMI Log ':=^80}\n"))


def smi(layout: Sequence[str], links: str | None = None) -> str:
    """Return the output of ``nvidia-smi topo -m``."""
    cards = sorted(cards_of(layout), key=lambda card: not card.is_gpu)
    names = "\t".join(card.name for card in cards)
    lines = [f"\t\x1b[4m{names}\tCPU Affinity\tNUMA Affinity\tGPU NUMA ID\x1b[0m"]
    for card in cards:
        node = card.position[0]
        cells = [
            " X " if other is card else "NV18" if _are_linked(card, other, links) else card.level(other)
            for other in cards
        ]
        affinities = f"{32 * node}-{32 * node + 31}\t{node}\t\tN/A" if card.is_gpu else "\t\t\t"
        lines.append("\t".join((card.name, *cells, affinities)))
    return "\n".join(lines) + "\n\nLegend:\n\n  X    = Self\n\nNIC Legend:\n\n  NIC0: mlx5_0\n"


def nccl(layout: Sequence[str]) -> str:
    domains = count(0xF000)

    def switch(below: Sequence[str]) -> str:
        return f'<pci busid="{next(domains):x}:00:00.0" class="0x060400">\n{"".join(below)}</pci>\n'

    def device(card: Card) -> str:
        return f'<pci busid="{card.address}" class="{"0x030200" if card.is_gpu else "0x020700"}"/>\n'

    cpus = (
        f'<cpu numaid="{node}" affinity="ffffffff{",00000000" * node}">\n'
        f"{''.join(_root_ports(layout, node, switch=switch, device=device))}</cpu>\n"
        for node in range(len(layout))
    )
    return f'<system version="1">\n{"".join(cpus)}</system>\n'


def lstopo(layout: Sequence[str]) -> str:
    domains = count(0xF000)

    def bridge(below: str) -> str:
        return f'<object type="Bridge" pci_busid="{next(domains):x}:00:00.0">\n{below}</object>\n'

    def switch(below: Sequence[str]) -> str:
        return bridge("".join(map(bridge, below)))

    def device(card: Card) -> str:
        pci_type = "0302 [10de:2330]" if card.is_gpu else "0200 [15b3:1021]"
        rdma = "" if card.is_gpu else '<object type="OSDev" osdev_type="3"/>'
        return f'<object type="PCIDev" pci_busid="{card.address}" pci_type="{pci_type}">{rdma}</object>\n'

    packages = ""
    for node in range(len(layout)):
        cpus = "0xffffffff" + ("," * node + "0x0" if node else "")
        sets = f'os_index="{node}" cpuset="{cpus}" nodeset="{1 << node:#x}"'
        ports = "".join(map(bridge, _root_ports(layout, node, switch=switch, device=device)))
        packages += (
            f'<object type="Package" {sets}>\n<object type="NUMANode" {sets} local_memory="{64 << 30}"/>\n'
            f'<object type="Bridge" bridge_pci="000{node}:[00-ff]">\n{ports}</object>\n</object>\n'
        )
    return (
        '<?xml version="1.0" encoding="UTF-8"?>\n<!DOCTYPE topology SYSTEM "hwloc2.dtd">\n'
        f'<topology version="2.0">\n<object type="Machine">\n{packages}</object>\n</topology>\n'
    )


def _root_ports(
    layout: Sequence[str], node: int, *, switch: Callable[[Sequence[str]], str], device: Callable[[Card], str]
) -> list[str]:
    """Return what is below each root port of a NUMA node: a switch of switches."""
    cards = (card for card in cards_of(layout) if card.position[0] == node)
    return [
        switch([switch([*map(device, near)]) for _, near in groupby(below, lambda card: card.position)])
        for _, below in groupby(cards, lambda card: card.position[1])
    ]
