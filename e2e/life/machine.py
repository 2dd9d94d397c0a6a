"""A Dell XE9680 with a real kubelet, on which programs start and exit. It knows nothing of numaplace."""

from __future__ import annotations

import contextlib
import re
from collections import Counter

import grpc
import servers
from doubles.host import FakeHost
from harness.backend import simulated_node
from harness.kubelet import KubeletOptions
from harness.topology import SimulatedTopology
from numaplace.core.model.names import MARKER

from life.programs import GPU, SHARED_GPU, TIME_SLICES, CsiDriver

NVIDIA, SRIOV, CSI = "nvidia", "sriov", "csi"
MAX_POOLS = 4
_LIST = re.compile(rb'"State pushed for device plugin".*? resource="([^"]+)"')


class Machine:
    """The plugins read ``gpu_resource`` and ``pools`` when they start. Each pool has two VFs of each port."""

    def __init__(self, node, plugins):
        self.node, self._plugins = node, plugins
        self.folder, self.host_root = node.folder / "plugins", node.folder / "host"
        self.folder.mkdir()
        self.directory = node.kubelet.device_plugins
        self.registry = self.directory.with_name("plugins_registry")
        self.host = FakeHost(self.host_root)
        cards = servers.install(self.host, servers.XE9680, vfs=2 * MAX_POOLS)
        self.gpus = {id_: card for id_, card in cards.items() if card.letter == "G"}
        self.vfs = {id_: port for id_, port in cards.items() if port.letter == "N"}
        plugins.prepare(self)
        self.gpu_resource, self.pools = GPU, {}
        self.running = {}
        self._lists, self._log_bytes = Counter(), 0

    def resources_of(self, program):
        if program == SRIOV:
            vfs = list(self.vfs.items())
            return {name: dict(vfs[number::MAX_POOLS]) for number, name in self.pools.items()}
        if program == CSI:
            return {}
        if self.gpu_resource == GPU:
            return {GPU: self.gpus}
        return {
            SHARED_GPU: {f"{id_}::{n}": gpu for id_, gpu in self.gpus.items() for n in range(TIME_SLICES)}
        }

    @property
    def resources(self):
        """Those of the running plugins."""
        return {name: ids for program in self.running for name, ids in self.resources_of(program).items()}

    def start(self, program):
        if program == CSI:
            self.running[program] = CsiDriver(self.registry)
        else:
            self.running[program] = self._plugins.start(self, program, self.resources_of(program))

    def end(self, program, *, is_killed):
        process = self.running.pop(program)
        if is_killed:
            process.kill()
        else:
            process.stop()

    def cut_power(self):
        """No program gets to tidy up, or sees another one exit."""
        self.node.kubelet.kill()
        for program in list(self.running):
            self.end(program, is_killed=True)
        self.node.runtime.reset()

    def allocatable(self):
        """Return the ids of the plugins' healthy devices; ``None`` while the kubelet does not respond."""
        try:
            found = self.node.allocatable()
        except (grpc.RpcError, OSError):
            return None
        return {name: ids for name, ids in found.items() if ids and name != MARKER}

    def has_the_plugins_devices(self):
        return self.allocatable() == {name: frozenset(ids) for name, ids in self.resources.items()}

    def lists(self):
        """Count the device lists that the machine's kubelets have received, by resource."""
        with self.node.kubelet.log.open("rb") as log:
            log.seek(self._log_bytes)
            lines = log.read().rpartition(b"\n")[0]
        self._log_bytes += len(lines)
        self._lists.update(name.decode() for name in _LIST.findall(lines))
        return self._lists.copy()

    def cards_of(self, pod):
        """Return the card or port of each of the pod's resources. It has one device of each."""
        devices, cards = self.node.held()[pod.name]["main"].devices, self.gpus | self.vfs
        return {name: cards[id_.partition("::")[0]] for name, (id_,) in devices.items()}


@contextlib.contextmanager
def machine(tools, scratch, logs, plugins):
    topology, options = SimulatedTopology.uniform(2), KubeletOptions(extra={"syncFrequency": "1m"})
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(
            simulated_node(tools, scratch, topology=topology, options=options, logs=logs)
        )
        made = Machine(node, plugins)
        stack.callback(made.cut_power)
        for vendor in (NVIDIA, SRIOV):
            stack.enter_context(logs.watching(vendor, made.folder / f"{vendor}.log"))
        yield made
