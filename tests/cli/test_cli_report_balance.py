"""The balance in ``numaplace report``, for several nodes."""

import io
import json
from itertools import count

import msgspec
import pytest
from numaplace.api.state import STEERING, InactiveFeature
from numaplace.cli.console import Console
from numaplace.cli.fleet.balance import REPLAY_SECONDS, Balances
from numaplace.cli.fleet.daemons import Fleet, _compressed
from numaplace.cli.main import main
from numaplace.core.model.names import Strategy
from simulate.spread_node import SpreadNode


def state(*counts, **more):
    return msgspec.json.encode(SpreadNode(piled=[[3] * number for number in counts]).state(**more))


@pytest.fixture
def report(monkeypatch):
    def run(states, *options):
        lines = (f"{name} {body.decode()}\n" for name, body in states.items())
        monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO("".join(lines).encode())))
        out = io.StringIO()
        assert main(["report", "--daemons", "-", *options], Console(out=out, err=io.StringIO(), env={})) == 0
        return json.loads(out.getvalue()) if options else out.getvalue()

    return run


def test_each_spreading_node_has_a_row(report):
    states = {
        "even": state(4, 4),
        "packing": state(8, 0, strategy=Strategy.MOST_ALLOCATED),
        "odd": state(5, 3),
    }
    rows = [" ".join(line.split()) for line in report(states).splitlines() if " cpu " in line]
    assert rows == ["even cpu 1 % 1 % none -", "odd cpu 20 % 1 % default/db-4 1 %"]
    assert report(states, "-o", "json")["balance"][1] == {
        "node": "odd",
        "imbalancePercent": {"cpu": 20.3},
        "goalImbalancePercent": {"cpu": 1.2},
        "imbalanceAfterPercent": {"cpu": 1.2},
        "recreate": [{"namespace": "default", "name": "db-4"}],
        "problem": "",
    }
    assert "IMBALANCE" not in report({"packing": states["packing"]})


def test_the_report_says_what_keeps_new_pods_from_being_spread(report):
    off = state(8, 0, spreading=None, off=(InactiveFeature(STEERING, "no policy"),))
    text = report({"a": off, "b": state(4, 4, unsteered=("1 running pod, because of this test",))})
    assert "a cpu 77 % - - - b cpu 1 % - - -" in " ".join(text.split())
    assert "a: steering is off: no policy\nb: not steered: 1 running pod, because of this test" in text


def test_the_most_uneven_node_is_replayed_first():
    fleet = Fleet({"a": _compressed(state(5, 3)), "b": _compressed(state(8, 0))})
    balances, ticks = Balances(), count()
    for node in fleet:
        balances.add(node)
    # Node b takes 8 admissions for its replay, and 4 for its pods.
    balances.replay(fleet, clock=lambda: next(ticks) * REPLAY_SECONDS / 15)
    assert [(len(one["recreate"]), bool(one["problem"])) for one in balances.document()] == [
        (0, True),
        (4, False),
    ]
    assert "name fewer nodes" in "".join(balances.paragraphs(colour=False))
