"""KEP-6007 behind the gate: its five user stories with no declared request, and pods wider than a NUMA node.

The stories' amounts are scaled to this node; stories 4 and 5 are the KEP's worked examples.
"""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Iterator, Mapping

import pytest
from cluster.gated import MARKER, POLICY, STRATEGY, GatedCluster, Worker, setting
from cluster.kep_history import History
from harness.hardware import NVIDIA, VF
from harness.pods import unique

WIDE = int(setting("WIDE", "30"))

pytestmark = pytest.mark.timeout(600 + 10 * WIDE)


@pytest.fixture
def worker(gated: GatedCluster) -> Iterator[Worker]:
    yield gated.workers[0]
    gated.workers[0].reload(strategy=STRATEGY, weights="")


def _pod(cpus: int, gib: int = 1, devices: Mapping[str, int] | None = None) -> dict[str, str | int]:
    return {"cpu": cpus, "memory": f"{gib}Gi", **(devices or {MARKER: 1})}


def _land(history: History, *pods: Mapping[str, str | int]) -> list[int]:
    """Create the pods one by one, and return the NUMA node of each."""
    return [
        node for one in pods for nodes in history.create({unique("story"): one})[0].values() for node in nodes
    ]


def _try(history: History, pod: Mapping[str, str | int]) -> list[int]:
    before = set(history.live)
    landed = _land(history, pod)
    history.delete(history.live - before)
    return landed


def test_story_1_pods_with_only_cpus_are_spread(gated: GatedCluster, worker: Worker) -> None:
    worker.reload(strategy="least-allocated")
    assert _land(History(gated), _pod(4), _pod(8), _pod(2), _pod(6), _pod(4)) == [0, 1, 2, 3, 2]


def test_story_2_jobs_are_packed(gated: GatedCluster, worker: Worker) -> None:
    worker.reload(strategy="most-allocated")
    history = History(gated)
    assert _land(history, _pod(13)) == [0]
    large = set(history.live)
    assert _land(history, _pod(4), _pod(4)) == [1, 1]
    history.delete(large)
    assert _land(history, _pod(4)) == [1]


def test_story_3_database_replicas_are_spread(gated: GatedCluster, worker: Worker) -> None:
    worker.reload(strategy="least-allocated")
    gated.deploy("database", _pod(2), replicas=4, nodeSelector={"kubernetes.io/hostname": worker.name})
    gated.wait_running(4)
    assert sorted(worker.numa_nodes().values()) == [[0], [1], [2], [3]]


def test_story_4_gpus_outweigh_cpus(gated: GatedCluster, worker: Worker) -> None:
    worker.reload(strategy="most-allocated")
    history, pod = History(gated), _pod(2, 1, {NVIDIA: 1})
    assert _land(history, _pod(12, 4, {NVIDIA: 1}), _pod(4, 2, {NVIDIA: 3})) == [0, 1]
    assert _try(history, pod) == [0]
    worker.reload(weights=f"{NVIDIA}=10")
    assert _try(history, pod) == [1]


def test_story_5_only_vfs_count(gated: GatedCluster, worker: Worker) -> None:
    worker.reload(strategy="least-allocated")
    history, pod = History(gated), _pod(2, 1, {VF: 1})
    shares = (_pod(4, 2, {VF: 6}), _pod(2, 1, {VF: 4}), _pod(12, 6, {VF: 1}), _pod(8, 2, {VF: 5}))
    assert _land(history, *shares) == [0, 1, 2, 3]
    assert _try(history, pod) == [1]
    worker.reload(weights="cpu=0,memory=0")
    assert _try(history, pod) == [2]


@pytest.mark.skipif(
    POLICY == "single-numa-node", reason="set NUMAPLACE_E2E_GATE_POLICY: this one rejects them"
)
def test_the_share_of_wider_pods(gated: GatedCluster) -> None:
    """Each wide pod comes to a few small ones and leaves again. It may differ from the KEP, but not fail."""
    chance, history = random.Random(1), History(gated)
    counts: Counter[str] = Counter()
    for number in range(WIDE):
        if number % 3 == 0:
            history.restart()
            for _ in range(chance.randint(1, 3)):
                small = chance.choice(({}, _pod(chance.randint(1, 4)))) | {VF: chance.randint(1, 3)}
                history.create({unique("small"): small})
        kind, limits = (
            ("VFs", {VF: chance.randint(9, 12)}),
            ("VFs, CPUs and memory", _pod(chance.randint(17, 20), 9, {VF: chance.randint(9, 12)})),
            ("CPUs and memory", _pod(chance.randint(17, 20), 9)),
        )[number % 3]
        name, steered = unique("wide"), gated.metric("bindings_total")["steered"]
        landed, expected = (one[name] for one in history.create({name: limits}))
        assert landed or not expected, (limits, expected, history.report())
        counts[
            f"{kind}: {'as the KEP' if landed == expected else 'elsewhere'}{'' if landed else ', rejected'}"
        ] += 1
        counts["steered"] += gated.metric("bindings_total")["steered"] - steered
        history.delete([name])
    print(*sorted(counts.items()), history.report(), sep="\n")
    assert counts["VFs: as the KEP"] > counts["VFs: elsewhere"]
