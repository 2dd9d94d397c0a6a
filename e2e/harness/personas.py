"""The six fake vendor plugins of tests/personas as processes, behind numaplace's relay."""

import contextlib
import json
import os
import signal
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import grpc
from numaplace.core.model.device import Device
from personas import VENDORS, Vendor

from harness.backend import Rejected, SimulatedNode, Tools, simulated_node
from harness.daemon import Daemon
from harness.hardware import Hardware, install
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.pods import Pod
from harness.process import Process
from harness.topology import SimulatedTopology
from harness.waiters import until

NUMA_NODES = 2
SPREAD = (0, 0, 0, 0, 1, 1, 1, 1)
_TESTS = Path(__file__).resolve().parents[2] / "tests"


class PersonaProcess:
    """A fake vendor plugin as a process. ``keep`` restarts it if it has exited, as a kubelet would."""

    def __init__(self, vendor: Vendor, directory: Path, folder: Path) -> None:
        self._devices = folder / f"{vendor.name}.json"
        self.set_devices(vendor.devices(SPREAD))
        self.vendor = vendor
        self.exits: list[int] = []
        self._log = folder / f"{vendor.name}.log"
        self._command = [
            sys.executable, "-m", "personas", vendor.name, "--directory", str(directory),
            "--devices", str(self._devices), "--socket", vendor.socket,
        ]  # fmt: skip
        self._process: Process | None = None

    @property
    def log(self) -> Path:
        return self._log

    @property
    def process(self) -> Process:
        assert self._process is not None
        return self._process

    def register_in(self, directory: Path) -> None:
        """Use another directory from the next start on."""
        self._command[self._command.index("--directory") + 1] = str(directory)

    def set_devices(self, devices: Sequence[Device]) -> None:
        entries = [{"id": one.id, "nodes": list(one.nodes), "healthy": one.healthy} for one in devices]
        self._devices.write_text(json.dumps(entries))

    def start(self) -> None:
        env = {**os.environ, "PYTHONPATH": str(_TESTS)}
        self._process = Process(self._command, self._log, env=env)

    def keep(self) -> None:
        if self._process is not None and (code := self._process.exit_code) is not None:
            self.exits.append(code)
            self.start()

    def signal(self, number: signal.Signals) -> None:
        self.process.signal(number)

    def kill(self) -> None:
        if self._process is not None:
            self._process.kill()


@dataclass
class PersonaSite:
    """A real kubelet, numaplace, and the fake vendor plugins."""

    node: SimulatedNode
    hardware: Hardware
    daemon: Daemon
    config: Mapping[str, object]
    personas: dict[str, PersonaProcess] = field(default_factory=dict)

    def wait_attached(self, *, times: int = 1) -> None:
        """Wait until the daemon has registered each resource ``times`` times, and is attached to all."""

        def attached() -> bool:
            log, metrics = self.daemon.log.read_text().splitlines(), self.daemon.metrics()
            return all(
                sum('"registered"' in line and resource in line for line in log) >= times
                and f'numaplace_vendor_attached{{resource="{resource}"}} 1' in metrics
                for resource in (one.vendor.resource for one in self.personas.values())
            )

        until(attached, "numaplace to attach", detail=self.daemon.tail)

    def counts(self) -> dict[str, int]:
        """Restart plugins that have exited, and count the kubelet's healthy devices by resource.

        The result is empty while the kubelet does not respond.
        """
        for one in self.personas.values():
            one.keep()
        try:
            found = self.node.allocatable()
        except grpc.RpcError, OSError:
            return {}
        return {
            one.vendor.resource: len(found.get(one.vendor.resource, ())) for one in self.personas.values()
        }

    def wait_full(self, *, limit_seconds: float = 30) -> None:
        full = {one.vendor.resource: len(SPREAD) for one in self.personas.values()}
        until(
            lambda: self.counts() == full,
            f"{full} at the kubelet",
            limit_seconds=limit_seconds,
            detail=lambda: (self.counts(), self.daemon.tail()),
        )

    def wait_back(self, exits: Mapping[str, int]) -> None:
        """Wait until each plugin's exits exceed its count in ``exits``, and the relay serves all again."""

        def back() -> bool:
            for persona in self.personas.values():
                persona.keep()
            # Device counts prove nothing, because they stay unchanged during the grace period.
            states = {resource["state"] for resource in self.daemon.page("/relay")["resources"]}
            return states == {"serving"} and all(
                len(self.personas[name].exits) > exits[name] for name in exits
            )

        until(back, f"{', '.join(exits)} to have exited and be back", detail=self.daemon.tail)

    def outcome(self, pod: Pod, *, limit_seconds: float = 40) -> Rejected | None:
        """Wait until the pod runs or is rejected. Return the rejection, or None if it runs."""
        wanted = set(pod.lasting_containers)

        def settled() -> bool:
            for one in self.personas.values():
                one.keep()
            try:
                return wanted <= self.node.running(pod.name) or self.node.rejected(pod.name) is not None
            except OSError:  # The kubelet is unavailable.
                return False

        until(settled, f"pod {pod.name} to run or to be refused", limit_seconds=limit_seconds,
              every_seconds=0.05, detail=self.daemon.tail)  # fmt: skip
        return None if wanted <= self.node.running(pod.name) else self.node.rejected(pod.name)

    def nodes_of(self, pod: Pod, vendor: Vendor) -> set[int]:
        """Return the NUMA nodes of the pod's devices, for a vendor whose plugin publishes topology."""
        where = {one.id: one.nodes[0] for one in vendor.devices(SPREAD)}
        return {where[one] for one in self.node.held()[pod.name]["main"].devices[vendor.resource]}


@contextlib.contextmanager
def persona_site(
    tools: Tools,
    scratch: Path,
    *,
    logs: LogKeeper,
    options: KubeletOptions,
    strategy: str = "least-allocated",
    relayed: bool = True,
    attach: bool = False,
    vendors: Collection[Vendor] = tuple(VENDORS.values()),
) -> Iterator[PersonaSite]:
    """Start a node, numaplace with a relay, and the personas.

    Without ``relayed`` the personas register with the kubelet, and numaplace runs only to ``attach``.
    """
    topology = SimulatedTopology.uniform(NUMA_NODES)
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(
            simulated_node(tools, scratch, topology=topology, options=options, logs=logs)
        )
        hardware = install(node.folder / "host", topology)
        root = hardware.root
        directory = node.folder / "np/device-plugins" if relayed else node.kubelet.device_plugins
        # The daemon learns the kubelet's version from its process.
        procfs = "/proc" if attach else str(root / "proc")
        config = {
            "strategy": strategy,
            "resources": [],
            "relay": {"attach": True} if attach else {"directory": str(directory), "accept": ["*"]},
            "cluster": {"enabled": False},
            "steering": {"mode": "off"},
            "kubelet": {
                "devicePluginDirectory": str(node.kubelet.device_plugins),
                "podResourcesSocket": str(node.kubelet.pod_resources_socket),
            },
            "host": {"sysfs": str(root / "sys"), "devfs": str(root / "dev"), "procfs": procfs},
        }
        daemon = Daemon(node.folder / "daemon", config)
        daemon.log.touch()
        if relayed or attach:
            stack.enter_context(logs.watching("numaplace", daemon.log))
            stack.callback(daemon.kill)
            daemon.start()
            until((directory / "kubelet.sock").exists, "numaplace to listen", detail=daemon.tail)
        site = PersonaSite(node, hardware, daemon, config)
        for vendor in vendors:
            persona = PersonaProcess(vendor, directory, node.folder)
            stack.callback(persona.kill)
            persona.start()
            stack.enter_context(logs.watching(vendor.name, persona.log))
            site.personas[vendor.name] = persona
        site.wait_full()
        yield site
