"""A drawn node on which pods also fail and are resized, and whose containers run in a fake runtime."""

from contextlib import asynccontextmanager, suppress
from dataclasses import replace

from daemon_site import until
from doubles.runtime import FakeRuntime
from drawn_node import POD_MEMORY_BYTES, DrawnNode
from ground_truth import CPUS_PER_NODE, RESERVED_CPU, Container, Outcome, Pod
from nri_site import PATIENT_RUNTIME
from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri import values as nri

AVOIDED = "NUMADevicesAvoided"


class LivingNode(DrawnNode):
    """Its pods have one container."""

    def __init__(self, case, relay, api) -> None:
        super().__init__(case, relay, api)
        self.runtime = FakeRuntime(self.site.root / "nri.sock", PATIENT_RUNTIME)

    def settings(self, relay=None, **changes):
        found = super().settings(relay, **changes) | {"cluster": {"events": True}}
        if self.case.exclusive:
            socket = str(self.runtime.socket)
            found["nri"] = {"mode": "exclusive", "socket": socket, "reservedCPUs": str(RESERVED_CPU)}
        return found

    @asynccontextmanager
    async def serving(self, **changes):
        async with self.runtime.running(), super().serving(**changes) as served:
            if self.case.exclusive:
                await self.runtime.until_connected()
            yield served

    def free_cpus(self) -> int:
        """nri.md: reserve as many CPUs in the kubelet as are never exclusive, one on each NUMA node."""
        shared = sum(one.request for pod, _ in self.running.values() for one in pod.containers)
        return max(super().free_cpus() - shared - (len(self.case.numa_nodes) - 1) * self.case.exclusive, 0)

    async def create(self, pod: Pod) -> tuple[Outcome, bool]:
        outcome, steered = await super().create(pod)
        if outcome:
            [main], uid = pod.containers, self.api.pods["default", pod.name]["metadata"]["uid"]
            qos = "" if main.cpus else "burstable/" if main.request else "besteffort/"
            self.runtime.pods[pod.name] = nri.Pod(pod.name, "default", pod.name, uid, {}, f"/kubepods/{qos}x")
            await self.runtime.create_container(
                nri.Container(pod.name, pod.name, "main", resources=_size(main))
            )
            async with self.runtime.starting(pod.name):
                pass
        return outcome, steered

    async def delete(self, *names: str) -> None:
        for name in self.runtime.pods.keys() & names:
            await self.runtime.remove_container(name)
            await self.runtime.remove_pod(name)
        await super().delete(*names)

    async def fail(self, name: str) -> None:
        self.api.put({**self.api.pods["default", name], "status": {"phase": "Failed"}})
        await self.delete(name)

    async def resize(self, name: str, main: Container) -> None:
        pod, outcome = self.running[name]
        self.running[name] = (pod := replace(pod, containers=(main,))), outcome
        document = self.api.pods["default", name]
        containers = self._manifest(pod)["spec"]["containers"]
        self.api.put({**document, "spec": {**document["spec"], "containers": containers}})
        await self.runtime.update_container(name, _size(main))
        await self._rest()

    def cpusets(self) -> dict[str, frozenset[int]]:
        """Return the CPUs on which each pod runs under NRI."""
        every = frozenset(range(CPUS_PER_NODE * len(self.case.numa_nodes)))
        found = self.runtime.containers
        return {name: parse_cpulist(found[name].resources.cpus) or every for name in self.running}

    async def is_warned(self, name: str) -> bool:
        async def has_event():
            await self._rest()
            events = [*self.api.events.values()]
            return any((one["involvedObject"]["name"], one["reason"]) == (name, AVOIDED) for one in events)

        with suppress(AssertionError):
            return await until(has_event)
        return False

    def _manifest(self, pod: Pod) -> dict:
        document, [main] = super()._manifest(pod), pod.containers
        if pod.job:
            owner = {"kind": "Job", "name": pod.job, "uid": pod.job, "controller": True}
            document["metadata"]["ownerReferences"] = [owner]
        if not main.cpus:
            resources = document["spec"]["containers"][0]["resources"]
            devices = {name: amount for name, amount in resources["limits"].items() if "/" in name}
            for side, cpus in (("requests", main.request), ("limits", main.limit)):
                resources[side] = devices | ({"cpu": str(cpus)} if cpus else {})
        return document


def _size(main: Container) -> nri.Resources:
    request, limit = main.cpus or main.request, main.cpus or main.limit
    return nri.Resources(max(1024 * request, 2), 100_000 * limit, 100_000, POD_MEMORY_BYTES * bool(main.cpus))
