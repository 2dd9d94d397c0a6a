"""Topology Manager policy options and their gates. Follows kubelet ``policy_options.go`` and KEP-6007."""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial

from numaplace.core.model.names import Strategy
from numaplace.core.topology_manager.weights import (
    KUBELET_DEFAULT,
    Weights,
    parse_kubelet_weights,
    parse_weights,
)
from numaplace.util.errors import OptionError

PREFER_CLOSEST = "prefer-closest-numa-nodes"
MAX_ALLOWABLE_NUMA_NODES = "max-allowable-numa-nodes"
NUMA_ALLOCATION_STRATEGY = "numa-allocation-strategy"
NUMA_SCORE_WEIGHTS = "numa-score-weights"

DEFAULT_MAX_ALLOWABLE_NUMA_NODES = 8

V1_38 = 38
"""The minor version that added KEP-6007's options, and changed the CPU and memory managers."""

# The strings that Go's strconv.ParseBool and strconv.Atoi accept.
BOOLEANS = {
    **dict.fromkeys(("1", "t", "T", "TRUE", "true", "True"), True),
    **dict.fromkeys(("0", "f", "F", "FALSE", "false", "False"), False),
}
_INTEGER = re.compile(r"[+-]?[0-9]{1,18}")


class PolicyName(StrEnum):
    """``topologyManagerPolicy``."""

    NONE = "none"
    BEST_EFFORT = "best-effort"
    RESTRICTED = "restricted"
    SINGLE_NUMA_NODE = "single-numa-node"


PLACEMENT_POLICIES = (PolicyName.BEST_EFFORT, PolicyName.RESTRICTED, PolicyName.SINGLE_NUMA_NODE)
"""The policies under which numaplace can place whole containers itself (``placement.policy``)."""


class Stability(StrEnum):
    """The stage of an option. Alpha options need one feature gate, and beta options need another."""

    ALPHA = "alpha"
    BETA = "beta"
    STABLE = "stable"

    def require_gate(self, manager: str, option: str, *, alpha: bool, beta: bool) -> None:
        """Raise ``OptionError`` if the manager's gate for options of this stage is off."""
        if (self is Stability.ALPHA and not alpha) or (self is Stability.BETA and not beta):
            gate = f"{manager.replace(' ', '')}Policy{self.capitalize()}Options"
            raise OptionError(
                f"{manager} policy option {option!r} is {self}: it needs the feature gate {gate}"
            )


@dataclass(frozen=True, slots=True)
class PolicyOptions:
    """The parsed ``topologyManagerPolicyOptions``."""

    prefer_closest: bool = False
    max_allowable_numa_nodes: int = DEFAULT_MAX_ALLOWABLE_NUMA_NODES
    strategy: Strategy = Strategy.NONE
    weights: Weights = field(default_factory=Weights)


@dataclass(frozen=True, slots=True)
class Option:
    """One known option: its stage, and the function that parses its value into ``PolicyOptions``."""

    stability: Stability
    apply: Callable[[PolicyOptions, str], PolicyOptions]


def parse_strategy(text: str) -> Strategy:
    """Return the strategy of that name. Raises ``OptionError``, with the valid values, for another name."""
    try:
        return Strategy(text)
    except ValueError:
        allowed = ", ".join(Strategy)
        raise _bad_value(NUMA_ALLOCATION_STRATEGY, text, f"one of {allowed}") from None


def _prefer_closest(options: PolicyOptions, text: str) -> PolicyOptions:
    if text not in BOOLEANS:
        raise _bad_value(PREFER_CLOSEST, text, "true or false")
    return replace(options, prefer_closest=BOOLEANS[text])


def _max_allowable_numa_nodes(options: PolicyOptions, text: str) -> PolicyOptions:
    allowed = f"an integer of at least {DEFAULT_MAX_ALLOWABLE_NUMA_NODES}"
    if not _INTEGER.fullmatch(text) or int(text) < DEFAULT_MAX_ALLOWABLE_NUMA_NODES:
        raise _bad_value(MAX_ALLOWABLE_NUMA_NODES, text, allowed)
    return replace(options, max_allowable_numa_nodes=int(text))


def _strategy(options: PolicyOptions, text: str) -> PolicyOptions:
    return replace(options, strategy=parse_strategy(text))


def _weights(parse: Callable[[str], Weights], options: PolicyOptions, text: str) -> PolicyOptions:
    try:
        return replace(options, weights=parse(text))
    except OptionError as error:
        raise OptionError(f"{NUMA_SCORE_WEIGHTS}: {error}") from error


_BEFORE_1_38: Mapping[str, Option] = {
    PREFER_CLOSEST: Option(Stability.STABLE, _prefer_closest),
    MAX_ALLOWABLE_NUMA_NODES: Option(Stability.STABLE, _max_allowable_numa_nodes),
}
OPTIONS: Mapping[str, Option] = {
    **_BEFORE_1_38,
    NUMA_ALLOCATION_STRATEGY: Option(Stability.ALPHA, _strategy),
    NUMA_SCORE_WEIGHTS: Option(Stability.ALPHA, partial(_weights, parse_weights)),
}
"""The options as KEP-6007 specifies them. Kubelet 1.38 parses the weights differently."""
_SINCE_1_38 = {
    **OPTIONS,
    NUMA_SCORE_WEIGHTS: Option(Stability.ALPHA, partial(_weights, parse_kubelet_weights)),
}


def parse_options(
    options: Mapping[str, str],
    *,
    alpha: bool = False,
    beta: bool = True,
    known: Mapping[str, Option] = OPTIONS,
    minor: int = 0,
) -> PolicyOptions:
    """Parse ``topologyManagerPolicyOptions`` (``NewPolicyOptions``).

    ``alpha`` and ``beta`` are the feature gates ``TopologyManagerPolicyAlphaOptions`` and
    ``TopologyManagerPolicyBetaOptions``, with the kubelet's defaults. Stable options need no gate. ``minor``
    is the kubelet's minor version. If it is not 0, the options of that version are used instead of ``known``.

    Raises ``OptionError`` if an option is unknown, if its gate is off, or if its value is invalid. The
    options are checked in the order of their names.
    """
    parsed = PolicyOptions()
    if minor >= V1_38:
        known, parsed = _SINCE_1_38, PolicyOptions(weights=KUBELET_DEFAULT)
    elif minor:
        known = _BEFORE_1_38
    for name, text in sorted(options.items()):
        option = known.get(name)
        if option is None and minor and name in OPTIONS:
            raise OptionError(f"Topology Manager policy option {name!r} needs kubelet 1.38, not 1.{minor}")
        if option is None:
            raise OptionError(
                f"unknown Topology Manager policy option {name!r} (known: {', '.join(sorted(known))})"
            )
        option.stability.require_gate("Topology Manager", name, alpha=alpha, beta=beta)
        parsed = option.apply(parsed, text)
    return parsed


def _bad_value(name: str, text: str, allowed: str) -> OptionError:
    return OptionError(f"Topology Manager policy option {name!r}: invalid value {text!r}: must be {allowed}")
