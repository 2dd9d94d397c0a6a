"""Help and advice name files that exist, in a checkout and in an installation."""

import re
import shlex
import shutil
import tomllib
from pathlib import Path

import pytest
from numaplace.cli.main import COMMANDS, main
from numaplace.util import manual

ROOT = Path(__file__).parents[2]
MENTION = r"docs/[\w/-]+\.\w+"


@pytest.fixture
def installed(tmp_path, monkeypatch):
    """The data files of the wheel, in an environment outside the checkout."""
    prefix = tmp_path / "my venv"
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    for directory, patterns in project["tool"]["setuptools"]["data-files"].items():
        (prefix / directory).mkdir(parents=True, exist_ok=True)
        for file in (file for pattern in patterns for file in ROOT.glob(pattern)):
            shutil.copy(file, prefix / directory)
    monkeypatch.setattr("sysconfig.get_path", lambda _: str(prefix))
    monkeypatch.setattr(manual, "_CHECKOUT_DOCS", prefix / "lib/docs")
    return prefix / "share/numaplace"


def test_a_checkout_names_its_own_files():
    assert manual.with_installed_paths("see docs/relay.md.") == "see docs/relay.md."


def test_every_file_that_the_source_names_is_installed(installed):
    sources = "".join(file.read_text() for file in ROOT.glob("plugin/numaplace/**/*.py"))
    mentions = set(re.findall(rf"(?<![\w/]){MENTION}", sources))
    assert "docs/relay.md" in mentions
    for mention in mentions:
        assert shlex.split(manual.with_installed_paths(mention)) == [str(installed / mention)]


def test_help_and_usage_errors_name_installed_files(installed, capsys):
    for line in (*([command, "--help"] for command in COMMANDS), ["--help"], ["simulate"]):
        main(line)
    text = "".join(capsys.readouterr())
    assert f"numaplace simulate '{installed}/docs/examples/scenario.yaml'" in text
    assert re.findall(rf"(?<!share/numaplace/){MENTION}", text) == []


def test_warnings_of_config_check_name_installed_files(installed, tmp_path, capsys):
    kubelet, file = tmp_path / "kubelet.yaml", tmp_path / "config.yaml"
    kubelet.write_text(
        "{apiVersion: kubelet.config.k8s.io/v1beta1, kind: KubeletConfiguration, "
        "topologyManagerPolicy: single-numa-node}"
    )
    file.write_text(
        f"{{strategy: most-allocated, kubelet: {{configFile: {kubelet}}}, "
        "resources: [{name: example.com/vf, sriov: {drivers: [iavf]}}]}"
    )
    assert main(["config", "check", str(file)]) == 0
    assert f"'{installed}/docs/nri.md'" in capsys.readouterr().err


def test_a_warning_names_the_given_file_although_it_has_an_installed_copy(installed, monkeypatch, capsys):
    monkeypatch.chdir(ROOT)
    assert (installed / "docs/examples/config.yaml").is_file()
    assert main(["config", "check", "docs/examples/config.yaml"]) == 0
    assert capsys.readouterr().err.startswith("warning: docs/examples/config.yaml:")
