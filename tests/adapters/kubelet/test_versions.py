"""Which kubelets were tested, and what is said of others."""

import re
from pathlib import Path

import pytest
from numaplace.adapters.kubelet.config.model import KnownKubelet
from numaplace.adapters.kubelet.config.read import KubeletSettings
from numaplace.adapters.kubelet.config.running_version import running_version
from numaplace.adapters.kubelet.versions import TESTED, minor_number, minor_of, untested_text

ROOT = Path(__file__).parents[3]


@pytest.mark.parametrize(
    ("version", "minor"),
    [
        ("v1.37.2", "1.37"),
        ("v1.34.1+k3s1", "1.34"),
        ("v1.35.4-eks-1a2b3c4", "1.35"),
        ("v1.38.0-beta.0", "1.38"),
        ("1.40", "1.40"),
        ("", ""),
        ("nonsense", ""),
        ("v1", ""),
    ],
)
def test_the_minor_version(version: str, minor: str) -> None:
    assert minor_of(version) == minor


def test_what_is_said_of_a_kubelet() -> None:
    assert {untested_text(one) for one in (*TESTED, "v1.37.99", "v1.35.0+rke2r1", "")} == {""}
    assert "kubelet v1.99.0 was not tested" in untested_text("v1.99.0")
    assert "1.31 to 1.38 were" in untested_text("v1.30.14")
    assert untested_text("v1.99.0", allowed=["1.99"]) == ""
    assert untested_text("v1.99.0", allowed=["1.98"])
    assert untested_text("odd")


def test_the_tested_versions_have_no_gap() -> None:
    numbers = list(map(minor_number, TESTED))
    assert numbers == list(range(numbers[0], numbers[-1] + 1)), "untested_text names a range"


def test_the_go_modules_pin_the_tested_versions() -> None:
    def pinned(module: Path) -> str:
        return re.findall(r"^\s*(?:require )?k8s\.io/kubernetes (\S+)$", module.read_text(), re.M)[0]

    e2e = ROOT / "e2e"
    (default,) = {pinned(e2e / one / "go.mod") for one in ("kubelet", "conformance", "cluster/controlplane")}
    others = {module.parent.name: pinned(module) for module in e2e.glob("kubelet/*/go.mod")}
    assert (others | {minor_of(default): default}).items() <= {(minor_of(one), one) for one in TESTED}


@pytest.mark.parametrize(
    ("version", "gates", "lists"),
    [
        ("v1.33.4", {}, True),
        ("", {}, True),
        ("v1.34.0", {}, False),
        ("v1.37.2", {"KubeletPodResourcesListUseActivePods": False}, True),
    ],
)
def test_kubelets_that_may_list_ended_pods(version: str, gates: dict[str, bool], lists: bool) -> None:
    assert KnownKubelet(KubeletSettings(gates=gates), version=version).may_list_ended_pods is lists


def test_the_page_on_compatibility_names_them() -> None:
    page = (ROOT / "docs" / "compatibility.md").read_text()
    rows = re.findall(r"^\| kubelet \| ([^|]*) \|", page, re.MULTILINE)
    assert {version for row in rows for version in row.split(", ")} == {
        one.removeprefix("v") for one in TESTED
    }


@pytest.mark.parametrize(
    ("name", "answer", "version"),
    [
        ("kubelet", "echo Kubernetes v1.36.5", "v1.36.5"),
        ("kubelet", "echo k3s version v1.36.5+k3s1", ""),
        ("kubelet", "exit 1", ""),
        ("python", "echo Kubernetes v1.36.5", ""),
    ],
)
def test_the_running_program_is_asked(tmp_path: Path, name: str, answer: str, version: str) -> None:
    process = tmp_path / "42"
    process.mkdir()
    (process / "comm").write_text(f"{name}\n")
    program = process / "exe"
    program.write_text(f'#!/bin/sh\n[ "$1" = --version ] && {answer}\n')
    program.chmod(0o755)
    assert running_version(tmp_path / "kubelet.sock", procfs=tmp_path, listener=lambda _: 42) == version


def test_a_process_that_is_not_visible(tmp_path: Path) -> None:
    assert running_version(tmp_path / "kubelet.sock", procfs=tmp_path) == ""
    assert running_version(tmp_path / "kubelet.sock", procfs=tmp_path, listener=lambda _: 42) == ""
