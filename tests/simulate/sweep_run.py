"""Runs a history of the sweep in the simulator."""

from functools import partial
from unittest.mock import patch

from numaplace.core.pinning.allocator import HostLimits, allocator_for
from numaplace.simulate.simulator import managers
from numaplace.simulate.simulator.document import step_document
from numaplace.simulate.simulator.run import simulate
from scenario_cases import parse


def limits_of(history):
    return HostLimits(isolated=history.cpus.isolated, excluded=history.cpus.excluded)


def placements(history):
    """Return the JSON of each pod's creation. A scenario has no keys for the host's limits."""
    with patch.object(managers, "allocator_for", partial(allocator_for, limits=limits_of(history))):
        steps = map(step_document, simulate(parse(history.scenario())).steps)
    return {one["pod"]: one for one in steps if "admitted" in one}
