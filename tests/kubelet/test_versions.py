"""Which kubelets were tested, and what is said of others."""

from __future__ import annotations

import re
from pathlib import Path

import pytest
from numaplace.kubelet.config.running_version import running_version
from numaplace.kubelet.versions import NEWEST, OLDER, TESTED, TESTED_MINORS, minor_of, untested_text

ROOT = Path(__file__).parent.parent.parent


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
    assert [untested_text(one) for one in (*TESTED, "v1.37.99", "v1.35.0+rke2r1", "")] == [""] * 5
    assert "kubelet v1.38.0 was not tested" in untested_text("v1.38.0")
    assert " and ".join(TESTED_MINORS) in untested_text("v1.38.0")
    assert untested_text("v1.38.0", allowed=["1.38"]) == ""
    assert untested_text("v1.38.0", allowed=["1.39"])
    assert untested_text("odd")


@pytest.mark.parametrize(
    ("module", "version"),
    [
        ("e2e/kubelet", NEWEST),
        ("e2e/conformance", NEWEST),
        ("e2e/cluster/controlplane", NEWEST),
        ("e2e/cluster/kubelet-1.35", OLDER),
    ],
)
def test_the_tests_run_these_kubelets(module: str, version: str) -> None:
    found = re.search(
        r"^\s*(?:require )?k8s\.io/kubernetes (\S+)$", (ROOT / module / "go.mod").read_text(), re.M
    )
    assert found is not None
    assert found[1] == version


def test_the_page_on_compatibility_names_them() -> None:
    page = (ROOT / "docs" / "compatibility.md").read_text()
    assert all(f"{minor}" in page for minor in TESTED_MINORS)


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
