"""A simulated node under the goal ``spread``, whose ``/state`` is what its daemon would serve."""

import json
from dataclasses import replace
from itertools import count

from numaplace.api.codec import decode, encode
from numaplace.api.state import Spreading, State, numa_nodes_of
from numaplace.core.managers.admission import Scope
from numaplace.core.model.names import MARKER, Strategy
from numaplace.core.model.pod import Container, Pod
from numaplace.core.state.measures import imbalance_of, used_shares
from numaplace.core.state.view import AlignmentPolicy
from numaplace.core.topology_manager.options import PolicyName
from numaplace.simulate.scenario.load import parse_scenario
from numaplace.simulate.scenario.records import Create, Delete
from numaplace.simulate.simulator.run import Simulator

VF, GPU, GIB = "intel.com/vf", "nvidia.com/gpu", 1 << 30


class SpreadNode:
    """For each NUMA node, ``vfs`` has its number of VFs, and ``piled`` the CPUs of its first pods.

    ``cards`` are further entries of a scenario's ``devices``.
    """

    def __init__(self, numa_nodes=2, cpus=32, *, vfs=(), nri=False, weights=None, piled=(), cards=()):
        self._nri, self._weights, self._numbers = nri, weights, count()
        self._memory = {numa: {"memory": 4 * cpus * GIB} for numa in range(numa_nodes)}
        self.sizes, self.created, self.fixed, self.jobs = {}, {}, set(), set()
        nodes = [
            {"id": numa, "cpus": f"{numa * cpus}-{(numa + 1) * cpus - 1}", "memory": f"{4 * cpus}Gi"}
            for numa in range(numa_nodes)
        ]
        devices = [
            {"resource": VF, "numa": numa, "ids": [f"vf-{numa}-{n}" for n in range(number)]}
            for numa, number in enumerate(vfs)
            if number
        ] + list(cards)
        kubelet = {
            "topologyManagerPolicy": "single-numa-node",
            "topologyManagerScope": "pod",
            "cpuManagerPolicy": "static",
        }
        document = {
            "node": {"numaNodes": nodes, "devices": devices},
            "kubelet": {"reservedSystemCPUs": "0"} | ({} if nri else kubelet),
            "placement": {"strategy": "least-allocated", "enforcement": "nri" if nri else "gate"}
            | ({"weights": weights} if weights else {})
            | ({"attached": sorted({one["resource"] for one in devices})} if devices and not nri else {}),
            "running": [
                one for numa, sizes in enumerate(piled) for one in self._pile(numa * cpus + 1, sizes)
            ],
        }
        self._simulator = Simulator(parse_scenario(json.dumps(document), source="node"))

    def _pile(self, first_cpu, sizes):
        for cpus in sizes:
            name = self._note(f"db-{len(self.sizes)}", (cpus, 0))
            holds = {"container": "main", "cpus": f"{first_cpu}-{first_cpu + cpus - 1}"}
            yield {
                "name": name,
                "containers": [{"name": "main", "cpu": cpus, "memory": "1Gi"}],
                "holds": [holds],
            }
            first_cpu += cpus

    def _note(self, name, size):
        self.sizes[name], self.created["default", name] = size, 1 + next(self._numbers)
        return name

    def create(self, cpus, vfs=0, gpus=0, *, name="", steered=True):
        """Return the new pod's name, or nothing if it does not fit."""
        number = next(self._numbers)
        name = name or f"pod-{number}"
        amounts = (
            {"cpu": 1000 * cpus, "memory": GIB} | ({VF: vfs} if vfs else {}) | ({GPU: gpus} if gpus else {})
        )
        amounts |= {MARKER: 1} if steered and not self._nri else {}
        pod = Pod(f"uid-{number}", "default", name, (Container("main", amounts, amounts),))
        is_admitted = self._simulator.play(Create(pod), number=number).admitted
        return self._note(name, (cpus, vfs, gpus)) if is_admitted else None

    def delete(self, name):
        self._simulator.play(Delete(name), number=next(self._numbers))
        del self.sizes[name]

    def recreate(self, name):
        size = self.sizes[name]
        self.delete(name)
        assert self.create(*size, name=name)

    def pods_per_numa_node(self):
        snapshot = self._simulator.node.view().snapshot
        masks = [snapshot.container_mask(pod.containers[0]) for pod in snapshot.pods]
        return [masks.count(1 << numa) for numa in snapshot.topology.nodes]

    def imbalance(self):
        return imbalance_of(used_shares(self._simulator.node.view().snapshot))

    def state(self, **more):
        policy = AlignmentPolicy(PolicyName.SINGLE_NUMA_NODE, Scope.POD)
        view = replace(
            self._simulator.node.view(),
            policy=AlignmentPolicy(PolicyName.BEST_EFFORT) if self._nri else policy,
            nri=self._nri,
            kubelet_minor=0 if self._nri else 37,
            machine_memory=self._memory,
        )
        pods = tuple(("default", name) for name in self.sizes if name not in self.fixed)
        fields = {
            "strategy": Strategy.LEAST_ALLOCATED,
            "gated": True,
            "served": (VF, GPU, MARKER),
            "spreading": Spreading(pods, self._weights or {}),
            "coming_back": tuple(("default", name) for name in self.sizes if name not in self.jobs),
        }
        empty = State("0", numa_nodes_of(view.topology), **fields | more)
        return decode(encode(empty.with_view(view, created_seconds=self.created)), State)
