"""The first commands work with a shell's pipes, and say what they need on other systems than Linux."""

import os
import runpy
import shlex
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from cli_runner import Runner
from numaplace.adapters.kubelet.config.read import read_kubelet_config

ROOT = Path(__file__).parents[2]
EXAMPLES = ROOT / "docs/examples"
Piped = Callable[[str], str]


@pytest.fixture
def piped() -> Iterator[Piped]:
    """Return the name that a shell gives to ``<(echo TEXT)``."""
    reader, writer = os.pipe()

    def name_of(text: str) -> str:
        with open(writer, "w") as stream:
            stream.write(text)
        return f"/dev/fd/{reader}"

    yield name_of
    os.close(reader)


@pytest.mark.parametrize(
    ("command", "file"),
    [
        ("simulate --from-topology", "nvidia-smi-topo.txt"),
        ("simulate", "story-4.yaml"),
        ("config check", "values.yaml"),
        ("affinity -f", "test-pod.yaml"),
    ],
)
def test_a_pipe_is_read_like_a_file(piped: Piped, command: str, file: str) -> None:
    names = (str(EXAMPLES / file), piped((EXAMPLES / file).read_text()))
    of_file, of_pipe = (Runner()(*command.split(), name) for name in names)
    assert of_file.code == of_pipe.code == 0
    assert of_pipe.out.replace(names[1], names[0]) == of_file.out


def test_the_kubelets_configuration_may_be_a_pipe(piped: Piped, tmp_path: Path) -> None:
    name = piped("kind: KubeletConfiguration\ntopologyManagerPolicy: restricted\n")
    found = read_kubelet_config(file=Path(name), directory=None, procfs=tmp_path)
    assert found.settings.policy == "restricted"


def test_the_daemon_rejects_a_pipe_instead_of_finding_it_empty(piped: Piped, run: Runner) -> None:
    result = run("run", "--config", piped("strategy: pack"))
    assert result.code == 2
    assert "must be a regular file" in result.err


def test_elsewhere_the_demo_names_a_command_that_works(monkeypatch: pytest.MonkeyPatch, run: Runner) -> None:
    monkeypatch.chdir(ROOT)
    with monkeypatch.context() as elsewhere:
        elsewhere.setattr(sys, "platform", "darwin")
        result = run("demo")
    (message,) = result.err.splitlines()
    assert result.code == 2
    assert "needs Linux" in message
    assert run(*shlex.split(message.rpartition(": numaplace ")[2])).code == 0


def test_elsewhere_the_tests_say_what_they_need(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    with pytest.raises(SystemExit, match="need Linux"):
        runpy.run_path(str(ROOT / "tests/linux_only.py"))
