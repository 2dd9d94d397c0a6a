"""Boots a QEMU guest, with timeouts and retries, and afterwards stops it and removes its files."""

import contextlib
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from guest.client import Agent, Monitor
from guest.keeper import GuestLogs
from guest.machine import AGENT_PORT, DAEMON_PORT, KUBELET_PORT, POD_RESOURCES_PORT, Machine, command
from harness.ports import free_ports
from harness.process import Process
from harness.waiters import NeverHappenedError, until
from numaplace.adapters.host.host import parse_cpulist

# On a busy machine, a guest with twelve CPUs and systemd needs about two minutes for each.
FIRST_SIGN_SECONDS = 240
AGENT_SECONDS = 240
ATTEMPTS = 4
DISK_MIB = 4096
_SIGN = "@@ kernel"

VFS_PER_PORT = 4


@dataclass(frozen=True, slots=True)
class Guest:
    """A guest whose agent responds. ``ports`` maps its TCP ports to ports on this machine's loopback."""

    machine: Machine
    agent: Agent
    monitor: Monitor
    ports: Mapping[int, int]
    folder: Path

    @property
    def image_device(self) -> str:
        """The guest's block device with the archive of the daemon's image."""
        return "/dev/vde"

    def reset(self) -> None:
        """Press the reset button, and wait for the agent of the next boot. Unwritten data is lost."""
        boot_id = "/proc/sys/kernel/random/boot_id"
        before = self.agent.read(boot_id)
        self.monitor.execute("set-action", reboot="reset")
        self.monitor.execute("system_reset")
        until(
            lambda: self.agent.answers() and self.agent.read(boot_id) != before,
            "the guest's next boot",
            limit_seconds=FIRST_SIGN_SECONDS + AGENT_SECONDS,
            every_seconds=1,
        )

    def load(self, *modules: str) -> None:
        """Load kernel modules with their dependencies."""
        for name in modules:
            self.agent.shell(
                f'while read -r file; do [ -d "/sys/module/$(basename "$file" .ko | tr - _)" ] ||'
                f' insmod "/payload/modules/$file"; done </payload/modules/{name}.order'
            )

    def make_vfs(self, count: int = VFS_PER_PORT) -> None:
        """Load the drivers, name each port and create its VFs, and wait until these are bound to a driver."""
        self.load("igb", "igbvf")
        ports = list(self.machine.ports())
        script = [
            f"ip link set $(ls {_sysfs(self.machine.pf(*port))}/net) name {port_name(*port)}\n"
            f"echo {count} >{_sysfs(self.machine.pf(*port))}/sriov_numvfs"
            for port in ports
        ]
        self.agent.shell("\n".join(script))
        last = [_sysfs(self.machine.vf(*port, count - 1)) for port in ports]
        self.agent.shell(f"for vf in {' '.join(last)}; do until [ -e $vf/driver ]; do sleep 0.2; done; done")

    def bring_up(self, node: int, port: int) -> None:
        """Bring a port up, which its VFs need. With IPv6, the kernel would send packets of its own there."""
        name = port_name(node, port)
        self.agent.write(f"/proc/sys/net/ipv6/conf/{name}/disable_ipv6", "1")
        self.agent.run("ip", "link", "set", name, "up")

    def set_vfs(self, node: int, port: int, count: int) -> None:
        """Set a port's number of VFs. The kernel requires 0 between two other numbers."""
        self.agent.write(f"{_sysfs(self.machine.pf(node, port))}/sriov_numvfs", f"{count}\n")

    def bind_vfio(self, *addresses: str) -> None:
        """Give VFs to vfio-pci."""
        self.load("vfio-pci", "vfio_iommu_type1")
        for address in addresses:
            self.agent.shell(
                f"cd {_sysfs(address)}; echo vfio-pci >driver_override;"
                f" [ ! -e driver ] || echo {address} >driver/unbind;"
                f" echo {address} >/sys/bus/pci/drivers_probe; [ $(basename $(readlink driver)) = vfio-pci ]"
            )

    def numa_nodes(self) -> dict[int, frozenset[int]]:
        """The CPUs of each NUMA node that is online, as the kernel says."""
        base = "/sys/devices/system/node"
        online = parse_cpulist(self.agent.read(f"{base}/online"))
        return {node: parse_cpulist(self.agent.read(f"{base}/node{node}/cpulist")) for node in sorted(online)}

    def free_hugepages(self) -> list[int]:
        """The number of free pages of 2 MiB on each NUMA node, as the kernel says."""
        counts = self.agent.read("/sys/devices/system/node/node*/hugepages/hugepages-2048kB/free_hugepages")
        return [int(count) for count in counts.split()]

    def unbind_vfio(self, address: str) -> None:
        """Give a VF back to its network driver."""
        self.agent.shell(
            f"cd {_sysfs(address)}; echo >driver_override; echo {address} >driver/unbind;"
            f" echo {address} >/sys/bus/pci/drivers_probe; until [ -e driver ]; do sleep 0.2; done"
        )

    def network_device(self, address: str) -> str:
        """The name of a PCI function's network device; empty where the host sees none."""
        return self.agent.shell(f"ls {_sysfs(address)}/net 2>/dev/null || true").strip()

    @contextlib.contextmanager
    def network_namespace(self) -> Iterator[Callable[[str], None]]:
        """Create a network namespace, and yield a function that moves a PCI function's netdev there.

        When the namespace is destroyed, the kernel returns the devices to the host.
        """
        holder = self.agent.start(["unshare", "-n", "sleep", "infinity"], log="/dev/null")

        def take(address: str) -> None:
            name = self.network_device(address)
            self.agent.shell(f"ip link set {name} netns {holder.pid}")
            until(lambda: not self.network_device(address), f"{name} to go", limit_seconds=20)

        own = self.agent.run("readlink", "/proc/1/ns/net")
        until(
            lambda: self.agent.run("readlink", f"/proc/{holder.pid}/ns/net") != own,
            "the network namespace",
            limit_seconds=20,
        )
        try:
            yield take
        finally:
            holder.kill()


def port_name(node: int, port: int) -> str:
    """The network name of a PF."""
    return f"ens{node}f{port}"


def _sysfs(address: str) -> str:
    return f"/sys/bus/pci/devices/{address}"


@contextlib.contextmanager
def running_guest(
    machine: Machine, built: Mapping[str, Path], scratch: Path, *, logs: GuestLogs
) -> Iterator[Guest]:
    """Run a guest until the block ends. If a boot hangs or QEMU exits during it, try again."""
    with contextlib.ExitStack() as stack:
        for number in range(1, ATTEMPTS + 1):
            attempt = _attempt(machine, built, scratch / f"boot{number}", logs=logs)
            try:
                guest = stack.enter_context(attempt)
                break
            except NeverHappenedError as error:
                if number == ATTEMPTS:
                    raise
                print(f"guest: boot {number}: {error}; once more")
        yield guest


@contextlib.contextmanager
def _attempt(
    machine: Machine, built: Mapping[str, Path], folder: Path, *, logs: GuestLogs
) -> Iterator[Guest]:
    folder.mkdir(parents=True)
    disk, control, console = machine.kept_disk or folder / "disk", folder / "qmp", folder / "console.log"
    if not disk.exists():
        with disk.open("wb") as file:
            file.truncate(DISK_MIB << 20)
        content = ("-d", str(machine.disk_content)) if machine.disk_content else ()
        subprocess.run(["mkfs.ext4", "-q", "-F", *content, str(disk)], check=True)
    ports = dict(zip((AGENT_PORT, POD_RESOURCES_PORT, KUBELET_PORT, DAEMON_PORT), free_ports(4), strict=True))
    arguments = command(machine, built, disk=disk, control=control, ports=ports)
    modules = built["packages"] / "root/usr/lib/x86_64-linux-gnu/qemu"
    process = Process(arguments, console, env={**os.environ, "QEMU_MODULE_DIR": str(modules)})
    agent = Agent(ports[AGENT_PORT])

    def told(sign: str) -> bool:
        text = console.read_text(errors="replace")
        if process.exit_code is not None:
            raise NeverHappenedError(f"QEMU ended: {text[-2000:]}")
        return sign in text

    def tail() -> str:
        return console.read_text(errors="replace")[-2000:]

    try:
        with logs.watching("console", console):
            try:
                until(lambda: told(_SIGN), "the guest's first sign of life", limit_seconds=FIRST_SIGN_SECONDS)
                until(
                    lambda: told("@@ agent") and agent.answers(),
                    "the guest's agent",
                    limit_seconds=AGENT_SECONDS,
                    detail=tail,
                )
            except NeverHappenedError:
                logs.keep("boot")
                raise
            with logs.following(agent, folder):
                yield Guest(machine, agent, Monitor(control), ports, folder)
    finally:
        process.kill()
        shutil.rmtree(folder, ignore_errors=True)
