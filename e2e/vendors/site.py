"""The *site* of the vendor tests: a real kubelet, the vendors' plugins, and optionally numaplace."""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

import grpc
from harness.backend import Rejected, SimulatedNode, Tools, simulated_node
from harness.cri import CreatedContainer
from harness.daemon import Daemon
from harness.hardware import Hardware
from harness.kubelet import KubeletOptions
from harness.logs import LogKeeper
from harness.podresources import CHANNEL_OPTIONS
from harness.pods import Pod
from harness.topology import SimulatedTopology
from harness.waiters import until
from numaplace.adapters.kubelet.api import deviceplugin_pb2 as pb
from numaplace.adapters.kubelet.api import deviceplugin_pb2_grpc as rpc
from numaplace.adapters.kubelet.sockets import has_listener
from vendors.host import install
from vendors.plugins import Installed, VendorPlugin
from vendors.process import Keeper, Vendor, kept_running

NUMA_NODES = 2
_KUBELET_FOLDER = "/var/lib/kubelet"


@dataclass(frozen=True, slots=True)
class VendorSite:
    """The node and its processes. Without ``daemon``, the plugins register with the kubelet itself."""

    node: SimulatedNode
    hardware: Hardware
    installed: Installed
    logs: LogKeeper
    keeper: Keeper
    directory: Path
    daemon: Daemon | None
    plugins: dict[str, VendorPlugin] = field(default_factory=dict)

    @property
    def full(self) -> dict[str, int]:
        """How many devices there are of each resource."""
        return {plugin.resource: plugin.devices for plugin in self.plugins.values()}

    def run(
        self,
        plugin: VendorPlugin,
        *,
        arguments: Sequence[str] = (),
        env: Mapping[str, str] | None = None,
        registry: bool = False,
        directory: Path | None = None,
    ) -> Vendor:
        """Start a plugin and keep it running.

        With ``registry``, it also sees the directory of the kubelet's plugin watcher. ``directory`` is
        mounted instead of the directory in which the other plugins register.
        """
        self.plugins[plugin.name] = plugin
        vendor = self.process(
            plugin, plugin.name, arguments=arguments, env=env, registry=registry, directory=directory
        )
        self.keeper.run(vendor, plugin.name)
        return vendor

    def process(
        self,
        plugin: VendorPlugin,
        folder: str,
        *,
        arguments: Sequence[str] = (),
        env: Mapping[str, str] | None = None,
        registry: bool = False,
        directory: Path | None = None,
    ) -> Vendor:
        """Return a process of the plugin, not yet started, with its own directory."""
        mounts = {self.registry: f"{_KUBELET_FOLDER}/plugins_registry"}
        return Vendor(
            plugin,
            self.installed,
            self.node.folder / folder,
            directory=directory or self.directory,
            host=self.hardware.root,
            arguments=arguments,
            env=env,
            mounts=mounts if registry else {},
        )

    @property
    def registry(self) -> Path:
        """The directory that the plugins see as the plugin watcher's: the kubelet's own, or numaplace's."""
        return self.directory.parent / "plugins_registry"

    def wait_full(self, *, limit_seconds: float = 20) -> None:
        """Wait until the kubelet has all devices of all plugins."""
        until(
            lambda: self.counts() == self.full,
            f"{self.full} at the kubelet",
            limit_seconds=limit_seconds,
            detail=lambda: (self.counts(), self.keeper.tails()),
        )

    def wait_attached(self) -> None:
        """Wait until numaplace is attached to the present process of each plugin."""
        assert self.daemon is not None
        wanted = [f'numaplace_vendor_attached{{resource="{resource}"}} 1' for resource in self.full]
        metrics = self.daemon.metrics
        until(lambda: all(map(metrics().__contains__, wanted)), "numaplace to attach", detail=self.tails)

    def counts(self) -> dict[str, int]:
        """Count the kubelet's healthy devices by resource. The result is empty if it does not respond."""
        try:
            found = self.node.allocatable()
        except grpc.RpcError, OSError:
            return {}
        return {resource: len(found.get(resource, ())) for resource in self.full}

    def outcome(self, pod: Pod, *, limit_seconds: float = 40) -> Rejected | None:
        """Wait until the pod runs or is rejected. Return the rejection, or None if it runs."""
        wanted = set(pod.lasting_containers)

        def settled() -> bool:
            try:
                return wanted <= self.node.running(pod.name) or self.node.rejected(pod.name) is not None
            except OSError:  # The kubelet is unavailable.
                return False

        until(
            settled, f"pod {pod.name} to run or to be refused", limit_seconds=limit_seconds, detail=self.tails
        )
        return None if wanted <= self.node.running(pod.name) else self.node.rejected(pod.name)

    def tails(self) -> Mapping[str, str]:
        own = {} if self.daemon is None else {"numaplace": self.daemon.tail()}
        return own | self.keeper.tails()

    def held(self, pod: Pod, resource: str) -> frozenset[str]:
        """The pod's device ids of a resource."""
        return self.node.held()[pod.name]["main"].devices.get(resource, frozenset())

    def given(self, pod: Pod) -> CreatedContainer:
        return self.node.given(pod.name, "main")

    def asked_directly(self, plugin: VendorPlugin, ids: Sequence[str]) -> pb.ContainerAllocateResponse:
        """Call Allocate on the vendor's own process with these devices, and return its response."""
        request = pb.ContainerAllocateRequest(devices_ids=ids)
        with self._stub(plugin) as stub:
            reply = stub.Allocate(pb.AllocateRequest(container_requests=[request]), timeout=10)
        return reply.container_responses[0]

    def has_preference(self, plugin: VendorPlugin) -> bool:
        with self._stub(plugin) as stub:
            return stub.GetDevicePluginOptions(pb.Empty(), timeout=30).get_preferred_allocation_available

    def preferred_directly(
        self, plugin: VendorPlugin, available: Sequence[str], size: int, *, required: Sequence[str] = ()
    ) -> list[str]:
        """Return the choice of the vendor's own process from these devices in this order."""
        request = pb.ContainerPreferredAllocationRequest(
            available_deviceIDs=available, must_include_deviceIDs=required, allocation_size=size
        )
        with self._stub(plugin) as stub:
            reply = stub.GetPreferredAllocation(
                pb.PreferredAllocationRequest(container_requests=[request]), timeout=30
            )
        return list(reply.container_responses[0].deviceIDs)

    @contextlib.contextmanager
    def _stub(self, plugin: VendorPlugin) -> Iterator[rpc.DevicePluginStub]:
        (socket,) = filter(has_listener, self.directory.glob(plugin.socket))
        with grpc.insecure_channel(f"unix:{socket}", options=CHANNEL_OPTIONS) as channel:
            yield rpc.DevicePluginStub(channel)


def configuration(
    node: SimulatedNode,
    hardware: Hardware,
    directory: Path,
    *,
    strategy: str,
    resources: Mapping[str, object],
) -> dict[str, object]:
    """Return a configuration that relays ``resources`` (name -> ``relay``) and accepts any other."""
    kubelet, root = node.kubelet, hardware.root
    return {
        "strategy": strategy,
        "resources": [{"name": name, "relay": relay} for name, relay in resources.items()],
        "relay": {"directory": str(directory), "accept": ["*"]},
        "cluster": {"enabled": False},
        "steering": {"mode": "off"},
        "kubelet": {
            "devicePluginDirectory": str(kubelet.device_plugins),
            "podResourcesSocket": str(kubelet.pod_resources_socket),
        },
        "host": {"sysfs": str(root / "sys"), "devfs": str(root / "dev"), "procfs": str(root / "proc")},
    }


@contextlib.contextmanager
def vendor_site(
    tools: Tools,
    scratch: Path,
    *,
    installed: Installed,
    logs: LogKeeper,
    relayed: bool,
    attached: bool = False,
    strategy: str = "least-allocated",
    options: KubeletOptions | None = None,
    resources: Mapping[str, object] | None = None,
    amd_numa: bool = True,
) -> Iterator[VendorSite]:
    """Start a node with the cards of all vendors, and numaplace if ``relayed`` or ``attached``; no plugin."""
    topology = SimulatedTopology.uniform(NUMA_NODES)
    with contextlib.ExitStack() as stack:
        node = stack.enter_context(
            simulated_node(tools, scratch, topology=topology, options=options or KubeletOptions(), logs=logs)
        )
        hardware = install(node.folder / "host", topology, installed=installed, amd_numa=amd_numa)
        directory, own, daemon = node.kubelet.device_plugins, node.folder / "np/device-plugins", None
        if relayed or attached:
            config = configuration(node, hardware, own, strategy=strategy, resources=resources or {})
            if attached:
                # The daemon learns the kubelet's version from its process.
                config |= {"relay": {"attach": True}, "host": {"sysfs": str(hardware.root / "sys")}}
            daemon = Daemon(node.folder / "daemon", config)
            stack.enter_context(logs.watching("numaplace", daemon.log))
            stack.callback(daemon.kill)
            daemon.start()
            if relayed:
                directory = own
                until((directory / "kubelet.sock").exists, "numaplace to listen", detail=daemon.tail)
        keeper = stack.enter_context(kept_running(logs))
        yield VendorSite(node, hardware, installed, logs, keeper, directory, daemon)
