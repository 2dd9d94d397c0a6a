"""The interface between the steering controller and its two modes, ``Turns`` and ``Guessing``.

The *binding gate* is the webhook that announces a pod to its node's daemon before the pod is bound. With the
gate, ``Turns`` steers each announced pod. Without it, ``Guessing`` does not know the next pod, so its
decision must suit every pod that may arrive. Both *withhold* topology: they publish some free devices without
their NUMA nodes, so that the kubelet chooses other NUMA nodes (``core.steering``). With *true topology*,
nothing is withheld.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import Protocol

from numaplace.api.steering import GateUse
from numaplace.core.model.names import PodKey, ResourceName
from numaplace.core.model.pod import Pod
from numaplace.core.steering.decision import Decided, WithoutSteering
from numaplace.daemon.features.steering.context import SteeringContext
from numaplace.daemon.features.steering.effects import Granted
from numaplace.daemon.features.steering.publisher import Publisher
from numaplace.daemon.features.steering.quiescence import Quiescence
from numaplace.daemon.features.steering.settings import Settings
from numaplace.daemon.features.steering.suspension import Suspension
from numaplace.daemon.kubelet_probe import KubeletProbe
from numaplace.metrics.labels import SteeringFailure


class Controller(Protocol):
    """The steering controller, as a mode sees it. Its state is shared, and survives a change of mode."""

    context: SteeringContext
    settings: Settings
    probe: KubeletProbe
    quiescence: Quiescence
    suspension: Suspension
    publisher: Publisher

    @property
    def acts(self) -> bool:
        """Whether topology may be withheld at all."""

    def publish_true_topology(self, decided: Decided) -> None:
        """Withhold nothing, and call the mode's ``interrupt``."""

    def failed(self, reason: SteeringFailure, what: str, exc: BaseException | None = None) -> None:
        """Report a failure, and publish true topology."""


class Mode(ABC):
    """Chooses the topology to withhold. The controller handles suspension, deadlines and failures."""

    @property
    @abstractmethod
    def decided(self) -> Decided:
        """The decision in effect."""

    @abstractmethod
    def off(self) -> Decided | None:
        """Return why this mode cannot steer with the kubelet's configuration and the settings."""

    @abstractmethod
    async def at_rest(self) -> None:
        """Decide outside an Allocate call. The controller calls it after each change, unless suspended."""

    @abstractmethod
    def pods_changed(self, *, ended: bool) -> None:
        """Note that the API server has reported the node's pods. ``ended`` is true if a pod is gone."""

    @abstractmethod
    def granted(self, granted: Granted) -> None:
        """Note an Allocate call."""

    @abstractmethod
    async def in_allocate(self, granted: Granted, *, since_seconds: float) -> None:
        """Publish the topology for the kubelet's next decision. Raises ``NoSetError``."""

    @abstractmethod
    def interrupt(self, decided: Decided) -> None:
        """Note that the controller has published true topology. ``decided`` has the reason."""

    @abstractmethod
    def without_steering(self, granted: Granted) -> WithoutSteering | None:
        """Return the NUMA nodes that the kubelet would have chosen without steering.

        The result is ``None`` unless steering is known to have changed that choice.
        """

    @property
    def requests_source(self) -> str:
        return "none"

    @property
    def gate_use(self) -> GateUse | None:
        return None

    def due_seconds(self) -> Iterable[float]:
        """Return the times at which the controller must call ``at_rest`` even if nothing has changed."""
        return ()

    def is_unaffected(self, pod: PodKey) -> bool:
        """Return whether the pod is known to have been admitted with true topology."""
        return False

    @property
    def busy(self) -> bool:
        """Whether planned admissions are in progress. The controller then does not call ``at_rest``.

        It also does not read the kubelet's checkpoint in that time.
        """
        return False

    @property
    def awaited_pods_bound(self) -> bool:
        """Whether this mode waits for pods to be bound, and the API server now shows all of them as bound.

        ``pods_changed`` must then be called without delay.
        """
        return False

    def preference_requested(self, resource: ResourceName) -> bool:
        """Note a GetPreferredAllocation call; return whether its decision needs a new PodResources List."""
        return True

    def preferred(self, granted: Granted) -> None:  # noqa: B027 - optional
        """Note the response to GetPreferredAllocation, before it is sent."""

    async def before_grant(self, granted: Granted) -> None:  # noqa: B027 - optional
        """Delay the response to Allocate briefly, if the mode can use the time to plan for the next pod."""

    def pod_rejected(self, pod: Pod) -> None:  # noqa: B027 - optional
        """Note a ``TopologyAffinityError`` that withheld topology cannot have caused."""

    def listed(self) -> None:  # noqa: B027 - optional
        """Note a PodResources List."""

    async def drain(self) -> None:  # noqa: B027 - optional
        """Wait for pods that the kubelet would reject if the daemon exited now."""

    def close(self) -> None:  # noqa: B027 - optional
        """Cancel the mode's tasks."""
