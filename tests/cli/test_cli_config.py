import io
import json
import re
from pathlib import Path

import pytest
import yaml
from numaplace.cli.servers.run import config_loader, parser
from numaplace.config import load_config, settings
from numaplace.core.model.names import Strategy
from numaplace.util.errors import ConfigError

GOOD = """
strategy: most-allocated
weights: {cpu: 3}
resources:
  - name: intel.com/sriov_vf
    sriov: {pfNames: ["ens1f0#0-3"], vendors: [8086], rdma: true}
  - {name: nvidia.com/gpu, gpu: {vendor: nvidia}, strategy: least-allocated}
"""


@pytest.fixture
def file(tmp_path: Path) -> Path:
    path = tmp_path / "c.yaml"
    path.write_text(GOOD)
    return path


def test_a_good_file_shows_what_would_run(run, file):
    result = run("config", "check", str(file))
    assert (result.code, result.err) == (0, "")
    lines = [line.split() for line in result.out.splitlines()]
    assert [f"{file}:", "valid"] in lines
    assert ["weights", "cpu=3"] in lines
    assert ["cluster.events", "true"] in lines
    devices = ["pfNames", "ens1f0#0-3,", "vendors", "8086,", "rdma", "true"]
    assert ["intel.com/sriov_vf", "sriov", "most-allocated", *devices] in lines
    assert ["nvidia.com/gpu", "gpu", "least-allocated", "vendor", "nvidia"] in lines


def test_bytes_are_shown_as_one_writes_them(run, file):
    file.write_text(GOOD + "steering: {headroom: {cpu: 4, memory: 1536Mi}}")
    lines = (line.split(maxsplit=1) for line in run("config", "check", str(file)).out.splitlines()[3:])
    shown = dict(line for line in lines if len(line) == 2)
    assert (shown["steering.headroom.cpu"], shown["steering.headroom.memory"]) == ("4", "1536Mi")


def test_the_json_is_a_configuration_file_of_its_own(run, file, tmp_path):
    copy = tmp_path / "copy.yaml"
    copy.write_text(run("config", "check", str(file), "-o", "json").out)
    assert load_config(copy, env={}, flags={}).config == load_config(file, env={}, flags={}).config


def test_warnings_do_not_mix_with_data(run, file):
    file.write_text("relay: {directory: /x/y}")
    result = run("config", "check", str(file), "-o", "json")
    assert result.code == 0
    assert json.loads(result.out)["relay"]["directory"] == "/x/y"
    assert f"warning: {file}:1: relay.directory: has no effect: " in result.err


def test_what_the_vendors_plugins_supply_is_shown_as_that(run, file):
    relayed = "[{name: amd.com/gpu, relay: {}}, {name: intel.com/vf, relay: {numaFrom: pciAddress}}]"
    file.write_text(f'resources: {relayed}\nrelay: {{accept: ["nvidia.com/*", "*/npu"]}}')
    result = run("config", "check", str(file))
    lines = [line.split(maxsplit=3) for line in result.out.splitlines()]
    assert (result.code, result.err) == (0, "")
    for shown in (
        ["amd.com/gpu", "relay", "none", "listed by the vendor plugin"],
        ["intel.com/vf", "relay", "none", "numaFrom pciAddress"],
        ["nvidia.com/*", "relay", "none", "listed by the vendor plugin"],
        ["*/npu", "relay", "none", "listed by the vendor plugin"],
    ):
        assert shown in lines
    assert ["relay.accept", "nvidia.com/*", "*/npu"] in lines


def test_a_refused_file_names_every_problem(run, file):
    file.write_text("strategy: most\ndeadline: 1")
    result = run("config", "check", str(file))
    assert (result.code, result.out) == (2, "")
    assert result.err.splitlines()[0] == "numaplace: the configuration is invalid (2 to fix):"
    assert len(result.err.splitlines()) == 3


def test_the_environment_does_not_change_what_is_checked(file, run):
    run.env["NUMAPLACE_STRATEGY"] = "nonsense"
    assert run("config", "check", str(file)).code == 0


@pytest.mark.parametrize("setting", [one for one in settings() if one.flag], ids=lambda setting: setting.flag)
def test_run_takes_every_flag(setting):
    arguments = parser().parse_args([setting.flag, "\0"])
    with pytest.raises(ConfigError) as caught:
        config_loader(arguments, {})()
    assert [problem.startswith(f"{setting.flag}: ") for problem in caught.value.problems] == [True]


def test_run_reads_the_file_anew_each_time(file):
    arguments = parser().parse_args(
        ["--config", str(file), "--deadline", "1s", "--prefer-closest-numa-nodes"]
    )
    load = config_loader(arguments, {"NUMAPLACE_POLL_INTERVAL": "1m"})
    first = load().config
    assert (first.strategy, first.deadline_seconds, first.poll_interval_seconds) == (
        Strategy.MOST_ALLOCATED,
        1,
        60,
    )
    assert first.prefer_closest is True
    file.write_text("strategy: least-allocated")
    assert load().config.strategy is Strategy.LEAST_ALLOCATED
    file.write_text("strategy: least")
    with pytest.raises(ConfigError):
        load()


def test_run_takes_the_file_from_the_environment(file):
    load = config_loader(parser().parse_args([]), {"NUMAPLACE_CONFIG": str(file)})
    assert len(load().config.resources) == 2
    assert config_loader(parser().parse_args([]), {})().config.resources == ()


@pytest.mark.parametrize(
    "argv",
    [["--strategy", "most"], ["--config", "/nowhere"], ["--kubelet-pod-resources-socket", "/" + "x" * 107]],
)
def test_run_refuses_a_bad_configuration_before_anything_starts(argv, run):
    result = run("run", *argv)
    assert result.code == 2
    assert "the configuration is invalid (1 to fix)" in result.err


@pytest.mark.parametrize(
    ("kubelet", "weights", "hinted"),
    [
        ({"cpuManagerPolicy": "static"}, "", True),
        ({"cpuManagerPolicy": "static"}, "cpu=0", False),
        ({"cpuManagerPolicy": "static", "topologyManagerPolicy": "restricted"}, "", False),
        ({"cpuManagerPolicy": "none"}, "", False),
        (None, "", False),
    ],
)
def test_a_hint_for_spreading_beside_a_static_cpu_manager(run, tmp_path, kubelet, weights, hinted):
    """Only where the kubelet's configuration can be read from here."""
    kubelet_file, file = tmp_path / "kubelet.yaml", tmp_path / "config.yaml"
    if kubelet is not None:
        kubelet_file.write_text(yaml.safe_dump({"kind": "KubeletConfiguration", **kubelet}))
    document = {
        "strategy": "least-allocated",
        "weights": weights,
        "followCPUs": False,
        "kubelet": {"configFile": str(kubelet_file)},
        "host": {"procfs": str(tmp_path)},
        "resources": [{"name": "nvidia.com/gpu", "gpu": {"vendor": "nvidia"}}],
    }
    file.write_text(yaml.safe_dump(document))
    result = run("config", "check", str(file))
    assert result.code == 0
    assert ("warning: devices are spread unevenly" in result.err) == hinted


VALUES = """
image: {repository: registry.example.com/numaplace}
resources: {limits: {memory: 256Mi}}
gate: {enabled: true, marker: true, replicas: 3}
config:
  strategy: most-allocated
  nri: {mode: follow}
nodeConfigs:
  - name: edge
    nodeLabel: {pool: edge}
    config: {strategy: least-allocated, nri: {memory: true}}
"""


def test_chart_values_are_checked_as_the_chart_merges_them(run, file):
    file.write_text(VALUES)
    result = run("config", "check", str(file))
    assert (result.code, result.err) == (0, "")
    common, edge = (
        dict(line.split()[:2] for line in part.splitlines() if len(line.split()) == 2)
        for part in result.out.split("nodeConfigs[0].config:")
    )
    keys = ("strategy", "nri.mode", "nri.memory", "gate.marker")
    assert [common[key] for key in keys] == ["most-allocated", "follow", "false", "true"]
    assert [edge[key] for key in keys] == ["least-allocated", "follow", "true", "true"]


def test_each_problem_of_chart_values_is_reported_once_with_its_line(run, file):
    file.write_text(VALUES.replace("follow", "fallow").replace("least-", "lowest-"))
    result = run("config", "check", str(file))
    assert result.code == 2
    assert [line.split(": ")[:2] for line in result.err.splitlines()[1:]] == [
        [f"{file}:7", "nri.mode"],
        [f"{file}:11", "strategy"],
    ]


def test_a_stray_key_of_the_chart_does_not_make_a_values_file(run, file):
    file.write_text("image: x\nresources: []\n")
    assert 'unknown key "image"' in run("config", "check", str(file)).err


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("image: {repository: x}\nstrategy: most-allocated", "move strategy under `config`"),
        ("goal: packed", 'goal: invalid value "packed": must be observe, pack or spread'),
        ("goal: pack\nrelay: {vendors: [nvida]}", 'invalid value "nvida": must be one of nvidia, amd'),
        ("goal: pack\nrelay: {accept: [a.io/*]}", 'relay: unknown key "accept"'),
        ("relay: {vendors: [amd]}\nconfig: {relay: {accept: {a: b}}}", "relay.accept: expected a list"),
    ],
)
def test_mistakes_in_chart_values(run, file, text, said):
    file.write_text(text)
    result = run("config", "check", str(file))
    assert (result.code, said in result.err) == (2, True), result.err


def test_vendors_in_chart_values_extend_the_accepted_resources(run, file):
    file.write_text("relay: {vendors: [amd, sriov]}\nconfig: {relay: {accept: [intel.com/*]}}")
    result = run("config", "check", str(file))
    [line] = (line for line in result.out.splitlines() if "relay.accept" in line)
    assert re.findall(r"[\w.]+/\*", line) == ["intel.com/*", "amd.com/*", "openshift.io/*"]


@pytest.mark.parametrize(
    ("size", "code", "said"),
    [
        (1 << 20, 0, "most-allocated"),
        ((1 << 20) + 1, 2, "-: cannot be read: it is larger than 1048576 bytes"),
    ],
)
def test_standard_input_is_read_up_to_the_limit(run, monkeypatch, size, code, said):
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(b"strategy: most-allocated #".ljust(size))))
    result = run("config", "check", "-")
    assert result.code == code
    assert said in result.out + result.err
