"""Under ``nri.mode: exclusive``, ``simulate`` and ``explain`` show the CPUs of shared containers."""

import io
import json

from numaplace.cli.console import Console
from numaplace.cli.main import main
from telco_scenarios import printed, result

GPU = "nvidia.com/gpu"
SERVER = {"name": "main", "limits": {GPU: 1}}


def create(name, *containers, **more):
    return {"create": {"name": name, "containers": list(containers), **more}}


def database(name):
    return create(name, {"name": "main", "cpu": 10, "memory": "1Gi"})


def scenario(*steps, **more):
    return {
        "node": {
            "numaNodes": [{"id": n, "cpus": f"{32 * n}-{32 * n + 31}", "memory": "64Gi"} for n in (0, 1)],
            "devices": [{"resource": GPU, "numa": n, "count": 4} for n in (0, 1)],
        },
        "kubelet": {"reservedSystemCPUs": "0,32"},
        "placement": {"goal": "pack", "enforcement": "nri"},
        "steps": list(steps),
    } | more


def changes(step):
    return {
        one["pod"]: moved["cpus"] for moved in step.get("sharedCpuChanges", ()) for one in moved["containers"]
    }


def explained(directory, document, *options):
    file, out = directory / "scenario.json", io.StringIO()
    file.write_text(json.dumps(document))
    assert main(["explain", str(file), *options], Console(out=out, err=io.StringIO(), env={})) == 0
    return out.getvalue()


LIFE = scenario(
    create("gpu", SERVER, initContainers=[{"name": "init"}]),
    create("web", {"name": "main"}),
    database("a"),
    database("b"),
    {"delete": "b"},
    {"delete": "gpu"},
    {"delete": "a"},
)


def test_each_step_shows_whose_shared_cpus_it_changes(tmp_path):
    steps = result(tmp_path, LIFE)["steps"]
    first = [[one.get("sharedCpus") for one in step["containers"]] for step in steps[:3]]
    assert first == [["0-63", "0-31"], ["0-63"], [None]]
    beside = {"gpu": "0,11-31", "web": "0,11-63"}
    everywhere = {"gpu": "0,21-63", "web": "0,21-63"}
    assert list(map(changes, steps)) == [{}, {}, beside, everywhere, beside, {}, {"web": "0-63"}]
    text = printed(tmp_path, LIFE)[0]
    assert "0-31 (shared)" in text
    assert "moves gpu/main, web/main to 44 shared CPUs: 0,21-63" in text


def test_explain_follows_its_pod_through_the_later_steps(tmp_path):
    later = json.loads(explained(tmp_path, LIFE, "--pod", "gpu", "-o", "json"))["laterSharedCpus"]
    assert [(one["step"], one["cpus"]) for one in later] == [(2, "0,11-31"), (3, "0,21-63"), (4, "0,11-31")]
    assert "Step 3 moves gpu/main to 44 shared CPUs: 0,21-63." in explained(tmp_path, LIFE, "--pod", "gpu")


def test_a_pod_that_runs_from_the_start_stays_beside_its_gpu(tmp_path):
    running = [
        {
            "name": "old",
            "containers": [SERVER],
            "holds": [{"container": "main", "devices": {GPU: ["gpu-0-0"]}}],
        }
    ]
    [step] = result(tmp_path, scenario(database("a"), running=running))["steps"]
    assert changes(step) == {"old": "0,11-31"}


def test_without_nri_no_shared_cpus_are_shown(tmp_path):
    assert "hared" not in json.dumps(result(tmp_path, LIFE | {"placement": {"goal": "pack"}})["steps"])
