"""A file that its own program accepts gives that program's result. numaplace's own files stay strict."""

import json

import pytest
from cli_runner import Runner
from numaplace.adapters.kubelet.config.patch import patched

NODE = """node:
  numaNodes: [{id: 0, cpus: 0-15, memory: 64Gi}, {id: 1, cpus: 16-31, memory: 64Gi}]
  devices: [{resource: nvidia.com/gpu, numa: 0, count: 4}, {resource: nvidia.com/gpu, numa: 1, count: 4}]
"""
KUBELET = "apiVersion: kubelet.config.k8s.io/v1beta1\nkind: KubeletConfiguration\n"
STATIC = 'cpuManagerPolicy: static, reservedSystemCPUs: "0"'
STEP = "steps: [{create: {name: a, containers: [{name: main, cpu: 2, memory: 1Gi}]}}]\n"


def pod(resources: str) -> str:
    spec = f"{{containers: [{{name: main, resources: {{{resources}}}}}]}}"
    return f"{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {spec}}}\n"


@pytest.fixture
def run(tmp_path):
    def result(command, text, encoding="utf-8"):
        (tmp_path / "file").write_bytes(text.encode(encoding))
        done = Runner()(*command.split(), str(tmp_path / "file"))
        return done.code, done.out, done.err

    return result


@pytest.mark.parametrize(
    ("given", "like"),
    [
        ("limits: {nvidia.com/gpu: 1, nvidia.com/gpu: 2}", "limits: {nvidia.com/gpu: 2}"),
        ("limits: {cpu: 2, memory: 1Gi}, limits: {nvidia.com/gpu: 2}", "limits: {nvidia.com/gpu: 2}"),
        ("limits: {nvidia.com/gpu: 2, example.com/vf: }", "limits: {nvidia.com/gpu: 2, example.com/vf: 0}"),
        (
            "limits: {nvidia.com/gpu: 2, cpu: 2, memory: 1Gi}, requests: {cpu: null}",
            "limits: {nvidia.com/gpu: 2, cpu: 2, memory: 1Gi}, requests: {cpu: 0}",
        ),
    ],
)
@pytest.mark.parametrize(
    ("command", "head"),
    [
        ("affinity -f", ""),
        ("simulate", f"{NODE}kubelet: {{{STATIC}}}\n---\n"),
        ("simulate", f"{NODE}kubelet: {{{STATIC}}}\nsteps:\n- create: "),
    ],
    ids=["affinity", "a later document", "a step"],
)
def test_a_manifest_is_read_as_by_kubectl(run, command, head, given, like):
    expected = run(command, head + pod(like))
    assert expected[0] == 0
    assert run(command, head + pod(given)) == expected


@pytest.mark.parametrize(
    "kubelet",
    [
        f"kubelet: {{cpuManagerPolicy: none, {STATIC}}}\n",
        f"---\n{KUBELET}cpuManagerPolicy: none\n" + STATIC.replace(", ", "\n"),
    ],
)
def test_a_scenarios_kubelet_takes_the_last_value(run, kubelet):
    expected = run("simulate", f"{NODE}{STEP}kubelet: {{{STATIC}}}\n")
    assert run("simulate", NODE + STEP + kubelet)[:2] == expected[:2] != run("simulate", NODE + STEP)[:2]


@pytest.mark.parametrize("header", [KUBELET, ""])
def test_settings_that_were_appended_to_a_kubelets_file_win(header):
    assert patched({}, f"{header}maxPods: 5\nmaxPods: 6\n", source="file").given == {"maxPods": 6}


@pytest.mark.parametrize("in_config_map", [False, True])
@pytest.mark.parametrize("repeated", ['"drivers": ["iavf"]', '"drivers": ["iavf"], "Drivers": ["ixgbevf"]'])
def test_the_sriov_plugins_file_is_read_as_by_go(run, repeated, in_config_map):
    def converted(selectors):
        text = f'{{"resourceList": [{{"resourceName": "a", "selectors": {{{selectors}}}}}]}}'
        config_map = json.dumps({"kind": "ConfigMap", "data": {"config.json": text}})
        return run("config convert", config_map if in_config_map else text)

    expected = converted('"drivers": ["vfio-pci"]')
    assert (expected[0], "vfio-pci" in expected[1]) == (0, True)
    assert converted(f'{repeated}, "drivers": ["vfio-pci"]') == expected


@pytest.mark.parametrize(
    ("command", "text", "says"),
    [
        ("config check", "strategy: none\nstrategy: most-allocated\n", "strategy: duplicate key"),
        ("simulate", NODE + NODE + STEP, "node: duplicate key"),
        ("simulate", NODE + "kubelet: {}\nkubelet: {}\n" + STEP, "kubelet: duplicate key"),
        ("simulate", NODE + STEP.replace("cpu: 2", "cpu: 2, cpu: 4"), "cpu: duplicate key"),
        ("simulate", NODE + STEP.replace("cpu: 2", "cpu: "), "containers[0].cpu"),
        ("affinity -f", pod('limits: {nvidia.com/gpu: ""}'), "limits.nvidia.com/gpu"),
    ],
)
def test_what_no_program_accepts_is_refused(run, command, text, says):
    code, _, err = run(command, text)
    assert (code, says in err) == (2, True), err


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"])
def test_each_encoding_of_unicode_is_read(run, encoding):
    text = "# caf\u00e9\r\n" + pod("limits: {nvidia.com/gpu: 2}")
    assert run("affinity -f", text, encoding) == run("affinity -f", text)
    assert run("affinity -f", text)[0] == 0
