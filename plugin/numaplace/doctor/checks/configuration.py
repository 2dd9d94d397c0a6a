"""Checks the configuration: whether it has resources to serve, and whether its strategy has any effect."""

from collections.abc import Iterator

from numaplace.config.checks import NO_RESOURCES
from numaplace.config.schema import NriMode
from numaplace.core.model.names import MARKER, Strategy
from numaplace.core.model.text import listed
from numaplace.core.topology_manager.options import PolicyName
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
    yield from _idle_strategy(facts)
    for warning in facts.config_warnings:
        if not warning.endswith(NO_RESOURCES):
            yield Finding.warning(
                "config-warning",
                warning,
                "a check of the configuration, as at the daemon's start",
                "change or remove the key; numaplace config check FILE shows the effective settings",
            )


def _idle_strategy(facts: Facts) -> Iterator[Finding]:
    """Yield a problem if the node has devices, and the strategy chooses none of them.

    For example, the user has set only the Helm chart's value ``goal``. numaplace then has to take over the
    kubelet's calls to the vendors' device plugins (``core.attaching``), but the kubelet may be too old for
    that. Under a Topology Manager policy other than ``none``, the check ``steering`` says whether the
    strategy can act.
    """
    config, relay = facts.config, facts.daemon.relay if facts.daemon else None
    if relay is None or facts.policy != PolicyName.NONE or config.strategies <= {Strategy.NONE}:
        return
    acts = (
        config.nri.mode is not NriMode.OFF
        or any(one.relay is None for one in config.resources)
        or any(one.endpoint for one in relay.resources)
    )
    if relay.unattached and not acts:
        yield Finding.problem(
            "strategy-idle",
            "the goal places no pod on this node",
            f"numaplace chooses no devices of {listed(one.resource for one in relay.unattached)}",
            "see the findings under relay",
        )
