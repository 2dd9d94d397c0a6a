"""Runs the two supervised tasks of a resource: following its devices, and registering with the kubelet.

The devices come from a ``Supply``. A resource registers either with a device list of its own, or as a
``Front``: a newer endpoint that forwards calls to a vendor plugin, and sends no list. The second way is
called *attaching*, and the module ``front`` explains it.

A *supply* provides one resource's devices and the responses to Allocate, from the host or from a vendor's
plugin.
"""

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress

from numaplace.adapters.kubelet.channel import to_the_end
from numaplace.adapters.kubelet.plugin.registration import Registrar
from numaplace.adapters.kubelet.plugin.watch import SocketWatch
from numaplace.adapters.kubelet.signals import Signal
from numaplace.core.model.device import Device
from numaplace.core.model.names import ResourceName
from numaplace.daemon.resources.context import ResourceContext
from numaplace.daemon.resources.front import Front
from numaplace.daemon.resources.other_plugin import Rival, Vacancy
from numaplace.daemon.resources.service import ResourceService
from numaplace.daemon.resources.supply import Supply
from numaplace.metrics.labels import FallbackReason, RegistrationResult
from numaplace.util.errors import PeerError
from numaplace.util.problem_log import ProblemLog
from numaplace.util.supervise import end_tasks, supervise

# A daemon that never attaches needs neither.
lazy from numaplace.adapters.kubelet.attach.hand_back import sparing_returned_plugin
lazy from numaplace.adapters.kubelet.plugin.front import FrontRegistration

ORDER_WAIT_SECONDS = 5.0
"""How long a resource waits at most for other resources, before its first scan and before it registers.

With this limit, a driver that hangs blocks only its own resource.
"""

_PREFERRED = "GetPreferredAllocation"
_SOCKET_TOKEN = re.compile(r"-[0-9a-f]+\.(sock|link)")


class RunningResource:
    """One resource, from ``start`` to ``stop``.

    A reload can replace its supply. The gRPC server stays the same, so the kubelet keeps its connection.

    ``after`` are the resources that precede this one in the configuration. They scan the host first, because
    a device that two resources select belongs to the earlier one.

    Raises ``InputError`` if the path of the kubelet's directory is too long for a socket in it.
    """

    def __init__(
        self,
        service: ResourceService,
        supply: Supply,
        watch: SocketWatch,
        *,
        context: ResourceContext,
        after: Sequence[RunningResource],
    ) -> None:
        self.service = service
        self._watch = watch
        self.supply = supply
        self._after = _scanning_earlier(supply, after)
        self._context = context.registration
        self._metrics = context.metrics
        self._log = context.log
        self._refused = ProblemLog(context.log, "registration failed; will retry", clock=time.monotonic)
        self._vacancy = Vacancy(
            service.resource, self._context.others, on_change=self._served_elsewhere_changed
        )
        self._rival = Rival(clock=context.clock)
        self._registrar = Registrar(
            service,
            watch,
            on_registered=self._on_registered,
            on_error=self._on_rpc_error,
            before_first=self._until_ready,
        )
        self._in_front: FrontRegistration | None = None
        self._was_in_front = self._retired = False
        self._devices_known = asyncio.Event()
        self._published = asyncio.Event()
        self._offered = False
        self._front: Front | None = None
        self._offer_changed = Signal()
        self._before: Sequence[RunningResource] = ()
        self._supply_task: asyncio.Task[None] | None = None
        self._registration_task: asyncio.Task[None] | None = None

    @property
    def registered(self) -> bool:
        """Whether the kubelet has accepted the current server, and has been sent the devices."""
        return self._endpoint.registered and self.service.broadcaster.shown

    @property
    def is_provisional(self) -> bool:
        """See ``Registrar.is_provisional``."""
        return self._registrar.is_provisional

    @property
    def _endpoint(self) -> FrontRegistration | Registrar:
        return self._in_front or self._registrar

    @property
    def awaited(self) -> bool:
        """Whether the resource waits for a vendor plugin's devices, or for attaching to finish."""
        # Until numaplace has registered in front of a plugin, that plugin serves the pods.
        return self.supply.awaited or (self.attached and not self.registered)

    @property
    def attached(self) -> bool:
        """Whether the devices come from a vendor plugin that is itself registered with the kubelet."""
        return self.supply.front is not None

    @property
    def served_elsewhere(self) -> bool:
        """Whether another plugin serves the resource. numaplace takes over when that plugin exits."""
        return self._vacancy.taken or self._rival.serves

    def listed(self, bypass_count: int) -> None:
        """Check after a PodResources List whether the kubelet calls another plugin.

        ``bypass_count`` counts the List responses in which pods gained devices without a call to numaplace
        (``NodeState.bypass_counts``).
        """
        if self._front is not None:
            if self.registered:
                self._front.listed(bypass_count)
        elif self._rival.listed(bypass_count):
            self._served_elsewhere_changed()

    def switch_context(self, context: ResourceContext) -> None:
        """Switch to the context of a new ``daemon.node.Node`` after a reload, and report the devices to it.

        The kubelet notices nothing.
        """
        self._context = context.registration
        self._vacancy.others = self._context.others
        # The new ``Node`` has seen no Allocate call for the devices that pods already hold. That must not
        # count as a sign of another plugin.
        self._rival.registered()
        self.service.switch_context(context)
        if self._offered:
            self.service.put(self.service.topology.real_devices)
        if self.served_elsewhere:
            self.service.served_elsewhere(elsewhere=True)

    def start(self, *, before: Sequence[RunningResource] = ()) -> None:
        """Start following the supply's devices, and register.

        The registration waits until the resources in ``before`` have published their devices, because one of
        those devices may have moved to this resource.
        """
        self._before = before
        self._supply_task = self._supervised("rescan", self._follow_supply)
        self._registration_task = self._supervised("registration", self._register)

    async def change_supply(self, supply: Supply, *, after: Sequence[RunningResource]) -> None:
        """Switch to another supply. The old list stays published until the new supply reports devices."""
        await _end(self._supply_task)
        if self._front is not None and supply.front is not self._front:
            self._front.end("the configuration has changed")
        self.supply = supply
        self._after = _scanning_earlier(supply, after)
        self._devices_known.clear()
        self._published.clear()
        self._supply_task = self._supervised("rescan", self._follow_supply)

    async def idle(self, timeout_seconds: float) -> None:
        """Return when no call of the kubelet is in flight, or after ``timeout_seconds``."""
        await self._endpoint.idle(timeout_seconds)

    async def retire(self) -> None:
        """Stop scanning and registering, but keep responding to calls.

        The next daemon is taking over. A further device list or registration from this daemon would replace
        the next daemon's list or registration.
        """
        self._retired = True
        self._registrar.retire()
        await _end(self._supply_task)

    async def stop(self) -> None:
        """End the ListAndWatch streams and remove the socket. No empty device list is sent first."""
        await _end(self._supply_task, self._registration_task)

    def _supervised(self, task: str, run: Callable[[], Awaitable[None]]) -> asyncio.Task[None]:
        resource = self.service.resource
        return asyncio.create_task(
            supervise(
                task, run, log=self._log, restarted=self._metrics.restart_counter(task), resource=resource
            ),
            name=f"{task} {resource}",
        )

    async def _follow_supply(self) -> None:
        if not self._devices_known.is_set():
            await self._wait_for_earlier_scans()
            self._after = ()
        await self.supply.run(self._put)

    def _put(self, devices: tuple[Device, ...] | None) -> None:
        self.service.use(self.supply)
        if devices is None:
            self.service.withdraw()
            self._metrics.forget_registered(self.service.resource)
        else:
            self.service.put(devices)
        self._offered, self._front = devices is not None, self.supply.front
        self._offer_changed.notify()
        self._devices_known.set()
        if self._endpoint.registered:
            self._published.set()

    async def _wait_for_earlier_scans(self) -> None:
        with suppress(TimeoutError):
            async with asyncio.timeout(ORDER_WAIT_SECONDS):
                for earlier in self._after:
                    await earlier._devices_known.wait()  # noqa: SLF001 - the same class

    async def wait_until_published(self) -> None:
        """Return once the current devices are published to the kubelet, or another plugin serves them."""
        await self._published.wait()

    async def _register(self) -> None:
        await self._devices_known.wait()
        with suppress(TimeoutError):
            async with asyncio.timeout(ORDER_WAIT_SECONDS):
                for earlier in self._before:
                    await earlier.wait_until_published()
        self._before = ()
        while True:
            await self._offer_changed.until(
                lambda: (self._offered and not (self._front and self._front.ended)) or None
            )
            if self._front is None:
                await self._register_until_withdrawn()
            else:
                await self._register_in_front(self._front)

    async def _register_in_front(self, front: Front) -> None:
        with front.used():
            self.service.in_front = True
            registering = asyncio.ensure_future(self._run_in_front(front))
            registering.add_done_callback(lambda _: front.changed.notify())
            try:
                await front.changed.until(lambda: registering.done() or front.ended or None)
                if registering.done():
                    registering.result()
            finally:
                # End the front first, so that a pending call stops waiting for the plugin's preference.
                front.end("the registration with the kubelet has ended")
                # If the daemon stops meanwhile, it must still wait until the front has left the kubelet.
                await to_the_end(_end(registering))
                self.service.in_front = False

    async def _run_in_front(self, front: Front) -> None:
        """Register the front, and serve until the front has *left*, that is, disconnected from the kubelet.

        Cancelling this task takes effect only after the front has left, so the caller must also call
        ``front.end``.
        """
        if not self._was_in_front:
            await self._until_ready()
        if self._retired or front.ended or self._watch.kubelet() != front.kubelet:
            return
        self._was_in_front = True
        self._in_front = FrontRegistration(
            front, self.service, self._watch, on_registered=self._on_registered, on_error=self._on_rpc_error
        )
        try:
            await to_the_end(self._in_front.run())
        finally:
            self._in_front = None

    async def _register_until_withdrawn(self) -> None:
        """Stay registered until the supply withdraws its devices, or attaches to a plugin.

        The ListAndWatch stream then ends without a further list, so the kubelet concludes that the plugin has
        exited.
        """
        registering = asyncio.ensure_future(self._registrar.run())
        registering.add_done_callback(lambda _: self._offer_changed.notify())
        try:
            await self._offer_changed.until(lambda: registering.done() or not self._offered or self._front)
            if registering.done():
                registering.result()
            elif self._registrar.registered and not self._offered:
                await to_the_end(self._leave_to_returned_plugin(registering))
        finally:
            await _end(registering)

    async def _leave_to_returned_plugin(self, registering: asyncio.Task[None]) -> None:
        """End the registration without disconnecting a plugin that has since registered with the kubelet.

        A kubelet before 1.37 disconnects the newest plugin of a resource when any of the resource's streams
        ends.
        """
        kubelet = self._context.kubelet
        if kubelet.falls_back:
            return
        async with sparing_returned_plugin(
            self._watch.directory,
            self.service.resource,
            pod_resources=kubelet.pod_resources_socket,
            is_older_kubelet=bool(kubelet.version()),
        ):
            await _end(registering)

    async def _until_ready(self) -> None:
        if self._context.before_first is not None:
            await self._context.before_first()
        # Do not wait if a vendor plugin is connected to numaplace. The healthy devices that the kubelet
        # reports may then come from that same plugin, so they do not show that a competing plugin exists.
        await self._vacancy.wait(unless=lambda: self.supply.external and not self.supply.away)

    def _served_elsewhere_changed(self) -> None:
        resource, elsewhere = self.service.resource, self.served_elsewhere
        self.service.served_elsewhere(elsewhere=elsewhere)
        if elsewhere:
            self._published.set()
            self._log.warning(
                "another device plugin serves this resource; numaplace waits until that plugin exits",
                resource=resource,
                advice="remove the other plugin from this node, or give one of the two another resource name",
            )

    def _on_registered(self, resource: ResourceName, accepted: bool, detail: str) -> None:  # noqa: FBT001
        result = RegistrationResult.ACCEPTED if accepted else RegistrationResult.FAILED
        self._metrics.registration(resource, result=result)
        if accepted:
            self._published.set()
            self._rival.registered()
            self._refused.ended()
            self._log.info("registered", resource=resource, endpoint=detail)
            self._context.on_accepted()
        else:
            if self._front is not None:
                self._front.refusal = _SOCKET_TOKEN.sub("", detail)
            # Failures that differ only in the random part of the socket's name are logged once.
            self._refused.happened(_SOCKET_TOKEN.sub("", detail), resource=resource, reason=detail)

    def _on_rpc_error(self, rpc: str, error: Exception) -> None:
        self._log.error("rpc failed", exc=None if isinstance(error, PeerError) else error,
                        resource=self.service.resource, rpc=rpc, reason=str(error))  # fmt: skip
        if rpc == _PREFERRED:
            self._metrics.fell_back(
                self.service.resource,
                strategy=self.service.settings.options.strategy,
                reason=_fallback_reason(error),
                duration_seconds=0.0,
            )


def _scanning_earlier(supply: Supply, after: Sequence[RunningResource]) -> Sequence[RunningResource]:
    """Return the resources whose first scans this supply waits for. Only scans of the host are ordered."""
    return () if supply.external else tuple(one for one in after if not one.supply.external)


async def _end(*tasks: asyncio.Task[None] | None) -> None:
    await end_tasks([task for task in tasks if task is not None])


def _fallback_reason(error: Exception) -> FallbackReason:
    match error:
        case PeerError(code="INVALID_ARGUMENT"):
            return FallbackReason.INVALID_REQUEST
        case TimeoutError():
            return FallbackReason.DEADLINE
        case ValueError():
            return FallbackReason.INVALID_ANSWER
        case _:
            return FallbackReason.ERROR
