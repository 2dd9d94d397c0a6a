"""``nri.mode: exclusive`` against the kubelet's CPU manager ``static``, on two real nodes (static_twin.py).

``NUMAPLACE_E2E_TWIN`` is the number of generated steps, ``NUMAPLACE_E2E_TWIN_SEED`` selects others.
"""

import dataclasses
import operator
import os
import random
import time
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from signal import SIGKILL, SIGTERM

import pytest
from cluster.large_node import ALL
from cluster.static_twin import SETTLE_SECONDS, STATIC, Expected, StaticTwins, Workload, static_twins
from harness.pods import Container, unique
from harness.waiters import until

STEPS = int(os.environ.get("NUMAPLACE_E2E_TWIN", "28"))
SEED = int(os.environ.get("NUMAPLACE_E2E_TWIN_SEED", "14"))
"""The first four rounds of this seed have 19 kinds of steps."""

STEPS_PER_ROUND = 7
MOST_PODS = 9
SETTINGS = (
    {"reservedCPUs": "0-1"},
    {"reservedCPUs": "0,8", "sharedMin": 1},
    {"sharedMin": 2},
    {"memory": True},
    {},
)
CPU_BUDGET = len(ALL) - 5
"""The exclusive CPUs that all ``SETTINGS`` allow."""


def container(name: str, cpus: float, *, sidecar: bool = False) -> Container:
    return Container(name, {"cpu": f"{round(cpus * 1000)}m", "memory": "64Mi"}, sidecar=sidecar)


def has_init(pod: Workload) -> bool:
    return any(not member.sidecar for member in pod.init_containers)


def is_up(expected: Expected) -> bool:
    return not (expected.phase or expected.initializing or expected.failing)


def restarts(expected: Expected) -> bool:
    return is_up(expected) and expected.pod.restart_policy != "Never"


class History:
    """Generates steps in rounds. The steps of a round concern different pods, and overlap in time.

    Steps are dealt from a shuffled deck, so a short run has most kinds. A step returns False if it does not
    apply yet, and stays in the deck.
    """

    def __init__(self, twins: StaticTwins, seed: int, volumes: Path) -> None:
        self._twins = twins
        self._chance = random.Random(seed)
        self._volumes = volumes
        self._deck: list[Callable[[], bool]] = []
        self._idle: list[Expected] = []
        self._free_cpus = 0.0
        self._restart: Callable[[], None] | None = None
        self._lost_state = False
        self._repairable_at: dict[str, list[int]] = {}
        self._rounds = self._last_outage = 0
        self._steps: list[str] = []
        self.counts: Counter[str] = Counter()

    def round(self, most: int) -> int:
        """Make up to ``most`` steps and compare the nodes; return the number of steps."""
        twins = self._twins
        self._idle, self._steps, self._restart, self._lost_state = twins.workloads, [], None, False
        self._free_cpus = CPU_BUDGET - sum(pod.pod.most_cpus for pod in self._idle if not pod.phase)
        # Its crash loop is costly, so a pod fails to start for one round only.
        repairs = [expected for expected in self._idle if expected.failing and not expected.phase]
        self._idle = [expected for expected in self._idle if expected not in repairs]
        self._rounds += 1
        self._deal(most)
        print(time.strftime("%X"), "; ".join(self._steps), flush=True)
        if self._restart:
            self._restart()
        for expected in repairs:
            self._repair(expected)
        twins.check(restarted=self._lost_state)
        return len(self._steps)

    def _deal(self, most: int) -> None:
        self._play(most)
        if len(self._steps) < most:
            missing = [step for step in self._kinds() if step not in self._deck]
            self._deck += self._chance.sample(missing, len(missing))
            self._play(most)

    def _play(self, most: int) -> None:
        for step in list(self._deck):
            if len(self._steps) < most and step():
                self._deck.remove(step)

    def _kinds(self) -> list[Callable[[], bool]]:
        return [
            *(self.whole_cpus, self.shared_cpus, self.with_init, self.with_sidecar, self.pod_level),
            *(self.job, self.job_with_init, self.job_without_program, self.late_program),
            *(self.complete_init, self.fail_init, self.crash, self.crash_and_stay_down, self.kill_sandbox),
            *(self.complete_job, self.fail_job, self.delete, self.delete_oldest, self.delete_finished),
            *(self.restart_numaplace, self.change_settings, self.restart_kubelet, self.restart_containerd),
        ]

    def _done(self, kind: str, detail: object = "") -> bool:
        self.counts[kind] += 1
        self._steps.append(f"{kind} {detail}".strip())
        return True

    # New pods

    def whole_cpus(self) -> bool:
        second = self._chance.choice([(), (container("second", 1),), (container("second", 0.5),)])
        return self._create("whole CPUs", self._main(), *second)

    def shared_cpus(self) -> bool:
        burstable = Container(limits={"cpu": "1000m"})
        return self._create(
            "shared CPUs", self._chance.choice([Container(), burstable, container("main", 1.5)])
        )

    def with_init(self) -> bool:
        return self._create("init container", self._main(), init=(self._init(),))

    def with_sidecar(self) -> bool:
        sidecar = container("sidecar", self._chance.choice((0.5, 1, 1)), sidecar=True)
        init = self._chance.choice([(sidecar,), (sidecar, self._init()), (self._init(), sidecar)])
        return self._create("sidecar", self._main(), init=init)

    def pod_level(self) -> bool:
        main = self._chance.choice([Container(), container("main", 1)])
        limits = {"cpu": "2", "memory": "256Mi"}
        return self._create("pod-level resources", main, Container("second"), pod_limits=limits)

    def job(self) -> bool:
        return self._create("Job", self._main(), restart_policy=self._chance.choice(("Never", "OnFailure")))

    def job_with_init(self) -> bool:
        return self._create(
            "Job with init container", self._main(), init=(self._init(),), restart_policy="Never"
        )

    def job_without_program(self) -> bool:
        return self._create("Job that cannot start", self._main(), restart_policy="Never", failing=True)

    def late_program(self) -> bool:
        return self._create("failed starts", container("main", self._chance.choice((0.5, 1))), failing=True)

    def _main(self) -> Container:
        return container("main", self._chance.choice((1, 1, 2, 3)))

    def _init(self) -> Container:
        return container("init", self._chance.choice((0.5, 1, 2)))

    def _create(
        self,
        kind: str,
        *containers: Container,
        init: tuple[Container, ...] = (),
        failing: bool = False,
        **spec,
    ) -> bool:
        pod = Workload("", containers, init, **spec)
        if pod.most_cpus > self._free_cpus or self._active() >= MOST_PODS:
            return False
        self._free_cpus -= pod.most_cpus
        name = unique("pod")
        pod = dataclasses.replace(pod, name=name, volume=self._volumes / name)
        (self._volumes / name).mkdir()
        if not failing:
            pod.install_program()
        expected = Expected(pod, initializing=has_init(pod), failing=failing)
        expected.static = pod.restart_policy == "Always" and self._chance.random() < 0.25
        expected.phase = "Failed" if failing and pod.restart_policy == "Never" else ""
        self._repairable_at[name] = [2, 2]
        self._twins.create(expected)
        return self._done(f"create: {kind}", name)

    # The life of a pod

    def complete_init(self) -> bool:
        expected = self._pick(lambda pod: pod.initializing and not pod.phase)
        if expected is None:
            return False
        self._twins.send((expected.pod.name, "init"), SIGTERM)
        expected.initializing = False
        return self._done("init container completes", expected.pod.name)

    def fail_init(self) -> bool:
        expected = self._pick(lambda pod: pod.initializing and not pod.phase)
        if expected is None:
            return False
        self._twins.send((expected.pod.name, "init"), SIGKILL)
        expected.phase = "Failed" if expected.pod.restart_policy == "Never" else ""
        return self._done("init container fails", expected.pod.name)

    def crash(self) -> bool:
        expected = self._pick(restarts)
        if expected is None:
            return False
        key = self._chance.choice(sorted(expected.running))
        self._twins.send(key, SIGKILL)
        return self._done("crash", "/".join(key))

    def crash_and_stay_down(self) -> bool:
        expected = self._pick(restarts)
        if expected is None:
            return False
        key = (expected.pod.name, "main")
        self._repairable_at[expected.pod.name] = [number + 3 for number in self._twins.attempts(key)]
        expected.pod.remove_program()
        expected.failing = True
        self._twins.send(key, SIGKILL)
        return self._done("crash, then failed starts", expected.pod.name)

    def _repair(self, expected: Expected) -> None:
        """Provide the program once two starts have failed."""
        key, least = (expected.pod.name, "main"), self._repairable_at[expected.pod.name]
        until(
            lambda: all(map(operator.ge, self._twins.attempts(key), least, strict=True)),
            f"two failed starts of {key}",
            limit_seconds=SETTLE_SECONDS,
        )
        expected.pod.install_program()
        expected.failing = False

    def kill_sandbox(self) -> bool:
        expected = self._pick(restarts)
        if expected is None:
            return False
        self._twins.kill_sandbox(expected)
        expected.initializing = has_init(expected.pod)
        return self._done("sandbox dies", expected.pod.name)

    def complete_job(self) -> bool:
        expected = self._pick(lambda pod: is_up(pod) and pod.pod.restart_policy != "Always")
        if expected is None:
            return False
        self._twins.send((expected.pod.name, "main"), SIGTERM)
        expected.phase = "Succeeded"
        return self._done("Job completes", expected.pod.name)

    def fail_job(self) -> bool:
        expected = self._pick(lambda pod: is_up(pod) and pod.pod.restart_policy == "Never")
        if expected is None:
            return False
        self._twins.send((expected.pod.name, "main"), SIGKILL)
        expected.phase = "Failed"
        return self._done("Job fails", expected.pod.name)

    def delete(self) -> bool:
        return self._delete(self._pick(lambda pod: not pod.phase and self._is_crowded()))

    def delete_oldest(self) -> bool:
        oldest = next((pod for pod in self._idle if not pod.phase), None)
        return self._delete(self._pick(lambda pod: pod is oldest and self._is_crowded()))

    def _is_crowded(self) -> bool:
        return self._free_cpus < 3 or self._active() >= MOST_PODS

    def _active(self) -> int:
        return sum(not expected.phase for expected in self._twins.workloads)

    def delete_finished(self) -> bool:
        finished = [pod for pod in self._idle if pod.phase]
        for expected in finished[:-2]:
            self._idle.remove(expected)
            self._twins.delete(expected)
        return len(finished) > 2 and self._done("delete finished Jobs")

    def _delete(self, expected: Expected | None) -> bool:
        if expected is None:
            return False
        self._twins.delete(expected)
        return self._done("delete", expected.pod.name)

    def _pick(self, fits: Callable[[Expected], bool]) -> Expected | None:
        """Return a pod that no other step of this round concerns."""
        candidates = [expected for expected in self._idle if fits(expected)]
        if not candidates:
            return None
        chosen = self._chance.choice(candidates)
        self._idle.remove(chosen)
        return chosen

    # Outages. Each begins a round.

    def restart_numaplace(self) -> bool:
        """The round's pods start without numaplace."""
        if not self._begin_outage("restart numaplace"):
            return False
        self._twins.daemon.kill()
        self._restart = lambda: (self._twins.wait_for_pods(), self._twins.daemon.start())
        self._lost_state = True
        return True

    def change_settings(self) -> bool:
        """Only numaplace's settings change: a kubelet would discard its assignments, or refuse to start."""
        settings = SETTINGS[self.counts["change settings"] % len(SETTINGS)]
        how = self._chance.choice(("reload", "restart"))
        if not self._begin_outage("change settings", f"to {settings} by {how}"):
            return False
        daemon = self._twins.daemon
        self._twins.configure(**settings)
        if how == "reload":
            daemon.reload()
        else:
            daemon.terminate()
            daemon.start()
        self._lost_state = True
        return True

    def restart_kubelet(self) -> bool:
        """The kubelets find the round's changes when they start."""
        if not self._begin_outage("restart kubelet"):
            return False
        self._twins.on_both(lambda node: node.kubelet.kill())
        self._restart = lambda: self._twins.on_both(lambda node: node.kubelet.start())
        return True

    def restart_containerd(self) -> bool:
        """No container is starting meanwhile: whether that start fails would differ between the nodes."""
        twins = self._twins
        if any(pod.failing and not pod.phase for pod in twins.workloads):
            return False
        if not self._begin_outage("restart containerd"):
            return False
        twins.on_both(lambda node: (node.large.runtime.end(), node.large.runtime.start()))
        # Its CRI service is ready later than its socket.
        twins.wait_for_pods()
        return True

    def _begin_outage(self, kind: str, detail: str = "") -> bool:
        """Return whether the outage may begin. Once a kind has occurred, it waits for two calm rounds."""
        if self._steps or not self._idle or (self.counts[kind] and self._rounds <= self._last_outage + 2):
            return False
        self._last_outage = self._rounds
        return self._done(kind, detail)


@pytest.fixture(scope="module")
def cluster() -> Iterator[StaticTwins]:
    scratch, binaries, etcd = (
        Path(os.environ[f"NUMAPLACE_CLUSTER_{name}"]) for name in ("SCRATCH", "CONTROLPLANE", "ETCD")
    )
    with static_twins(scratch, binaries=binaries, etcd=etcd) as running:
        yield running


@pytest.fixture
def twins(cluster: StaticTwins) -> StaticTwins:
    """The cluster without the pods of an earlier test."""
    for expected in cluster.workloads:
        cluster.delete(expected)
    cluster.check()
    return cluster


def run(twins: StaticTwins, cpus: float) -> Expected:
    expected = Expected(Workload(unique("pod"), (container("main", cpus),)))
    twins.create(expected)
    return expected


@pytest.mark.timeout(600 + 20 * STEPS)
def test_generated_steps(twins: StaticTwins) -> None:
    volumes = Path(os.environ["NUMAPLACE_CLUSTER_SCRATCH"]) / "volumes"
    volumes.mkdir()
    history, left = History(twins, SEED, volumes), STEPS
    while left:
        left -= history.round(min(left, STEPS_PER_ROUND))
    # No CPU is lost, although finished Jobs still exist.
    for expected in twins.workloads:
        if not expected.phase:
            twins.delete(expected)
    twins.check()
    last = run(twins, CPU_BUDGET)
    twins.check()
    assert len(twins.cpus(twins.ours, (last.pod.name, "main"))) == CPU_BUDGET
    for kind, count in sorted(history.counts.items()):
        print(f"{count:5} {kind}")


@pytest.mark.timeout(600)
def test_moving_to_static_and_back_without_a_drain(twins: StaticTwins) -> None:
    """The steps of docs/nri.md."""
    ours, daemon = twins.ours, twins.daemon
    keys = [(run(twins, cpus).pod.name, "main") for cpus in (4, 2, 0.5)]
    twins.check()
    containers = ours.large.cri().running()

    def restart_daemon(mode: str) -> None:
        daemon.terminate()
        twins.configure(mode=mode)
        daemon.start()
        daemon.wait_ready()

    restart_daemon("off")
    with ours.kubelet.running_with(STATIC):
        twins.forget_cpus()
        restart_daemon("exclusive")
        twins.check()
        until(lambda: "static" in daemon.page("/nri")["reason"], "numaplace to leave the CPUs to the kubelet")
        keys.append((run(twins, 3).pod.name, "main"))
        twins.check()
        assert {key[0]: twins.cpus(ours, key) for key in keys if key != keys[2]} == ours.exclusive_cpus()
    # From here on the check also demands the very CPUs that the kubelet has assigned.
    until(
        lambda: len(daemon.page("/nri")["containers"]) == 3,
        "numaplace to take over",
        limit_seconds=SETTLE_SECONDS,
        detail=lambda: daemon.page("/nri"),
    )
    run(twins, 1)
    twins.check()
    assert containers.items() <= ours.large.cri().running().items()


@pytest.mark.timeout(600)
def test_a_pod_that_requires_numaplace_waits_for_it(twins: StaticTwins) -> None:
    ours = twins.ours
    ours.large.runtime.validate_required_plugins()
    twins.daemon.terminate()
    annotations = {"required-plugins.noderesource.dev/pod": '["numaplace"]'}
    ordinary = run(twins, 0.5)
    twins.wait_for_pods()
    waiting = Workload(unique("dpdk"), (container("main", 2),), annotations=annotations)
    twins.create(Expected(waiting))

    def waiting_state() -> dict[str, str]:
        statuses = ours.kubelet.pods().get(f"{waiting.name}-{ours.name}", {}).get("containerStatuses", [{}])
        return statuses[0].get("state", {}).get("waiting", {})

    until(
        lambda: "numaplace" in waiting_state().get("message", ""),
        "containerd to reject it",
        detail=waiting_state,
    )
    assert ordinary.pod.name in ours.running()
    twins.daemon.start()
    twins.check()
    assert len(ours.large.first_cpus(ours.running()[waiting.name])) == 2
