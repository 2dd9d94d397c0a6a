"""Creates and deletes drawn pods on a node, follows the commands' advice, and has each outcome judged."""

from collections import Counter
from dataclasses import replace
from itertools import combinations, count
from random import Random

from best_choice import BestChoice
from drawn_cases import SHAPES, draw_pod
from drawn_node import DrawnNode
from ground_truth import Outcome, Pod
from guarantee_judge import Judge

SIMULATED_SHARE = 0.3
"""A simulation costs more than an admission."""


class History:
    """``faults`` has the judge's findings, each with the pod and the node's state."""

    def __init__(self, node: DrawnNode) -> None:
        self._node = node
        self._random = Random(f"pods {node.case.seed}")
        self._names = (f"p{number}" for number in count())
        self.faults: list[str] = []

    async def play(self) -> None:
        node, random = self._node, self._random
        gpus = next(iter(node.pools.values()))
        await self._step("last-free", node.free())
        await node.delete(*node.running)
        # The strategies differ most from the kubelet where NUMA node 0 is idle, and another is nearly full.
        sizes = Counter(one.numa for one in gpus.devices.values())
        await self._step("last-free", {**node.free(), gpus.name: sizes[0]})
        filling = set(node.running)
        if node.case.hardware.per_socket > 1:
            # The lowest free NUMA nodes are now on different sockets.
            await self._step("last-free", {**node.free(), gpus.name: sizes[2] + sizes[3]})
            await node.delete(*node.running.keys() - filling)
        if node.free()[gpus.name]:
            await self._step("last-free", {**node.free(), gpus.name: max(sizes[1] - 1, 1)})
        await node.delete(*filling.intersection(node.running))
        for shape in ("one-gpu", *random.sample(SHAPES, len(SHAPES))):
            while not node.free()[gpus.name]:
                await node.delete(*list(node.running)[: random.randint(1, 3)])
            await self._step(shape, node.free())

    async def _step(self, shape: str, free: dict[str, int]) -> None:
        pod = draw_pod(
            self._random, next(self._names), shape=shape, free=free, free_cpus=self._node.free_cpus()
        )
        outcome = await self._create(pod, simulate=self._random.random() < SIMULATED_SHARE)
        # cli.md: report "does not see init containers"
        if shape != "smaller-init" and any(map(self._judge().is_split, outcome.values())):
            await self._follow_report(pod)

    def _judge(self) -> Judge:
        return Judge(self._node.pools, [outcome for _, outcome in self._node.running.values()])

    def _best_choice(self) -> BestChoice:
        case, others = self._node.case, [outcome for _, outcome in self._node.running.values()]
        return BestChoice(self._node.pools, others, aligns=case.policy != "none", packs=case.packs)

    async def _create(self, pod: Pod, *, simulate: bool) -> Outcome:
        if len(pod.containers) > 1 or not pod.containers[0].devices:
            return await self._admit(pod, simulate=simulate)
        fit = await self._node.fit(pod)
        if fit["aligns"] == "unknown":
            # commands.md: "pinned memory on overlapping sets of NUMA nodes"
            sets = {one.memory for _, outcome in self._node.running.values() for one in outcome.values()}
            assert any(one & other for one, other in combinations(sets, 2)), fit
            return await self._admit(pod)
        if fit["aligns"] == "after" and self._random.random() < 0.5:
            await self._node.delete(*(one["name"] for one in fit["leaving"]))
            fit = await self._node.fit(pod)
            assert fit["aligns"] == "now", fit
        return await self._admit(pod, simulate=simulate, fit=fit)

    async def _follow_report(self, pod: Pod) -> None:
        rows = [row for row in (await self._node.document("report"))["containers"] if row["pod"] == pod.name]
        for row in rows[:1]:
            if row["couldBeOn"] and not (row["unplacedResources"] or row.get("caveats")):
                await self._node.delete(pod.name, *(one["name"] for one in row["leaving"]))
                await self._admit(replace(pod, name=f"{pod.name}-again"), report=row)

    async def _admit(self, pod: Pod, *, simulate=False, fit=None, report=None) -> Outcome:
        """``fit`` is that command's verdict on the pod, and ``report`` a row whose advice was followed."""
        node, judge, best_choice = self._node, self._judge(), self._best_choice()
        before = [judge.text(outcome) for _, outcome in node.running.values()]
        twin, simulated = node.twin(pod), await node.simulate(pod) if simulate else None
        outcome, steered = await node.create(pod)
        faults = list(judge.guarantee(pod, outcome, twin, steered=steered, packs=node.case.packs))
        faults += best_choice.faults(pod, outcome)
        for holding in outcome.values():
            faults += judge.variables(holding)
        if simulate:
            faults += judge.simulation(pod, outcome, simulated)
        if fit and fit["aligns"] != "now":
            faults += judge.refusal(outcome.get("main"), policy=node.case.policy)
        elif fit and not fit["caveats"]:
            faults += judge.promise("fit", outcome.get("main"))
        if report:
            faults += judge.promise("report", outcome.get(report["container"]))
        requests = [(one.role, one.devices, one.cpus) for one in pod.containers]
        context = f"{pod.name} {requests}\n  {'steered to' if steered else 'got'} {judge.text(outcome)}"
        self.faults += [f"{fault}\n  {context}\n  beside {before}" for fault in faults]
        return outcome
