"""Write the chart's README, which ``helm show readme`` prints, from its values and their comments.

The documents of the repository are not in the packaged chart. What its users need without them is here: how
to install, and a table of all values. ``make schema`` writes it, ``make check`` compares.
"""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from hack.generated import write_or_check

CHART = Path(__file__).parents[1] / "charts/numaplace"
FILE = CHART / "README.md"
_NEW_INSTALLATION = CHART.parents[1] / "docs/examples/values.yaml"
_NAMESPACE = CHART.parents[1] / "docs/examples/namespace.yaml"

_HEAD = """\
# numaplace

{description}.

```sh
kubectl apply -f namespace.yaml
kubectl label node NODE numaplace.io/enabled=true
helm install numaplace {package} --namespace numaplace --values values.yaml
```

A `values.yaml` for a new installation:

```yaml
{example}```

Its `namespace.yaml`:

```yaml
{namespace}```

The vendors' device plugins stay as they are.
Helm prints the remaining steps for your values after the installation.
They use `kubectl numaplace`, a plugin that you install separately (docs/cli.md#kubectl-numaplace).

Requires Kubernetes {kubernetes}. The manual is in the source repository's `docs` directory.

## Values

The comments in `values.yaml` (`helm show values`) have examples. Invalid values fail the installation with a
message.

| Value | Default | Description |
| --- | --- | --- |
"""


# Mappings that are one value: their keys are Kubernetes' or the daemon's.
_WHOLE = ("config", "resources", "nodeSelector", "updateStrategy")


def rows(lines: list[str], mapping: yaml.Node, prefix: str = "") -> Iterator[tuple[str, Any, str]]:
    """Yield (path of a value, its default, the comment) in the file's order."""
    for key, value in mapping.value:
        path = f"{prefix}{key.value}"
        comment = _comment(lines, key.start_mark.line)
        block = isinstance(value, yaml.MappingNode) and value.value and not value.flow_style
        if block and path not in _WHOLE:
            if comment:
                yield path, None, comment
            yield from rows(lines, value, f"{path}.")
        else:
            yield path, yaml.safe_load(yaml.serialize(value)), comment


def _comment(lines: list[str], line: int) -> str:
    """Return the comment above ``line``, without its examples and the sentences that introduce them."""
    above: list[str] = []
    while line and lines[line - 1].lstrip().startswith("#"):
        line -= 1
        above.insert(0, lines[line].lstrip()[1:].removeprefix(" "))
    paragraphs = re.split(r"\n\s*\n", "\n".join(one for one in above if not one.startswith("  ")))
    joined = (" ".join(one.split()) for one in paragraphs)
    return " ".join(filter(None, (re.sub(r"(^|(?<=\. ))[^.]*:$", "", one).strip() for one in joined)))


def _row(path: str, default: object, comment: str) -> str:
    if path == "config":
        shown = "no resources"
    elif default is None:
        shown = ""
    else:
        shown = f"`{default if default and isinstance(default, str) else json.dumps(default)}`"
    return f"| `{path}` | {shown} | {comment} |\n"


def text(directory: Path = CHART, *, package: str = "") -> str:
    """Return the README as the chart's files have it. ``package``: helm's name for it, if it is published."""
    values = (directory / "values.yaml").read_text()
    chart = yaml.safe_load((directory / "Chart.yaml").read_text())
    head = _HEAD.format(
        description=chart["description"],
        namespace=_NAMESPACE.read_text(),
        example=yaml.safe_dump(yaml.safe_load(_NEW_INSTALLATION.read_text()), sort_keys=False),
        package=package or f"{chart['name']}-{chart['version']}.tgz",
        kubernetes=chart["kubeVersion"].removeprefix(">=").removesuffix(".0-0") + " or newer",
    )
    return head + "".join(_row(*row) for row in rows(values.splitlines(), yaml.compose(values)))


if __name__ == "__main__":
    sys.exit(write_or_check(FILE, text()))
