"""``python -m study --trace FILE`` reads an operator's jobs and replays them."""

import gzip
import json

import pytest

from study.__main__ import main
from study.recorded import bursts_of, steady_load
from study.trace_file import RecordedJob, read_trace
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
    assert read_trace(tmp_path / name).jobs == [RecordedJob(3600, 1), RecordedJob(9999999, 20)]


@pytest.mark.parametrize("total", ["Total,360000,7", "Grand total:,,", ",360000,7", "Gesamt,360000,7"])
def test_the_summary_leaves_out_a_total(total, tmp_path, capsys):
    (tmp_path / "t.csv").write_text(f"job,duration_s,gpus\na,60000,1\nb,120000,2\nc,180000,4\nd,0,0\n{total}")
    assert main(["--trace", str(tmp_path / "t.csv"), "--nodes", "1", "--seeds", "1", "--load", "1"]) == 0
    assert capsys.readouterr().out.splitlines()[:4] == [
        "t: 3 jobs with a mean duration of 2000.0 minutes. The largest has 4 GPUs.",
        "There are no bursts, because the file has no column arrives_s.",
        "Ignored: 1 job without GPUs or duration.",
        "Ignored as a total: line 6.",
    ]


@pytest.mark.parametrize("text", ["duration_s,gpus\n68.160,1", "duration_s;gpus\n68.160;1\n1234.567;1"])
def test_a_decimal_point(text, tmp_path):
    (tmp_path / "t.csv").write_text(text)
    assert read_trace(tmp_path / "t.csv").jobs[0].seconds == 68.16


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
        (PLAIN + '"3,600",1', "without thousands separators"),
        ("duration_s;gpus\n900;1\n68.160;1", "t.csv:3: duration_s: ambiguous value '68.160': write 68160"),
        ("arrives_s,duration_s,gpus\nnoon,1,1", "t.csv:2: arrives_s: invalid value 'noon'"),
        ("duration_s,gpus\n1,1", "use fewer --nodes"),
    ],
)
def test_a_bad_trace(text, message, tmp_path, capsys):
    if text is not None:
        (tmp_path / "t.csv").write_text(text)
    assert main(["--trace", str(tmp_path / "t.csv")]) == 2
    assert message in capsys.readouterr().err


def test_the_drawn_pods_offer_the_load():
    pods = steady_load([[RecordedJob(7200, 1)], [RecordedJob(3600, 12)]], nodes=2, load=0.5, seed=0)
    gpu_hours = sum((pod.leaves - pod.arrives) * pod.amounts[GPU] for pod in pods)
    assert gpu_hours / pods[-1].arrives == pytest.approx(8, rel=0.01)


def test_a_burst_keeps_its_gaps():
    jobs = [RecordedJob(9999999, gpus, at) for gpus, at in [(1, 9), (20, 7), (2, 5), (2, 5), (2, 6), (2, 6)]]
    burst, alone = bursts_of(jobs)
    assert alone == jobs[:1]
    pods = steady_load([burst], nodes=1, load=0.1, seed=0)
    assert [pod.amounts[GPU] for pod in pods] == [2, 2, 2, 2, 8, 8, 4]
    assert [round(3600 * (pod.arrives - pods[0].arrives)) for pod in pods] == [0, 0, 1, 1, 2, 2, 2]
    assert {round(pod.leaves - pod.arrives) for pod in pods} == {168}


def test_packing_splits_fewer_pods_and_starts_whole_nodes_sooner(tmp_path, capsys):
    (tmp_path / "t.csv").write_text("duration_s,gpus\n" + "90000,1\n" * 12 + "40000,2\n40000,4\n40000,8\n")
    options = ["--nodes", "12", "--load", "70", "--seeds", "1", "--processes", "1", "-o", "json"]
    assert main(["--trace", str(tmp_path / "t.csv"), *options]) == 0
    (replay,) = json.loads(capsys.readouterr().out)["replays"]
    for name in ("splitPercent", "wholeNodeWaitMinutes"):
        (nvidia,), _, (packed,), *_ = replay["measures"][name].values()
        assert 4 * packed < nvidia


def test_the_tables_say_if_a_trace_lacks_a_size(tmp_path, capsys):
    (tmp_path / "t.csv").write_text("duration_s,gpus\n90000,8\n")
    assert main(["--trace", str(tmp_path / "t.csv"), "--nodes", "2", "--processes", "1"]) == 0
    rows = [line for line in capsys.readouterr().out.splitlines() if line.startswith("| `goal: pack` |")]
    assert [(row.count("±"), row.count("no such pods")) for row in rows] == [(1, 3)]
