"""Keeps the user's kuberc from changing the output that the plugin reads.

From 1.34, kubectl takes a default for any option of any command from ``~/.kube/kuberc``. With the default
``get --output=wide``, for example, it rejects ``get --raw``. An explicit option overrides a default, so each
call spells out kubectl's own defaults for the options on which the plugin depends.

``KUBERC=off`` is no alternative: the same file restricts the credential plugins that kubectl may run. And
some defaults are meant for these calls too, such as ``delete --interactive`` and ``logs --timestamps``.
"""

from __future__ import annotations

from collections.abc import Sequence

_REQUIRED_DEFAULTS = {
    "auth": ("--all-namespaces=false", "--quiet=false"),
    "config": ("--minify=false",),
    "create": ("--output=", "--edit=false", "--recursive=false"),
    # After a forced deletion, the new plugin would start while the old one still uses the socket.
    "delete": ("--all-namespaces=false", "--force=false", "--wait=true"),
    "exec": ("--stdin=false", "--tty=false"),
    "get": (
        *("--output=", "--no-headers=false", "--show-labels=false", "--label-columns=", "--sort-by="),
        *("--all-namespaces=false", "--selector=", "--field-selector=", "--ignore-not-found=false"),
        *("--watch=false", "--output-watch-events=false"),
    ),
    "logs": ("--all-containers=false", "--follow=false"),
    "patch": ("--output=", "--local=false"),
    "version": ("--client=false", "--output="),
}


def with_required_defaults(arguments: Sequence[str]) -> list[str]:
    """Add the defaults to a call such as ``get nodes``, except for long options that it has already."""
    end = arguments.index("--") if "--" in arguments else len(arguments)
    given = {word.partition("=")[0] for word in arguments[:end]}
    added = [one for one in _REQUIRED_DEFAULTS.get(arguments[0], ()) if one.partition("=")[0] not in given]
    return [*arguments[:end], *added, *arguments[end:]]
