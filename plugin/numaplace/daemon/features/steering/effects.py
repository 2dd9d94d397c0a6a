"""Remembers where the kubelet alone would have placed steered devices, for their placement Events."""

from __future__ import annotations

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.steering.decision import WithoutSteering
from numaplace.util.recent import Recent

Granted = tuple[ResourceName, frozenset[DeviceId]]

SteeredGrants = Recent[Granted, WithoutSteering | None]
"""The latest grants that were made while topology of their resource was withheld."""
