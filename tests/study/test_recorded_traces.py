"""``python -m study --trace FILE`` reads an operator's jobs and replays them."""

from __future__ import annotations

import gzip
import json

import pytest

from study.__main__ import main
from study.recorded import RecordedJob, read_trace, steady_load
from study.worlds import GPU

PLAIN = "duration_s,gpus\n3600,1\n9999999,20\n"


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("t.csv", PLAIN.encode()),
        ("t.csv.gz", gzip.compress(PLAIN.encode(), mtime=0)),
        ("t.csv", PLAIN.replace(",", "\t").encode("utf-16")),
        ("t.csv", "GPUs; Duration_s;user\r\n0.5;3600;a\r\n;;\r\n0;5;b\r\n20;9999999;c".encode("utf-8-sig")),
    ],
    ids=["plain", "gzip", "utf-16", "spreadsheet"],
)
def test_the_forms_of_a_trace(name, data, tmp_path):
    (tmp_path / name).write_bytes(data)
    assert [(job.hours, job.pods) for job in read_trace(tmp_path / name)] == [(1, [1]), (168, [8, 8, 4])]


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (None, "t.csv: cannot be read"),
        ("", "must name the column duration_s"),
        ("duration_s,gpus\n", "has no job"),
        (PLAIN + "1h,2", "t.csv:4: duration_s: invalid value '1h'"),
        (PLAIN + "5,-1", "t.csv:4: gpus: invalid value '-1'"),
        (PLAIN + "5", "t.csv:4: gpus: invalid value ''"),
        (PLAIN + "3,600,1", "t.csv:4: has 3 cells"),
        ("duration_s,gpus\n1,1", "use fewer --nodes"),
    ],
)
def test_a_bad_trace(text, message, tmp_path, capsys):
    if text is not None:
        (tmp_path / "t.csv").write_text(text)
    assert main(["--trace", str(tmp_path / "t.csv")]) == 2
    assert message in capsys.readouterr().err


def test_the_drawn_pods_offer_the_load():
    pods = steady_load([RecordedJob(2, 1), RecordedJob(1, 12)], nodes=2, load=0.5, seed=0)
    gpu_hours = sum((pod.leaves - pod.arrives) * pod.amounts[GPU] for pod in pods)
    assert gpu_hours / pods[-1].arrives == pytest.approx(8, rel=0.01)


def test_packing_splits_fewer_pods_and_starts_whole_nodes_sooner(tmp_path, capsys):
    (tmp_path / "t.csv").write_text("duration_s,gpus\n" + "90000,1\n" * 12 + "40000,2\n40000,4\n40000,8\n")
    options = ["--nodes", "12", "--load", "70", "--seeds", "1", "--processes", "1", "-o", "json"]
    assert main(["--trace", str(tmp_path / "t.csv"), *options]) == 0
    (replay,) = json.loads(capsys.readouterr().out)["replays"]
    for name in ("splitPercent", "wholeNodeWaitMinutes"):
        (nvidia,), _, (packed,) = replay["measures"][name].values()
        assert 4 * packed < nvidia


def test_the_tables_say_if_a_trace_lacks_a_size(tmp_path, capsys):
    (tmp_path / "t.csv").write_text("duration_s,gpus\n90000,8\n")
    assert main(["--trace", str(tmp_path / "t.csv"), "--nodes", "2", "--processes", "1"]) == 0
    rows = [line for line in capsys.readouterr().out.splitlines() if line.startswith("| t |")]
    assert [(row.count("±"), row.count("no such pods")) for row in rows] == [(0, 3), (3, 0), (0, 3)]
