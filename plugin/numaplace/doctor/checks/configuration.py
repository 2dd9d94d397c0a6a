"""Whether numaplace has resources to serve."""

from __future__ import annotations

from collections.abc import Iterator

from numaplace.config.checks import NO_RESOURCES
from numaplace.config.schema import NriMode
from numaplace.core.model.names import MARKER
from numaplace.doctor.facts import Facts
from numaplace.doctor.findings import Finding


def configuration(facts: Facts) -> Iterator[Finding]:
    config = facts.config
    names = [*(resource.name for resource in config.resources), *config.relay.accept]
    names += ["those of attached plugins"] if config.relay.attach else []
    names += [MARKER] if config.gate.marker else []
    if any(warning.endswith(NO_RESOURCES) for warning in facts.config_warnings):
        yield Finding.warning(
            "no-resources",
            "no resources are configured, so no devices are served",
            "no configuration file is given, or it is empty",
            "name the daemon's configuration with --config FILE (in the daemon's pod: "
            "/etc/numaplace/config.yaml)",
        )
    elif not config.serves and config.nri.mode is NriMode.OFF and not config.gate.service_account:
        yield Finding.ok(
            "observe-only", "the daemon only observes: it serves no resource and pins no container"
        )
    else:
        yield Finding.ok(
            "configured", f"resources: {', '.join(names) or 'none'}; strategy: {config.strategy}"
        )
    for warning in facts.config_warnings:
        if not warning.endswith(NO_RESOURCES):
            yield Finding.warning(
                "config-warning",
                warning,
                "a check of the configuration, as at the daemon's start",
                "change or remove the key; numaplace config check FILE shows the effective settings",
            )
