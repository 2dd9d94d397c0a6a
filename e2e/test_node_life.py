"""A node's generated life beside a twin, with scripted plugins. ``life.story`` has the events."""

import os
from pathlib import Path

import pytest
from harness.backend import Tools
from life.programs import ScriptedPlugins
from life.site import twin_site
from life.story import EVENTS, live, lives

SHORT_LIFE = 10


@pytest.fixture
def site(scratch, logs):
    tools = Tools(Path(os.environ["NUMAPLACE_E2E_OLDER_KUBELET"]))
    with twin_site(tools, scratch, logs, ScriptedPlugins()) as made:
        yield made


@pytest.mark.timeout(1200)
@pytest.mark.parametrize(("seed", "events"), lives(EVENTS or SHORT_LIFE))
def test_each_event_ends_with_the_twins_devices_and_a_placed_pod(site, seed, events):
    live(site, seed=seed, events=events)
