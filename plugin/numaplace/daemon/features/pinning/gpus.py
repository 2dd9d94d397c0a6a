"""Collects the facts from which ``core.pinning.gpu_access`` decides whether a container may get updates."""

import asyncio
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from functools import partial
from pathlib import Path

from numaplace.adapters.host.gpu.nvidia_driver import read_driver
from numaplace.adapters.kubelet.checkpoint import Checkpoint
from numaplace.adapters.nri.values import Container, Pod
from numaplace.core.pinning.gpu_access import SAFE, GpuAccess, NvidiaDriver, gpu_access, may_rely_on_hook
from numaplace.core.state.attribution import Specs
from numaplace.daemon.features.pinning.specs import is_static, known_spec
from numaplace.util.threads import in_thread

READ_SECONDS = 0.25
"""After this time, the node is assumed to have GPUs, and the container gets no device nodes."""
AT_RISK = "gets no updates of its CPUs, because one could take away its GPUs"
_DAEMON_SET_LABEL = "pod-template-generation"
"""Only the DaemonSet controller sets this label. It needs no API server, but is deprecated."""


class Gpus:
    """Judges the containers that have ``NVIDIA_VISIBLE_DEVICES``. For all others, it reads nothing.

    Allocated GPUs come from the kubelet's checkpoint, which has each pod's UID. A PodResources List could
    still show those of an earlier pod with the same name.
    """

    def __init__(
        self, checkpoint: Checkpoint, *, specs: Callable[[], Specs], sysfs: Path, procfs: Path
    ) -> None:
        self._specs = specs
        self._checkpoint = checkpoint
        self._read_driver = partial(read_driver, sysfs, procfs)

    async def of(self, pod: Pod, container: Container, *, may_add: bool = False) -> GpuAccess:
        return (await self._judge([(pod, container)], may_add=may_add)).get(container.id, SAFE)

    async def at_risk(self, found: Iterable[tuple[Pod, Container]]) -> set[str]:
        """Return the ids of the existing containers that must get no update."""
        return {id_ for id_, access in (await self._judge(found, may_add=False)).items() if access.at_risk}

    async def _judge(
        self, found: Iterable[tuple[Pod, Container]], *, may_add: bool
    ) -> Mapping[str, GpuAccess]:
        open_ = [(pod, one) for pod, one in found if may_rely_on_hook(one.gpus, one.cgroups_path)]
        if not open_:
            return {}
        driver: NvidiaDriver | None = NvidiaDriver()
        with suppress(TimeoutError):
            async with asyncio.timeout(READ_SECONDS):
                await self._checkpoint.refresh()
                numbers = may_add and any(self._allocated(*pair) for pair in open_)
                driver = await in_thread(partial(self._read_driver, numbers=numbers), name="NVIDIA's driver")
        return {
            container.id: gpu_access(
                container.gpus,
                driver,
                cgroups_path=container.cgroups_path,
                allocated=self._allocated(pod, container),
                is_node_agent=self._is_node_agent(pod),
                may_add=may_add,
            )
            for pod, container in open_
        }

    def _is_node_agent(self, pod: Pod) -> bool:
        spec = known_spec(pod, self._specs())
        # Of the other pods with a fixed node, a service's are replicas, and the rest do not come back.
        of_daemon_set = spec is not None and spec.belongs_to_node and spec.comes_back and not spec.is_replica
        return of_daemon_set or _DAEMON_SET_LABEL in pod.labels or is_static(pod)

    def _allocated(self, pod: Pod, container: Container) -> list[str]:
        blocks = (self._checkpoint.containers or {}).get((pod.uid, container.name), ())
        return [*block.ids for block in blocks]
