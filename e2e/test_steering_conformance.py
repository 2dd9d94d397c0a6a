"""The kubelet's own managers do what the plan of a turn predicts, and no pod is worse off: generated cases.

``NUMAPLACE_E2E_STEERING_CASES`` sets how many (default 1,000), ``NUMAPLACE_E2E_FIRST_SEED`` where to begin.
Each case has three or four pods.
"""

import os
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path

import pytest
from harness.conformance import ConformanceProcess, Scenario
from harness.differential import conformance_program
from harness.never_worse import SteeringTally, try_seeds

CASES = int(os.environ.get("NUMAPLACE_E2E_STEERING_CASES", "1000"))
FIRST_SEED = int(os.environ.get("NUMAPLACE_E2E_FIRST_SEED", "0"))
GPU = "example.com/gpu"
KINDS = (
    *(f"under {policy}" for policy in ("best-effort", "restricted", "single-numa-node")),
    *("in scope container", "in scope pod", "by the marker", "by devices", "in several steps"),
    *("with an init container", "with a sidecar", "beside init containers", "in a burst"),
)


@pytest.fixture(scope="module")
def program() -> Path:
    return conformance_program()


def _two_gpus_on_each_node(steps: list[Scenario]) -> Scenario:
    return {
        "node": {
            "numaNodes": [
                {"id": node, "cpus": f"{4 * node}-{4 * node + 3}", "memory": "1Gi"} for node in (0, 1)
            ],
            "devices": [{"resource": GPU, "numa": node, "count": 2} for node in (0, 1)],
        },
        "kubelet": {
            "topologyManagerPolicy": "single-numa-node",
            "cpuManagerPolicy": "static",
            "reservedSystemCPUs": "0",
        },
        "steps": steps,
    }


def test_the_managers_follow_each_step_of_a_turn(program: Path) -> None:
    container = {"cpu": 1, "memory": "1Mi", GPU: 1}
    containers = [{"name": name, **container} for name in "ab"]
    turn = [{"withhold": {GPU: [f"gpu-{node}-0", f"gpu-{node}-1"]}, "grants": [GPU]} for node in (0, 1)]
    steps: list[Scenario] = [
        {"create": {"name": "steered", "containers": containers}, "turn": turn},
        {"create": {"name": "after", "containers": containers}},
    ]
    with ConformanceProcess(program) as process:
        outcome = process.run(_two_gpus_on_each_node(steps))
    places = [[(one["affinity"], one["cpus"]) for one in step["containers"]] for step in outcome["steps"]]
    assert places == [[([1], "4"), ([0], "1")], [([0], "2"), ([1], "5")]]
    assert outcome["steps"][0]["calls"] == [{"resource": GPU, "size": 1}] * 2


@pytest.mark.timeout(60 + CASES)
def test_no_pod_comes_off_worse(program: Path) -> None:
    workers = os.cpu_count() or 1
    parts = [range(FIRST_SEED + part, FIRST_SEED + CASES, workers) for part in range(workers)]
    total = SteeringTally()
    with ProcessPoolExecutor(workers, mp_context=get_context("spawn")) as pool:
        for tally in pool.map(try_seeds, [program] * workers, parts):
            total.add(tally)
    print(f"seeds {FIRST_SEED} to {FIRST_SEED + CASES - 1}: {total}")
    assert total.failures == [], "\n\n".join(total.failures)
    assert min(total.pods["steered"], total.pods["denied"]) * 5 >= CASES
    assert [kind for kind in KINDS if total.moved[kind] * 100 < CASES] == [], "too few such pods were moved"
