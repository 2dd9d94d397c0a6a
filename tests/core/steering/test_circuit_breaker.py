"""The circuit breaker."""

from hypothesis import given
from hypothesis import strategies as st
from numaplace.daemon.features.steering.suspension import CircuitBreaker


@given(st.floats(0, 1e6), st.floats(0.1, 1e4), st.floats(0, 2e4))
def test_the_breaker_is_open_for_the_back_off(now, backoff, later):
    breaker = CircuitBreaker()
    assert breaker.left_seconds(now) is None
    breaker.trip(("default", "p"), until_seconds=now + backoff)
    left = breaker.left_seconds(now + later)
    assert (left is None) == (now + later >= now + backoff)
    assert (breaker.trips, breaker.pod) == (1, "default/p")
    breaker.trip(("default", "p"), until_seconds=now + later + backoff)
    assert breaker.trips == 2
    assert breaker.left_seconds(now + later) is not None
