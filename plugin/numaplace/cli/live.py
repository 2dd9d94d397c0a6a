"""``numaplace simulate --from-node``: reads this node, for a scenario that begins as it is now."""

from __future__ import annotations

import asyncio
from argparse import Namespace
from collections.abc import Mapping
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from typing import Any

from numaplace import __version__
from numaplace.api.state import State
from numaplace.cli.console import Console
from numaplace.cli.inspection import (
    DAEMON_SECONDS,
    TIMEOUT_SECONDS,
    address_of,
    daemon_url,
    read_view,
    steering_of,
)
from numaplace.cluster.client import ApiClient
from numaplace.cluster.configz import fetch_configz
from numaplace.cluster.credentials import NODE_NAME_ENV, find_credentials
from numaplace.cluster.listing import fetch_pods
from numaplace.config.load import load_config
from numaplace.config.schema import ClusterMode, Config
from numaplace.devices.cpu_topology import read_cpu_topology
from numaplace.devices.functions_by_id import find_places
from numaplace.devices.memory import read_memory
from numaplace.devices.roots import HostRoots
from numaplace.doctor.look import look_at_configuration
from numaplace.doctor.pages import look_at_state
from numaplace.doctor.steering_page import SteeringFact
from numaplace.errors import InputError, PeerError
from numaplace.kubelet.podsapi.client import PodsApi
from numaplace.managers.pod import Pod
from numaplace.simulate.live.facts import KubeletFacts, LiveNode
from numaplace.simulate.live.write import scenario_of


def write_scenario(arguments: Namespace, console: Console) -> int:
    """Print the scenario; ``InputError`` or ``PeerError`` if the kubelet cannot be asked."""
    file = console.config_file(arguments.config)
    config = load_config(file, env=console.env, flags={}).config
    elsewhere = arguments.socket is not None
    address = address_of(arguments.socket or str(config.kubelet.pod_resources_socket))
    steering = steering_of(arguments.daemon, config, elsewhere=elsewhere)
    url = None if steering is None else daemon_url(arguments.daemon, config, elsewhere=elsewhere)
    state = None if url is None else look_at_state(url, timeout_seconds=DAEMON_SECONDS)
    node = asyncio.run(
        _Reader(config, console.env, arguments, elsewhere=elsewhere).read(
            address, steering, state, known=file is not None
        )
    )
    scenario = scenario_of(node)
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


class _Reader:
    """Reads a node once. ``elsewhere``: the kubelet's socket is not this machine's: no other source is."""

    def __init__(
        self, config: Config, env: Mapping[str, str], arguments: Namespace, *, elsewhere: bool
    ) -> None:
        self._config = config
        self._env = env
        self._elsewhere = elsewhere
        self._sysfs = arguments.sysfs or config.host.sysfs
        self._kubelet_file = arguments.kubelet_config

    async def read(
        self, address: str, steering: SteeringFact | None, state: State | None, *, known: bool
    ) -> LiveNode:
        config, sysfs = self._config, self._sysfs
        if not (sysfs / "devices/system").is_dir():
            raise InputError(f"--sysfs {sysfs}: is not a mounted sysfs: it has no devices/system")
        view = await read_view(address, sysfs=sysfs, steering=steering, state=state)
        kubelet, specs = self._kubelet(steering), await self._pods_api()
        if not kubelet.document or kubelet.problem or not specs:
            configz, more = await self._server(kubelet, specs)
            kubelet, specs = configz or kubelet, more or specs
        ids = {id_ for name in view.snapshot.device_states for id_ in view.snapshot.devices(name)}
        roots = HostRoots(sysfs=sysfs, procfs=config.host.procfs, topology_file=config.host.topology_file)
        return LiveNode(
            view=replace(view, machine_memory=read_memory(sysfs, view.topology.nodes)),
            cpu_topology=read_cpu_topology(sysfs, procfs=config.host.procfs),
            specs={pod.key: pod for pod in specs},
            places=find_places(roots, ids),
            kubelet=kubelet,
            config=config if known else None,
        )

    def _kubelet(self, steering: SteeringFact | None) -> KubeletFacts:
        known = KubeletFacts(
            problem="it is another node's",
            policy="" if steering is None else steering.policy,
            scope="" if steering is None else steering.scope,
        )
        if self._elsewhere and self._kubelet_file is None:
            return known
        found = look_at_configuration(self._config, file=self._kubelet_file, folder=None)
        if found.settings is None:
            return replace(known, problem=found.problem)
        changed = f"{found.changed} was changed after the kubelet's start" if found.changed else ""
        return replace(
            known,
            document=found.document,
            source=", ".join(found.sources) or "the kubelet's defaults",
            problem="" if self._kubelet_file is not None else changed,
        )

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

    async def _server(
        self, kubelet: KubeletFacts, specs: tuple[Pod, ...]
    ) -> tuple[KubeletFacts | None, tuple[Pod, ...]]:
        """Return what the API server says in place of what is missing."""
        name = self._env.get(NODE_NAME_ENV)
        if self._elsewhere or not name or self._config.cluster.enabled is ClusterMode.OFF:
            return None, ()
        try:
            client = ApiClient(find_credentials(self._env), user_agent=f"numaplace/{__version__}")
        except InputError:
            return None, ()
        document: Mapping[str, Any] = {}
        pods: tuple[Pod, ...] = ()
        # Each needs another right; what is not known is said in the file.
        with closing(client):
            if not specs:
                with suppress(PeerError):
                    pods = await fetch_pods(client, name)
            if not kubelet.document or kubelet.problem:
                with suppress(PeerError):
                    document = await fetch_configz(client, name)
        return KubeletFacts(document, f"configz of node {name}") if document else None, pods
