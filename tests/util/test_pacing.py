import pytest
from numaplace.util.pacing import Backoff, Retries, TokenBucket, TokenBuckets
from numaplace.util.recent import Recent


def test_the_bucket_allows_a_burst_and_then_the_rate() -> None:
    bucket = TokenBucket(rate_per_second=10, burst=3, now_seconds=100.0)
    assert [bucket.take(100.0) for _ in range(3)] == [0, 0, 0]
    assert bucket.take(100.0) == pytest.approx(0.1)
    assert bucket.take(100.05) == pytest.approx(0.05)
    assert bucket.take(100.101) == 0
    assert [bucket.take(1100.0) > 0 for _ in range(4)] == [False, False, False, True]


def test_each_key_has_its_own_bucket() -> None:
    buckets = TokenBuckets(rate_per_second=0.5, burst=2)
    assert [buckets.take(key, 100.0) for key in "aaabb"] == [0, 0, 2.0, 0, 0]
    assert [buckets.take("a", 102.0) for _ in range(2)] == [0, 2.0]


def test_a_bounded_mapping_drops_the_key_that_was_put_longest_ago() -> None:
    recent = Recent[str, int](limit=2)
    for value, key in enumerate("abac"):
        recent.put(key, value)
    assert list(recent.items()) == [("a", 2), ("c", 3)]


def test_pauses_double_up_to_the_longest_and_begin_anew() -> None:
    backoff = Backoff(first_seconds=0.5, longest_seconds=3.0)
    assert [backoff.pause() for _ in range(5)] == [0.5, 1.0, 2.0, 3.0, 3.0]
    backoff.reset()
    assert backoff.pause() == 0.5


def test_another_longest_pause_holds_for_one_pause_only() -> None:
    backoff = Backoff(first_seconds=4.0, longest_seconds=8.0)
    assert [backoff.pause(longest_seconds=20.0) for _ in range(4)] == [4.0, 8.0, 16.0, 20.0]
    assert backoff.pause() == 8.0


def test_chance_spreads_pauses_around_their_length() -> None:
    numbers = iter((0.0, 0.5, 1.0))
    backoff = Backoff(first_seconds=2.0, longest_seconds=2.0, chance=lambda: next(numbers))
    assert [backoff.pause() for _ in range(3)] == [1.0, 2.0, 3.0]


def test_retries_have_jitter_and_never_come_before_the_servers_time() -> None:
    pauses = {Retries(first_seconds=2.0, longest_seconds=2.0).after(30) for _ in range(20)}
    assert len(pauses) > 1
    assert 31 <= min(pauses) <= max(pauses) <= 33
