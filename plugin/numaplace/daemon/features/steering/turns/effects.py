"""Remembers where the kubelet alone would have placed steered devices, for their placement Events.

Steering *withholds* topology: it publishes free devices without their NUMA nodes, so that the kubelet chooses
other NUMA nodes (``core.steering``).
"""

from functools import partial

from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.steering.decision import WithoutSteering
from numaplace.util.recent import Recent

Granted = tuple[ResourceName, frozenset[DeviceId]]
"""The resource and the devices of one Allocate call."""

SteeredGrants = partial(Recent[Granted, WithoutSteering | None], limit=512)
"""Maps recent Allocate calls to where the kubelet alone would have placed their devices.

The map contains only the calls during which the resource's topology was withheld. The value is ``None`` if
steering did not change the NUMA nodes.
"""
