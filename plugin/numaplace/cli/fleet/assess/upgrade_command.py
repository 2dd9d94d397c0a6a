"""Builds the ``helm upgrade`` command that ``assess`` prints last."""

import json
import shlex
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

from numaplace.util.errors import InputError

APPLY = (
    "Run this command in numaplace's source directory. Also put its values into your values.yaml, or the "
    "next upgrade with that file undoes them."
)


class Release(NamedTuple):
    """A Helm release. ``name`` is empty for daemons that were installed without the chart."""

    namespace: str
    name: str


def parse_releases(lines: Iterable[str], *, source: str) -> set[Release]:
    """Read the kubectl plugin's lines ``daemon-pod NODE NAMESPACE/DAEMONSET/RELEASE``, and ignore others."""
    releases = set()
    for line in lines:
        if not line.startswith("daemon-pod "):
            continue
        try:
            namespace, _, name = line.split()[2].split("/")
        except (IndexError, ValueError) as error:
            raise InputError(
                f'{source}: invalid line "{line.strip()}": must be as kubectl numaplace writes it'
            ) from error
        releases.add(Release(namespace, name))
    return releases


def upgrade_lines(values: Mapping[str, Any], releases: Iterable[Release]) -> Iterator[str]:
    """Yield a note and the command for each Helm release. If none is known, take the README's names."""
    for namespace, name in sorted(releases) or [Release("numaplace", "numaplace")]:
        if name:
            yield APPLY
            helm = shlex.join(("helm", "upgrade", name, "charts/numaplace", "--namespace", namespace))
            options = (f"    --set {shlex.quote(one)}" for one in _settings(values))
            # --reuse-values would also keep the installed chart's defaults.
            yield " \\\n".join((f"  {helm} --reset-then-reuse-values", *options))


def _settings(values: Mapping[str, Any], prefix: str = "") -> Iterator[str]:
    """Yield each value in the syntax of Helm's ``--set``."""
    for key, value in values.items():
        if isinstance(value, Mapping):
            yield from _settings(value, f"{prefix}{key}.")
        elif isinstance(value, list):
            yield f"{prefix}{key}={{{','.join(value)}}}"
        else:
            yield f"{prefix}{key}={value if isinstance(value, str) else json.dumps(value)}"
