"""``numaplace simulate --from-node``: writes a scenario that begins with this node's present state."""

import asyncio
from argparse import Namespace
from dataclasses import replace
from datetime import UTC, datetime

from numaplace.adapters.apiserver.credentials import NODE_NAME_ENV
from numaplace.adapters.host.cpu_topology import read_cpu_topology
from numaplace.adapters.host.functions_by_id import places_by_resource
from numaplace.adapters.host.memory import read_memory
from numaplace.adapters.host.roots import HostRoots
from numaplace.adapters.kubelet.config.running_version import running_version
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET
from numaplace.adapters.kubelet.plugin_sockets import socket_names
from numaplace.adapters.kubelet.podsapi.client import PodsApi
from numaplace.api.steering import Steering
from numaplace.cli.console import Console
from numaplace.cli.node.inspection import TIMEOUT_SECONDS, read_node
from numaplace.config.load import load_config
from numaplace.config.schema import Config
from numaplace.core.model.pod import Pod
from numaplace.doctor.collect import probe_kubelet_config
from numaplace.doctor.running_config import read_reported, read_specs
from numaplace.simulate.live.facts import KubeletFacts, LiveNode
from numaplace.simulate.live.write import scenario_of
from numaplace.util.errors import PeerError


def write_scenario(arguments: Namespace, console: Console) -> int:
    """Print the scenario. Raises ``InputError`` or ``PeerError`` if the kubelet cannot be read."""
    scenario = scenario_of(read_live_node(arguments, console)[0])
    if arguments.output != "table":
        for notes in scenario.notes.values():
            for note in notes:
                console.warn(f"note: {note}")
        console.say_file(scenario.document, arguments.output)
        return 0
    name = console.env.get(NODE_NAME_ENV) or "This node"
    now = datetime.now(UTC).strftime("%Y-%m-%d %H:%M")
    console.say(scenario.text(f"{name} as it was at {now} UTC.").rstrip("\n"))
    return 0


def read_live_node(arguments: Namespace, console: Console) -> tuple[LiveNode, Config]:
    """Return this node and the daemon's configuration. ``arguments`` has the options of ``--from-node``."""
    file = console.config_file(arguments.config)
    config = load_config(file, env=console.env, flags={}).config
    return asyncio.run(_Reader(config, console, arguments).read(known=file is not None)), config


class _Reader:
    """Reads a node's state once.

    With ``--socket``, the kubelet may belong to another node. The kubelet's configuration, its version and
    the pod specs are then not looked up on this machine or in the API server.
    """

    def __init__(self, config: Config, console: Console, arguments: Namespace) -> None:
        self._config = config
        self._console = console
        self._arguments = arguments
        self._elsewhere = arguments.socket is not None
        self._sysfs = arguments.sysfs or config.host.sysfs
        self._kubelet_file = arguments.kubelet_config

    async def read(self, *, known: bool) -> LiveNode:
        config, sysfs = self._config, self._sysfs
        view, _, steering = await read_node(self._arguments, config, self._console)
        kubelet, specs = self._kubelet(steering), await self._pods_api()
        if not self._elsewhere:
            kubelet = await self._reported(kubelet)
            specs = specs or await read_specs(config, self._console.env)
        ids = {name: view.snapshot.devices(name) for name in view.snapshot.device_states}
        sockets = socket_names((config.kubelet.device_plugin_directory, config.relay.directory))
        roots = HostRoots(sysfs=sysfs, procfs=config.host.procfs, topology_file=config.host.topology_file)
        return LiveNode(
            view=replace(view, machine_memory=read_memory(sysfs, view.topology.nodes)),
            cpu_topology=read_cpu_topology(sysfs, procfs=config.host.procfs),
            specs={pod.key: pod for pod in specs},
            places=places_by_resource(roots, ids, sockets=sockets),
            kubelet=kubelet,
            config=config if known else None,
        )

    def _kubelet(self, steering: Steering | None) -> KubeletFacts:
        known = KubeletFacts(
            problem="it belongs to another node",
            policy=(steering and steering.kubelet.policy) or "",
            scope=(steering and steering.kubelet.scope) or "",
            version=(steering and steering.kubelet.version) or self._own_version(),
        )
        if self._elsewhere and self._kubelet_file is None:
            return known
        found = probe_kubelet_config(self._config, file=self._kubelet_file, directory=None)
        if found.settings is None:
            return replace(known, problem=found.problem)
        changed = f"{found.changed} was changed after the kubelet's start" if found.changed else ""
        return replace(
            known,
            document=found.document,
            source=", ".join(found.sources) or "the kubelet's defaults",
            problem="" if self._kubelet_file is not None else changed,
            partial=found.partial,
        )

    async def _reported(self, kubelet: KubeletFacts) -> KubeletFacts:
        """Add the Node's facts, and prefer configz to a file that the user has not named."""
        found = await read_reported(self._config, self._console.env, with_configz=self._kubelet_file is None)
        running, host = found.kubelet, found.host
        kubelet = replace(
            kubelet,
            version=kubelet.version or host.kubelet_version,
            os_image=host.os_image,
            reserved_bytes=host.reserved_bytes,
            node_problem=found.host_problem,
        )
        if running.settings is not None:
            kubelet = replace(kubelet, document=running.document, source=running.sources[0])
            return replace(kubelet, problem="", partial=False, from_configz=True)
        if kubelet.problem and running.problem:
            return replace(kubelet, problem=f"{kubelet.problem}; {running.problem}")
        return kubelet

    def _own_version(self) -> str:
        socket = self._config.kubelet.device_plugin_directory / KUBELET_SOCKET
        return "" if self._elsewhere else running_version(socket, procfs=self._config.host.procfs)

    async def _pods_api(self) -> tuple[Pod, ...]:
        path = self._config.kubelet.pods_socket
        if path is None or self._elsewhere:
            return ()
        api = PodsApi(path, observe=lambda _method, _code: None)
        try:
            return await api.list(timeout_seconds=TIMEOUT_SECONDS)
        except PeerError:  # a normal state before Kubernetes 1.37
            return ()
        finally:
            await api.close()
