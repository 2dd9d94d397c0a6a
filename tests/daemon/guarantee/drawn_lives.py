"""Takes workloads through their lives: failures, retries, later neighbours, resizes and deletions."""

from contextlib import suppress
from dataclasses import replace
from itertools import count
from random import Random

from daemon_site import until
from ground_truth import CPUS_PER_NODE, Container, Outcome, Pod
from guarantee_judge import Judge
from life_judge import can_leave, cpu_faults, crowded_ports, last_attempt
from living_node import LivingNode

ROUNDS = 2


class Lives:
    """``faults`` has the judges' findings. All running pods are judged after each step."""

    def __init__(self, node: LivingNode) -> None:
        self._node, self._random = node, Random(f"lives {node.case.seed}")
        self._names = (f"p{number}" for number in count())
        self._gpus, self._nics, *_ = node.pools.values()
        self._steps: list[str] = []
        self._has_failures = False
        self.faults: list[str] = []

    async def play(self) -> None:
        steps = [self._service, self._database, self._job, self._resize, self._deletion]
        await self._job(takes_all=True)
        await self._service()
        for step in self._random.sample(steps * ROUNDS, len(steps) * ROUNDS):
            await step()
            if self.faults:
                return

    async def _service(self) -> None:
        """A pod with a GPU and no exclusive CPUs, with or without a request and a limit."""
        request = min(self._random.choice((0, 1, 2)), self._node.free_cpus())
        limit = request and self._random.choice((0, request, 4, 10))
        await self._admit(Container("main", self._devices(1, 0), request=request, limit=limit))

    async def _database(self) -> None:
        if cpus := min(self._random.randint(2, CPUS_PER_NODE - 2), self._node.free_cpus()):
            await self._admit(Container("main", self._devices(self._random.randint(0, 1), 0), cpus))

    async def _job(self, *, takes_all: bool = False) -> None:
        """A Job that crashes a few times for its own reasons, or whose first pod gets a broken port."""
        node, random, job = self._node, self._random, next(self._names)
        size = len(self._gpus.devices) if takes_all else random.choice((1, 2, 2, 4))
        main, crashes, broken = Container("main", self._devices(size, size)), random.randint(0, 3), None
        attempts = []
        for attempt in count(1):
            name, outcome = await self._admit(main, job=job, failures=attempt - 1)
            if not outcome:
                return
            attempts.append(outcome)
            ports = self._ports(outcome)
            if attempt == 1 and not crashes and can_leave(node.case, node.pools, outcome):
                broken = random.choice(sorted(ports))
            if self.faults or (attempt > crashes and broken not in ports):
                break
            if broken and attempt >= last_attempt(node.pools, attempts):
                self._found([f"attempt {attempt} still has the broken port {broken}"])
                break
            await node.fail(name)
            self._has_failures = True
            await self._judge_all(f"{name} fails")
        if takes_all:
            await node.delete(name)

    async def _resize(self) -> None:
        """The kubelet's static policy refuses to resize exclusive CPUs, and a resize keeps the QoS class."""
        node, random = self._node, self._random
        mains = {name: pod.containers[0] for name, (pod, _) in node.running.items()}
        if names := [
            name for name, one in mains.items() if one.request or (one.cpus and node.case.exclusive)
        ]:
            main = mains[name := random.choice(names)]
            size = random.randint(1, min(main.cpus + main.request + node.free_cpus(), CPUS_PER_NODE - 2))
            if main.cpus:
                main = replace(main, cpus=size)
            else:
                main = replace(main, request=size, limit=main.limit and random.choice((size, 10)))
            await node.resize(name, main)
            await self._judge_all(f"{name} is resized to {_cpus_text(main)}")

    async def _deletion(self) -> None:
        if self._node.running:
            await self._node.delete(name := self._random.choice(list(self._node.running)))
            await self._judge_all(f"{name} is deleted")

    def _devices(self, gpus: int, nics: int) -> dict[str, int]:
        free = self._node.free()
        gpus = min(gpus, free[self._gpus.name])
        wanted = {self._gpus.name: gpus, self._nics.name: min(nics, gpus, free[self._nics.name])}
        return {name: amount for name, amount in wanted.items() if amount}

    def _ports(self, outcome: Outcome) -> set[str]:
        ids = () if self._nics.has_tickets else outcome["main"].devices.get(self._nics.name, ())
        return {self._nics.devices[id_].card for id_ in ids}

    async def _admit(self, main: Container, *, job: str = "", failures: int = 0) -> tuple[str, Outcome]:
        node, pod = self._node, Pod(next(self._names), (main,), job)
        others = [outcome for _, outcome in node.running.values()]
        judge, twin = Judge(node.pools, others, has_failures=self._has_failures), node.twin(pod)
        outcome, steered = await node.create(pod)
        faults = list(judge.guarantee(pod, outcome, twin, steered=steered, packs=node.case.packs))
        if faults and outcome and failures > 1:
            # production.md: after two failures, a Job's next pod takes other devices, even worse ones
            faults = list(
                crowded_ports(node.pools, outcome["main"], others, aligns=node.case.policy != "none")
            )
            if not faults and not await node.is_warned(pod.name):
                faults = ["worse off after failures, without a warning"]
        await self._judge_all(f"{pod.name} {job} {_cpus_text(main)}: {judge.text(outcome)}", faults)
        return pod.name, outcome

    async def _judge_all(self, step: str, faults=()) -> None:
        node = self._node
        self._steps.append(step)

        def of_cpus():
            return list(cpu_faults(node.case, node.pools, node.running, node.cpusets()))

        if node.case.exclusive:
            with suppress(AssertionError):  # The CPUs of an ended pod return a moment later.
                await until(lambda: not of_cpus())
            faults = [*faults, *of_cpus()]
        self._found(faults)

    def _found(self, faults) -> None:
        self.faults += ["\n  ".join((fault, *self._steps)) for fault in faults]


def _cpus_text(main: Container) -> str:
    return f"{main.cpus} exclusive CPUs" if main.cpus else f"{main.request} to {main.limit or 'all'} CPUs"
