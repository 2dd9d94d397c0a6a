"""Handles the container runtime's NRI calls, by decoding them and passing them to a ``Plugin``.

If a plugin returns an error, the runtime fails the operation on the pod or container. If the plugin responds
after the runtime's timeout (2 s by default), the runtime closes the connection. So this module always
responds in time. If the plugin fails or is too slow, the response requests no change.
"""

import asyncio
from collections.abc import Awaitable, Callable, Generator

from google.protobuf.message import DecodeError

from numaplace.adapters.nri.api import nri_pb2 as pb
from numaplace.adapters.nri.convert import (
    container_of,
    encode_created,
    encode_updates,
    encode_variables,
    pod_of,
    resources_of,
)
from numaplace.adapters.nri.plugin import SUBSCRIBED, Environment, Event, Observer, Plugin
from numaplace.adapters.nri.starting import RepeatedUpdates
from numaplace.adapters.nri.ttrpc import FAILED_PRECONDITION, UNIMPLEMENTED, Call, StatusError
from numaplace.adapters.nri.values import Container, ContainerState, Pod, Runtime
from numaplace.util.errors import PeerError, PodRefusedError
from numaplace.util.slices import in_slices

PLUGIN_SERVICE = "nri.pkg.api.v1alpha1.Plugin"
LONGEST_SECONDS = 1.0
"""The plugin gets at most this long for a call, and at most half of the runtime's timeout."""
SYNCHRONIZE_SHARE = 0.9
"""Synchronize gets this fraction of the runtime's timeout.

Synchronize gets nearly the whole timeout, because the connection is useless without the list of containers
that it delivers.
"""
ENVIRONMENT_SHARE = 0.4
"""Finding a new container's environment variables may take this fraction of the plugin's time limit.

The lookup runs first, and the plugin still gets its whole time limit afterwards. So a slow lookup cannot make
the plugin late.
"""
MAX_LISTED = 100_000
"""The most pods and containers that Synchronize may list.

No node has so many. The limit stops a faulty runtime whose list never ends.
"""

_NOTHING = b""


class Answers:
    """Handles the runtime's calls on one connection."""

    def __init__(self, plugin: Plugin, observer: Observer, *, environment: Environment | None = None) -> None:
        self._environment = environment
        self._plugin = plugin
        self._observer = observer
        self.synchronized = asyncio.Event()
        self.repeated = RepeatedUpdates()
        self.runtime = Runtime("", "")
        self._pods: list[Pod] = []
        self._containers: list[Container] = []
        self._stopped: set[str] = set()
        self._methods: dict[str, Callable[[bytes], Awaitable[bytes | None]]] = {
            "Configure": self._configure,
            "Synchronize": self._synchronize,
            "CreateContainer": self._create_container,
            "PostStartContainer": self._post_start_container,
            "UpdateContainer": self._update_container,
            "StopContainer": self._stop_container,
            "RemoveContainer": self._remove_container,
            "StopPodSandbox": self._stop_pod,
            "RemovePodSandbox": self._remove_pod,
            "StateChange": self._state_change,
        }

    async def answer(self, call: Call) -> bytes:
        """Return the response's payload; raise ``PeerError`` if the connection must be closed."""
        if call.service != PLUGIN_SERVICE:
            raise StatusError(UNIMPLEMENTED, f"service {call.service}")
        method = self._methods.get(call.method)
        if method is None:
            # This may be an event of a newer runtime. Ignore it, because an error might fail a pod.
            self._observer.answered("other", "unknown", 0.0)
            return _NOTHING
        clock = asyncio.get_running_loop().time
        began = clock()
        self.repeated.between_calls.clear()
        try:
            variables = await self._variables(call)
            answer, outcome = await self._call_with_timeout(call, method)
        except PodRefusedError as error:
            self._observer.answered(call.method, "rejected", clock() - began)
            raise StatusError(FAILED_PRECONDITION, str(error)) from error
        finally:
            self.repeated.between_calls.set()
        self._observer.answered(call.method, outcome, clock() - began)
        if call.method == "Synchronize" and outcome != "ok":
            # Without the list, the plugin would treat the CPUs of existing containers as free. The runtime
            # sends the list again only on a new connection.
            raise PeerError(f"the list of containers was not processed: {outcome}", code="ABORTED")
        return answer + variables

    async def _variables(self, call: Call) -> bytes:
        """Return the part of a response that sets a new container's variables."""
        if self._environment is None or call.method != "CreateContainer":
            return _NOTHING
        try:
            request = pb.ContainerRequest.FromString(call.payload)
            variables = await self._environment.missing(
                (request.pod.namespace, request.pod.name),
                request.container.name,
                uid=request.pod.uid,
                env=(item.decode(errors="replace") for item in request.container.env),
                limit_seconds=_limit_seconds(call) * ENVIRONMENT_SHARE,
            )
        except Exception as error:  # noqa: BLE001 - an error would fail the container
            self._observer.failed(call.method, error)
            return _NOTHING
        return encode_variables(variables) if variables else _NOTHING

    async def _call_with_timeout(
        self, call: Call, method: Callable[[bytes], Awaitable[bytes | None]]
    ) -> tuple[bytes, str]:
        try:
            async with asyncio.timeout(_limit_seconds(call)):
                response = await method(call.payload)
        except TimeoutError:
            return _NOTHING, "late"
        except DecodeError:
            return _NOTHING, "undecodable"
        except PodRefusedError:
            raise
        except Exception as error:  # noqa: BLE001 - a bug in the plugin must not fail the pod
            self._observer.failed(call.method, error)
            return _NOTHING, "failed"
        return response or _NOTHING, "ok"

    async def _configure(self, payload: bytes) -> bytes:
        request = pb.ConfigureRequest.FromString(payload)
        self.runtime = Runtime(request.runtime_name, request.runtime_version, request.NRI_version)
        return pb.ConfigureResponse(events=SUBSCRIBED).SerializeToString()

    async def _synchronize(self, payload: bytes) -> bytes:
        self._observer.listing()
        request = pb.SynchronizeRequest.FromString(payload)
        listed = len(self._pods) + len(self._containers) + len(request.pods) + len(request.containers)
        if listed > MAX_LISTED:
            self._pods, self._containers = [], []
            raise PeerError(f"the runtime lists more than {MAX_LISTED} pods and containers", code="TOO_LARGE")
        await in_slices(self._collect_listed(request))
        if request.more:
            return pb.SynchronizeResponse(more=True).SerializeToString()
        pods, self._pods = self._pods, []
        containers, self._containers = self._containers, []
        updates = await self._plugin.synchronize(self.runtime, pods, containers)
        self.synchronized.set()
        self._observer.connected(self.runtime)
        return encode_updates(pb.SynchronizeResponse, self.repeated.with_due(updates))

    def _collect_listed(self, request: pb.SynchronizeRequest) -> Generator[None]:
        for pod in request.pods:
            self._pods.append(pod_of(pod))
            yield
        for container in request.containers:
            self._containers.append(container_of(container))
            if container.state == ContainerState.CREATED:
                self.repeated.starting(container.id)
            yield

    async def _create_container(self, payload: bytes) -> bytes:
        pod, container, _ = _decode_request(payload)
        self.repeated.starting(container.id)
        try:
            created = await self._plugin.create_container(pod, container)
        except PodRefusedError:
            self.repeated.forget(container.id)
            raise
        return encode_created(created.adjustment, self.repeated.with_due(created.updates))

    async def _post_start_container(self, payload: bytes) -> None:
        pod, container, _ = _decode_request(payload)
        await self._started(pod, container)

    async def _started(self, pod: Pod, container: Container) -> None:
        if container.id in self._stopped:
            # containerd watches for a container's exit before it reports the start, so the two events of a
            # short init container can swap. The plugin would take it for a running container forever.
            return
        self.repeated.started(container.id)
        await self._plugin.start_container(pod, container)

    async def _update_container(self, payload: bytes) -> bytes:
        pod, container, request = _decode_request(payload)
        requested = resources_of(request.linux_resources)
        if requested.cpus:
            self.repeated.forget(container.id)
        updates = await self._plugin.update_container(pod, container, requested)
        return encode_updates(pb.UpdatesResponse, self.repeated.with_due(updates))

    async def _stop_container(self, payload: bytes) -> bytes:
        pod, container, _ = _decode_request(payload)
        self._stopped.add(container.id)
        self.repeated.forget(container.id)
        updates = await self._plugin.stop_container(pod, container)
        return encode_updates(pb.UpdatesResponse, self.repeated.with_due(updates))

    async def _remove_container(self, payload: bytes) -> None:
        pod, container, _ = _decode_request(payload)
        await self._removed(pod, container)

    async def _removed(self, pod: Pod, container: Container) -> None:
        self._stopped.discard(container.id)
        self.repeated.forget(container.id)
        await self._plugin.remove_container(pod, container)

    async def _stop_pod(self, payload: bytes) -> None:
        await self._plugin.stop_pod(_decode_request(payload)[0])

    async def _remove_pod(self, payload: bytes) -> None:
        await self._plugin.remove_pod(_decode_request(payload)[0])

    async def _state_change(self, payload: bytes) -> None:
        """Handle an event from a runtime before NRI v0.12. Newer runtimes have one method for each event."""
        change = pb.StateChangeEvent.FromString(payload)
        if change.event == Event.POST_START_CONTAINER:
            await self._started(pod_of(change.pod), container_of(change.container))
        elif change.event == Event.REMOVE_CONTAINER:
            await self._removed(pod_of(change.pod), container_of(change.container))
        elif change.event == Event.STOP_POD:
            await self._plugin.stop_pod(pod_of(change.pod))
        elif change.event == Event.REMOVE_POD:
            await self._plugin.remove_pod(pod_of(change.pod))


def _limit_seconds(call: Call) -> float:
    if not call.timeout_seconds:
        return LONGEST_SECONDS
    if call.method == "Synchronize":
        return call.timeout_seconds * SYNCHRONIZE_SHARE
    return min(call.timeout_seconds / 2, LONGEST_SECONDS)


def _decode_request(payload: bytes) -> tuple[Pod, Container, pb.ContainerRequest]:
    request = pb.ContainerRequest.FromString(payload)
    return pod_of(request.pod), container_of(request.container), request
