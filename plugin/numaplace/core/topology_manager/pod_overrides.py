"""Applies a pod's annotations for strategy and weights, if ``placement.podOverrides`` allows them."""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace

from numaplace.core.model.pod import MAX_ANNOTATION_LENGTH, PodOverride
from numaplace.core.topology_manager.options import PolicyOptions, parse_strategy
from numaplace.core.topology_manager.weights import parse_weights
from numaplace.util.errors import OptionError


@dataclass(frozen=True, slots=True)
class Overridden:
    """The options for a pod, and a message for each annotation that was ignored."""

    options: PolicyOptions
    ignored: tuple[str, ...] = ()


_APPLY: Mapping[PodOverride, Callable[[PolicyOptions, str], PolicyOptions]] = {
    PodOverride.STRATEGY: lambda options, text: replace(options, strategy=parse_strategy(text)),
    PodOverride.WEIGHTS: lambda options, text: replace(options, weights=parse_weights(text)),
}


def for_pod(
    options: PolicyOptions, annotations: Mapping[str, str], allowed: Collection[PodOverride]
) -> Overridden:
    """Return the node's options with the pod's annotations applied. An invalid annotation is ignored."""
    ignored = []
    for override in PodOverride if annotations else ():
        text = annotations.get(override.annotation)
        if text is None:
            continue
        if override not in allowed:
            ignored.append(f"{override.annotation}: placement.podOverrides does not allow it on this node")
            continue
        if len(text) > MAX_ANNOTATION_LENGTH:
            ignored.append(f"{override.annotation}: must be at most {MAX_ANNOTATION_LENGTH} characters")
            continue
        try:
            options = _APPLY[override](options, text.strip())
        except OptionError as error:
            ignored.append(f"{override.annotation}: {error}")
    return Overridden(options, tuple(ignored))
