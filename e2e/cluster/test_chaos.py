"""Kubelet, numaplace, vendors' plugins, containerd and API server fail at random, while pods come and go.

Up to three of them are terminated, killed or frozen at a time. The same happens to a twin of the node that
has no numaplace, and it gets the same pods (twins.py). ``NUMAPLACE_E2E_CHAOS`` is the number of faults,
``NUMAPLACE_E2E_CHAOS_SEED`` another order of them.
"""

import os
import random
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import grpc
import pytest
from cluster.controlplane import ControlPlane
from cluster.large_node import ALL, is_connected
from cluster.twins import Twins, twins
from harness.pods import Pod, unique
from harness.process import Process
from harness.waiters import NeverHappenedError, until

FAULTS = int(os.environ.get("NUMAPLACE_E2E_CHAOS", "7"))
SEED = int(os.environ.get("NUMAPLACE_E2E_CHAOS_SEED", "1"))

KEPT_PODS, MOST_CPUS = 2, 2
EXCLUSIVE_CPUS = len(ALL) - 2
"""Each NUMA node keeps one CPU for all."""

POD_START_SECONDS = 2.0
"""A fault may hit a pod at any point of its start."""

OUTAGE_SECONDS = (0.2, 1.0, 3.0)
"""containerd drops an NRI plugin that is silent for 2 s."""

GRACE_SECONDS = 2.0
PLUGIN_SECONDS = 15.0
SETTLE_SECONDS = 120.0
"""A kubelet retries with a back-off, of up to a minute for the API server."""

KUBELET, NUMAPLACE, PLUGIN, RUNTIME, API_SERVER = PARTIES = (
    "kubelet",
    "numaplace",
    "vendor's plugin",
    "containerd",
    "API server",
)
TERMINATED, KILLED, FROZEN, RELOADED = "terminated", "killed", "frozen", "reloaded"
ENDED = (TERMINATED, KILLED)
ALL_FAULTS = (*((party, how) for party in PARTIES for how in (*ENDED, FROZEN)), (NUMAPLACE, RELOADED))


class Program(Protocol):
    """What can be started again."""

    @property
    def process(self) -> Process: ...

    def start(self) -> None: ...


@dataclass(frozen=True)
class ApiServer:
    """The control plane's, as a ``Program``."""

    plane: ControlPlane

    @property
    def process(self) -> Process:
        return self.plane.api_server

    def start(self) -> None:
        self.plane.start_api_server()


@dataclass
class Wanted:
    """A pod of both nodes. ``cpus`` are whole ones; ``has`` is what it was first seen with on ours."""

    cpus: int
    devices: Mapping[str, int]
    static: bool
    has: object = None


class Chaos:
    """What happens to both nodes. ``counts`` says how often."""

    def __init__(self, site: Twins, seed: int) -> None:
        self._site = site
        self._chance = random.Random(seed)
        self._to_come: list[tuple[str, str]] = []
        self._faults: dict[str, str] = {}
        self._free_cpus = EXCLUSIVE_CPUS
        self.pods: dict[str, Wanted] = {}
        self.counts: Counter[str] = Counter()

    def round(self, most: int) -> int:
        """Let some parties fail and come back, and check the nodes; return how many."""
        self._pod_comes()
        time.sleep(self._chance.uniform(0, POD_START_SECONDS))
        faults = self._faults = self._draw(min(most, self._chance.choice((1, 2, 3, 3))))
        print(time.strftime("%X"), ", ".join(map(" ".join, faults.items())), flush=True)
        struck = {party: self._strike(party, how) for party, how in faults.items()}
        self.delete(next(iter(self.pods)))
        self._pod_comes()
        self._pod_comes()
        time.sleep(self._chance.choice(OUTAGE_SECONDS))
        order = self._chance.sample(list(struck), len(struck))
        if faults.get(KUBELET) in ENDED and faults.keys() & {RUNTIME, API_SERVER}:
            # Its start waits for these.
            order.sort(key=KUBELET.__eq__)
        for party in order:
            self._restore(struck[party], faults[party])
        self._faults = {}
        self.check(ended=[party for party in (NUMAPLACE, KUBELET) if faults.get(party) in ENDED])
        while len(self.pods) > KEPT_PODS:
            self.delete(self._chance.choice(sorted(self.pods)))
        return len(faults)

    def _draw(self, most: int) -> dict[str, str]:
        """Return faults of different parties. None comes again before all others have come."""
        self._to_come = self._to_come or self._chance.sample(ALL_FAULTS, len(ALL_FAULTS))
        drawn: dict[str, str] = {}
        for party, how in list(self._to_come):
            if len(drawn) < most and party not in drawn:
                drawn[party] = how
                self._to_come.remove((party, how))
        return drawn

    def _strike(self, party: str, how: str) -> Sequence[Program]:
        site = self._site
        vendor = self._chance.choice(sorted(site.ours.personas))
        programs: Sequence[Program] = {
            KUBELET: [one.kubelet for one in site.both],
            NUMAPLACE: [site.daemon],
            PLUGIN: [one.personas[vendor] for one in site.both],
            RUNTIME: [one.large.runtime for one in site.both],
            API_SERVER: [ApiServer(site.plane)],
        }[party]
        self.counts[f"{party} {how}"] += 1
        for one in programs:
            if how == TERMINATED:
                one.process.stop(limit_seconds=GRACE_SECONDS)
            elif how == KILLED:
                one.process.kill()
            elif how == FROZEN:
                one.process.signal(signal.SIGSTOP)
            else:
                # Such a change needs new sockets.
                interval = f"{self._chance.randint(1000, 9000)}ms"
                site.daemon.configure({**site.configuration, "pollInterval": interval})
                site.daemon.reload()
        return programs

    def _restore(self, programs: Sequence[Program], how: str) -> None:
        for one in programs:
            if how in ENDED:
                one.start()
            elif how == FROZEN:
                one.process.signal(signal.SIGCONT)

    def _pod_comes(self) -> None:
        resources = self._chance.sample(sorted(self._site.twin.capacity), self._chance.randint(0, 3))
        # Pods that are about to end still have their CPUs.
        cpus = self._chance.randint(0, min(MOST_CPUS, self._free_cpus))
        self._free_cpus -= cpus
        self.create(cpus, dict.fromkeys(resources, 1))

    def create(self, cpus: int, devices: Mapping[str, int]) -> None:
        pod = Pod.of(unique("chaos"), {"cpu": cpus or "100m", "memory": "64Mi", **devices})
        static = self._chance.random() < 0.3 or API_SERVER in self._faults
        self.pods[pod.name] = Wanted(cpus, devices, static)
        self.counts["pods"] += 1
        for one in self._site.both:
            one.create(pod, static=static)

    def delete(self, name: str) -> None:
        """Delete a pod, unless that needs an API server that is away."""
        static = self.pods[name].static
        if static or API_SERVER not in self._faults:
            del self.pods[name]
            for one in self._site.both:
                one.delete(name, static=static)

    def check(self, *, ended: Sequence[str] = ()) -> None:
        """Wait until both nodes are at rest; no device or CPU is given twice or lost, and none has moved."""
        self._help_twin()
        self._wait_for_none(self._unfinished, "all devices, and each pod to run or to be refused")
        self._compare_refusals(ended)
        self._wait_for_none(self._unfinished, "refused pods to be gone")
        ours = self._site.ours
        running, devices = ours.running(), ours.devices()
        whole_cpus = {running[name]: one.cpus for name, one in self.pods.items()}
        self._wait_for_none(lambda: ours.large.cpu_trouble(whole_cpus), f"the CPUs of {running}")
        self._free_cpus = EXCLUSIVE_CPUS - sum(whole_cpus.values())
        given = [(name, id_) for held in devices.values() for name, ids in held.items() for id_ in ids]
        assert len(given) == len(set(given)), devices
        for name, one in self.pods.items():
            assert {resource: len(ids) for resource, ids in devices[name].items()} == one.devices, name
            has = (running[name], devices[name], ours.large.cpus(running[name]) if one.cpus else None)
            one.has = one.has or has
            assert has == one.has, name

    def _help_twin(self) -> None:
        """Restart the twin's plugins that stay away: some do if a starting kubelet deletes their socket."""
        twin = self._site.twin
        with suppress(NeverHappenedError):
            until(lambda: not twin.lacking(), "plugins", limit_seconds=PLUGIN_SECONDS, every_seconds=0.5)
        lacking = twin.lacking()
        for one in twin.personas.values():
            if one.vendor.resource in lacking:
                self.counts["plugins of the twin that needed a restart"] += 1
                one.kill()

    def _compare_refusals(self, ended: Sequence[str]) -> None:
        """Fail if only our node has refused a pod, and delete all that were refused.

        A kubelet refuses a new pod with devices until their plugin has registered, any plugin. So these are
        only counted if numaplace or the kubelet had ``ended``.
        """
        ours, twin = (one.refused() for one in self._site.both)
        for name in sorted(self.pods.keys() & {*ours, *twin}):
            is_new = self.pods[name].devices and self.pods[name].has is None
            assert name in twin or (ended and is_new), f"{name} runs on the twin: {ours[name]}"
            where = "the twin only" if name not in ours else "both nodes" if name in twin else "ours only"
            when = f"{ended[0]} had ended" if ended else "numaplace and kubelet were there"
            self.counts[f"pods refused while {when}: on {where}"] += 1
            self.delete(name)

    def _unfinished(self) -> list[str]:
        site = self._site
        found = [] if site.daemon.readiness[0] == 200 and is_connected(site.daemon) else ["numaplace"]
        for one in site.both:
            try:
                found += [f"{one.name}: {resource}" for resource in one.lacking()]
                expected = self.pods.keys() - one.refused().keys()
                pods = (one.running().keys() ^ expected) | (one.devices().keys() ^ expected)
                found += [f"{one.name}: {name}" for name in pods]
            except (grpc.RpcError, OSError) as error:
                found.append(f"{one.name}: {error}")
        return found

    def _wait_for_none(self, trouble: Callable[[], list[str]], what: str) -> None:
        until(lambda: not trouble(), what, limit_seconds=SETTLE_SECONDS, every_seconds=0.5, detail=trouble)


@pytest.fixture
def cluster() -> Iterator[Twins]:
    scratch, binaries, etcd = (
        Path(os.environ[f"NUMAPLACE_CLUSTER_{name}"]) for name in ("SCRATCH", "CONTROLPLANE", "ETCD")
    )
    with twins(scratch, binaries=binaries, etcd=etcd) as running:
        yield running


@pytest.mark.timeout(600 + 30 * FAULTS)
def test_whatever_fails_in_whatever_order(cluster: Twins) -> None:
    chaos, left = Chaos(cluster, SEED), FAULTS
    chaos.check()
    while left:
        left -= chaos.round(left)
    for name in list(chaos.pods):
        chaos.delete(name)
    chaos.check()
    chaos.create(EXCLUSIVE_CPUS, cluster.twin.capacity)
    chaos.check()
    assert len(chaos.pods) == 1
    for what, count in sorted(chaos.counts.items()):
        print(f"{count:5} {what}")
