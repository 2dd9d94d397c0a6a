"""Derives the daemons' configurations from a values file of the Helm chart.

This module repeats the logic of the chart's template ``numaplace.daemonSets``, so that a values file can be
checked without Helm.
"""

from collections.abc import Iterator

from numaplace.config.fields import fields_of
from numaplace.config.schema import PREFER, Config, NriMode
from numaplace.config.yamlfile.document import Items, Node, Scalar, Section, is_null, text_at
from numaplace.config.yamlfile.keys import Keys
from numaplace.config.yamlfile.kinds import BOOL, matching
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import GOALS
from numaplace.core.model.vendors import redirections
from numaplace.core.topology_manager.options import PolicyName
from numaplace.util.errors import Problems

GATE_ACCOUNT = "numaplace/numaplace-gate"
"""The service account of the binding gate (docs/gate.md) in the documented installation.

It is a placeholder: the real name depends on the Helm release, which the values file does not name.
"""

VENDORS = {name: redirection.accept for name, redirection in redirections().items()}
"""The resources that each name in ``relay.vendors`` stands for."""
GOAL = matching("(observe|pack|spread)?", "observe, pack or spread")
_VENDOR = matching("|".join(VENDORS), f"one of {', '.join(VENDORS)}")


def is_chart_values(top: Section) -> bool:
    return not top.entries.keys().isdisjoint(("config", "nodeConfigs", "image", "goal")) and not daemon_keys(
        top
    )


def daemon_keys(top: Section) -> list[str]:
    """Return the top-level keys that belong to the daemon's configuration, and not to the chart's values.

    The key ``resources`` exists in both. It belongs to the daemon if its value is a list, and to the chart if
    its value is a mapping.
    """
    shared = {"gate", "relay"} | (set() if isinstance(top.entries.get("resources"), Items) else {"resources"})
    return [field.key for field in fields_of(Config) if field.key in top.entries and field.key not in shared]


def configurations(values: Section, problems: Problems) -> Iterator[tuple[str, Section]]:
    """Yield each configuration with its key in the values file.

    The common configuration, ``config``, comes first. One configuration for each entry of ``nodeConfigs``
    follows.
    """
    top = Keys(values, "", problems)
    strategy = GOALS.get(top.value("goal", GOAL, default=""))
    common, gate = _config_of(top), _gate_settings(top, default=strategy is not None)
    relay = top.mapping("relay")
    vendors = () if relay is None else relay.values("vendors", _VENDOR)
    if relay is not None:
        relay.value("redirect", BOOL, default=True)
        relay.reject_unknown_keys()

    def effective(config: Section) -> Section:
        if strategy is not None and is_null(config.entries.get("strategy")):
            config = _merged(config, Section(config.where, {"strategy": Scalar(top.place("goal"), strategy)}))
        if strategy is not None:
            config = _turned_on(_with_attach(_with_fit_labels(config)), "variables", "preferClosestNUMANodes")
            config = _with_exclusive_defaults(config)
        return _with_vendors(_with_gate(config, gate), vendors)

    yield "config", effective(common)
    for entry in top.mappings("nodeConfigs"):
        yield entry.path("config"), effective(_merged(common, _config_of(entry)))


def _config_of(keys: Keys) -> Section:
    config = keys.mapping("config")
    return Section(keys.where) if config is None else config.section


def _gate_settings(top: Keys, *, default: bool) -> dict[str, Node]:
    gate = top.mapping("gate") or Keys(Section(top.where), "gate", top.problems)
    if not gate.value("enabled", BOOL, default=default):
        return {}
    settings: dict[str, Node] = {"serviceAccount": Scalar(gate.where, GATE_ACCOUNT)}
    if gate.value("marker", BOOL, default=default):
        settings["marker"] = Scalar(gate.place("marker"), "true", "bool")
    return settings


def _filled(config: Section, section: str, key: str, value: Scalar) -> Section:
    """Set ``section.key`` if it is unset. A section of the wrong type stays, so that it is reported later."""
    own = config.entries.get(section)
    if not is_null(own.entries.get(key) if isinstance(own, Section) else own):
        return config
    where = own.where if isinstance(own, Section) else config.where
    return _merged(config, Section(config.where, {section: Section(where, {key: value})}))


def _with_attach(config: Section) -> Section:
    return _filled(config, "relay", "attach", Scalar(config.where, "true", "bool"))


def _with_exclusive_defaults(config: Section) -> Section:
    """Add a goal's defaults for ``nri.mode: exclusive`` (``simulate.scenario.exclusive_defaults``)."""
    if text_at(config.entries.get("nri"), "mode") != NriMode.EXCLUSIVE:
        return config
    config = _filled(config, "nri", "memory", Scalar(config.where, PREFER))
    if text_at(config.entries.get("placement"), "policy") not in ("", PolicyName.BEST_EFFORT):
        return config
    return _filled(config, "placement", "scope", Scalar(config.where, Scope.POD.value))


def _turned_on(config: Section, *keys: str) -> Section:
    unset = (key for key in keys if is_null(config.entries.get(key)))
    return _merged(config, Section(config.where, dict.fromkeys(unset, Scalar(config.where, "true", "bool"))))


def _with_vendors(config: Section, vendors: tuple[str, ...]) -> Section:
    """Add the vendors' resources to ``relay.accept``, as the template ``numaplace.vendors.config`` does.

    A value of the wrong type is left unchanged, so that it is reported later.
    """
    relay = config.entries.get("relay")
    own = relay.entries.get("accept") if isinstance(relay, Section) else relay
    if not vendors or not (is_null(own) or (isinstance(own, Items) and own is not relay)):
        return config
    given = own.items if isinstance(own, Items) else ()
    written = {one.text for one in given if isinstance(one, Scalar)}
    added = (Scalar(config.where, one) for name in vendors for one in VENDORS[name] if one not in written)
    section = Section(config.where, {"accept": Items(config.where, (*given, *added))})
    return _merged(config, Section(config.where, {"relay": section}))


def _with_fit_labels(config: Section) -> Section:
    """Turn ``cluster.fitLabels`` on by default, as the template ``numaplace.fitLabels.config`` does."""
    if text_at(config.entries.get("cluster"), "enabled") in ("false", "off"):
        return config
    return _filled(config, "cluster", "fitLabels", Scalar(config.where, "true", "bool"))


def _with_gate(config: Section, settings: dict[str, Node]) -> Section:
    """Add the chart's settings for the gate, as the template ``numaplace.gate.config`` does.

    The chart's service account always overrides the one in the configuration. The chart's ``marker`` applies
    only if the configuration does not set ``gate.marker``.
    """
    own = config.entries.get("gate")
    if isinstance(own, Section) and not is_null(own.entries.get("marker")):
        settings = {key: node for key, node in settings.items() if key != "marker"}
    if not settings or not (is_null(own) or isinstance(own, Section)):
        return config
    return _merged(config, Section(config.where, {"gate": Section(config.where, settings)}))


def _merged(base: Section, own: Section) -> Section:
    """Merge mappings and replace lists, as Helm's ``mergeOverwrite`` does."""
    entries = dict(base.entries)
    for key, node in own.entries.items():
        former = entries.get(key)
        if isinstance(former, Section) and isinstance(node, Section):
            entries[key] = _merged(former, node)
        else:
            entries[key] = node
    return Section(own.where, entries, {**base.key_where, **own.key_where})
