"""The settings that a goal fills in under ``nri.mode: exclusive``.

The chart's template ``numaplace.goal.config`` and ``config.values`` have the same rule.
"""

from collections.abc import Collection
from dataclasses import replace

from numaplace.core.managers.admission import Scope
from numaplace.core.placement.settings import PlacementSettings


def with_exclusive_defaults(settings: PlacementSettings, *, stated: Collection[str]) -> PlacementSettings:
    """Return the settings with the defaults, except for ``memory`` or ``scope`` if those are ``stated``.

    With ``nri.memory: prefer``, a pod gets its CPUs where its memory fits, and the scope ``pod`` keeps its
    containers together. Under a strict policy, that scope would reject pods whose containers fit only one by
    one.
    """
    if "memory" not in stated and not settings.pin_memory:
        settings = replace(settings, pin_memory=True, unbound_memory=True)
    if "scope" not in stated and not settings.strict:
        settings = replace(settings, scope=Scope.POD)
    return settings
