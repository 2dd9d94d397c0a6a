"""A Dell XE9680 with a real kubelet, on which programs start and exit. It knows nothing of the daemon."""

import contextlib
import re
from collections import Counter

import grpc
import servers
from doubles.host import FakeHost
from harness.backend import simulated_node
from harness.kubelet import KubeletOptions
from harness.topology import SimulatedTopology
from harness.waiters import until
from numaplace.adapters.kubelet.plugin_sockets import plugin_sockets
from numaplace.adapters.kubelet.sockets import socket_identity
from numaplace.core.model.names import MARKER

from life.programs import GPU, SHARED_GPU, TIME_SLICES, CsiDriver

NVIDIA, SRIOV, CSI = "nvidia", "sriov", "csi"
MAX_POOLS = 4
_SOCKETS = {NVIDIA: "nvidia-", SRIOV: "intel.com_"}
_LIST = re.compile(rb'"State pushed for device plugin".*? resource="([^"]+)"')


class Machine:
    """The plugins read ``gpu_resource`` and ``pools`` when they start. Each pool has two VFs of each port."""

    def __init__(self, node, plugins):
        self.node, self.plugins = node, plugins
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
        self.running, self._failed = {}, set()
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
            self.running[program] = self.plugins.start(self, program, self.resources_of(program))

    def start_and_kill(self, plugin):
        """Kill the plugin as soon as it has its sockets, usually before the kubelet has connected."""

        def sockets():
            paths = (
                path for path in plugin_sockets(self.directory) if path.name.startswith(_SOCKETS[plugin])
            )
            return set(filter(None, map(socket_identity, paths)))

        before, wanted = sockets(), len(self.resources_of(plugin))
        self.start(plugin)
        until(lambda: len(sockets() - before) >= wanted, f"the sockets of {plugin}", every_seconds=0.01)
        self.end(plugin, is_killed=True)

    def fail_gpu(self, id_):
        """It stays unhealthy until the plugin restarts."""
        self._failed.add(id_)
        self.plugins.fail_device(self, NVIDIA, id_)

    def end(self, program, *, is_killed):
        if program == NVIDIA:
            self._failed.clear()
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
        except grpc.RpcError, OSError:
            return None
        return {name: ids for name, ids in found.items() if ids and name != MARKER}

    def has_the_plugins_devices(self):
        return self.allocatable() == {name: ids.keys() - self._failed for name, ids in self.resources.items()}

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
