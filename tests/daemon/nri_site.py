"""A daemon connected over NRI to a fake container runtime, which starts the emulated kubelet's pods."""

import json
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from itertools import count
from typing import Any
from unittest import mock

from daemon_site import Served, Site, fetch, http_anywhere, pod
from doubles.runtime import FakeRuntime
from doubles.runtime_connection import Behaviour
from numaplace.adapters.kubelet.constants import CHECKPOINT
from numaplace.adapters.nri.values import Container, Pod, Resources
from numaplace.core.model.names import ResourceName
from numaplace.daemon.features.pinning import feature as part
from numaplace.demo.emulator import AdmissionResult, PodSpec

SHARES_PER_CPU = 1024

PATIENT_RUNTIME = Behaviour(request_timeout_seconds=30.0)
"""On a busy machine, the daemon cannot read thousands of containers within a real runtime's 2 s."""


@dataclass
class Node:
    """A ``Site`` with a container runtime, on which tests run pods."""

    site: Site
    runtime: FakeRuntime

    def __post_init__(self) -> None:
        self._ids = count()
        self._admissions: dict[str, AdmissionResult] = {}

    async def run(
        self,
        name: str,
        devices: Mapping[ResourceName, int] | None = None,
        *,
        cores: float = 0,
        **resources: Any,
    ) -> Container:
        """Admit a pod of one container and start it; return the container as the runtime has it."""
        [container] = await self.run_pod(pod(name, devices), cores=cores, **resources)
        return container

    async def run_pod(self, spec: PodSpec, *, cores: float = 0, **resources: Any) -> list[Container]:
        admission = await self.site.kubelet.admit(spec)
        assert admission.admitted, admission.message
        sandbox = self.sandbox(spec, admission)
        limits = Resources(cpu_shares=max(2, int(cores * SHARES_PER_CPU)), **resources)
        for one in spec.init_containers:
            made = await self.start(sandbox, one.name, limits)
            if one.restart_policy != "Always":
                await self.runtime.stop_container(made.id)
        return [await self.start(sandbox, one.name, limits) for one in spec.containers]

    def sandbox(self, spec: PodSpec, admission: AdmissionResult) -> Pod:
        """Create the sandbox of an admitted pod."""
        self._admissions[spec.name] = admission
        sandbox = Pod(f"sandbox-{spec.name}", *spec.key, admission.uid, spec.annotations, "/kubepods/x")
        self.runtime.pods[sandbox.id] = sandbox
        self._write_checkpoint()
        return sandbox

    def _write_checkpoint(self) -> None:
        """Write the containers' devices to the checkpoint, as the kubelet does before it creates them."""
        entries = [
            {
                "PodUID": admission.uid,
                "ContainerName": container,
                "ResourceName": resource,
                "DeviceIDs": {
                    str(node): [one for one in ids if self.site.truth[one] == node]
                    for node in {self.site.truth[one] for one in ids}
                },
            }
            for admission in self._admissions.values()
            for container, held in admission.containers.items()
            for resource, ids in held.items()
        ]
        file = self.site.kubelet.device_plugins_dir / CHECKPOINT
        file.write_text(json.dumps({"Data": {"PodDeviceEntries": entries}, "Checksum": 0}))

    async def run_whole(self, spec: PodSpec, cores: int) -> list[Container]:
        """Run a pod whose containers each have ``cores`` whole CPUs, with equal requests and limits."""
        quota = {"cpu_quota": cores * 100_000, "cpu_period": 100_000}
        return await self.run_pod(spec, cores=cores, memory_limit_bytes=1 << 30, **quota)

    async def start(self, sandbox: Pod, name: str, resources: Resources, **fields: Any) -> Container:
        id_ = f"{sandbox.name}-{name}-{next(self._ids)}"
        made = await self.runtime.create_container(
            Container(id_, sandbox.id, name, resources=resources, **fields)
        )
        async with self.runtime.starting(made.id):
            pass
        return self.runtime.containers[made.id]

    def made(self, pod: str, container: str) -> Container:
        """Return the pod's only container of this name, which may have stopped."""
        [found] = [
            one
            for one in self.runtime.containers.values()
            if (self.runtime.pods[one.pod_id].name, one.name) == (pod, container)
        ]
        return found

    def numa_nodes(self, name: str) -> set[int]:
        """Return the NUMA nodes of the pod's devices."""
        return self.site.nodes_of(self._admissions[name])

    def now(self, container: Container) -> Resources:
        return self.runtime.containers[container.id].resources

    @asynccontextmanager
    async def serving(
        self, mode: str = "follow", *, connected: bool = True, **changes: Any
    ) -> AsyncIterator[Served]:
        nri = {"mode": mode, "socket": str(self.runtime.socket), **changes.pop("nri", {})}
        with mock.patch.object(part, "CONNECT_SECONDS", part.CONNECT_SECONDS if connected else 0):
            async with self.site.serving(nri=nri, http=http_anywhere(), **changes) as served:
                if connected:
                    await self.runtime.until_connected()
                yield served


async def page(served: Served) -> dict[str, Any]:
    status, text = await fetch(served.node.port, "/nri")
    assert status == 200
    found: dict[str, Any] = json.loads(text)
    return found
