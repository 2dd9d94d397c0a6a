"""Remembers where the kubelet alone would have placed steered devices, for their placement Events."""

from __future__ import annotations

from functools import partial

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.steering.decision import WithoutSteering
from numaplace.util.recent import Recent

Granted = tuple[ResourceName, frozenset[DeviceId]]

SteeredGrants = partial(Recent[Granted, WithoutSteering | None], limit=512)
"""The latest grants that were made while topology of their resource was withheld."""
