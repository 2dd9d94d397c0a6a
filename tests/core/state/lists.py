"""Builds the ``ListChange`` values of consecutive PodResources List responses."""

from numaplace.core.model.observation import Observation
from numaplace.core.model.podresources import Allocatable
from numaplace.core.state.list_change import ListChange


def then(before, pods, *, at=0.0, cache=None):
    """Return the change of the next List."""
    return before.then(Observation(tuple(pods), Allocatable(), at), cache=cache)


def first(pods, *, at=0.0):
    """Return the change of a first List."""
    return then(ListChange(), pods, at=at)
