"""Copy the version of ``pyproject.toml`` into the files that cannot read it there.

``make schema`` writes them, ``make check`` compares.
"""

import re
import sys
import tomllib
from pathlib import Path

from hack.generated import write_or_check

ROOT = Path(__file__).parents[1]
_IMAGE = "/numaplace:"
_PREFIXES = {
    "plugin/numaplace/__init__.py": r'^__version__ = "',
    "charts/numaplace/Chart.yaml": r"^(?:version|appVersion): ",
    "kubectl-plugin/kubectl_numaplace/__init__.py": r'^__version__ = "',
    "Dockerfile": rf"^ARG VERSION=|{_IMAGE}",
    "README.md": _IMAGE,
    "docs/examples/daemonset.yaml": _IMAGE,
    "tests/cases/docs/commands.yaml": _IMAGE,
}
"""A pattern for the text before the version, by file."""


def texts(version: str) -> dict[Path, str]:
    """Return each file's text with ``version``."""
    return {
        ROOT / name: re.sub(rf"(?m)({prefix})\d+\.\d+\.\d+", rf"\g<1>{version}", (ROOT / name).read_text())
        for name, prefix in _PREFIXES.items()
    }


if __name__ == "__main__":
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    sys.exit(max(write_or_check(file, text) for file, text in texts(project["version"]).items()))
