"""What numaplace adds to the creation of a container, beside a plugin in Go that decides nothing.

The container runtime's side is containerd's own NRI module (``bench/gonri``), once with each plugin. Both
runtimes are asked in turn, on a node that runs a hundred other containers. For a container with
exclusive CPUs both plugins update all the others; for one with shared CPUs the Go plugin does nothing.
"""

import contextlib
import json
import random
import select
import subprocess
import time
from collections.abc import Iterator, Mapping
from itertools import count
from pathlib import Path
from typing import Any

from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.kubelet.api import podresources_pb2 as pb

from bench.parts import ROOT, Child, Daemon, PodResources, channel, rss_mib
from bench.stats import Row, middle_round, percentile
from tests.doubles.host import FakeHost

BUILD = ROOT / "bench" / "gonri" / "build.sh"
NODES, CPUS_PER_NODE = 2, 16
CPUS = frozenset(range(NODES * CPUS_PER_NODE))
OTHERS = 100
ROUNDS, WARM_UP = 9, 30
LIVES = 1000
MAX_RSS_MIB = 76.0
MAX_SHARED_RATIO, MAX_EXCLUSIVE_RATIO = 5.0, 3.0
RESOURCE = "example.com/vf"
ANSWER_SECONDS = 30.0
RETURN_SECONDS = 1.0


class GoRuntime:
    """A container runtime that runs nothing, with one plugin.

    ``cpus`` are the cpusets by container; ``updates`` is the number of updates in the last response.
    """

    def __init__(self, program: str, socket: Path) -> None:
        self._process = subprocess.Popen(
            [program, "runtime", str(socket)],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
            stderr=subprocess.DEVNULL,
        )
        self._ids = count()
        self._answer()
        self.cpus: dict[str, frozenset[int]] = {}
        self.updates = 0

    def until_connected(self) -> None:
        self._ask({"op": "connected"})

    def create(self, cores: float, *, pod: str = "") -> tuple[str, float]:
        """Create a container of a Guaranteed pod; return its id and the seconds that the plugin took."""
        id_ = f"c{next(self._ids)}"
        seconds = self._ask({"op": "create", "id": id_, "pod": pod or id_, **_request(cores)})
        self.cpus.setdefault(id_, CPUS)
        return id_, seconds

    def resize(self, id_: str, cores: int) -> None:
        self._ask({"op": "update", "id": id_, **_request(cores)})

    def stop(self, id_: str) -> None:
        self._ask({"op": "stop", "id": id_})
        del self.cpus[id_]

    def take_pushed(self) -> None:
        """Apply the updates that the plugin has sent between requests."""
        self._ask({"op": "pushed"})

    def end(self) -> None:
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        self._process.stdin.close()
        self._process.wait(10)
        self._process.stdout.close()

    def _ask(self, request: Mapping[str, object]) -> float:
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps(request) + "\n")
        self._process.stdin.flush()
        answer = self._answer()
        self.cpus |= {id_: parse_cpulist(text) for id_, text in answer["cpus"].items()}
        self.updates = answer["updates"]
        return float(answer["seconds"])

    def _answer(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        ready, _, _ = select.select([self._process.stdout], [], [], ANSWER_SECONDS)
        answer: dict[str, Any] = json.loads(self._process.stdout.readline() if ready else "{}")
        assert answer.get("problem") == "", answer.get("problem", "no answer")
        return answer


def _request(cores: float) -> dict[str, object]:
    return {
        "namespace": "default",
        "container": "main",
        "parent": "/kubepods/pod",
        "shares": max(2, int(cores * 1024)),
        "quota": int(cores * 100_000),
        "memory": 1 << 30,
    }


def go_program() -> str:
    return subprocess.run([str(BUILD)], stdout=subprocess.PIPE, text=True, check=True).stdout.strip()


def measure_nri(folder: Path, *, calls: int) -> Iterator[Row]:
    """Yield p50 and p99 of CreateContainer, memory, and how many cpusets are wrong after random lives."""
    program = go_program()
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        config = _node(folder, stack)
        bare = GoRuntime(program, folder / "bare.sock")
        stack.callback(bare.end)
        plugin = subprocess.Popen([program, "plugin", str(folder / "bare.sock")], stderr=subprocess.DEVNULL)
        stack.callback(plugin.kill)
        bare.until_connected()
        ours = GoRuntime(program, folder / "nri.sock")
        stack.callback(ours.end)
        daemon = Daemon(folder, config)
        stack.callback(lambda: daemon.stop())
        ours.until_connected()
        for runtime in (bare, ours):
            for _ in range(OTHERS):
                runtime.create(0.25)
        shared = "shared CPUs, beside a Go plugin that does nothing"
        yield from _created(shared, 0.25, bare, ours, calls=calls, max_ratio=MAX_SHARED_RATIO)
        exclusive = "4 exclusive CPUs, beside a Go plugin that sends the same updates"
        yield from _created(exclusive, 4, bare, ours, calls=calls, max_ratio=MAX_EXCLUSIVE_RATIO)
        memory = rss_mib(daemon.pid)
        yield Row("resident memory with NRI, 100 containers", "MiB", memory, 0.0, max_value=MAX_RSS_MIB)

        def restart() -> None:
            nonlocal daemon
            daemon.stop()
            daemon = Daemon(folder, config)
            ours.until_connected()

        wrong = _random_lives(ours, restart)
        name = f"cpusets that are wrong, after each of {LIVES} random creates, ends and resizes"
        yield Row(name, "", wrong, 0.0, max_value=0)


def _created(
    what: str, cores: float, bare: GoRuntime, ours: GoRuntime, *, calls: int, max_ratio: float
) -> Iterator[Row]:
    took: dict[GoRuntime, list[float]] = {bare: [], ours: []}
    updates: dict[GoRuntime, list[int]] = {bare: [], ours: []}
    for turn in range(WARM_UP + calls):
        for runtime in (bare, ours) if turn % 2 else (ours, bare):
            id_, seconds = runtime.create(cores)
            if turn >= WARM_UP:
                took[runtime].append(seconds * 1000)
                updates[runtime].append(runtime.updates)
            runtime.stop(id_)
    sent, expected = percentile(updates[ours], 50), percentile(updates[bare], 50)
    if sent != expected:
        raise RuntimeError(f"{what}: numaplace sends {sent} updates, the reference {expected}")
    for percent in (50, 99):
        name = f"CreateContainer with {what}: p{percent}"
        figures = middle_round(took[ours], took[bare], percent, rounds=ROUNDS)
        yield Row(name, "ms", *figures, max_ratio=max_ratio if percent == 50 else None)


def _random_lives(runtime: GoRuntime, restart: Any) -> int:
    """Return how many cpusets were wrong: a CPU given twice, lost to all, or a container without one."""
    chance, whole, wrong = random.Random(1), dict[str, int](), 0
    for step in range(LIVES):
        if step % (LIVES // 5) == LIVES // 10:
            restart()
        what = chance.random()
        if whole and what < 0.45:
            id_ = chance.choice(sorted(whole))
            del whole[id_]
            runtime.stop(id_)
        elif whole and what < 0.55:
            id_, cores = chance.choice(sorted(whole)), chance.randint(1, 4)
            runtime.resize(id_, cores)
            whole[id_] = cores
        else:
            cores = chance.randint(1, 8)
            whole[runtime.create(cores)[0]] = cores
        # The CPUs of a stopped pod return to the pool by an update of the plugin's own.
        deadline = time.monotonic() + RETURN_SECONDS
        while _is_lost(runtime) and time.monotonic() < deadline:
            time.sleep(0.002)
            runtime.take_pushed()
        wrong += _wrong(runtime, whole)
    return wrong


def _is_lost(runtime: GoRuntime) -> bool:
    return frozenset[int]().union(*runtime.cpus.values()) != CPUS


def _wrong(runtime: GoRuntime, whole: Mapping[str, int]) -> int:
    """Count against the shared pool: what the containers run on that ask for no whole CPUs."""
    [pool] = {cpus for id_, cpus in runtime.cpus.items() if id_ not in whole} or {CPUS}
    alone = {id_: cpus for id_, cpus in runtime.cpus.items() if cpus != pool}
    taken: set[int] = set()
    wrong = int(not pool)
    for cpus in alone.values():
        wrong += not cpus or not taken.isdisjoint(cpus)
        taken |= cpus
    return wrong + (pool | taken != CPUS) + bool(pool & taken)


def _node(folder: Path, stack: contextlib.ExitStack) -> dict[str, object]:
    """Start a kubelet that pins nothing, on a host with VFs; return the daemon's configuration."""
    host = FakeHost(folder / "host")
    for node in range(NODES):
        first = node * CPUS_PER_NODE
        host.numa_node(node, cpus=f"{first}-{first + CPUS_PER_NODE - 1}", memory_bytes=128 << 30)
        host.pf(f"0000:{0x10 + 0x20 * node:02x}:00.0", f"ens{node}f0", numa=node, vfs=16)
    kubelet = Child("kubelet", folder, RESOURCE)
    stack.callback(kubelet.stop)
    kubelet.fact()
    pod_resources = PodResources(stack.enter_context(channel(folder / "list.sock")))
    pod_resources.set_allocatable(pb.AllocatableResourcesResponse().SerializeToString())
    pod_resources.show(pb.ListPodResourcesResponse().SerializeToString())
    return {
        "strategy": "least-allocated",
        "resources": [{"name": RESOURCE, "sriov": {"drivers": ["iavf"]}}],
        "host": {
            "sysfs": str(host.roots.sysfs),
            "procfs": str(host.roots.procfs),
            "deviceInfoDirectory": str(folder / "devinfo"),
        },
        "variables": True,
        "nri": {"mode": "exclusive", "socket": str(folder / "nri.sock")},
    }
