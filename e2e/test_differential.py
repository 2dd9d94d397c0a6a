"""numaplace predicts what the kubelet's own managers do: generated scenarios, compared exactly.

``NUMAPLACE_E2E_SCENARIOS`` sets how many (default 5,000), ``NUMAPLACE_E2E_FIRST_SEED`` where to begin.
With ``NUMAPLACE_E2E_MANAGERS=1.38`` it is that kubelet, and scenarios have strategies and weights.
"""

import json
import os
import subprocess
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from typing import Any

import pytest
import yaml
from harness.conformance import ConformanceProcess
from harness.differential import (
    IS_1_38,
    Tally,
    compare_seeds,
    conformance_program,
    disagreements,
    public_cases,
    simulated,
)
from numaplace.adapters.kubelet.config.gates import GATES
from numaplace.config.yamlfile.kubernetes_fields import KUBELET_KEYS, KUBELET_KEYS_OF_1_38

SCENARIOS = int(os.environ.get("NUMAPLACE_E2E_SCENARIOS", "5000"))
FIRST_SEED = int(os.environ.get("NUMAPLACE_E2E_FIRST_SEED", "0"))
CASES = yaml.safe_load((Path(__file__).parent / "cases" / "differential.yaml").read_text())
KUBELET_CASES = Path(__file__).parent.parent / "tests" / "cases" / "kubelet"
CONFIGURATIONS = yaml.safe_load((KUBELET_CASES / "configurations.yaml").read_text())
STATE_FILES = yaml.safe_load((KUBELET_CASES / "state_files.yaml").read_text())
MINOR = 38 if IS_1_38 else 37
VERSION = {"kubeletVersion": f"1.{MINOR}"}
NODE = {
    "numaNodes": [{"id": 0, "cpus": "0-7", "memory": "8Gi"}, {"id": 1, "cpus": "8-15", "memory": "8Gi"}],
    "cpuTopology": {"cores": [f"{cpu},{cpu + 1}" for cpu in range(0, 16, 2)]},
}
PUBLIC = public_cases(Path(__file__).parent.parent / "tests" / "cases" / "scenarios")


@pytest.fixture(scope="module")
def program() -> Path:
    return conformance_program()


def test_names_are_the_kubelets(program: Path) -> None:
    known = json.loads(subprocess.run([program, "-known"], check=True, capture_output=True, text=True).stdout)
    kinds = {key: kind for kind, keys in KUBELET_KEYS.items() for key in keys}
    kinds |= dict.fromkeys(KUBELET_KEYS_OF_1_38 if IS_1_38 else (), "str")
    assert known["keys"] | {"apiVersion": "str", "kind": "str"} == kinds
    gates = {name: gate["default"] if gate["locked"] else None for name, gate in known["gates"].items()}
    assert gates == GATES[MINOR]


def test_the_kubelet_refuses_the_same_configurations(program: Path) -> None:
    """The verdicts of tests/cases/kubelet/configurations.yaml, which numaplace doctor gives, too."""
    differing = []
    with ConformanceProcess(program) as process:
        for case in CONFIGURATIONS:
            if case.get("minor", MINOR) != MINOR:
                continue
            scenario = {"node": NODE, "kubelet": case["config"], "steps": []}
            error = process.run(scenario, preference="lowest").get("error")
            if bool(error) != bool(case["refused"]):
                differing.append((case["config"], error))
    assert differing == []


def test_the_kubelet_rejects_the_same_state_files(program: Path) -> None:
    differing = []
    with ConformanceProcess(program) as process:
        for case in STATE_FILES:
            manager = "cpu" if "cpu" in case else "memory"
            files = {f"{manager}_manager_state": case[manager].replace(*case.get("edit", ("", "")))}
            error = process.run({"node": NODE, "kubelet": case["config"]}, state_files=files).get("error")
            if bool(error) != bool(case["problem"]):
                differing.append((case["id"], error))
    assert differing == []


@pytest.mark.parametrize("case", [pytest.param(case, id=case["id"]) for case in CASES])
def test_kept_scenarios(case: dict[str, Any], program: Path) -> None:
    with ConformanceProcess(program) as process:
        kubelet = process.run(case["scenario"], preference=case["preference"])
        assert (
            disagreements(kubelet, simulated(case["scenario"] | VERSION, preference=case["preference"])) == []
        )


@pytest.mark.parametrize("name", PUBLIC)
def test_public_cases(name: str, program: Path) -> None:
    with ConformanceProcess(program) as process:
        kubelet = process.run(PUBLIC[name], preference="lowest")
        assert disagreements(kubelet, simulated(PUBLIC[name] | VERSION, preference="lowest")) == []


@pytest.mark.timeout(60 + SCENARIOS)
def test_generated_scenarios_agree(program: Path) -> None:
    workers = os.cpu_count() or 1
    parts = [range(FIRST_SEED + part, FIRST_SEED + SCENARIOS, workers) for part in range(workers)]
    total = Tally()
    with ProcessPoolExecutor(workers, mp_context=get_context("spawn")) as pool:
        for tally in pool.map(compare_seeds, [program] * workers, parts):
            total.add(tally)
    print(f"seeds {FIRST_SEED} to {FIRST_SEED + SCENARIOS - 1}: {total}")
    assert total.failures == [], "\n\n".join(total.failures)
