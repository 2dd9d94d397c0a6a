"""``make test`` does not depend on its caller's environment, and suits machines of any size."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[1]
MARK = "of-the-caller"


def test_nothing_of_the_caller_is_visible(tmp_path):
    """The next test runs this one with marked variables."""
    assert MARK not in subprocess.check_output(["env"], text=True)
    assert MARK not in str(tmp_path)
    assert subprocess.check_output(["sh", "-c", "umask"], text=True) == "0022\n"


def test_the_callers_variables_do_not_reach_a_test(tmp_path):
    names = ("http_proxy", "KUBERNETES_SERVICE_HOST", "KUBECONFIG", "NUMAPLACE_CONFIG", "LOGNAME", "HOME")
    test = f"{__file__}::{test_nothing_of_the_caller_is_visible.__name__}"
    command = [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", test]
    subprocess.run(
        command, env=os.environ | dict.fromkeys(names, MARK), cwd=tmp_path, umask=0o077, check=True
    )


@pytest.mark.parametrize(
    ("target", "cores", "workers"), [("test", 2, "7"), ("test", 128, "13"), ("coverage", 128, "8")]
)
def test_the_number_of_workers_is_limited(tmp_path, target, cores, workers):
    (tmp_path / "nproc").write_text(f"#!/bin/sh\necho {cores}\n")
    (tmp_path / "nproc").chmod(0o755)
    env = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    commands = subprocess.check_output(["make", "--dry-run", target], cwd=ROOT, env=env, text=True)
    assert re.findall(r"pytest -n (\S+)", commands) == [workers]
