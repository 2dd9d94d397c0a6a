"""Which sequences of heartbeats and silent intervals make the watchdog kill the daemon."""

import socket

import pytest
from numaplace.daemon.watchdog import program

BEAT, SILENCE = "|", "."
LONGEST_PAUSE = SILENCE * (program.BEATS_PER_LIMIT - 1)
NO_PROCESS = 0
"""A process that cannot be read counts as blocked."""


@pytest.mark.parametrize(
    ("intervals", "is_killed"),
    [
        pytest.param((BEAT + LONGEST_PAUSE) * 3, False, id="pauses do not add up"),
        pytest.param((BEAT + LONGEST_PAUSE) * 3 + SILENCE, True, id="one pause reaches the limit"),
        pytest.param(LONGEST_PAUSE * 3 + BEAT, False, id="the start is no pause"),
    ],
)
def test_only_an_unbroken_pause_kills(monkeypatch, intervals, is_killed):
    daemon, watchdog = socket.socketpair()
    remaining = iter(intervals)

    def next_interval(_descriptor, **_timeout):
        interval = next(remaining, None)
        if interval == BEAT:
            daemon.send(b"record")
        elif interval is None:
            daemon.close()
        return interval != SILENCE

    monkeypatch.setattr(program, "_is_readable", next_interval)
    monkeypatch.setattr(program._ContinueTimer, "postpone", lambda _: None)
    with daemon, watchdog:
        outcome = program._wait_for_stall(NO_PROCESS, watchdog.fileno(), limit_seconds=8)
    assert outcome == (b"record", is_killed)
