"""``numaplace simulate`` and ``numaplace explain`` from the command line."""

import io
import json
import re
from pathlib import Path

import pytest
from numaplace.cli.console import Console
from numaplace.cli.main import main
from numaplace.cli.output.progress import Progress
from numaplace.simulate.scenario.load import load_scenario
from numaplace.simulate.simulator.comparison import affordable_runs

ROOT = Path(__file__).parents[2]
EXAMPLE = str(ROOT / "docs" / "examples" / "scenario.yaml")


class Terminal(io.StringIO):
    def isatty(self) -> bool:
        return True


def call(*argv, out=None, err=None):
    console = Console(out=out or io.StringIO(), err=err or io.StringIO(), env={})
    code = main(argv, console)
    return code, console.out.getvalue(), console.err.getvalue()


def test_the_page_shows_what_the_commands_print(monkeypatch):
    """The whole output after a command is the real one. tests/docs compares excerpts."""
    monkeypatch.chdir(ROOT)
    page = (ROOT / "docs" / "simulate.md").read_text()
    shown = re.findall(
        r"^```sh\nnumaplace ((?:simulate|explain) [^\n]*)\n```\n\n```text\n(.*?)^```", page, re.M | re.S
    )
    assert len(shown) >= 2
    for command, output in shown:
        code, out, err = call(*command.split())
        assert (code, err) == (0, "")
        assert out == output, command


@pytest.mark.parametrize("file", sorted(ROOT.glob("docs/examples/scenario*.yaml")), ids=lambda one: one.stem)
def test_an_example_fits_100_columns(file):
    code, out, err = call("simulate", str(file))
    assert code == 0
    assert max(map(len, (out + err).splitlines())) <= 100


def test_json(monkeypatch):
    monkeypatch.chdir(ROOT)
    code, out, _ = call("simulate", EXAMPLE, "-o", "json")
    document = json.loads(out)
    assert code == 0
    assert [step["pod"] for step in document["steps"]] == ["infer", "train", "late"]
    assert [one["id"] for one in document["node"]["numaNodes"]] == [0, 1]


def test_a_wrong_file_is_bad_input(tmp_path):
    file = tmp_path / "s.yaml"
    file.write_text("node: {numaNodes: [{id: 0}]}\nstep: []\n")
    for command in ("simulate", "explain"):
        code, out, err = call(command, str(file))
        assert (code, out) == (2, "")
        assert err.startswith(f'numaplace: the scenario is invalid (1 to fix):\n{file}:2: unknown key "step"')


@pytest.mark.parametrize("command", ["simulate", "explain"])
def test_notes_are_printed(tmp_path, command):
    file = tmp_path / "s.yaml"
    file.write_text(
        "node: {numaNodes: [{id: 0, cpus: 0-3}]}\nkubelet: {topologyManagerScope: pod}\n"
        "steps: [{create: {name: a, containers: [{name: c}]}}]"
    )
    code, _, err = call(command, str(file))
    assert (code, "topologyManagerScope: pod has no effect" in err) == (0, True)
    for more in ([], ["--runs", "1"], ["--compare", "--runs", "1"])[: 1 if command == "explain" else 3]:
        [note] = json.loads(call(command, str(file), "-o", "json", *more)[1])["notes"]
        assert note in err


def test_explain_points_to_the_form_for_a_pod_or_a_manifest(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("pod.yaml").write_text("kind: Pod\n")
    for argument, hint in (
        ("train-7", "kubectl numaplace explain train-7"),
        ("pod.yaml", "explain -f pod.yaml"),
    ):
        code, _, err = call("explain", argument)
        assert (code, hint in err) == (2, True)


@pytest.mark.parametrize(("limit", "runs"), [(63, None), (64, 4), (1600, 66), (2400, 100)])
def test_a_large_comparison_has_fewer_runs_or_is_refused(tmp_path, monkeypatch, limit, runs):
    monkeypatch.setattr("numaplace.simulate.simulator.comparison.MAX_RUN_WORK", limit)
    file = tmp_path / "s.yaml"
    file.write_text(
        "node: {numaNodes: [{id: 0, cpus: 0-3}]}\n"
        "steps: [{create: {name: a, containers: [{name: c}, {name: d}]}}]"
    )
    code, out, err = call("simulate", str(file), "--compare", "-o", "json")
    if runs is None:
        assert (code, "at most 1;" in err) == (2, True)
    else:
        assert json.loads(out)["settings"][0]["runs"] == runs


def test_a_scenario_without_steps_shows_the_node(tmp_path):
    file = tmp_path / "s.yaml"
    file.write_text("node: {numaNodes: [{id: 0}, {id: 1}]}\n")
    assert call("simulate", str(file)) == (
        0,
        "NUMA nodes 0-1; no resource manager has allocatable resources.\n",
        "",
    )
    code, _, err = call("explain", str(file))
    assert code == 2
    assert err == "numaplace: the scenario creates no pod (its pods: none)\n"


def test_explain_of_an_unknown_pod():
    code, _, err = call("explain", EXAMPLE, "--pod", "nobody")
    assert code == 2
    assert err == 'numaplace: the scenario creates no pod "nobody" (its pods: infer, train, late)\n'


def test_explain_names_the_vetoes_and_what_would_help():
    code, out, _ = call("explain", EXAMPLE, "-o", "json")
    document = json.loads(out)
    assert code == 0
    assert document["admitted"] is False
    (decision,) = document["decisions"]
    vetoes = {tuple(mask["numa"]): mask["vetoes"] for mask in decision["masks"]}
    assert vetoes[(0,)] == ["nvidia.com/gpu"]
    assert vetoes[(1,)] == ["nvidia.com/gpu"]
    assert decision["masks"][0]["lacks"] == [{"resource": "nvidia.com/gpu", "free": 0, "requested": 1}]
    assert "It would be admitted without pod default/infer." in decision["wouldHelp"]
    assert document["cause"]["resources"][0]["free"] == [{"numa": [n], "amount": 0} for n in (0, 1)]


def test_explain_shows_scores_weights_and_the_rule():
    _, out, _ = call("explain", EXAMPLE, "--pod", "infer", "-o", "json")
    document = json.loads(out)
    (decision,) = document["decisions"]
    assert decision["affinity"] == [1]
    assert (decision["decidedBy"], decision["structural"]) == ("score", [0])
    weights = {one["name"]: one["weight"] for one in decision["resources"]}
    assert weights == {"nvidia.com/gpu": 10, "cpu": 1, "memory": 1}
    first, second, both = decision["masks"]
    assert (first["candidate"]["score"], first["lostBy"]) == (31, "score")
    assert (second["candidate"]["score"], second["chosen"]) == (66, True)
    assert both["candidate"] is None


SPLIT = """
node:
  numaNodes: [{id: 0, cpus: "0-5", memory: 16Gi}, {id: 1, cpus: "6-11", memory: 16Gi}]
kubelet:
  topologyManagerPolicy: POLICY
  topologyManagerScope: SCOPE
  cpuManagerPolicy: static
  reservedSystemCPUs: "0,6"
steps:
  - create: {name: a, containers: [{name: c, cpu: 4, memory: 1Gi}]}
  - create: {name: b, containers: [{name: c, cpu: 4, memory: 1Gi}]}
  - create: {name: late, containers: [{name: c, cpu: 2, memory: 1Gi}]}
"""


@pytest.mark.parametrize(
    ("policy", "scope", "texts"),
    [
        (
            "single-numa-node",
            "container",
            ["Container c: 2 CPUs", "with cpu: 1 for container c.", "under the policy best-effort"],
        ),
        (
            "restricted",
            "pod",
            ["All containers together: 2 CPUs", "but not preferred", "without pod default/a."],
        ),
        ("best-effort", "container", ["NUMA 0-1, decided by: the only choice; not preferred"]),
        ("none", "container", ["policy is none"]),
    ],
)
def test_explain_says_it_in_words(tmp_path, policy, scope, texts):
    file = tmp_path / "s.yaml"
    file.write_text(SPLIT.replace("POLICY", policy).replace("SCOPE", scope))
    code, out, _ = call("explain", str(file))
    assert code == 0
    for text in texts:
        assert text in out


def test_explain_of_eight_nodes_stays_readable(tmp_path):
    nodes = ", ".join(f'{{id: {n}, cpus: "{4 * n}-{4 * n + 3}", memory: 8Gi}}' for n in range(8))
    file = tmp_path / "s.yaml"
    file.write_text(
        f"node: {{numaNodes: [{nodes}]}}\n"
        "kubelet: {topologyManagerPolicy: best-effort, cpuManagerPolicy: static, reservedSystemCPUs: '0'}\n"
        "steps: [{create: {name: p, containers: [{name: c, cpu: 2, memory: 1Gi}]}}]\n"
    )
    _, out, _ = call("explain", str(file))
    assert len(out.splitlines()) < 40
    assert "wider sets of NUMA nodes are not shown" in out


def test_a_long_run_shows_progress_on_a_terminal_only():
    now = iter(range(100))
    err = Terminal()
    progress = Progress(Console(err=err, env={}), 400, clock=lambda: float(next(now)))
    progress(200)
    assert "[###############...............] 200/400 steps" in err.getvalue()
    progress.close()
    assert err.getvalue().endswith("\r\x1b[K")
    for quiet, total in ((io.StringIO(), 400), (Terminal(), 10)):
        progress = Progress(Console(err=quiet, env={}), total, clock=lambda: float(next(now)))
        progress(5)
        progress.close()
        assert quiet.getvalue() == ""


def test_colour_on_a_terminal_only():
    _, plain, _ = call("simulate", EXAMPLE)
    _, coloured, _ = call("simulate", EXAMPLE, out=Terminal())
    assert "\x1b[" not in plain
    assert re.sub(r"\x1b\[\d*m", "", coloured).split() == plain.split()


UNALIGNED = """
node:
  numaNodes: [{id: 0, cpus: "0-15", memory: 64Gi}, {id: 1, cpus: "16-31", memory: 64Gi}]
  devices: [{resource: a.com/gpu, numa: 0, count: 4}, {resource: a.com/gpu, numa: 1, count: 4}]
steps:
  - create: {name: train, containers: [{name: main, cpu: 4, memory: 4Gi, a.com/gpu: 2}]}
"""


@pytest.fixture
def unaligned(tmp_path):
    file = tmp_path / "unaligned.yaml"
    file.write_text(UNALIGNED)
    return str(file)


def test_what_the_kubelet_leaves_to_chance_is_said(unaligned):
    _, out, _ = call("simulate", unaligned)
    assert "a.com/gpu: gpu-0-0 gpu-0-1\n          reason: random" in out
    assert "--runs 100 shows the frequency of each outcome" in out
    first, again = (call("simulate", unaligned, "--seed", "3")[1] for _ in range(2))
    assert first == again
    assert first != out


def test_many_runs_show_how_likely_each_outcome_is(unaligned):
    """Two of eight GPUs, four on each node: 3 of 7 pairs are on one node."""
    code, out, _ = call("simulate", unaligned, "--runs", "400", "-o", "json")
    document = json.loads(out)
    (container,) = document["containers"]
    on_one_node = sum(one["runs"] for one in container["numa"] if len(one["nodes"]) == 1)
    assert (code, document["runs"], container["admitted"]) == (0, 400, 400)
    assert on_one_node / 400 == pytest.approx(3 / 7, abs=0.1)
    _, table, _ = call("simulate", unaligned, "--runs", "400")
    assert f"{100 * on_one_node / 400:.0f} %" in table
    assert call("simulate", unaligned, "--runs", "-1")[0] == 2


def test_explain_says_what_ended_init_containers_still_hold(tmp_path):
    """kubernetes/kubernetes#112228."""
    file = tmp_path / "leaked.yaml"
    file.write_text("""
node: {numaNodes: [{id: 0, cpus: "0-7", memory: 32Gi}], cpuTopology: {cores: ["0,4", "1,5", "2,6", "3,7"]}}
kubelet: {cpuManagerPolicy: static, kubeReserved: {cpu: 500m, memory: 1Gi}}
steps:
  - create:
      name: p1
      initContainers: [{name: init, cpu: 1, memory: 50Mi}]
      containers: [{name: main, cpu: 2, memory: 50Mi}]
  - create: {name: p2, containers: [{name: main, cpu: 6, memory: 50Mi}]}
""")
    _, out, _ = call("explain", str(file))
    assert "CPU 4: held by p1's init container init, which has exited, until p1 terminates." in out
    _, out, _ = call("explain", str(file), "-o", "json")
    left = {"pod": "p1", "container": "init", "cpus": "4"}
    assert json.loads(out)["heldByEndedInitContainers"] == [left]


def test_a_reserved_cpu_that_a_container_holds_is_named_and_not_counted(tmp_path):
    """kubernetes/kubernetes#124066: with a CPU offline the kubelet counts one CPU per core."""
    file = tmp_path / "offline.yaml"
    file.write_text("""
node: {numaNodes: [{id: 0, cpus: "0-6", memory: 16Gi}], cpuTopology: {cores: ["0,4", "1,5", "2,6", "3"]}}
kubelet: {cpuManagerPolicy: static, reservedSystemCPUs: "0"}
steps:
  - create: {name: a, containers: [{name: c, cpu: 2, memory: 1Gi}]}
  - create: {name: b, containers: [{name: c, cpu: 2, memory: 1Gi}]}
""")
    _, out, _ = call("simulate", str(file))
    assert re.search(r"cpu +0 +6 +3 +3 +50\n", out)
    assert "CPUs that are reserved for the system: 0." in out


def test_a_node_that_could_never_do_is_no_advice(tmp_path):
    file = tmp_path / "memoryless.yaml"
    file.write_text("""
node: {numaNodes: [{id: 0, cpus: "0-7", memory: 8Gi}, {id: 1, cpus: "8-15"}]}
kubelet:
  topologyManagerPolicy: single-numa-node
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  reservedSystemCPUs: "0"
  reservedMemory: [{numaNode: 0, limits: {memory: 1Gi}}]
steps:
  - create: {name: a, containers: [{name: c, cpu: 4, memory: 4Gi}]}
  - create: {name: b, containers: [{name: c, cpu: 4, memory: 2Gi}]}
""")
    _, out, _ = call("explain", str(file))
    assert "cpu (4) fits on NUMA 1, memory (2Gi) fits on NUMA 0" in out
    assert "It would be admitted with cpu: 3 for container c." in out


def test_gates_that_play_no_part_are_named(tmp_path):
    """A kubelet starts with TopologyManagerPolicyOptions, which is always on."""
    file = tmp_path / "s.yaml"
    file.write_text("""
node: {numaNodes: [{id: 0, cpus: "0-7", memory: 8Gi}]}
kubelet: {featureGates: {TopologyManagerPolicyOptions: true, CPUManagerPolicyAlphaOptions: true}}
""")
    code, _, err = call("simulate", str(file))
    assert code == 0
    assert (
        err == f"note: {file}:3: kubelet.featureGates: no effect on placement: TopologyManagerPolicyOptions\n"
    )


@pytest.mark.parametrize(
    ("nic", "kind", "closeness", "paired", "noted"),
    [
        ("vpc.amazonaws.com/efa", "", "auto", True, False),
        ("example.com/port", "", "auto", False, True),
        ("example.com/port", "nic", "auto", True, False),
        ("example.com/port", "other", "auto", False, False),
        ("example.com/port", "", "[[nvidia.com/gpu, example.com/port]]", True, False),
    ],
)
def test_a_device_with_a_pci_path_is_paired_or_its_kind_is_requested(
    tmp_path, nic, kind, closeness, paired, noted
):
    file = tmp_path / "s.yaml"
    file.write_text(f"""
node:
  numaNodes: [{{id: 0, cpus: "0-7", memory: 8Gi}}]
  devices:
    - {{resource: nvidia.com/gpu, numa: 0, ids: [gpu-b], pciPath: [b, port, switch, p0, gpu]}}
    - &nic {{resource: {nic}, numa: 0, kind: {kind or "null"},
            ids: [nic-a], pciPath: [a, port, switch, p1, nic]}}
    - {{<<: *nic, ids: [nic-b], pciPath: [b, port, switch, p1, nic]}}
placement: {{enforcement: preferred, closeness: {closeness}}}
steps:
  - create: {{name: train, containers: [{{name: main, nvidia.com/gpu: 1, {nic}: 1}}]}}
""")
    code, out, err = call("simulate", str(file))
    assert (code, "gpu-b with nic-b" in out, nic in err and "kind" in err) == (0, paired, noted)


def test_a_container_is_where_its_cpus_and_devices_are(tmp_path):
    """kubernetes/kubernetes#138495: best-effort aligns it to one NUMA node, which has half of its GPUs."""
    file = tmp_path / "split.yaml"
    file.write_text("""
node:
  numaNodes: [{id: 0, cpus: "0-31", memory: 100Gi}, {id: 1, cpus: "32-63", memory: 100Gi}]
  devices: [{resource: nvidia.com/gpu, numa: 0, count: 4}, {resource: nvidia.com/gpu, numa: 1, count: 4}]
kubelet:
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  topologyManagerPolicy: best-effort
  reservedSystemCPUs: "0"
  reservedMemory: [{numaNode: 0, limits: {memory: 100Mi}}]
steps:
  - create:
      name: vm
      containers:
        - {name: sidecar, cpu: 1, memory: 1Gi}
        - {name: main, cpu: 40, memory: 20Gi, nvidia.com/gpu: 8}
""")
    _, out, _ = call("simulate", str(file), "-o", "json")
    main_container = json.loads(out)["steps"][0]["containers"][1]
    assert (main_container["affinity"], main_container["preferred"]) == ([0], False)
    _, out, _ = call("simulate", str(file), "--runs", "1", "-o", "json")
    assert json.loads(out)["containers"][1]["numa"] == [{"nodes": [0, 1], "runs": 1}]


@pytest.mark.parametrize("policy", ["restricted", "single-numa-node"])
def test_explain_names_memory_that_no_numa_nodes_can_give(policy, tmp_path):
    """kubernetes/kubernetes#128708: admitted by the Topology Manager, refused by the memory manager."""
    file = tmp_path / "memory.yaml"
    file.write_text(f"""
node: {{numaNodes: [{{id: 0, cpus: 0-3, memory: 9Gi}}, {{id: 1, cpus: 4-7, memory: 9Gi}}]}}
kubelet:
  cpuManagerPolicy: static
  memoryManagerPolicy: Static
  topologyManagerPolicy: {policy}
  reservedSystemCPUs: 0,4
  kubeReserved: {{memory: 1Gi}}
  systemReserved: {{memory: 924Mi}}
  reservedMemory: [{{numaNode: 0, limits: {{memory: 1Gi}}}}, {{numaNode: 1, limits: {{memory: 1Gi}}}}]
steps:
  - create: {{name: kube-mgrr-1, containers: [{{name: main, cpu: 1, memory: 256Mi}}]}}
  - create: {{name: kube-mgrr-2, containers: [{{name: main, cpu: 1, memory: 9Gi}}]}}
""")
    _, out, _ = call("explain", str(file))
    lines = out.splitlines()
    assert lines[0] == "Pod kube-mgrr-2: rejected, UnexpectedAdmissionError"
    assert "Container main: 1 CPU, 9 GiB memory" in lines
    assert (
        "No set of NUMA nodes can provide that much memory: the Topology Manager decides without it." in lines
    )
    assert "0       preferred  chosen" in lines
    _, out, _ = call("explain", str(file), "-o", "json")
    assert json.loads(out)["decisions"][0]["unheard"] == {"memory": 9 << 30}


def test_numa_nodes_without_anything_have_no_rows(tmp_path):
    """A GH200 has nine NUMA nodes, eight of them without CPUs (bytedance/xpu-perf#129)."""
    file = tmp_path / "gh200.yaml"
    empty = ", ".join(f"{{id: {number}}}" for number in range(1, 9))
    file.write_text(f"""
node:
  numaNodes: [{{id: 0, cpus: 0-71, memory: 480Gi}}, {empty}]
  devices: [{{resource: nvidia.com/gpu, numa: 0, count: 1}}]
kubelet: {{cpuManagerPolicy: static, reservedSystemCPUs: "0"}}
""")
    _, out, _ = call("simulate", str(file))
    assert [line.split() for line in out.splitlines()[1:]] == [
        ["cpu", "0", "71", "0", "71", "1"],
        ["nvidia.com/gpu", "0", "1", "0", "1", "1"],
    ]


def test_a_comparison_reports_progress_within_its_runs(monkeypatch):
    monkeypatch.setattr("numaplace.cli.output.progress._EVERY_SECONDS", 0)
    err = call("simulate", EXAMPLE, "--compare", "--runs", "2", err=Terminal())[2]
    done, total = zip(*re.findall(r"(\d+)/(\d+) steps", err), strict=True)
    assert (done[:3], done[-1], int(total[0]) % 3) == (("1", "2", "3"), total[0], 0)


def test_many_devices_leave_a_comparison_fewer_runs(tmp_path):
    def runs(devices):
        file = tmp_path / "s.yaml"
        node = {
            "numaNodes": [{"id": 0, "cpus": "0-3"}],
            "devices": [{"resource": "a.io/vf", "numa": 0, "count": devices}],
        }
        steps = [{"create": {"name": f"p{number}", "containers": [{"name": "c"}]}} for number in range(300)]
        file.write_text(json.dumps({"node": node, "steps": steps}))
        return affordable_runs(load_scenario(file))

    assert [runs(devices) for devices in (8, 88, 1024)] == [39, 24, 4]
