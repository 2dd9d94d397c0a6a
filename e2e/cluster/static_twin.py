"""The same pods on two nodes: one with ``nri.mode: exclusive``, and its twin with the CPU manager ``static``.

Both nodes are observed alike, by the cpusets that containerd passes to runc (large_node.py). A container runs
until the test signals it: SIGTERM completes it, SIGKILL fails it.
"""

import contextlib
import itertools
import signal
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import grpc
from cluster.controlplane import ControlPlane, control_plane
from cluster.kubelet import kubelet
from cluster.large_node import ALL, is_connected, large_node
from cluster.twins import Worker
from harness.cri_client import Attempt
from harness.daemon import Daemon
from harness.pods import Pod, unique
from harness.waiters import until

RESERVED_CPU = 0
"""Reserved on both nodes under all settings, so a cpuset without it is exclusive."""

STATIC = {"cpuManagerPolicy": "static", "cpuManagerReconcilePeriod": "200ms"}
SETTLE_SECONDS = 90.0
_KUBELET = {"reservedSystemCPUs": str(RESERVED_CPU), "crashLoopBackOff": {"maxContainerRestartPeriod": "1s"}}

Key = tuple[str, str]
"""The names of a pod and of its container."""


@dataclass(frozen=True)
class Workload(Pod):
    """A pod whose container ``main`` runs a program from the host directory ``volume``, if it has one."""

    restart_policy: str = "Always"
    pod_limits: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    volume: Path | None = None

    def manifest(self) -> dict[str, Any]:
        manifest = super().manifest()
        manifest["metadata"]["annotations"] = dict(self.annotations)
        spec = manifest["spec"]
        spec["restartPolicy"] = self.restart_policy
        if self.pod_limits:
            spec["resources"] = {"limits": dict(self.pod_limits), "requests": dict(self.pod_limits)}
        if self.volume:
            spec["volumes"] = [{"name": "bin", "hostPath": {"path": str(self.volume)}}]
            mount = {"name": "bin", "mountPath": "/bin"}
            spec["containers"][0] |= {"command": ["/bin/program"], "volumeMounts": [mount]}
        return manifest

    @property
    def most_cpus(self) -> float:
        """The most CPUs that it can hold: a container may reuse those of an init container, but need not."""
        members = (*self.init_containers, *self.containers)
        millicores = sum(int(str(member.limits.get("cpu", "0m")).removesuffix("m")) for member in members)
        return float(self.pod_limits.get("cpu", millicores / 1000))

    def install_program(self) -> None:
        assert self.volume
        (self.volume / "program").symlink_to("/pause")

    def remove_program(self) -> None:
        """Make each start of ``main`` fail."""
        assert self.volume
        (self.volume / "program").unlink()


@dataclass
class Expected:
    """A pod of both nodes, and the state that it is to reach."""

    pod: Workload
    static: bool = False
    initializing: bool = False
    failing: bool = False
    """Its program is missing."""
    phase: str = ""
    """``Succeeded`` or ``Failed`` once it is terminal."""

    @property
    def started(self) -> set[Key]:
        """The containers that run, or that the kubelet keeps trying to start."""
        if self.phase:
            return set()
        names = list(self.pod.lasting_containers)
        if self.initializing:
            before = itertools.takewhile(lambda container: container.sidecar, self.pod.init_containers)
            names = [*(container.name for container in before), "init"]
        return {(self.pod.name, name) for name in names}

    @property
    def running(self) -> set[Key]:
        return self.started - ({(self.pod.name, "main")} if self.failing else set())


class StaticTwins:
    """The two nodes. ``daemon`` runs on ``ours``. ``pods`` has the states that ``check`` waits for."""

    def __init__(self, plane: ControlPlane, ours: Worker, twin: Worker) -> None:
        self.plane = plane
        self.ours = ours
        self.twin = twin
        self.both = (ours, twin)
        self.pods: dict[str, Expected] = {}
        env = {"KUBECONFIG": str(plane.kubeconfig("admin")), "NODE_NAME": ours.name}
        self.daemon = Daemon(ours.large.space.folder / "daemon", {}, env=env)
        # Kept, because a ``Process`` is killed when the thread that started it exits.
        self._threads = ThreadPoolExecutor(len(self.both))
        self._signalled: set[str] = set()
        self._held: dict[Worker, dict[Key, tuple[str, frozenset[int]]]] = {ours: {}, twin: {}}
        self._witness = Workload.of(unique("system"), {})
        self.create(Expected(self._witness))

    @property
    def workloads(self) -> list[Expected]:
        """All pods except the one that started before numaplace, which stands for a node's system pods."""
        return [expected for expected in self.pods.values() if expected.pod is not self._witness]

    def configure(self, **nri: object) -> None:
        settings = self.ours.large.configuration(self.ours.kubelet.paths, nri={"mode": "exclusive", **nri})
        self.daemon.configure({**settings, "cluster": {"enabled": True}})

    def on_both(self, action: Callable[[Worker], object]) -> None:
        list(self._threads.map(action, self.both))

    def create(self, expected: Expected) -> None:
        self.pods[expected.pod.name] = expected
        for node in self.both:
            node.create(expected.pod, static=expected.static)

    def delete(self, expected: Expected) -> None:
        del self.pods[expected.pod.name]
        for node in self.both:
            node.delete(expected.pod.name, static=expected.static)

    def send(self, key: Key, number: signal.Signals) -> None:
        """Signal a running container on both nodes."""

        def send(node: Worker) -> None:
            container = _attempts(node)[key].id
            self._signalled.add(container)
            node.large.runtime.kill(container, number)

        self.on_both(send)

    def kill_sandbox(self, expected: Expected) -> None:
        """The kubelet then stops the pod's containers, and starts it again with its init containers."""

        def kill(node: Worker) -> None:
            attempts = _attempts(node)
            self._signalled.update(attempts[key].id for key in expected.running)
            node.large.runtime.kill(attempts[expected.pod.name, "main"].sandbox, signal.SIGKILL)

        self.on_both(kill)

    def attempts(self, key: Key) -> list[int]:
        """Return the container's restart count on each node."""
        return [_attempts(node)[key].number for node in self.both]

    def wait_for_pods(self) -> None:
        """Wait until each pod is in its expected state on both nodes."""
        _wait_for_none(self._unfinished, "the pods to reach their states")

    def check(self, *, restarted: bool = False) -> None:
        """Wait for the pods, and until their CPUs match those on the twin.

        ``restarted`` says that numaplace has rebuilt its state from the running containers. Stopped
        containers may then have got other CPUs.
        """
        self.wait_for_pods()
        until(lambda: is_connected(self.daemon), "numaplace to connect", detail=self.daemon.tail)
        lasting = {
            (name, container)
            for name, expected in self.pods.items()
            if not expected.phase
            for container in (*expected.pod.lasting_containers, *(["init"] * expected.initializing))
        }
        running = {attempt.id for attempt in _attempts(self.ours).values() if attempt.running}
        for node, held in self._held.items():
            for key, (container, _) in list(held.items()):
                if key not in lasting or (restarted and node is self.ours and container not in running):
                    del held[key]
        _wait_for_none(self._differences, "the CPUs to be as on the twin")

    def forget_cpus(self) -> None:
        """Allow the containers on our node to move before the next check."""
        self._held[self.ours].clear()

    def cpus(self, node: Worker, key: Key) -> frozenset[int]:
        return node.large.cpus(_attempts(node)[key].id)

    @property
    def _started(self) -> set[Key]:
        return {key for expected in self.pods.values() for key in expected.started}

    @property
    def _running(self) -> set[Key]:
        return {key for expected in self.pods.values() for key in expected.running}

    def wrong_containers(self, node: Worker) -> list[str]:
        """Describe the node's containers that have not reached their expected states."""
        try:
            attempts = _attempts(node)
        except grpc.RpcError as error:
            return [f"{node.name}: {error}"]
        started, alive = self._started, {key for key, attempt in attempts.items() if attempt.running}
        wrong = (alive ^ self._running) | (started - attempts.keys())
        wrong |= {key for key in started & attempts.keys() if attempts[key].id in self._signalled}
        return [f"{node.name}: {key}: {attempts.get(key)}" for key in sorted(wrong)]

    def _unfinished(self) -> list[str]:
        found = [error for node in self.both for error in self.wrong_containers(node)]
        if found:
            return found
        # The kubelet's admission counts the pods that it lists, so a pod's CPUs are free only once it is no
        # longer listed.
        active = {name for name, expected in self.pods.items() if not expected.phase}
        for node in self.both:
            found += [f"{node.name}: {name} in PodResources" for name in node.listed() ^ active]
        phases = {
            pod["metadata"]["name"]: pod["status"]["phase"] for pod in self.plane.api.items("/api/v1/pods")
        }
        return found + [
            f"{node.name}: {name} is not {expected.phase}"
            for node in self.both
            for name, expected in self.pods.items()
            if expected.phase and phases.get(f"{name}-{node.name}") != expected.phase
        ]

    def _differences(self) -> list[str]:
        """Compare the nodes. If they agree, remember each container's exclusive CPUs."""
        found, held, spare = [], {}, {}
        for node in self.both:
            held[node], pool, errors = self._observe(node)
            spare[node] = ALL - pool - {cpu for _, cpus in held[node].values() for cpu in cpus}
            found += [f"{node.name}: {error}" for error in errors]
        ours, twin = ({key: cpus for key, (_, cpus) in held[node].items()} for node in self.both)
        for key in sorted(self._running):
            if len(ours.get(key, ())) != len(twin.get(key, ())):
                found.append(f"{key} has the exclusive CPUs {ours.get(key)}, its twin {twin.get(key)}")
        quotas = [self._quotas(node) for node in self.both]
        if quotas[0] != quotas[1]:
            found.append(
                f"CFS quotas differ: {sorted(quotas[0] - quotas[1])}, {sorted(quotas[1] - quotas[0])}"
            )
        # No cpuset on our node has shown the CPUs of these stopped containers, so only their number is known.
        unseen = {key: len(cpus) for key, cpus in twin.items() if key not in ours}
        least = sum(count for key, count in unseen.items() if key in self._started)
        # Containers that are still to come need more CPUs or fewer, as they reuse those of init containers.
        waiting = [pod.pod for pod in self.pods.values() if pod.initializing and not pod.phase]
        to_come = sum(pod.most_cpus - len(twin.get((pod.name, "init"), ())) for pod in waiting)
        most = sum(unseen.values()) + int(to_come) + len(spare[self.twin])
        if not least <= len(spare[self.ours]) <= most:
            found.append(f"CPUs {sorted(spare[self.ours])} are unused; it should be {least} to {most}")
        if not found:
            self._held = held
        return found

    def _quotas(self, node: Worker) -> set[tuple[Key, str]]:
        attempts = _attempts(node)
        return {(key, node.large.quota(attempts[key].id)) for key in self._running}

    def _observe(
        self, node: Worker
    ) -> tuple[dict[Key, tuple[str, frozenset[int]]], frozenset[int], list[str]]:
        """Return the holders of exclusive CPUs with their ids, the shared pool, and what is wrong."""
        attempts, held, errors = _attempts(node), dict(self._held[node]), []
        pool = node.large.cpus(attempts[self._witness.name, "main"].id)
        for key in sorted(self._started):
            attempt = attempts.get(key)
            if attempt is None or not node.large.has_started(attempt.id):
                errors.append(f"{key} is being started")
                continue
            cpus = node.large.cpus(attempt.id)
            if key not in self._running and RESERVED_CPU in cpus:
                # After two failed starts numaplace sets the cpuset only once the container runs.
                continue
            if key in held and cpus != held[key][1]:
                errors.append(f"{key} has moved from CPUs {sorted(held[key][1])} to {sorted(cpus)}")
            elif RESERVED_CPU not in cpus:
                held[key] = attempt.id, cpus
            elif cpus != pool and node is self.ours:
                # The kubelet does not repeat an update that containerd loses while the container starts.
                errors.append(f"{key} shares CPUs {sorted(cpus)} instead of {sorted(pool)}")
        errors += [f"{key} shares {sorted(cpus & pool)}" for key, (_, cpus) in held.items() if cpus & pool]
        for first, second in itertools.combinations(held, 2):
            # An init container that runs again may use the CPUs of its pod's stopped containers.
            reused = first[0] == second[0] and not {first, second} <= self._running
            if held[first][1] & held[second][1] and not reused:
                errors.append(f"{first} and {second} share {sorted(held[first][1] & held[second][1])}")
        return held, pool, errors


def _attempts(node: Worker) -> dict[Key, Attempt]:
    found = node.large.cri().latest_attempts()
    return {(node.short(pod), container): attempt for (pod, container), attempt in found.items()}


def _wait_for_none(errors: Callable[[], list[str]], what: str) -> None:
    until(lambda: not errors(), what, limit_seconds=SETTLE_SECONDS, every_seconds=0.2, detail=errors)


@contextlib.contextmanager
def static_twins(scratch: Path, *, binaries: Path, etcd: Path) -> Iterator[StaticTwins]:
    """Run the cluster until the block ends."""
    with contextlib.ExitStack() as stack:
        plane = stack.enter_context(control_plane(binaries, etcd, scratch / "plane", nodes=("n1", "n2")))
        nodes = []
        for number, settings in enumerate((_KUBELET, _KUBELET | STATIC), start=1):
            large = stack.enter_context(large_node("containerd", scratch, number=number))
            running = kubelet(
                large.space, plane=plane, runtime_socket=large.runtime.socket, settings=settings
            )
            nodes.append(Worker(large, stack.enter_context(running), plane.api))
        twins = StaticTwins(plane, *nodes)
        stack.callback(twins.daemon.kill)
        twins.wait_for_pods()
        twins.configure()
        twins.daemon.start()
        twins.check()
        yield twins
