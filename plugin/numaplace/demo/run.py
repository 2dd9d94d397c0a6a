"""``numaplace demo``: admits the same pods once for each strategy, with the daemon on an emulated kubelet.

The real daemon runs as a child process. It reads its devices from YAML files, which ``demo.story`` writes. It
gets the pods' specs from the Pods API, as in an installation. The emulator follows the kubelet's allocation
steps for Topology Manager policy ``none``, and the result is read back through PodResources. The machine is
simulated, and random choices have a seed.
"""

import asyncio
import os
import tempfile
from collections import Counter
from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from numaplace.adapters.kubelet.podresources.client import PodResources, connect
from numaplace.config.yamlfile.document import yaml_text
from numaplace.core.model.names import PodKey, ResourceName
from numaplace.demo.emulator import Call, KubeletEmulator
from numaplace.demo.process import DaemonProcess, LogLine, running_daemon
from numaplace.demo.story import (
    ARRIVING,
    GPU,
    PER_NODE,
    RUNNING,
    SETTINGS,
    VF,
    DemoPod,
    DemoSetting,
    configuration,
    machine,
    write_host,
)
from numaplace.util.errors import InputError, PeerError

HANG_SECONDS = 120.0
"""The timeout of each wait for the daemon or the kubelet.

Only a hung daemon reaches this timeout. If the daemon exits, the wait ends at once.
"""
MAX_TMPDIR_BYTES = 28
"""The longest path of the temporary directory.

With a longer one, the daemon's socket paths would exceed the 107 bytes that Linux allows.
"""
RUNS_AT_A_TIME = 2
"""How many settings run concurrently. Most of a run is the start of its daemon, which keeps one core busy."""

SEED = 2
NOT_ASKED = "the kubelet picks at random"

Held = Counter[tuple[ResourceName, int, str]]
"""The number of allocated devices, by resource, NUMA node and pod name."""


@dataclass(frozen=True, slots=True)
class Decision:
    """One GetPreferredAllocation call, as the kubelet, PodResources and the daemon's log have seen it."""

    call: Call
    before: Held
    """The List from just before the pod's admission."""
    scores: Mapping[tuple[int, ...], int]
    """The daemon's score for each set of NUMA nodes that it compared."""
    after: Held
    """The List from just after the pod's admission."""


@dataclass(frozen=True, slots=True)
class AdmittedPod:
    """Where one pod was placed, according to PodResources. ``why`` has the reason for each resource.

    ``decisions`` is empty if the kubelet chose alone.
    """

    pod: DemoPod
    nodes: tuple[int, ...]
    devices: Mapping[ResourceName, tuple[str, ...]]
    why: Mapping[ResourceName, str]
    decisions: tuple[Decision, ...] = ()


@dataclass(frozen=True, slots=True)
class DemoRun:
    """The result of the run with one ``DemoSetting``, which is a strategy with its weights.

    ``admitted`` says where each arriving pod was placed. ``held`` counts the devices of all pods at the end
    of the run.
    """

    setting: DemoSetting
    admitted: tuple[AdmittedPod, ...]
    held: Held


async def run_demo(settings: Sequence[DemoSetting] = SETTINGS) -> AsyncGenerator[DemoRun]:
    """Yield one run for each setting, in their order; ``PeerError`` if a daemon does not start.

    Close the generator (``contextlib.aclosing``): that ends the remaining runs.
    """
    semaphore = asyncio.Semaphore(RUNS_AT_A_TIME)
    runs = [asyncio.create_task(_run_limited(setting, semaphore)) for setting in settings]
    try:
        for run in runs:
            yield await run
    finally:
        for run in runs:
            run.cancel()
        await asyncio.gather(*runs, return_exceptions=True)


async def _run_limited(setting: DemoSetting, semaphore: asyncio.Semaphore) -> DemoRun:
    async with semaphore:
        with tempfile.TemporaryDirectory(prefix="numaplace-", dir=_short_tmpdir()) as name:
            return await _run(setting, Path(name))


def _short_tmpdir() -> str:
    """Return the first writable temporary directory that is short enough for socket paths."""
    candidates = (tempfile.gettempdir(), "/tmp", "/var/tmp", "/dev/shm")  # noqa: S108 - for mkdtemp
    for directory in candidates:
        if len(os.fsencode(directory)) <= MAX_TMPDIR_BYTES and os.access(directory, os.W_OK | os.X_OK):
            return directory
    raise InputError(
        f'TMPDIR "{candidates[0]}" is too long for socket paths, and /tmp is not writable: '
        f"set TMPDIR to a directory of at most {MAX_TMPDIR_BYTES} bytes"
    )


async def _run(setting: DemoSetting, root: Path) -> DemoRun:
    write_host(root)
    config = root / "config.yaml"
    config.write_text(yaml_text(configuration(setting, root=root)))
    emulator = KubeletEmulator(root, machine(), seed=SEED, ask_plugins=setting.strategy is not None)
    async with emulator as kubelet, running_daemon(config) as daemon:
        client = connect(f"unix:{kubelet.pod_resources_socket}", observe=lambda *_: None)
        try:
            for resource, count in PER_NODE.items():
                await _registered(kubelet, daemon, resource, count=2 * count)
            for pod in RUNNING:
                await kubelet.admit(pod.spec, affinity=1 << (pod.running_on or 0))
            admitted = [await _admit_pod(pod, kubelet, daemon, client=client) for pod in ARRIVING]
            return DemoRun(setting, tuple(admitted), await _held(client))
        finally:
            await client.close()


async def _registered(
    kubelet: KubeletEmulator, daemon: DaemonProcess, resource: ResourceName, *, count: int
) -> None:
    """Wait for the registration. Raises ``PeerError`` after a timeout, or at once if the daemon exits."""
    registered = asyncio.create_task(
        kubelet.wait_registered(resource, count=count, timeout_seconds=HANG_SECONDS)
    )
    ended = asyncio.create_task(daemon.wait_line(lambda _: False, timeout_seconds=None))
    try:
        await asyncio.wait({registered, ended}, return_when=asyncio.FIRST_COMPLETED)
        if registered.done():
            await registered
        else:
            await ended
    except TimeoutError as error:
        raise PeerError(f"the daemon did not register: {error}; {' '.join(daemon.noise)}") from error
    finally:
        registered.cancel()
        ended.cancel()
        await asyncio.gather(registered, ended, return_exceptions=True)


async def _admit_pod(
    pod: DemoPod, kubelet: KubeletEmulator, daemon: DaemonProcess, *, client: PodResources
) -> AdmittedPod:
    before = await _held(client)
    admission = await kubelet.admit(pod.spec, resource_order=(GPU, VF))
    if not admission.admitted:
        raise PeerError(f"pod {pod.name} was rejected: {admission.message}")
    after = await _held(client)
    why, decisions = dict.fromkeys(pod.devices, NOT_ASKED), []
    for call in admission.calls:
        if call.method == "GetPreferredAllocation":
            line = await logged_decision(call, daemon)
            why[call.resource] = f"{line['why']}{_full_nodes_text(before, call.resource)}"
            candidates = cast("list[dict[str, Any]]", line["candidates"])
            scores = {tuple(one["numa"]): one["score"] for one in candidates}
            decisions.append(Decision(call, before, scores, after))
    nodes, devices = await _read_back(client, pod.spec.key)
    return AdmittedPod(pod, nodes, devices, why, tuple(decisions))


def _full_nodes_text(held: Held, resource: ResourceName) -> str:
    """Return a text that names the pods on each NUMA node that has no free device of the resource.

    The text is empty if both NUMA nodes have free devices.
    """
    texts = []
    for node in (0, 1):
        counts = {pod.name: held[resource, node, pod.name] for pod in (*RUNNING, *ARRIVING)}
        if sum(counts.values()) == PER_NODE[resource]:
            names = ", ".join(name for name, count in counts.items() if count)
            texts.append(f": {names} fill NUMA {node}")
    return "".join(texts)


async def logged_decision(call: Call, daemon: DaemonProcess) -> LogLine:
    """Return the daemon's log line for a call. The daemon logs after its response, so this function waits."""

    def is_for_call(line: LogLine) -> bool:
        about = (line.get("event"), line.get("resource"), line.get("ids"))
        return about == ("decision", call.resource, list(call.answer))

    return await daemon.wait_line(is_for_call, timeout_seconds=HANG_SECONDS)


async def _held(client: PodResources) -> Held:
    held: Held = Counter()
    for pod in await client.list(timeout_seconds=HANG_SECONDS):
        for block in (block for container in pod.containers for block in container.devices):
            held.update({(block.resource, node, pod.key[1]): len(block.ids) for node in block.nodes})
    return held


async def _read_back(
    client: PodResources, key: PodKey
) -> tuple[tuple[int, ...], dict[ResourceName, tuple[str, ...]]]:
    pods = {pod.key: pod for pod in await client.list(timeout_seconds=HANG_SECONDS)}
    nodes: set[int] = set()
    devices: dict[ResourceName, tuple[str, ...]] = {}
    for container in pods[key].containers:
        for block in container.devices:
            nodes.update(block.nodes)
            devices[block.resource] = tuple(sorted((*devices.get(block.resource, ()), *block.ids)))
    return tuple(sorted(nodes)), devices
