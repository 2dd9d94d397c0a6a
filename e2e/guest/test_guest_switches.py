"""Real PCIe switches: what numaplace says of them is what lspci shows, and pods get pairs of one switch.

The GPUs are display adapters whose vendor and driver are made up, as in ``test_guest_gpu.py``.
"""

import json
import re
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

import pytest
from guest.boot import Guest, running_guest
from guest.daemon import GuestDaemon
from guest.keeper import GuestLogs
from guest.machine import Machine, NumaNode
from guest.node import GuestNode, Runtime, probe_manifest
from guest.site import NET, POD_SECONDS, SOURCES, SharedSite, Site
from harness.kubelet import KubeletOptions
from harness.pods import Pod, unique
from harness.report import Report
from harness.waiters import until
from numaplace.adapters.host.host import parse_cpulist

GPU = "amd.com/gpu"
TOPOLOGY = ("numaplace", "topology", "--daemon", "none")
RUN_SECONDS = 240.0  # it is run for the first time in the guest, where Python is slow
SWITCHES, VFS = 2, 2
MACHINE = Machine((NumaNode(ports=0, switches=SWITCHES), NumaNode(ports=0, switches=SWITCHES)))
CARDS = [(node, switch) for node in range(len(MACHINE.nodes)) for switch in range(SWITCHES)]

WRAPPER = Path(__file__).resolve().parents[2] / "docs/examples/bind-rank"

_TREE = "/run/made-up"
_LINKS = f"""
mkdir -p {_TREE}/bus/pci/devices {_TREE}/devices/system
ln -s /sys/devices/system/node {_TREE}/devices/system/node
for one in /sys/bus/pci/devices/*; do ln -s $(realpath $one) {_TREE}/bus/pci/devices/; done
"""
# An adapter is in the same place of the tree, with another vendor and driver.
_MAKE_UP = f"""
real=$(realpath /sys/bus/pci/devices/$1) link={_TREE}/bus/pci/devices/$1
made={_TREE}${{real#/sys}}
mkdir -p $made
ln -s $real/* $made/
rm $made/vendor $made/driver $link
echo 0x1002 >$made/vendor
ln -s /sys/bus/pci/drivers/amdgpu $made/driver
ln -s $made $link
"""
_CONFIGURATIONS = """
for one in /sys/bus/pci/devices/*; do
    echo "$(basename $one) 0000: 0000:0000"
    head -c 64 $one/config | od -v -An -tx1 | awk '{printf "%02x:%s\\n", 16 * (NR - 1), $0}'
    echo
done
"""


@pytest.fixture(scope="module")
def site(
    built: Mapping[str, Path], scratch: Path, logs: GuestLogs, shared_site: SharedSite
) -> Iterator[Site]:
    shared_site.stop()
    with running_guest(MACHINE, built, scratch / "switches", logs=logs) as guest:
        guest.make_vfs(VFS)
        guest.load("virtio-gpu")
        guest.agent.shell(_LINKS)
        for card in CARDS:
            guest.agent.run("sh", "-ec", _MAKE_UP, "made-up", MACHINE.display(*card))
        runtime = Runtime(guest)
        runtime.start(built["agent"])
        site = Site(guest, runtime, GuestNode(guest), GuestDaemon(guest))
        site.under(KubeletOptions())
        yield site


def tree_of(guest: Guest, scratch: Path) -> tuple[str, Mapping[str, tuple[str, ...]]]:
    """Return what ``lspci -t`` shows of the guest, and of each function the functions above it.

    lspci reads the guest's configuration spaces here: the guest does not have it.
    """
    file = scratch / "configurations"
    file.write_text(guest.agent.shell(_CONFIGURATIONS))
    shown = subprocess.run(["lspci", "-F", str(file), "-t"], check=True, capture_output=True, text=True)
    above: dict[str, tuple[str, ...]] = {}
    # What is further to the right is below; a bus is in brackets, with the domain for a host bridge.
    line_up: list[tuple[int, str, str]] = []
    for line in shown.stdout.splitlines():
        for match in re.finditer(r"\[(?:[0-9a-f]{4}:)?([0-9a-f]{2})[^]]*\]|([0-9a-f]{2}\.[0-7])", line):
            line_up = [one for one in line_up if one[0] < match.start()]
            if match[1]:
                line_up.append((match.start(), match[1], ""))
                continue
            bus = next(one[1] for one in reversed(line_up) if one[1])
            address = f"0000:{bus}:{match[2]}"
            above[address] = tuple(one[2] for one in line_up if one[2])
            line_up.append((match.start(), "", address))
    return shown.stdout, above


def test_topology_says_what_lspci_shows(site: Site, scratch: Path, report: Report) -> None:
    tree, above = tree_of(site.guest, scratch)
    text = site.guest.agent.run(*TOPOLOGY, "-o", "json", seconds=RUN_SECONDS)
    devices = {one["name"]: one for one in json.loads(text)["devices"]}
    # There is one more card: the network by which tests reach the guest.
    found = {one["ids"][0] for one in devices.values()}
    assert found > {address for card in CARDS for address in (MACHINE.pf(*card), MACHINE.display(*card))}

    def root_bus(address: str) -> str:
        return (*above[address], address)[0][:7]

    table = site.guest.agent.run(*TOPOLOGY, seconds=RUN_SECONDS)
    report.lines.extend(["lspci -t", *tree.splitlines(), "numaplace topology", *table.splitlines()])
    for one in devices.values():
        mine = one["ids"][0]
        for name, level in one["levels"].items():
            its = devices[name]["ids"][0]
            # Above a card are a root port, the switch's port towards that, and its port towards the card.
            one_switch = len(above[mine]) == 3 and above[mine][:2] == above[its][:2]
            one_bridge = root_bus(mine) == root_bus(its)
            assert level == ("PIX" if one_switch else "PHB" if one_bridge else "SYS"), (mine, its)


def admitted(site: Site, pod: Pod) -> Mapping[str, frozenset[str]]:
    """Create a pod and return its devices, without waiting for its container."""
    site.node.create(pod)

    def devices() -> Mapping[str, frozenset[str]] | None:
        held = site.node.held().get(pod.name, {})
        return held["main"].devices if "main" in held and len(held["main"].devices) == 2 else None

    return until(devices, f"{pod.name} to have devices", limit_seconds=POD_SECONDS)


def serve(site: Site) -> None:
    sources = {NET: SOURCES[NET], GPU: {"gpu": {"vendor": "amd"}}}
    site.serve("least-allocated", sources=sources, more={"host": {"sysfs": _TREE}, "variables": True})
    site.wait_for(GPU, {MACHINE.display(*card): (card[0],) for card in CARDS})


def test_four_pods_get_the_pairs_of_four_switches(site: Site, report: Report) -> None:
    serve(site)
    switch_of = {MACHINE.display(*card): card for card in CARDS}
    switch_of |= {MACHINE.vf(*card, index): card for card in CARDS for index in range(VFS)}
    pods = [Pod.of(unique("pair"), {GPU: 1, NET: 1}) for _ in CARDS]
    got = [{switch_of[one] for ids in admitted(site, pod).values() for one in ids} for pod in pods]
    shown = " ".join("+".join(f"{node}.{switch}" for node, switch in sorted(one)) for one in got)
    report.lines.append(f"A VF and a display adapter: NUMA node and switch of each pod: {shown}")
    assert all(len(one) == 1 for one in got), "a pod's devices are below one switch"
    assert {switch for one in got for switch in one} == set(CARDS), "each pod has a switch of its own"


def output_of(site: Site, pod: Pod, script: str) -> str:
    """Run a script in the pod. Its image has no shell, so it borrows the guest's programs."""
    manifest, directories = probe_manifest(pod), ("/usr", "/bin", "/lib", "/lib64", "/run/scripts")
    manifest["spec"]["volumes"] = [{"name": Path(one).name, "hostPath": {"path": one}} for one in directories]
    manifest["spec"]["containers"][0] |= {
        "command": ["/bin/bash", "-c", f"{script}; echo finished; exec /agent probe"],
        "volumeMounts": [{"name": Path(one).name, "mountPath": one, "readOnly": True} for one in directories],
    }
    site.node.create_manifest(pod.name, manifest)

    def log() -> str:
        return site.guest.agent.read(f"/var/log/pods/default_{pod.name}-*/main/*.log")

    until(
        lambda: "finished" in log(),
        "the script's end",
        limit_seconds=RUN_SECONDS,
        every_seconds=1,
        detail=log,
    )
    return log()


def test_the_wrapper_runs_each_rank_on_the_cpus_of_its_gpu(site: Site, report: Report) -> None:
    site.node.clear()
    serve(site)
    site.guest.agent.write("/run/scripts/bind-rank", WRAPPER.read_text())
    show = "grep Cpus_allowed_list /proc/self/status"
    ranks = [f"LOCAL_RANK={rank} bash /run/scripts/bind-rank {show}" for rank in range(len(CARDS))]
    pod = Pod.of(unique("ranks"), {GPU: len(CARDS), NET: len(CARDS)})
    output = output_of(site, pod, "; ".join([show, *ranks]))
    report.lines.extend(re.findall(r"bind-rank: .*", output))
    unwrapped, *wrapped = map(parse_cpulist, re.findall(r"Cpus_allowed_list:\s*(\S+)", output))
    cpus = site.guest.numa_nodes()
    assert unwrapped == cpus[0] | cpus[1]
    assert wrapped == [cpus[node] for node, _ in sorted(CARDS, key=lambda card: MACHINE.display(*card))], (
        output
    )
