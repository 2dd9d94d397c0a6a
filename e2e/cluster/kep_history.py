"""Pods on one node of the gate's cluster, and the same pods on a simulated kubelet with KEP-6007."""

import json
from collections import Counter
from collections.abc import Iterable, Mapping

from cluster.api import Json
from cluster.gated import (
    CPUS_EACH,
    MARKER,
    PODS,
    POLICY,
    STRATEGY,
    VFS_EACH,
    GatedCluster,
    Worker,
    denial_of,
)
from harness.hardware import NVIDIA, NVIDIA_PER_NODE, VF
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.simulator.document import run_document
from numaplace.simulate.simulator.run import simulate

Places = dict[str, list[int]]
"""The NUMA nodes of each pod; none for a pod that is rejected or denied."""


class History:
    """``live`` are the pods that have been created and not deleted."""

    def __init__(
        self,
        cluster: GatedCluster,
        *,
        worker: Worker | None = None,
        strategy: str = STRATEGY,
        weights: str = "",
    ) -> None:
        self._cluster = cluster
        self._worker = worker or cluster.workers[0]
        self._placement = {"strategy": strategy, "weights": weights, "enforcement": "kubelet"}
        self._steps: list[Json] = []
        self.live: set[str] = set()

    def restart(self) -> None:
        self._cluster.clear()
        self._steps, self.live = [], set()

    def delete(self, names: Iterable[str]) -> None:
        for name in names:
            self._cluster.api.delete(f"{PODS}/{name}", grace_seconds=0)
            self.live.remove(name)
            self._steps.append({"delete": name})
        self._cluster.wait(lambda: self._worker.held().keys() <= self.live, "deleted pods to be gone")

    def create(self, burst: Mapping[str, Mapping[str, str | int]]) -> tuple[Places, Places]:
        cluster, worker = self._cluster, self._worker
        cluster.burst(burst, node=worker.name)
        self.live |= burst.keys()

        def decided() -> bool:
            pods = [one for name, one in cluster.pods().items() if name in burst]
            return all(
                one["status"]["phase"] != "Pending" or "would reject" in denial_of(one) for one in pods
            )

        cluster.wait(decided, "each pod to run or to be rejected", detail=cluster.phases)
        return self.compare(burst)

    def compare(self, burst: Mapping[str, Mapping[str, str | int]]) -> tuple[Places, Places]:
        """Return where the pods have landed, and where the KEP puts them in the order of their arrival."""
        for name in dict.fromkeys([*self._worker.arrivals(burst), *burst]):
            limits = {key: amount for key, amount in burst[name].items() if key != MARKER}
            self._steps.append({"create": {"name": name, "containers": [{"name": "main", **limits}]}})
        landed, expected = self._worker.numa_nodes(), self._by_the_kep()
        return {name: landed.get(name, []) for name in burst}, {name: expected[name] for name in burst}

    def report(self) -> list[Counter[str]]:
        own = map(self._worker.metric, ("turn_requests_total", "turns_total"))
        return [self._cluster.metric("bindings_total"), *own]

    def _by_the_kep(self) -> Places:
        numa = range(self._worker.numa_count)
        scenario = {
            "node": {
                "numaNodes": [
                    {"id": n, "cpus": f"{n * CPUS_EACH}-{(n + 1) * CPUS_EACH - 1}", "memory": "8Gi"}
                    for n in numa
                ],
                "devices": [
                    {"resource": name, "numa": n, "count": count}
                    for name, count in ((VF, VFS_EACH), (NVIDIA, NVIDIA_PER_NODE))
                    for n in numa
                ],
            },
            "kubelet": {
                "topologyManagerPolicy": POLICY,
                "cpuManagerPolicy": "static",
                "memoryManagerPolicy": "Static",
                "reservedSystemCPUs": "0",
                "reservedMemory": [{"numaNode": 0, "limits": {"memory": "1124Mi"}}],
            },
            "placement": self._placement,
            "steps": self._steps,
        }
        played = run_document(simulate(parse_scenario(json.dumps(scenario), source="history")))["steps"]
        return {
            one["pod"]: list(one["containers"][0]["affinity"]) if one["admitted"] else []
            for one in played
            if "pod" in one
        }
