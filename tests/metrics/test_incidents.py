"""Which faults are current."""

import pytest
from numaplace.core.model.names import Strategy
from numaplace.core.placement.reasons import PlacementOutcome
from numaplace.metrics.incidents import MOST_REMEMBERED, Episode, Fault
from numaplace.metrics.labels import FallbackReason, Omission, ReloadResult
from numaplace.metrics.metrics import Metrics

SECONDS = {"m": 60, "h": 3600, "d": 86400}


@pytest.mark.parametrize(
    ("history", "current", "in_a_row"),
    [
        pytest.param("x 59m", 1, 1, id="within the hour"),
        pytest.param("xxxxx 61m", 0, 0, id="a burst passes with time"),
        pytest.param("xxx" + "." * 19, 3, 0, id="not yet recovered"),
        pytest.param("xxx" + "." * 20, 0, 0, id="recovered"),
        pytest.param(("x" + "." * 19) * 3, 3, 0, id="every twentieth fails"),
        pytest.param("." * 5000 + "xxx", 3, 3, id="a new fault"),
        pytest.param("x 1d x 1d x 6d", 3, 3, id="a lasting fault"),
        pytest.param("x 1d x 1d x 8d", 0, 0, id="a lasting fault without new evidence"),
        pytest.param("x 1d x 1d x 1d .", 0, 0, id="a lasting fault ends with a success"),
        pytest.param("x 1d x . 1d x 1d x 1d", 0, 0, id="rare faults among successes"),
        pytest.param("xx 30d xx 1d", 0, 0, id="bursts that are a month apart"),
        pytest.param("x" * 5000, MOST_REMEMBERED, MOST_REMEMBERED, id="memory is bounded"),
    ],
)
def test_an_episode(history, current, in_a_row):
    """In a history, x is a fault, a dot is a success, and the other words are pauses."""
    now = 0
    episode = Episode(lambda: now)
    for word in history.split():
        if word[-1] in SECONDS:
            now += int(word[:-1]) * SECONDS[word[-1]]
            continue
        for letter in word:
            episode.failed("why") if letter == "x" else episode.succeeded()
    assert (episode.causes(), episode.in_a_row) == (["why"] * current, in_a_row)


def troubled():
    metrics = Metrics(version="1", clock=lambda: 0.0)
    for reason in (FallbackReason.DEADLINE, FallbackReason.ERROR):
        metrics.fell_back("a/gpu", strategy=Strategy.NONE, reason=reason, duration_seconds=1)
    metrics.starved("a/gpu")
    metrics.podresources_call("List", "RESOURCE_EXHAUSTED")
    metrics.cluster_watch_call("list", "403")
    metrics.variables_omitted(Omission.DEADLINE)
    metrics.variables_omitted(Omission.NOT_RELAYED)
    metrics.nri.container("others")
    assert len(metrics.incidents.current()) == 8
    return metrics


def test_successes_end_each_kind_but_those_that_they_say_nothing_about():
    metrics = troubled()
    for _ in range(20):
        outcome = PlacementOutcome.ALL
        metrics.decided(
            "a/gpu", strategy=Strategy.NONE, outcome=outcome, score_decided=False, duration_seconds=0
        )
        metrics.podresources_call("List", "OK")
        metrics.cluster_watch_call("watch", "OK")
        metrics.variables_set()
        metrics.nri.container("pinned")
    assert set(metrics.incidents.current()) == {
        Fault("bug", "error", "a/gpu"),
        Fault("not-relayed", "not-relayed"),
    }


def test_successes_for_one_resource_hide_no_lasting_fault_of_another():
    now = 0
    metrics = Metrics(version="1", clock=lambda: now)
    for _ in range(30):
        metrics.fell_back("a/gpu", strategy=Strategy.NONE, reason=FallbackReason.DEADLINE, duration_seconds=1)
        metrics.decided(
            "a/vf",
            strategy=Strategy.NONE,
            outcome=PlacementOutcome.ALL,
            score_decided=False,
            duration_seconds=0,
        )
        now += 4 * SECONDS["h"]
    assert metrics.incidents.current() == {Fault("fallback", "deadline", "a/gpu"): 30}


def test_only_an_accepted_reload_ends_them_all():
    metrics = troubled()
    metrics.reloaded(ReloadResult.REFUSED)
    assert len(metrics.incidents.current()) == 8
    metrics.reloaded(ReloadResult.ACCEPTED)
    assert not metrics.incidents.current()
