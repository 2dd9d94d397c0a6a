"""The table of KEP-6007's parts: its commands show what their rows say, and its names exist."""

import io
import json
import re
import shlex
from pathlib import Path

import pytest
from doc_commands import shows
from numaplace.cli.console import Console
from numaplace.cli.main import main

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/kep-6007.md").read_text()
EXAMPLES = json.loads((ROOT / "tests/cases/topology_manager/kep6007.json").read_text())["examples"]
EXCERPTS = {
    "numaplace simulate docs/examples/story-1.yaml": "\n".join(
        f"{n} upf-{n} prepare yes {n} ..." for n in range(6)
    ),
    "numaplace simulate docs/examples/story-2.yaml": "0 batch main yes 1 ...\n1 large main yes 0 ...",
    "numaplace simulate docs/examples/story-3.yaml": "\n".join(
        f"{n} database-{n} bootstrap yes {n} ..." for n in range(4)
    ),
    "numaplace explain docs/examples/story-4.yaml": "0 ... 31 loses: score\n1 ... 66 chosen",
    "numaplace explain docs/examples/story-5.yaml": (
        "0 ... 75 loses: score\n1 ... 25 chosen\n2 ... 50 loses: score\n3 ... 50 loses: score"
    ),
    "numaplace simulate docs/examples/story-3.yaml --compare": (
        "POD REQUEST without numaplace pack spread ...\ndatabase-3/main ... memory 0 0 3 ..."
    ),
}


def output_of(*arguments: str) -> str:
    out = io.StringIO()
    assert main(list(arguments), Console(out=out, err=out, env={})) == 0, out.getvalue()
    return out.getvalue()


@pytest.mark.parametrize("command", sorted({*re.findall(r"`(numaplace [^`]+)`", PAGE), *EXCERPTS}))
def test_a_command_shows_its_part(command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(ROOT)
    assert f"| `{command}` |" in PAGE
    assert shows(output_of(*shlex.split(command)[1:]), EXCERPTS[command])


@pytest.mark.parametrize("row", EXAMPLES[0]["rows"], ids=lambda row: f"{row['strategy']} {row['weights']}")
def test_other_weights_and_goals_give_the_other_rows_of_example_1(row, tmp_path: Path) -> None:
    goal = {"most-allocated": "pack", "least-allocated": "spread"}[row["strategy"]]
    story = (ROOT / "docs/examples/story-4.yaml").read_text()
    story = story.replace("goal: pack", f"goal: {goal}").replace("nvidia.com/gpu=10", f'"{row["weights"]}"')
    (tmp_path / "story.yaml").write_text(story)
    table = (
        f"{numa} ... {score} {'chosen' if int(numa) == row['selected'] else 'loses: score'}"
        for numa, score in row["aggregate"].items()
    )
    assert shows(output_of("explain", str(tmp_path / "story.yaml")), "\n".join(table))


def test_each_metric_of_the_kep_is_a_documented_metric_with_that_label() -> None:
    rows = re.findall(
        r"The (\w+) `kubelet_topology_manager_(\w+)`.*`numaplace_\2`, with the label `(\w+)`", PAGE
    )
    assert len(rows) == 2
    metrics = (ROOT / "docs/metrics.md").read_text()
    for kind, name, label in rows:
        assert f"| `numaplace_{name}` | {kind} | `{label}` |" in metrics


def test_a_named_function_is_in_its_file() -> None:
    named = re.findall(r"`(\w+)` in \[\S+\]\((\S+\.py)\)", PAGE)
    assert named
    for function, file in named:
        assert f"\ndef {function}(" in (ROOT / "docs" / file).read_text()
