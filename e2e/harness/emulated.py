"""The package's kubelet emulator, driven from synchronous tests by an event loop in a thread."""

import asyncio
import contextlib
import threading
from collections.abc import Coroutine, Iterator, Mapping
from pathlib import Path
from typing import Any

from numaplace.core.model.names import ResourceName
from numaplace.demo.emulator import AdmissionResult, ContainerSpec, EmulatedNode, KubeletEmulator, PodSpec

from harness.pods import Container, Pod

LIMIT_SECONDS = 60.0


class EmulatedKubelet:
    """Synchronous wrappers of the emulator's methods, for threads other than its event loop's."""

    def __init__(self, emulator: KubeletEmulator, loop: asyncio.AbstractEventLoop) -> None:
        self._emulator = emulator
        self._loop = loop
        self.device_plugins = emulator.device_plugins_dir
        self.pod_resources = emulator.pod_resources_socket
        self.pods_api = emulator.pods_socket

    def wait_for_devices(self, resource: str, count: int) -> None:
        self._run(
            self._emulator.wait_registered(ResourceName(resource), count=count, timeout_seconds=LIMIT_SECONDS)
        )

    def admit(self, pod: Pod, masks: Mapping[tuple[str, str], int | None]) -> AdmissionResult:
        """Admit a pod; ``masks`` holds the Topology Manager's mask per (pod, container)."""
        spec = PodSpec(
            namespace="default",
            name=pod.name,
            containers=tuple(map(_container, pod.containers)),
            init_containers=tuple(map(_container, pod.init_containers)),
        )
        affinity = {container: mask for (name, container), mask in masks.items() if name == pod.name}
        return self.admit_spec(spec, affinity)

    def admit_spec(self, spec: PodSpec, affinity: Mapping[str, int | None] | None = None) -> AdmissionResult:
        admission = self._run(self._emulator.admit(spec, affinity))
        assert admission.admitted, admission
        return admission

    def resize(self, pod: PodSpec) -> None:
        """Replace the spec of a running pod."""
        self._loop.call_soon_threadsafe(self._emulator.resize, pod)

    def remove(self, pod: PodSpec) -> None:
        self._run(self._emulator.remove(pod))

    def restart(self) -> None:
        """Restart the kubelet. Pods keep their resources."""
        self._run(self._emulator.restart())

    def _run[T](self, work: Coroutine[Any, Any, T]) -> T:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(LIMIT_SECONDS + 5)


def _container(one: Container) -> ContainerSpec:
    return ContainerSpec(
        name=one.name,
        devices={ResourceName(resource): int(amount) for resource, amount in one.limits.items()},
        restart_policy="Always" if one.sidecar else "",
    )


@contextlib.contextmanager
def emulated_kubelet(folder: Path, machine: EmulatedNode) -> Iterator[EmulatedKubelet]:
    """Run an emulated kubelet with its sockets under ``folder``."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, name="emulator")
    thread.start()
    try:
        emulator = KubeletEmulator(folder, machine)
        asyncio.run_coroutine_threadsafe(emulator.start(), loop).result(LIMIT_SECONDS + 5)
        yield EmulatedKubelet(emulator, loop)
        asyncio.run_coroutine_threadsafe(emulator.stop(), loop).result(LIMIT_SECONDS + 5)
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
