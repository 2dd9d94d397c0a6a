"""The kubelet versions with which steering (``core.steering``) was tested, and the parsing of versions.

``make e2e-kubelets`` runs each version in ``TESTED``. ``e2e/kubelet/get.sh`` parses the line of this file
that defines ``TESTED``.
"""

import re
from collections.abc import Collection
from functools import cache

TESTED = ("v1.31.4", "v1.32.3", "v1.33.4", "v1.34.3", "v1.35.4", "v1.36.8", "v1.37.3", "v1.38.0")

_MINOR = re.compile(r"v?(\d+\.\d+)(?:\D.*)?", re.ASCII | re.DOTALL)


@cache
def minor_of(version: str) -> str:
    """Return ``1.37`` for ``v1.37.2+k3s1``, or an empty string if the text is not a version."""
    match = _MINOR.fullmatch(version)
    return match[1] if match else ""


def minor_number(version: str) -> int:
    """Return 37 for ``v1.37.2+k3s1``, or 0 if the text is not a Kubernetes version."""
    major, _, minor = minor_of(version).partition(".")
    return int(minor) if major == "1" and len(minor) < 4 else 0


TESTED_MINORS = tuple(map(minor_of, TESTED))


def untested_text(version: str, *, allowed: Collection[str] = ()) -> str:
    """Return a clause for a message, which says that this kubelet version was not tested.

    The clause is empty if the minor version was tested or is in ``allowed``. It is also empty for an empty
    ``version``, which means that the version is unknown.
    """
    minor = minor_of(version)
    if not version or minor in TESTED_MINORS or minor in allowed:
        return ""
    tested = f"{TESTED_MINORS[0]} to {TESTED_MINORS[-1]}"
    return f"kubelet {version} was not tested with this version of numaplace: {tested} were"
