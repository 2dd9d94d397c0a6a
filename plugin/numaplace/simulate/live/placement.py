"""The ``placement`` section: the daemon's own settings."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from numaplace.config.accept import accepted
from numaplace.config.dump import as_document
from numaplace.config.schema import Config, NriMode, SteeringMode
from numaplace.core.model.names import ResourceName
from numaplace.simulate.live.facts import Section
from numaplace.simulate.scenario.placement import TOP_LEVEL_KEYS, own_resources
from numaplace.simulate.scenario.records import Enforcement

UNKNOWN = "numaplace's settings are not known: this is the kubelet alone. --config FILE names them."
OMITTED = {"nri": ("mode", "socket"), "steering": ("backoff",)}
RESOURCE_KEYS = ("name", "strategy")


def placement_section(
    config: Config | None, *, pins: bool, resources: Iterable[ResourceName] = ()
) -> Section:
    """Return the section. ``pins``: numaplace is the node's CPU manager. ``resources`` are the node's."""
    if config is None:
        return {"enforcement": str(Enforcement.OFF)}, (UNKNOWN,)
    steers = config.steering.mode is not SteeringMode.OFF
    enforcement = Enforcement.NRI if pins else Enforcement.STEERING if steers else Enforcement.PREFERRED
    if enforcement is Enforcement.STEERING and config.gate.service_account:
        enforcement = Enforcement.GATE
    given = as_document(config, defaults=False)
    for section, keys in OMITTED.items():
        given[section] = {key: value for key, value in given.get(section, {}).items() if key not in keys}
    if not steers:
        del given["steering"]["mode"]
    given["resources"] = [
        {key: resource[key] for key in RESOURCE_KEYS}
        for resource in given.get("resources", ())
        if "strategy" in resource
    ]
    document: dict[str, Any] = {"strategy": str(config.strategy), "enforcement": str(enforcement)}
    document |= {key: given[key] for key in TOP_LEVEL_KEYS if given.get(key) not in (None, {}, [])}
    document |= given.get("placement", {})
    notes = ["numaplace's settings. It is simulated for all resources, including those of other plugins."]
    if attached := _attached(config, resources):
        document["attached"] = attached
        notes.append("attached follows from the relay's settings; correct it if numaplace doctor differs.")
    if config.has_relay:
        notes.append("Vendor plugins behind the relay are not simulated: they may choose other devices.")
    if config.nri.mode is not NriMode.OFF and not pins:
        notes.append(
            f"nri.mode {config.nri.mode} is not simulated: it assigns no exclusive CPUs on this node."
        )
    return document, tuple(notes)


def _attached(config: Config, resources: Iterable[ResourceName]) -> list[ResourceName]:
    """Return the resources that numaplace neither serves itself nor expects from a redirected plugin."""
    others = set(resources) - own_resources(config) if config.relay.attach else ()
    return sorted(name for name in others if not accepted(config.relay.accept, name))
