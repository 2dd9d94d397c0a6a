"""The pod of docs/examples/dpdk.yaml in the guest's sizes, and what its testpmd prints."""

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

EXAMPLE = Path(__file__).resolve().parents[2] / "docs/examples/dpdk.yaml"
IMAGE = "localhost/dpdk:e2e"
VF, MARKER, PAGES = "intel.com/sriov_dpdk", "numaplace.io/numa", "hugepages-2Mi"
SIZES = {"cpu": 2, "memory": "128Mi", PAGES: "64Mi"}
"""One of the CPUs polls. The emulated processor has no pages of 1 GiB."""
MBUFS = 4096

_PORT = r"Probe PCI driver: \S+ \S+ device: \S+ \(socket (-?\d+)\)"
_POOL = r"create a new mbuf pool .* socket=(\d+)"
_CORE = r"Logical Core \d+ \(socket (\d+)\) forwards packets"
_MAC = r"Port 0: ((?:\w\w:){5}\w\w)"
_PACKETS = r"(?s)RX-packets: (\d+).*?TX-packets: (\d+)"


def example(kind: str) -> dict[str, Any]:
    (found,) = (one for one in yaml.safe_load_all(EXAMPLE.read_text()) if one["kind"] == kind)
    return found


def example_pod(name: str, *, marker: bool, host_network: bool = True) -> dict[str, Any]:
    """Return the example with this name, the guest's image, and smaller sizes.

    On the host's network, the pod needs no CNI plugin, and its Multus annotation has no effect.
    """
    pod = example("Pod")
    pod["metadata"] |= {"name": name, "namespace": "default"}
    pod["spec"]["hostNetwork"] = host_network
    (container,), (volume,) = pod["spec"]["containers"], pod["spec"]["volumes"]
    container["image"] = IMAGE
    container["args"] = [re.sub(r"(?<=--total-num-mbufs=)\d+", str(MBUFS), one) for one in container["args"]]
    amounts = container["resources"]["limits"] | SIZES
    del amounts["hugepages-1Gi"]
    if not marker:
        del amounts[MARKER]
    container["resources"] = {"requests": amounts, "limits": amounts}
    volume["emptyDir"]["medium"] = volume["emptyDir"]["medium"].replace("1Gi", "2Mi")
    return pod


@dataclass(frozen=True, slots=True)
class Output:
    """The output of a testpmd with one port. DPDK calls a NUMA node a socket."""

    text: str

    @property
    def mac(self) -> str:
        (address,) = re.findall(_MAC, self.text)
        return address

    @property
    def sockets(self) -> dict[str, list[int]]:
        """The sockets of the port, of the cores that poll, and of the pools of buffers.

        testpmd creates a pool on each socket on which it has a core, so the pools also show the main core.
        """
        patterns = {"port": _PORT, "cores": _CORE, "buffers": _POOL}
        return {part: list(map(int, re.findall(pattern, self.text))) for part, pattern in patterns.items()}

    @property
    def packets(self) -> tuple[int, int] | None:
        """The received and sent packets since the first statistics; None before those.

        A VF's counters still include the packets of its earlier pods.
        """
        counts = [(int(received), int(sent)) for received, sent in re.findall(_PACKETS, self.text)]
        if not counts:
            return None
        first, last = counts[0], counts[-1]
        return last[0] - first[0], last[1] - first[1]

    def summary(self) -> list[str]:
        """Return the lines with the sockets and the latest counts."""
        lines = [line.strip() for line in self.text.splitlines()]
        placed = [line for line in lines if re.search(f"{_PORT}|{_POOL}|{_CORE}", line)]
        return [*placed, *[line for line in lines if "X-packets:" in line][-2:]]
