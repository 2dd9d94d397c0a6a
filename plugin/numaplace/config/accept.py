"""Decides which vendors' resources numaplace relays, although the setting ``resources`` does not list them.

To *relay* a resource is to forward the kubelet's calls to its device plugin. There are two ways to set that
up. With ``relay.accept``, the plugin registers with numaplace. With ``relay.attach``, the plugin registers
with the kubelet, and numaplace *attaches* by registering the same resource after it (``core.attaching``).
"""

from collections.abc import Sequence
from fnmatch import fnmatchcase

from numaplace.config.schema import RelayDirectoryConfig
from numaplace.config.yamlfile.names import RESOURCE_NAME
from numaplace.core.model.names import ResourceName


def accepted(patterns: Sequence[str], name: ResourceName) -> bool:
    """Return whether the name is a valid extended resource name that matches one of the patterns.

    The parts before and after the slash are matched separately, so a wildcard never matches the slash. The
    exception is the pattern ``*``, which matches every name.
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
