"""What an installation from the wheel needs; ``make lowest`` installs one."""

import re
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).parents[2]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())


def version(text):
    return tuple(map(int, text.split(".")))


def test_the_lower_bounds_are_those_that_the_generated_code_demands():
    bounds = dict(dependency.split(">=") for dependency in PROJECT["project"]["dependencies"])
    code = "".join(file.read_text() for file in ROOT.glob("plugin/numaplace/adapters/*/api/*_pb2*.py"))
    for package, mark in (
        ("grpcio", "GRPC_GENERATED_VERSION = '"),
        ("protobuf", "Protobuf Python Version: "),
    ):
        assert version(bounds[package]) >= max(map(version, re.findall(rf"{mark}([\d.]+)", code)))


def test_each_pattern_of_installed_files_matches():
    patterns = [
        pattern for group in PROJECT["tool"]["setuptools"]["data-files"].values() for pattern in group
    ]
    assert [pattern for pattern in patterns if not any(ROOT.glob(pattern))] == []


def test_offline_commands_do_not_import_inotify():
    """It warns on systems other than Linux."""
    modules = ", ".join(
        f"numaplace.cli.{name}" for name in ("simulation.simulate", "pod.explain", "configuration.config")
    )
    subprocess.run(
        [sys.executable, "-c", f"import sys, {modules}; assert 'asyncinotify' not in sys.modules"], check=True
    )
