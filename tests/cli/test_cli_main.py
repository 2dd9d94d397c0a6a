import io
import json
import platform
import re
import subprocess
import sys
from pathlib import Path

import pytest
from cli_runner import Result, Runner
from numaplace import __version__
from numaplace.cli.console import Console
from numaplace.cli.main import COMMANDS, Command, main

FAILING = {"fail": Command("failing_command", "fails")}
ROOT = Path(__file__).parents[2]
CASE = ROOT / "tests/cases/cli/two-nodes"


@pytest.mark.parametrize(
    ("failure", "code", "message"),
    [
        ("input", 2, "numaplace: --file x: is not there\n"),
        ("config", 2, "numaplace: the configuration is invalid (2 to fix):\nc.yaml:1: a\nc.yaml:2: b\n"),
        ("peer", 1, "numaplace: the kubelet does not answer\n"),
        ("interrupt", 130, ""),
    ],
)
def test_errors_become_exit_codes_and_messages(failure, code, message):
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    assert main(["fail", failure], console, commands=FAILING) == code
    assert console.err.getvalue() == message
    assert console.out.getvalue() == ""


def test_a_bug_is_not_hidden():
    with pytest.raises(ZeroDivisionError):
        main(["fail", "bug"], Console(out=io.StringIO(), err=io.StringIO(), env={}), commands=FAILING)


def test_version(run, capsys):
    assert run("--version").code == 0
    assert capsys.readouterr().out == f"numaplace {__version__}\n"


def test_the_version_command():
    assert Runner()("version") == Result(0, f"numaplace {__version__}\n", "")
    shown = json.loads(Runner()("version", "-o", "json").out)
    assert (shown["version"], shown["python"]) == (__version__, platform.python_version())


def test_help_names_every_command(run, capsys):
    assert run("--help").code == 0
    page = capsys.readouterr().out
    assert [name for name in COMMANDS if f"  {name} " not in page] == []


@pytest.mark.parametrize(
    "argv", [[], ["--help"], ["config", "check", "--help"], *([name, "--bad"] for name in COMMANDS)], ids=str
)
def test_help_and_usage_have_no_colours_of_argparse(argv, terminal, capsys, monkeypatch):
    """``Console`` would print them as text, and argparse would also write them to a pipe."""
    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.setenv("FORCE_COLOR", "1")
    shown = terminal()(*argv).out + "".join(capsys.readouterr())
    assert shown.startswith("usage: numaplace")
    assert not re.search(r"\x1b|\\u001b", shown)


@pytest.mark.parametrize(
    "argv", [[name] for name in COMMANDS if name != "config"] + [["config", "check"]], ids=" ".join
)
def test_the_help_of_every_command_has_an_example(argv, run, capsys):
    assert run(*argv, "--help").code == 0
    assert f"example: numaplace {' '.join(argv)}" in capsys.readouterr().out


@pytest.mark.parametrize(
    "argv",
    [
        ["inspcet"],
        ["inspect", "--sokcet", "x"],
        ["inspect", "-o", "xml"],
        ["config"],
        ["config", "check"],
        ["run", "x"],
    ],
    ids=" ".join,
)
def test_wrong_usage(argv, run, capsys):
    assert run(*argv).code == 2
    assert "usage: numaplace" in capsys.readouterr().err


def test_without_a_command_there_is_help(run):
    result = run()
    assert (result.code, result.err) == (0, "")
    assert "Set it up:\n  assess " in result.out


def test_output_that_cannot_be_written_is_an_error_without_a_traceback():
    for target, message in ((">/dev/full", "No space left on device"), (">&-", "")):
        command = f"{sys.executable} -m numaplace simulate {ROOT}/docs/examples/scenario.yaml {target}"
        done = subprocess.run(["bash", "-c", command], capture_output=True, text=True)
        assert message in done.stderr
        assert "Traceback" not in done.stderr


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_knows_commands_and_options(shell, run):
    script = run("completion", shell).out
    for word in (*COMMANDS, "follow-cpus", "convert"):
        assert word in script
    if shell == "bash":
        ask = "COMP_WORDS=(numaplace simulate --r); COMP_CWORD=2; _numaplace; echo ${COMPREPLY[@]}"
        done = subprocess.run(["bash", "-c", f"{script}\n{ask}"], capture_output=True, text=True)
        assert (done.stdout, done.stderr) == ("--runs\n", "")


def test_completion_knows_the_values_of_an_option(run):
    ask = "COMP_WORDS=(numaplace assess --strategy ''); COMP_CWORD=3; _numaplace; echo ${COMPREPLY[@]}"
    script = run("completion", "bash").out
    done = subprocess.run(["bash", "-c", f"{script}\n{ask}"], capture_output=True, text=True)
    assert (done.stdout, done.stderr) == ("pack spread most-allocated least-allocated\n", "")
    assert "-l strategy -x -a 'pack spread most-allocated least-allocated'" in run("completion", "fish").out


def test_tables_fit_the_terminal(terminal):
    shown = terminal(NO_COLOR="1", COLUMNS="110")("simulate", str(ROOT / "docs/examples/scenario.yaml")).out
    assert max(map(len, shown.splitlines())) <= 110
    assert "else NUMA" in " ".join(shown.split())


def test_the_command_page_names_every_command():
    page = (Path(__file__).parents[2] / "docs" / "cli.md").read_text()
    assert COMMANDS.keys() - set(re.findall(r"`numaplace ([a-z-]+)", page)) == set()


@pytest.mark.parametrize(
    ("argv", "codes"),
    [(["inspect", "--socket", f"fake:{CASE}", "-o", "json"], {141}), (["run", "--help"], {0, 141})],
    ids=["data", "help"],
)
def test_a_reader_that_goes_away_is_not_complained_about(argv, codes):
    """argparse ignores a failed write. Help that fits the buffer fails only later."""
    process = subprocess.Popen(
        [sys.executable, "-m", "numaplace", *argv], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    process.stdout.close()
    with process.stderr:
        assert process.stderr.read() == b""
    assert process.wait() in codes


@pytest.mark.parametrize(
    "argv", [["--version"], ["run", "--help"], ["config", "check", "/nowhere"]], ids=" ".join
)
def test_commands_do_not_load_what_they_do_not_need(argv):
    script = (
        "import sys; from numaplace.cli.main import main; main(sys.argv[1:]);"
        "print('loaded:', *{'grpc', 'prometheus_client', 'numaplace.simulate'} & set(sys.modules))"
    )
    done = subprocess.run([sys.executable, "-c", script, *argv], capture_output=True, text=True, check=True)
    assert done.stdout.splitlines()[-1] == "loaded:"


@pytest.mark.parametrize("argv", [["affinity", "-f", "-"], ["simulate", "-"]], ids=" ".join)
def test_a_closed_standard_input_is_an_empty_file(argv, monkeypatch):
    monkeypatch.setattr(sys, "stdin", None)
    console = Console(out=io.StringIO(), err=io.StringIO(), env={})
    assert main(argv, console) == 2
    assert console.err.getvalue().splitlines()[1].startswith("-: ")
