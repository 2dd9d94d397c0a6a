from pathlib import Path

import pytest
import yaml
from numaplace.config import load_config
from numaplace.config.load import likely_plugin_directories
from numaplace.config.schema import Config, GpuVendor, NumaFrom, RelayConfig, SteeringMode
from numaplace.config.yamlfile.document import SMALL_LENGTH, parse_document
from numaplace.core.model.names import Strategy
from numaplace.util.errors import ConfigError
from yaml_text import read_yaml

CASES = Path(__file__).parent.parent / "cases" / "config"
REFUSED = read_yaml((CASES / "refused.yaml").read_text())
WEIGHTS = read_yaml((CASES / "weights.yaml").read_text())

CONTRACT = """
strategy: most-allocated
weights: "cpu=3,memory=1,nvidia.com/gpu=6"
preferClosestNUMANodes: false
maxAllowableNUMANodes: 8
deadline: 200ms
resources:
  - name: intel.com/sriov_vf
    sriov: {pfNames: ["ens1f0#0-3"], vendors: ["8086"], devices: ["154c"], drivers: ["iavf","vfio-pci"],
            pciAddresses: [], linkTypes: [], rdma: false, vhostNet: false}
  - name: nvidia.com/gpu
    gpu: {vendor: nvidia}
    strategy: least-allocated
  - name: example.com/widget
    declared: {file: FILE}
  - name: amd.com/gpu
    relay: {}
relay:
  directory: /var/lib/numaplace/device-plugins
  accept: ["nvidia.com/*"]
steering: {mode: auto, headroom: {cpu: 0, memory: 0}, backoff: 5m}
cluster: {enabled: auto, events: true, nodeResourceTopology: false}
kubelet: {devicePluginDirectory: /var/lib/kubelet/device-plugins,
          podResourcesSocket: /var/lib/kubelet/pod-resources/kubelet.sock, configFile: ""}
host: {sysfs: /sys, devfs: /dev, procfs: /proc}
http: {address: ":9477"}
"""


def write(tmp_path: Path, text: str) -> Path:
    file = tmp_path / "c.yaml"
    file.write_text(text)
    return file


def load(tmp_path: Path, text: str) -> Config:
    return load_config(write(tmp_path, text), env={}, flags={}).config


def problems(tmp_path: Path, text: str) -> tuple[str, ...]:
    with pytest.raises(ConfigError) as caught:
        load(tmp_path, text)
    return caught.value.problems


def warnings(tmp_path: Path, text: str) -> tuple[str, ...]:
    gpu = "\nresources: [{name: nvidia.com/gpu, gpu: {vendor: nvidia}}]"
    return load_config(write(tmp_path, text + gpu), env={}, flags={}).warnings


@pytest.mark.parametrize("case", REFUSED, ids=[case["id"] for case in REFUSED])
def test_refused_with_file_line_key_value_and_what_is_allowed(case, tmp_path):
    found = problems(tmp_path, case["text"])
    wanted = [problem.replace("FILE", str(tmp_path / "c.yaml")) for problem in case["problems"]]
    assert sorted(found) == sorted(wanted)


@pytest.mark.parametrize("case", WEIGHTS, ids=[case["id"] for case in WEIGHTS])
def test_wrong_weights(case, tmp_path):
    (problem,) = problems(tmp_path, yaml.safe_dump({"weights": case["weights"]}))
    assert f"{tmp_path}/c.yaml:1: weights" in problem or f"{tmp_path}/c.yaml:2: weights" in problem
    assert [word for word in case["words"] if word not in problem] == []


def test_all_wrong_weights_at_once(tmp_path):
    (text,) = problems(tmp_path, "weights: cpu=many,memory,vf=-1,gpu=2")
    (null, rest) = problems(tmp_path, "weights: {nothing: , cpu: many, vf: -1, gpu: 2}")
    assert "weights.nothing" in null
    for problem, names in ((text, ("cpu", "memory", "vf")), (rest, ("cpu", "vf"))):
        assert [name for name in names if name not in problem] == []
        assert "gpu" not in problem, "a good entry is not complained about"


def test_the_contracts_example(tmp_path):
    widget = tmp_path / "widget.yaml"
    widget.write_text("")
    config = load(tmp_path, CONTRACT.replace("FILE", str(widget)))
    assert config.strategy is Strategy.MOST_ALLOCATED
    assert config.weights.of("nvidia.com/gpu") == 6
    assert config.deadline_seconds == 0.2
    vf, gpu, declared, relayed = config.resources
    assert [(one.name, one.ranges) for one in vf.sriov[0].pf_names] == [("ens1f0", (range(4),))]
    assert vf.sriov[0].drivers == ("iavf", "vfio-pci")
    assert vf.strategy is None
    assert gpu.gpu.vendor is GpuVendor.NVIDIA
    assert gpu.strategy is Strategy.LEAST_ALLOCATED
    assert declared.declared.file == widget
    assert relayed.relay == RelayConfig()
    assert config.relay.accept == ("nvidia.com/*",)
    assert config.steering.backoff_seconds == 300
    assert config.http.listen == ("", 9477)


@pytest.mark.parametrize(
    "text", ["", "# only a comment\n", "---\n", "kubelet:\nresources:\nstrategy:\nhttp:\n"]
)
def test_nothing_given_means_the_defaults(text, tmp_path):
    assert load(tmp_path, text) == Config() == load_config(None, env={}, flags={}).config


def test_a_byte_order_mark_is_no_part_of_the_first_key(tmp_path):
    assert load(tmp_path, "\ufeffstrategy: most-allocated").strategy is Strategy.MOST_ALLOCATED


def test_bare_values_are_what_the_user_sees(tmp_path):
    """YAML 1.1 makes an integer, a number in base 60, and two truth values of these."""
    text = """
    resources:
      - name: intel.com/vf
        sriov: {vendors: [8086, 0123], pciAddresses: [0000:18:02.0, 10000:e1:00.1], drivers: [no, iavf]}
    steering: {mode: off}
    http: {address: off}
    """
    config = load(tmp_path, text)
    assert config.resources[0].sriov[0].vendors == ("8086", "0123")
    assert config.resources[0].sriov[0].pci_addresses == ("0000:18:02.0", "10000:e1:00.1")
    assert config.resources[0].sriov[0].drivers == ("no", "iavf")
    assert config.steering.mode is SteeringMode.OFF
    assert config.http.listen is None


@pytest.mark.parametrize("mode", ["off", "false", "False", '"off"'])
def test_every_spelling_of_off_that_a_template_engine_may_write(mode, tmp_path):
    assert load(tmp_path, f"steering: {{mode: {mode}}}").steering.mode is SteeringMode.OFF


def test_weights_as_a_mapping_equal_the_text(tmp_path):
    mapping = load(tmp_path, "weights: {cpu: 3, nvidia.com/gpu: 0}").weights
    assert mapping == load(tmp_path, "weights: cpu=3,nvidia.com/gpu=0,").weights


def test_anchors_share_a_value(tmp_path):
    config = load(tmp_path, "pollInterval: &t 7s\nrescanInterval: *t")
    assert (config.poll_interval_seconds, config.rescan_interval_seconds) == (7, 7)


def test_aliases_that_multiply_are_refused(tmp_path):
    levels = "".join(f"l{n}: &l{n} [{', '.join([f'*l{n - 1}'] * 9)}]\n" for n in range(1, 30))
    [problem] = problems(tmp_path, "l0: &l0 x\n" + levels)
    assert "entries, aliases included" in problem


@pytest.mark.parametrize("opening", ["[", "{a: ", "- "])
def test_deep_nesting_is_refused_not_a_crash(opening):
    with pytest.raises(ConfigError):
        parse_document(opening * 5000, source="f")


@pytest.mark.parametrize("large", [False, True])
@pytest.mark.parametrize("levels", [400, 700])
@pytest.mark.parametrize(("opening", "closing"), [("[", "]"), ("{a: ", "}")])
def test_nesting_that_the_parser_still_takes_is_refused_too(opening, closing, levels, large):
    text = "a: " + opening * levels + closing * levels + "\n" * SMALL_LENGTH * large
    with pytest.raises(ConfigError, match="nested too deeply"):
        parse_document(text, source="f")


@pytest.mark.parametrize(
    ("content", "words"),
    [(b"\xff\xfe\xfa", "is not UTF-8"), (b"a: \x07", "is not YAML"), (b"#" * 2**21, "larger")],
)
def test_files_that_are_no_text(content, words, tmp_path):
    file = tmp_path / "c.yaml"
    file.write_bytes(content)
    with pytest.raises(ConfigError, match=words):
        load_config(file, env={}, flags={})


@pytest.mark.parametrize("name", ["missing.yaml", "."])
def test_a_file_that_cannot_be_read(name, tmp_path):
    with pytest.raises(ConfigError, match="cannot be read: "):
        load_config(tmp_path / name, env={}, flags={})


def test_a_relay_directory_that_nothing_uses_is_warned_about(tmp_path):
    assert warnings(tmp_path, "relay: {directory: /x/y}") == (
        f"{tmp_path}/c.yaml:1: relay.directory: has no effect: no resource can be redirected, "
        "and relay.accept is empty",
    )
    assert warnings(tmp_path, "relay: {directory: /x/y, accept: [amd.com/*]}") == ()


@pytest.mark.parametrize(
    "text",
    [
        "steering: {mode: off}",
        "steering: {headroom: {cpu: 1}, backoff: 1m}\ngate: {serviceAccount: n/gate}",
        "kubelet: {configFile: /x}",
        "cluster: {enabled: true}",
        "cluster: {events: false}",
        "cluster: {enabled: auto}",
    ],
)
def test_what_this_version_does_anyway_is_not_warned_about(text, tmp_path):
    assert warnings(tmp_path, text) == ()


def test_weights_without_a_strategy_are_warned_about(tmp_path):
    assert ["without a strategy" in one for one in warnings(tmp_path, "weights: cpu=1")] == [True]
    assert warnings(tmp_path, "weights: cpu=1\nstrategy: least-allocated") == ()


def test_more_than_eight_numa_nodes_are_accepted(tmp_path):
    assert warnings(tmp_path, "maxAllowableNUMANodes: 9") == ()


@pytest.mark.parametrize("relay", ["", "{}", "{numaFrom: }", "{numaFrom: pciAddress}"])
def test_a_relayed_resource(relay, tmp_path):
    (resource,) = load(tmp_path, f"resources: [{{name: amd.com/gpu, relay: {relay}}}]").resources
    assert resource.relay == RelayConfig(numa_from=NumaFrom.PCI_ADDRESS if "pci" in relay else None)


def test_any_number_of_relayed_resources_may_look_the_same(tmp_path):
    text = "resources: [{name: amd.com/gpu, relay: {}}, {name: nvidia.com/gpu, relay: {}}]"
    assert load_config(write(tmp_path, text), env={}, flags={}).warnings == ()


def test_numa_nodes_from_a_file(tmp_path):
    file = tmp_path / "nodes.yaml"
    file.write_text("")
    text = f"resources: [{{name: smarter.org/kfd, relay: {{numaFrom: file, numaFile: {file}}}}}]"
    assert load(tmp_path, text).resources[0].relay.numa_file == file


def test_what_may_register_is_enough(tmp_path):
    assert load_config(write(tmp_path, 'relay: {accept: ["*"]}'), env={}, flags={}).warnings == ()


@pytest.mark.parametrize("link", [False, True], ids=["spelled differently", "through a link"])
def test_the_kubelets_folder_by_another_path_is_refused(link, root):
    (root / "link").symlink_to(root / "plugins")
    other = f"{root}/link" if link else f"{root}/x/../plugins"
    text = f"relay: {{directory: {other}}}\nkubelet: {{devicePluginDirectory: {root}/plugins}}"
    (problem,) = problems(root, text)
    assert f"relay.directory: {other} is kubelet.devicePluginDirectory" in problem


def test_a_configuration_without_resources_is_warned_about():
    (warning,) = load_config(None, env={}, flags={}).warnings
    assert "no devices are served" in warning


GATE = "gate: {serviceAccount: n/gate, marker: true}\n"
RELAY = "relay: {accept: [a.io/*]}\n"


@pytest.mark.parametrize(
    ("setting", "key", "without_effect", "with_effect"),
    [
        ("strategy: most-allocated", "strategy", "", RELAY),
        ("strategy: most-allocated", "strategy", "gate: {serviceAccount: n/gate}", GATE),
        ("preferClosestNUMANodes: true", "preferClosestNUMANodes", "", "nri: {mode: exclusive}"),
        ("followCPUs: false", "followCPUs", "", RELAY),
        ("steering: {mode: off, headroom: {cpu: 1}}", "steering.headroom", RELAY, None),
        ("steering: {backoff: 1m}", "steering.backoff", RELAY, GATE),
        ("placement: {podOverrides: [strategy]}", "placement.podOverrides", "nri: {mode: follow}", RELAY),
        ("deadline: 1s", "deadline", "", RELAY),
        ("gate: {marker: true}", "gate.marker", "", None),
        ("nri: {memory: true}", "nri.memory", "", None),
        ("nri: {mode: follow, memory: prefer}", "nri.memory", RELAY, None),
        ("nri: {mode: follow, requireExclusiveCPUs: true}", "nri.requireExclusiveCPUs", RELAY, None),
        ("cluster: {nodeResourceTopologyPolicy: effective}", "cluster.nodeResourceTopologyPolicy", "", None),
        ("cluster: {podsFingerprint: all}", "cluster.podsFingerprint", "", None),
        ("cluster: {enabled: false, nodeResourceTopology: true}", "cluster.nodeResourceTopology", "", None),
        (
            "resources: [{name: a.io/b, relay: {socket: b.sock}}]",
            "resources[0].relay.socket",
            "",
            "relay: {attach: true}",
        ),
        ("kubelet: {verifyCertificate: true}", "kubelet.verifyCertificate", "cluster: {enabled: false}", ""),
    ],
)
def test_a_setting_without_effect_is_warned_about(setting, key, without_effect, with_effect, tmp_path):
    file = tmp_path / "c.yaml"
    file.write_text(f"{setting}\n{without_effect}")
    (warning,) = load_config(file, env={}, flags={}).warnings
    assert warning.startswith(f"{file}:1: {key}: has no effect with")
    if with_effect is not None:
        file.write_text(f"{setting}\n{with_effect}")
        assert load_config(file, env={}, flags={}).warnings == ()


def test_what_is_for_exclusive_cpus_has_no_effect_without_them(tmp_path):
    file = tmp_path / "c.yaml"
    settings = "placement: {scope: pod}\nnri: {mode: MODE, reservedCPUs: 0, policyOptions: {}}\n"
    resources = "resources: [{name: nvidia.com/gpu, gpu: {vendor: nvidia}}]\n"
    file.write_text(resources + settings.replace("MODE", "follow"))
    assert load_config(file, env={}, flags={}).warnings == (
        f"{file}:2: placement: has no effect without nri.mode: exclusive",
        f"{file}:3: nri.reservedCPUs: has no effect without nri.mode: exclusive",
        f"{file}:3: nri.policyOptions: has no effect without nri.mode: exclusive",
    )
    file.write_text(resources + settings.replace("MODE", "exclusive"))
    assert load_config(file, env={}, flags={}).warnings == ()


@pytest.mark.parametrize("large", [False, True])
@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("strategy:\u00a0none\ndeadline: 1s", "line 1 has a no-break space (U+00A0)"),
        ("host:\n\tsysfs: /sys", "line 2 has a tab (U+0009)"),
        ("```yaml\nstrategy: none\n```", "line 1 is a Markdown fence"),
        ("# a\u00a0comment\nstrategy: a: b", None),
    ],
)
def test_a_syntax_error_names_a_character_that_looks_like_a_space(text, cause, large):
    with pytest.raises(ConfigError) as error:
        parse_document(text + "\n" * SMALL_LENGTH * large, source="file")
    [problem] = error.value.problems
    assert cause in problem if cause else "U+" not in problem


@pytest.mark.parametrize("large", [False, True])
def test_text_that_is_not_unicode_is_rejected(large):
    with pytest.raises(ConfigError, match="file: is not YAML"):
        parse_document("strategy: \ud800" + "\n" * SMALL_LENGTH * large, source="file")


def test_a_tab_may_follow_a_key_or_a_value_as_for_kubectl():
    top, _ = parse_document("strategy:\tnone\t# a comment", source="file")
    assert top.entries["strategy"].text == "none"


def test_a_weight_for_a_name_that_no_resource_can_have(tmp_path):
    file = tmp_path / "c.yaml"
    known = "cpu: 1, memory: 1, hugepages-1Gi: 1, nvidia.com/gpu: 1, gpu.nvidia.com: 1"
    file.write_text(f"weights: {{gpu: 10, {known}}}\nstrategy: most-allocated\nnri: {{mode: exclusive}}\n")
    [warning] = load_config(file, env={}, flags={}).warnings
    assert warning.startswith(f'{file}:1: weights: "gpu" has no effect: expected cpu, memory')


@pytest.mark.parametrize(
    ("text", "env", "expected"),
    [
        ("kubelet:\r\n  devicePluginDirectory: '/a' # here\r\nstrategy: wrong", {}, "/a"),
        ('{"kubelet": {"devicePluginDirectory": "/a"}, ]', {}, "/a"),
        ("kubelet: {devicePluginDirectory: /a}", {"NUMAPLACE_KUBELET_DEVICE_PLUGIN_DIRECTORY": "/b"}, "/b"),
        ("# devicePluginDirectory: /a", {}, "/var/lib/kubelet/device-plugins"),
        (None, {}, "/var/lib/kubelet/device-plugins"),
    ],
)
def test_the_plugin_directory_is_found_in_an_invalid_configuration(tmp_path, text, env, expected):
    file = tmp_path / "config.yaml"
    if text is not None:
        file.write_text(text)
    assert list(map(str, likely_plugin_directories(file, env=env, flags={}))) == [expected]
