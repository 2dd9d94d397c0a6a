"""A fake container runtime: the runtime's side of NRI on a real socket, as strict as the Go library.

Like containerd, it keeps its containers with the cpusets that the plugin has set, and sends one event at a
time. If the plugin responds late or violates the protocol, the runtime disconnects it, and the container
starts without its adjustments.
"""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import asdict, replace
from pathlib import Path

from numaplace.adapters.nri.api import nri_pb2 as pb
from numaplace.adapters.nri.plugin import Event, Identity
from numaplace.adapters.nri.values import Container, ContainerState, Pod, Resources
from numaplace.util.errors import PeerError

from .runtime_connection import Behaviour, PluginConnection
from .runtime_messages import container_message, pod_message, resources_message


class FakeRuntime:
    """``pods`` and ``containers`` are the current ones by id. ``dropped`` has each disconnect's reason.

    ``registered`` has the name of each plugin that has connected. All are synchronized, but only the last one
    that subscribes to CreateContainer gets events. That one is ``plugin``.

    ``updated`` has the running containers that have got a plugin's update. With the systemd cgroup driver,
    they have lost each device that their spec does not allow.
    """

    def __init__(self, socket: Path, behaviour: Behaviour | None = None) -> None:
        self.socket = socket
        self.behaviour = behaviour or Behaviour()
        self.pods: dict[str, Pod] = {}
        self.containers: dict[str, Container] = {}
        self.dropped: list[str] = []
        self.updated: set[str] = set()
        self.registered: list[str] = []
        self.plugin: Identity | None = None
        self._connection: PluginConnection | None = None
        self._starting: set[str] = set()
        self._accepting = asyncio.Lock()
        self._events = asyncio.Lock()
        self._changed = asyncio.Event()
        self._not_stopping = asyncio.Lock()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Listen on the socket. Pods and containers persist, so entering again simulates a restart."""
        self.socket.unlink(missing_ok=True)
        accepted: set[asyncio.Task[None]] = set()

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.create_task(self._serve(reader, writer))
            accepted.add(task)
            task.add_done_callback(accepted.discard)

        server = await asyncio.start_unix_server(accept, self.socket)
        try:
            yield
        finally:
            server.close()
            tasks = tuple(accepted)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def until_connected(self, *, connected: bool = True) -> None:
        """Wait until a plugin is synchronized, or, if not ``connected``, until there is no plugin."""
        while (self.plugin is not None) != connected:
            self._changed.clear()
            await self._changed.wait()

    def drop(self) -> None:
        """Close the plugin's connection, as after a time-out."""
        if self._connection is not None:
            self._connection.end("dropped")

    # The operations that a kubelet requests.

    async def create_container(self, container: Container) -> Container:
        """Create a container; ``PeerError`` if the plugin makes it fail."""
        async with self._events:
            answer = await self._call_plugin("CreateContainer", container)
            created = pb.CreateContainerResponse.FromString(answer)
            if any(one.container_id == container.id for one in created.update):
                raise PeerError(f"asked update of {container.id} during creation")
            self._apply(created.update)
            found = _with_cpuset(container, created.adjust.linux.resources.cpu)
            annotations = {**container.annotations, **created.adjust.annotations}
            added = {(one.major, one.minor) for one in created.adjust.linux.devices}
            gpus = replace(container.gpus, allowed=container.gpus.allowed | added)
            found = replace(found, state=ContainerState.CREATED, annotations=annotations, gpus=gpus)
            self.containers[found.id] = found
            return found

    @asynccontextmanager
    async def starting(self, id_: str) -> AsyncIterator[None]:
        """Start a container while the context is open. Updates of it are lost meanwhile.

        It may also stop meanwhile. containerd then still reports the start, after the stop.
        """
        self._starting.add(id_)
        yield
        async with self._events:
            self._starting.remove(id_)
            container = replace(self.containers[id_], state=ContainerState.RUNNING)
            if self.containers[id_].state != ContainerState.STOPPED:
                self.containers[id_] = container
            await self._notify(Event.POST_START_CONTAINER, "PostStartContainer", container, container.pod_id)

    async def update_container(self, id_: str, requested: Resources) -> Container:
        """Change a container's resources; what is empty or 0 in the request stays as it is."""
        async with self._events:
            container = self.containers[id_]
            answer = await self._call_plugin("UpdateContainer", container, requested)
            updates = pb.UpdatesResponse.FromString(answer).update
            changes = {name: value for name, value in asdict(requested).items() if value}
            resources = replace(container.resources, **changes)
            self.containers[id_] = replace(container, resources=resources)
            self._apply(updates)
            return self.containers[id_]

    async def stop_container(self, id_: str) -> None:
        async with self._events:
            container = self.containers[id_]
            if container.state != ContainerState.STOPPED:
                self.containers[id_] = replace(container, state=ContainerState.STOPPED)
                answer = await self._call_plugin("StopContainer", self.containers[id_])
                self._apply(pb.UpdatesResponse.FromString(answer).update)

    @asynccontextmanager
    async def stopping(self) -> AsyncIterator[None]:
        """Wait for a container's exit while the context is open. No new plugin is synchronized meanwhile."""
        async with self._not_stopping:
            yield

    async def remove_container(self, id_: str) -> None:
        await self.stop_container(id_)
        async with self._events:
            container = self.containers.pop(id_)
            await self._notify(Event.REMOVE_CONTAINER, "RemoveContainer", container, container.pod_id)

    async def undo_container(self, id_: str) -> None:
        """Roll back a creation that the kernel has rejected, as CRI-O does."""
        async with self._events:
            container = replace(self.containers.pop(id_), state=ContainerState.UNKNOWN)
            answer = await self._call_plugin("StopContainer", container)
            self._apply(pb.UpdatesResponse.FromString(answer).update)
            await self._notify(Event.REMOVE_CONTAINER, "RemoveContainer", container, container.pod_id)

    async def stop_pod(self, id_: str) -> None:
        """Stop a sandbox; no StopContainer is sent for a container that never ran."""
        for container in [*self.containers.values()]:
            if container.pod_id == id_ and container.state == ContainerState.RUNNING:
                await self.stop_container(container.id)
            elif container.pod_id == id_:
                self.containers[container.id] = replace(container, state=ContainerState.STOPPED)
        async with self._events:
            await self._notify(Event.STOP_POD, "StopPodSandbox", None, id_)

    async def remove_pod(self, id_: str) -> None:
        async with self._events:
            await self._notify(Event.REMOVE_POD, "RemovePodSandbox", None, id_)
            del self.pods[id_]

    # The plugin's side.

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        connection = None
        try:
            async with self._accepting:
                connection = PluginConnection(reader, writer, self.behaviour, on_update=self._update)
                identity = await connection.introduced()
                self.registered.append(identity.name)
                async with self._not_stopping, self._events:
                    self._apply(await self._synchronize(connection))
                    if connection.events >> Event.CREATE_CONTAINER - 1 & 1:
                        self.plugin, self._connection = identity, connection
                        self._changed.set()
            await connection.ended
        except PeerError as error:
            self.dropped.append(str(error))
        finally:
            if connection is not None and self._connection is connection:
                self.plugin = self._connection = None
                self._changed.set()
            if connection is not None:
                connection.close()
            writer.close()

    async def _synchronize(self, connection: PluginConnection) -> Iterable[pb.ContainerUpdate]:
        pods = [pod_message(pod) for pod in self.pods.values()]
        live = (one for one in self.containers.values() if one.state != ContainerState.STOPPED)
        containers = [container_message(one) for one in live]
        while True:
            most = self.behaviour.per_message
            some = pb.SynchronizeRequest(
                pods=pods[:most],
                containers=containers[:most],
                more=len(pods) > most or len(containers) > most,
            )
            del pods[:most], containers[:most]
            answer = pb.SynchronizeResponse.FromString(
                await connection.call("Synchronize", some.SerializeToString())
            )
            if not some.more:
                return answer.update
            if answer.update or not answer.more:
                raise PeerError("plugin does not handle split sync requests")

    async def _call_plugin(
        self, method: str, container: Container, requested: Resources | None = None
    ) -> bytes:
        request = pb.ContainerRequest(container=container_message(container))
        if container.pod_id in self.pods:
            request.pod.CopyFrom(pod_message(self.pods[container.pod_id]))
        if requested is not None:
            request.linux_resources.CopyFrom(resources_message(requested))
        return await self.send(method, request.SerializeToString())

    async def _notify(self, event: Event, method: str, container: Container | None, pod: str) -> None:
        subject = pb.ContainerRequest()
        if container is not None:
            subject.container.CopyFrom(container_message(container))
        if pod in self.pods:
            subject.pod.CopyFrom(pod_message(self.pods[pod]))
        if self.behaviour.own_calls:
            await self.send(method, subject.SerializeToString())
        else:
            change = pb.StateChangeEvent(event=event, pod=subject.pod, container=subject.container)
            await self.send("StateChange", change.SerializeToString())

    async def send(self, method: str, payload: bytes) -> bytes:
        """Call the plugin. Return no bytes if no plugin is connected, or if it times out or disconnects."""
        connection = self._connection
        if connection is None:
            return b""
        try:
            return await connection.call(method, payload)
        except PeerError as error:
            if error.code.isdigit():
                raise  # The plugin has returned an error, which fails the operation.
            connection.end(str(error))
            return b""

    async def _update(self, updates: Iterable[pb.ContainerUpdate]) -> None:
        async with self._events:
            self._apply(updates)

    def _apply(self, updates: Iterable[pb.ContainerUpdate]) -> None:
        for update in updates:
            container = self.containers.get(update.container_id)
            if container is not None and container.id not in self._starting:
                changed = _with_cpuset(container, update.linux.resources.cpu)
                self.containers[container.id] = changed
                if container.state == ContainerState.RUNNING:
                    self.updated.add(container.id)


def _with_cpuset(container: Container, cpu: pb.LinuxCPU) -> Container:
    was = container.resources
    now = replace(
        was, cpus=cpu.cpus or was.cpus, mems=cpu.mems or was.mems, cpu_quota=cpu.quota.value or was.cpu_quota
    )
    return replace(container, resources=now)
