"""Simulates how devices are chosen without numaplace, with models of the vendors' device plugins."""

import random
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial

from numaplace.core.managers.devices import PreferredCall
from numaplace.core.managers.kubelet import Answer
from numaplace.core.model.known_plugin import Choice
from numaplace.core.model.located import LocatedResources
from numaplace.core.model.names import DeviceId, ResourceName
from numaplace.core.model.pod import Container, Pod
from numaplace.simulate.plugins import amd, intel, nvidia
from numaplace.simulate.plugins.pool import Pool, optional
from numaplace.simulate.scenario.records import Machine

Vendors = Mapping[ResourceName, Callable[[PreferredCall], Sequence[DeviceId]]]
"""Maps a resource to its vendor plugin's GetPreferredAllocation. Plugins without that call are omitted."""

MODELS: Mapping[Choice, Callable[[Pool, PreferredCall], Sequence[DeviceId]]] = {
    Choice.LINKS: nvidia.choose,
    Choice.ADDRESSES: amd.choose,
    Choice.CARDS: intel.choose,
}


def vendors_of(machine: Machine) -> Vendors:
    found = {}
    for name, resource in machine.located.items():
        if resource.plugin is not None and resource.plugin.choice in MODELS:
            devices = {device.id: device for device in machine.devices[name]}
            pool = Pool(devices, resource, machine.links.get(name, {}))
            found[name] = partial(MODELS[resource.plugin.choice], pool)
    return found


def without_numaplace(vendors: Vendors, seed: int | str | None) -> Answer:
    """Return a function that chooses devices as the kubelet and the vendors' plugins do.

    The kubelet iterates over a Go map (``devicesToAllocate``). So it offers devices in random order, and
    takes random ones if the plugin has no preference. Without a seed, the lowest ids come first.
    """
    chance = None if seed is None else random.Random(seed)  # noqa: S311 - repeatable on purpose

    def answer(call: PreferredCall, _pod: Pod, _container: Container) -> Sequence[DeviceId] | None:
        plugin = vendors.get(call.resource)
        if chance is None:
            return plugin(call) if plugin else None
        if plugin:
            return plugin(replace(call, available=tuple(chance.sample(call.available, len(call.available)))))
        return (*call.must_include, *chance.sample(optional(call), call.size - len(call.must_include)))

    return answer


def baseline_text(located: LocatedResources) -> str:
    """Return a sentence that says which component chooses each resource's devices without numaplace."""
    parts = []
    for name, resource in located.items():
        if resource.plugin is None or resource.plugin.choice is Choice.NONE:
            continue
        if resource.plugin.choice in MODELS:
            parts.append(f"{resource.plugin.maker}'s plugin chooses {name}")
        else:
            parts.append(f"{name} is random here, because {resource.plugin.title} is not modelled")
    if len(parts) < len(located):
        parts.append(f"the kubelet takes {'other ' if parts else ''}devices at random")
    return f"Without numaplace, {', and '.join(parts)}." if parts else ""
