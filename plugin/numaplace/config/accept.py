"""Which resources the relay takes without an entry in ``resources``."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase

from numaplace.config.schema import RelayDirectoryConfig
from numaplace.config.yamlfile.names import RESOURCE_NAME
from numaplace.core.model.names import ResourceName


def accepted(patterns: Sequence[str], name: ResourceName) -> bool:
    """Return whether one of the patterns stands for the name; never for one that is no extended resource's.

    Domain and name are compared each by itself: a wildcard does not stand for a slash, but for ``*`` alone.
    """
    try:
        RESOURCE_NAME.parse(name)
    except ValueError:
        return False
    domain, _, own = name.partition("/")
    return any(
        pattern == "*" or (fnmatchcase(domain, left) and fnmatchcase(own, right))
        for pattern in patterns
        for left, _, right in (pattern.partition("/"),)
    )


def may_relay(relay: RelayDirectoryConfig, name: ResourceName) -> bool:
    """Return whether the resource's plugin may register with numaplace, or numaplace may attach to it."""
    return accepted(relay.accept, name) or (
        relay.attach and "/" in name and not accepted(relay.exclude, name)
    )
