"""When a pod's holdings are released."""

from types import SimpleNamespace

from numaplace.daemon.nri.pod_lives import PodLives

STOPPED, RUNNING = ("default", "stopped"), ("default", "running")


def listing(*pods):
    return SimpleNamespace(entries=dict.fromkeys(pods, ()), taken_at_seconds=1.0)


def test_a_sandbox_that_stops_while_the_kubelet_starts_releases_nothing():
    sandbox = SimpleNamespace(id="s", uid="uid", namespace="default", name="stopped", annotations={})
    specs = SimpleNamespace(pods={STOPPED: SimpleNamespace(uid="uid")})
    running = SimpleNamespace(started_pods={"other": RUNNING})
    lives = PodLives(lambda: 0.0)
    lives.runs_in(sandbox)
    lives.stopped(sandbox)
    lists = (listing(STOPPED, RUNNING), listing(), listing(STOPPED, RUNNING), listing(RUNNING))
    ended = [lives.take_ended(running, listed, lambda: specs) for listed in lists]
    assert ended == [set(), set(), set(), {"uid"}]
