"""The specs of the node's pods, from the kubelet's Pods API and from the API server.

The Pods API shows a pod while it is being admitted, and needs neither credentials nor a network. That API is
on by default only from Kubernetes 1.37, so its absence is not an error.
"""

from collections.abc import Awaitable, Callable, Collection, Mapping
from pathlib import Path

from numaplace.adapters.kubelet.calls import CallObserver
from numaplace.adapters.kubelet.podsapi.client import NOT_SERVED, STARTING, PodsApi
from numaplace.adapters.kubelet.podsapi.reader import PodsReader
from numaplace.core.model.names import PodKey
from numaplace.core.state.attribution import NO_SPECS, Specs
from numaplace.core.state.list_change import ListChange
from numaplace.util.errors import PeerError
from numaplace.util.logs import EventLog
from numaplace.util.problem_log import ProblemLog
from numaplace.util.subscribers import Subscribers
lazy from numaplace.daemon.apiserver.cluster import Cluster

_TROUBLE = "the kubelet's Pods API fails; will retry, decisions use other sources of pod requests"
_QUIET_SECONDS = 600.0


class PodSpecs:
    """Merges the specs from both sources.

    ``socket`` is the socket of the Pods API. If ``socket`` and ``server`` are both ``None``, no specs are
    known. ``clock`` is monotonic, in seconds.
    """

    def __init__(
        self,
        socket: Path | None,
        server: Cluster | None,
        *,
        observe: CallObserver,
        log: EventLog,
        clock: Callable[[], float],
    ) -> None:
        self._server = server
        self.on_read: Subscribers[[]] = Subscribers()
        """Called when the Pods API has responded."""
        self._log = log
        self._trouble = ProblemLog(
            log, _TROUBLE, over="the kubelet's Pods API responds", clock=clock, quiet_seconds=_QUIET_SECONDS
        )
        self._served: bool | None = None
        self._api = None if socket is None else PodsApi(socket, observe=observe)
        self._reader = (
            None
            if self._api is None
            else PodsReader(
                self._api,
                known_elsewhere=lambda: self.announced.pods,
                on_read=self._read,
                clock=clock,
            )
        )

    @property
    def specs(self) -> Specs:
        """The specs of the pods that the kubelet lists, and of those that the API server has reported."""
        read = self._reader.pods if self._reader else {}
        announced = self.announced
        if known := announced.pods:
            # Prefer the API server's spec. The Pods API is read only once for each pod, so it misses resizes.
            read = {key: pod for key, pod in read.items() if key not in known or known[key].uid != pod.uid}
        return Specs({**announced.pods, **read}, announced.initialized) if read else announced

    @property
    def announced(self) -> Specs:
        return self._server.specs if self._server else NO_SPECS

    @property
    def watching(self) -> bool:
        """Whether the API server's watch of pods is running. Short interruptions are ignored."""
        return self._server is not None and self._server.watching

    @property
    def has_source(self) -> bool:
        """Whether waiting for a missing spec can succeed."""
        return self.watching or (self._reader is not None and self._served is not False)

    @property
    def may_arrive(self) -> bool:
        """Whether a missing spec can still arrive, if only after an outage of the API server."""
        return self._server is not None or self.has_source

    def expect(self) -> None:
        """Start reading specs from the Pods API now, before PodResources lists the pod under admission.

        This method does nothing while the API server's watch provides the specs.
        """
        if self._reader is not None and not self.watching:
            self._reader.expect()

    async def arrived(
        self, keys: Collection[PodKey], *, timeout_seconds: float, server_timeout_seconds: float
    ) -> None:
        """Wait briefly for any missing spec of the pods in ``keys``. PodResources has listed these pods."""
        if self._reader is not None:
            await self._reader.read(keys, timeout_seconds=timeout_seconds)
        known = self.specs.pods
        missing = [key for key in keys if key not in known]
        if missing and self._server is not None:
            await self._server.arrived(missing, timeout_seconds=server_timeout_seconds)

    def listed(self, change: ListChange) -> None:
        if self._reader is not None:
            self._reader.listed(change)

    def replaced(self, key: PodKey) -> None:
        """Forget the Pods API's spec of that name, because the runtime reports a pod with another UID.

        A List has no UIDs. So it does not show that a StatefulSet has replaced a pod without devices since
        the previous List.
        """
        if self._reader is not None:
            self._reader.forget([key])

    def kubelet_restarted(self) -> None:
        if self._reader is not None:
            self._reader.kubelet_restarted()

    @property
    def tasks(self) -> Mapping[str, Callable[[], Awaitable[None]]]:
        return {} if self._reader is None else {"pods-api": self._reader.run}

    async def close(self) -> None:
        if self._api is not None:
            await self._api.close()

    def _read(self, error: PeerError | None) -> None:
        if error is None:
            self._trouble.ended()
            self._log_availability(served=True)
            self.on_read()
        elif error.code in NOT_SERVED:
            self._log_availability(served=False, reason=str(error))
        elif error.code not in STARTING:
            self._trouble.happened(error.code, reason=str(error))

    def _log_availability(self, *, served: bool, **fields: str) -> None:
        if self._served is not served:
            self._served = served
            what = "is used" if served else "is not served: a normal state before 1.37"
            self._log.info(f"the kubelet's Pods API {what}", **fields)
