"""A node's generated life beside a twin, with the real plugins. ``life.story`` has the events."""

import pytest
from life.programs import RealPlugins
from life.site import twin_site
from life.story import EVENTS, WHOLE_LIFE, live, lives
from vendors.plugins import NVIDIA, SRIOV


@pytest.fixture
def site(tools, scratch, logs, installed):
    if NVIDIA.missing(installed) or SRIOV.missing(installed):
        pytest.skip("nvidia and sriov are not both built")
    with twin_site(tools, scratch, logs, RealPlugins(installed)) as made:
        yield made


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(("seed", "events"), lives(EVENTS or WHOLE_LIFE))
def test_each_event_ends_with_the_twins_devices_and_a_placed_pod(site, seed, events):
    live(site, seed=seed, events=events)
