"""The table of vendors as shell code, for the kubectl plugin, which must also work without a daemon."""

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase
from pathlib import Path

from numaplace.core.model.names import MARKER
from numaplace.core.model.vendors import KNOWN_PLUGINS, redirections
from numaplace.core.scheduling.keys import WITHOUT_HARDWARE

FILE = Path(__file__).parents[1] / "kubectl-plugin/kubectl-numaplace"
_GENERATED = re.compile(r"(?ms)(^# BEGIN generated.*?\n).*?(?=^# END generated)")
_NO_VENDOR = "return 1"
_CODE = """\
VENDORS='{names}'
VENDORS_IN_WORDS='{in_words}'

# Prints the label selectors of a vendor's plugin.
selectors_of() {{
    case $1 in
{selectors}
    *) return 1 ;;
    esac
}}

# Sets `candidates` to the vendors whose plugins may serve a resource, of those to which numaplace attaches
# before kubelet 1.37. Fails if there is none. `is_certain` says whether the name identifies the plugin.
find_vendors() {{
    case $1 in
{resources}
    esac
}}
"""


def text() -> str:
    """Return the plugin with its generated part renewed."""
    *others, last = redirections()
    selectors = {name: f"printf '%s\\n' {' '.join(one.pod_labels)}" for name, one in redirections().items()}
    resources: dict[str, str] = {}
    for pattern, command in _resource_rules():
        if not any(fnmatchcase(pattern, earlier) for earlier in resources):
            resources[pattern] = command
    code = _CODE.format(
        names=" ".join(redirections()),
        in_words=f"{', '.join(others)} or {last}",
        selectors=_cases(selectors),
        resources=_cases(resources),
    )
    return _GENERATED.sub(lambda match: match[1] + code, FILE.read_text())


def _cases(commands: dict[str, str]) -> str:
    return "\n".join(f"    {pattern}) {command} ;;" for pattern, command in commands.items())


def _resource_rules() -> Iterator[tuple[str, str]]:
    """Yield patterns of resources with their commands. The first match counts."""
    handed_back = [one for one in KNOWN_PLUGINS if one.vendor and one.can_be_handed_back]
    for prefix in (MARKER, *WITHOUT_HARDWARE):
        yield f"{prefix}*", _NO_VENDOR
    for plugin in KNOWN_PLUGINS:
        # Users name the SR-IOV plugin's resources, so only its default prefixes identify it.
        for pattern in plugin.own_resources or (plugin.redirection.accept if plugin.redirection else ()):
            yield (
                pattern,
                f"candidates={plugin.vendor} is_certain=yes" if plugin in handed_back else _NO_VENDOR,
            )
    # Other names are ambiguous: nvidia.com/a100 may be renamed GPUs, a pool of VFs, or KubeVirt's.
    for plugin in sorted(KNOWN_PLUGINS, key=lambda one: (one.resources == "*", one not in handed_back)):
        vendors = " ".join(one.vendor for one in handed_back if fnmatchcase(plugin.resources, one.resources))
        yield (
            plugin.resources,
            f"candidates='{vendors}' is_certain=no" if plugin in handed_back else _NO_VENDOR,
        )
