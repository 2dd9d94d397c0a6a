"""The table of the daemon's features, with the condition that enables each feature and its dependencies.

A *feature* is a part of the daemon that implements ``daemon.feature.Feature``. A feature that is off is not
imported, so it takes no memory.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from numaplace.config.schema import ClusterMode, Config, NriMode
from numaplace.daemon.feature import Feature, NodeServices

if TYPE_CHECKING:
    from numaplace.daemon.features.dra.claims import ClaimTracker
    from numaplace.daemon.features.pairs.feature import PairsFeature
    from numaplace.daemon.features.pinning.feature import PinningFeature
    from numaplace.daemon.features.relay.feature import RelayFeature
    from numaplace.daemon.features.steering.feature import SteeringFeature
    from numaplace.daemon.features.variables.feature import VariablesFeature

_IN = "numaplace.daemon.features"


@dataclass(frozen=True, eq=False)
class Row[F: Feature]:
    """One feature in the table. ``path`` is ``module:Class``; the class is called with the ``NodeServices``.

    ``enabled`` says whether a configuration turns the feature on. ``needs`` maps the names of further keyword
    arguments to earlier rows. The value of each such argument is that row's feature, or ``None`` if that
    feature is off. If ``api_server`` is true, the feature runs only when the daemon uses an API server, and
    it gets the additional argument ``cluster``.
    """

    path: str
    enabled: Callable[[Config], bool] = lambda _: True
    needs: Mapping[str, Row[Any]] = field(default_factory=dict)
    api_server: bool = False

    def load(self) -> Callable[..., F]:
        feature: Callable[..., F] = pkgutil.resolve_name(self.path)
        return feature


CLAIMS: Row[ClaimTracker] = Row(f"{_IN}.dra.claims:ClaimTracker", api_server=True)
PAIRS: Row[PairsFeature] = Row(f"{_IN}.pairs.feature:PairsFeature")
VARIABLES: Row[VariablesFeature] = Row(
    f"{_IN}.variables.feature:VariablesFeature",
    lambda config: config.variables,
    {"claims": CLAIMS, "classifier": PAIRS},
)
PINNING: Row[PinningFeature] = Row(
    f"{_IN}.pinning.feature:PinningFeature",
    lambda config: config.nri.mode is not NriMode.OFF,
    {"claims": CLAIMS, "variables": VARIABLES},
)
RELAY: Row[RelayFeature] = Row(f"{_IN}.relay.feature:RelayFeature", lambda config: config.has_relay)
STEERING: Row[SteeringFeature] = Row(
    f"{_IN}.steering.feature:SteeringFeature", needs={"pinning": PINNING, "relay": RELAY}
)

FEATURES: tuple[Row[Any], ...] = (
    RELAY,
    CLAIMS,
    PAIRS,
    VARIABLES,
    PINNING,
    STEERING,
    Row(f"{_IN}.dra.report:ClaimsReport", needs={"tracker": CLAIMS}),
    Row(
        f"{_IN}.events.feature:EventsFeature",
        lambda config: config.cluster.events,
        {"steering": STEERING, "relay": RELAY},
        api_server=True,
    ),
    Row(f"{_IN}.rejections.reporter:RejectionsFeature", api_server=True),
    Row(
        f"{_IN}.nrt.publisher:TopologyPublisher",
        lambda config: config.cluster.node_resource_topology,
        api_server=True,
    ),
    Row(
        f"{_IN}.fit_labels.feature:FitLabelsFeature",
        lambda config: config.cluster.fit_labels,
        {"gate": STEERING},
        api_server=True,
    ),
)


def import_features(config: Config) -> None:
    """Import the features that a configuration may need. A reload does this in a thread."""
    for row in FEATURES:
        if row.enabled(config) and not (row.api_server and config.cluster.enabled is ClusterMode.OFF):
            row.load()
    if config.gate.service_account:
        pkgutil.resolve_name(f"{_IN}.steering.turns.turns")


class Features:
    """The features of one ``Node``, the object that runs one configuration of the daemon.

    ``arguments`` has further keyword arguments for a row's feature. They pass in the objects that must
    survive when a reload replaces the ``Node``.
    """

    def __init__(self, services: NodeServices, arguments: Mapping[Row[Any], Mapping[str, object]]) -> None:
        self._built: dict[Row[Any], Any] = {}
        for row in FEATURES:
            if row.enabled(services.config()) and not (row.api_server and services.cluster is None):
                needs = {name: self.get(needed) for name, needed in row.needs.items()}
                cluster = {"cluster": services.cluster} if row.api_server else {}
                self._built[row] = row.load()(services, **needs, **cluster, **arguments.get(row, {}))

    def get[F: Feature](self, row: Row[F]) -> F | None:
        return self._built.get(row)

    def __getitem__[F: Feature](self, row: Row[F]) -> F:
        feature: F = self._built[row]
        return feature

    def __iter__(self) -> Iterator[Feature]:
        return iter(self._built.values())
