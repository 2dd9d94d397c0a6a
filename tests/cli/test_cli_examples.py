"""Help texts name an example scenario that exists."""

import shlex
from pathlib import Path

from numaplace.cli.examples import example_scenario


def test_a_checkout_names_the_file_in_docs(tmp_path, monkeypatch):
    monkeypatch.setattr("sysconfig.get_path", lambda _: str(tmp_path))
    assert (Path(__file__).parents[2] / example_scenario()).is_file()


def test_a_wheel_names_its_installed_file(tmp_path, monkeypatch):
    installed = tmp_path / "my venv/share/numaplace/examples/scenario.yaml"
    installed.parent.mkdir(parents=True)
    installed.touch()
    monkeypatch.setattr("sysconfig.get_path", lambda _: str(tmp_path / "my venv"))
    assert shlex.split(example_scenario()) == [str(installed)]
