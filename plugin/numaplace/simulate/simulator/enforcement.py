"""Who applies the strategy: one row for each value of ``placement.enforcement``."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from numaplace.engine.options import PolicyOptions
from numaplace.errors import ScenarioError
from numaplace.model.names import Strategy
from numaplace.simulate.scenario.records import Enforcement, Scenario


@dataclass(frozen=True, slots=True)
class EnforcementFlags:
    """Who knows the strategy, and how the plugin applies it."""

    kubelet_scores: bool = False
    plugin_prefers: bool = False
    plugin_steers: bool = False
    plugin_pins: bool = False
    gate: bool = False


ENFORCEMENTS: Mapping[Enforcement, EnforcementFlags] = {
    Enforcement.OFF: EnforcementFlags(),
    Enforcement.KUBELET: EnforcementFlags(kubelet_scores=True),
    Enforcement.PREFERRED: EnforcementFlags(plugin_prefers=True),
    Enforcement.STEERING: EnforcementFlags(plugin_prefers=True, plugin_steers=True),
    Enforcement.GATE: EnforcementFlags(plugin_prefers=True, gate=True),
    Enforcement.NRI: EnforcementFlags(plugin_prefers=True, plugin_pins=True),
}


def kubelet_options(scenario: Scenario, options: PolicyOptions) -> PolicyOptions:
    """Return the Topology Manager's options: its own, and the strategy where the kubelet applies it.

    ``ScenarioError`` if the kubelet section names another strategy.
    """
    if not ENFORCEMENTS[scenario.enforcement].kubelet_scores:
        return options
    if options.strategy is not Strategy.NONE:
        raise ScenarioError(
            (
                f"{scenario.enforcement_place}: placement.enforcement: the strategy stands in the kubelet's "
                "topologyManagerPolicyOptions already: leave it out there, or write enforcement: off",
            )
        )
    return replace(options, strategy=scenario.placement.strategy, weights=scenario.placement.weights)
