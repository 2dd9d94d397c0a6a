"""Seeded histories of pods on the layouts of real servers, for ``test_hardware_sweep.py``.

The PCI trees are in the notation of ``servers.py``. Memory, hugepages, the number of VFs and the NUMA
distances are made up.
"""

from collections import Counter
from dataclasses import dataclass, field
from functools import cached_property
from itertools import product
from random import Random

from servers import functions, node_section
from sweep_settings import GPU, MODES, NRI_MEMORY, Cpus, Settings

PAGES = "hugepages-1Gi"
GIB, PAGES_GIB = 120, 16
"""Of each NUMA node."""
ORDINARY_GIB = GIB * 19 // 20 - PAGES_GIB
"""numaplace leaves a twentieth of the memory to the kernel."""


@dataclass(frozen=True)
class Server:
    numa_nodes: tuple[str, ...]
    cpus: int
    per_socket: int = 1
    turns: int = 1
    """Its histories for each seed and mode."""

    @cached_property
    def functions(self):
        return {one.name: one for one in functions(list(self.numa_nodes))}

    def named(self, letter):
        return [name for name in self.functions if name[0] == letter]


SERVERS = {
    # github.com/NVIDIA/nccl/issues/1505. Made up: the fourth group, and the storage cards' NUMA nodes.
    "dgx-a100": Server(("Ss", "((GG)(NN))", "", "((GG)(NN))") * 2, 16, per_socket=4),
    # Dell PowerEdge XE9680 and a tray of GB200 NVL, in the presets of github.com/NVIDIA/k8s-launch-kit.
    "xe9680": Server(("(GN) (GN) (GN) (GN)", "(GNSs) (GN) (GN) (GN)"), 48),
    "gb200": Server(("N N S G G",) * 2, 72),
    # github.com/aws/aws-ofi-nccl, topology/p4d-24xl-topo.xml.
    "p4d": Server(("(GGN) (GGN)",) * 2, 24),
    # github.com/ROCm/rccl, tools/topo_expl/models/topo_8p_ts1_n4.xml.
    "rccl-ts1": Server(("N", "(G)", "(G),(G)", "(G)", "(G)", "(G),(G)", "N", "(G)"), 16, per_socket=4),
    # github.com/Azure/azhpc-images, topology/ncv4-topo.xml. Made up: the sockets.
    "nc-a100-v4": Server(("G N", "G", "G", "G"), 24, per_socket=2),
    # Made up: the same GPUs without a NIC, so that only the CPUs and the memory place them.
    "gpus-only": Server(("G",) * 4, 24, per_socket=2, turns=3),
    # github.com/cisco-system-traffic-generator/trex-core/issues/1077. Made up: the cards' NUMA nodes.
    "xeon-snc": Server(("Nn", "", "", "Nn"), 20, per_socket=2),
}
PODS = 16


@dataclass(frozen=True)
class Pod:
    """The amounts of its app container, init container and sidecar. Memory is in GiB."""

    name: str
    wants: Counter
    init: Counter = field(default_factory=Counter)
    sidecar: Counter = field(default_factory=Counter)
    strategy: str | None = None


class History:
    """Pods arrive and leave on one node, which stays nearly full. Each pod fits by its amounts."""

    def __init__(self, server, mode, seed, settings=None):
        self.name = f"{server}/{mode}/{seed}"
        self.server, self.mode = SERVERS[server], mode
        self._rng = rng = Random(self.name)
        self.settings = settings or Settings.drawn(Random(f"{self.name}/settings"), nri=mode in NRI_MEMORY)
        self.cpus = Cpus(self.server, self.settings)
        # The simulated kubelet allocates resources in the order of their names.
        domain, ports = f"{rng.choice('az')}.example", self.server.named("N")
        rails = rng.choice((1, len(ports) if self.server.named("G") else 2))
        self.storage = f"{domain}/storage"
        self.resource_of = {port: f"{domain}/rail_{n % rails}" for n, port in enumerate(ports)}
        self._nets = sorted(set(self.resource_of.values()))
        self.resource_of |= dict.fromkeys(self.server.named("G"), GPU)
        self.resource_of |= dict.fromkeys(self.server.named("S"), self.storage)
        self._vfs = rng.choice((8, 8, 4, 2))
        self.devices = Counter({name: 1 if name[0] == "G" else self._vfs for name in self.resource_of})
        self.steps = list(self._steps())

    def _steps(self):
        """Yield each pod that arrives, and the name of each pod that leaves."""
        rng, running, nodes = self._rng, {}, len(self.server.numa_nodes)
        room = Counter(self.resource_of[name] for name in self.devices.elements())
        room["cpu"], whole = (self.cpus.ordinary + self.cpus.unbalanced).total(), self.settings.whole
        room["memory"], room[PAGES] = nodes * ORDINARY_GIB, nodes * PAGES_GIB
        for number in range(PODS):
            has_sidecar = self.settings.sidecars and rng.random() < 0.4
            sidecar = Counter({"cpu": whole(rng.choice((1, 2))), "memory": 1} if has_sidecar else {})
            while True:
                wants = self._request()
                wants["cpu"] = whole(wants["cpu"])
                if wants + sidecar <= room:
                    break
            init = Counter()
            if self.mode in NRI_MEMORY and rng.random() < 0.25:
                gpus = min(wants[GPU], rng.randint(0, 1))
                init = +Counter({"cpu": whole(rng.choice((1, 1, 2))), "memory": 1, GPU: gpus})
            total = wants + sidecar
            while not sum(running.values(), total) <= room or (len(running) > 1 and rng.random() < 0.15):
                name = rng.choice(list(running))
                del running[name]
                yield name
            running[f"p{number}"] = total
            strategies = (
                (None, "most-allocated", "least-allocated") if self.settings.pod_overrides else [None]
            )
            yield Pod(f"p{number}", wants, init, sidecar, rng.choice(strategies))

    def _request(self):
        """Return the amounts of a database, a network function or a GPU job."""
        rng, server, nets = self._rng, self.server, self._nets
        gpus, kind = len(server.named("G")), rng.random()
        cpus = rng.choice((2, 4, 4, 8, server.cpus // 2, server.cpus, server.cpus + 4))
        memory, pages = rng.choice((1, 4, 4, 30, 60, 110)), rng.choice((0, 0, 2, 6, 10))
        if kind < 0.2 and self.mode in NRI_MEMORY:
            return +Counter({"cpu": cpus, "memory": memory, PAGES: pages})
        if nets and (kind < 0.4 or not gpus):
            vfs, first = rng.choice((1, 1, 2)), rng.randrange(0, max(len(nets) - 1, 1), 2)
            wants = {rng.choice(nets): vfs}
            if vfs == 2 and len(nets) > 1:
                wants = dict.fromkeys(nets[first : first + 2], 1)
            return Counter(wants | {"cpu": cpus, "memory": rng.choice((1, 4, memory)), PAGES: pages or 4})
        size = rng.choice([n for n in (1, 1, 1, 1, 2, 2, 2, 4, 4, 8) if n <= gpus])
        vfs = rng.choice((size, size, size, 1, 0)) if nets else 0
        rails = min(vfs, max(1, vfs * len(nets) // gpus))
        first = rng.randrange(0, len(nets) - rails + 1, rails or 1)
        share = (len(server.numa_nodes) * server.cpus - 1) // gpus
        wants = Counter({GPU: size} | dict.fromkeys(nets[first : first + rails], vfs // (rails or 1)))
        wants[self.storage] = bool(server.named("S")) * rng.choice((0, 0, 1))
        wants["cpu"] = size * rng.choice((share // 4, share // 2, share - 1))
        wants["memory"], wants[PAGES] = size * rng.choice((1, 10, 20)), rng.choice((0, 0, 0, pages))
        return +wants

    def scenario(self):
        server = self.server
        node = node_section(
            server.numa_nodes, self.resource_of, vfs=self._vfs, cpus=server.cpus, per_socket=server.per_socket
        )
        for numa_node in node["numaNodes"]:
            numa_node.update({"memory": f"{GIB}Gi", PAGES: f"{PAGES_GIB}Gi"})
        count, size = len(server.numa_nodes), server.cpus

        def groups(each):
            return {n: f"{n * each}-{(n + 1) * each - 1}" for n in range(count * size // each)}

        node["cpuTopology"] = {"sockets": groups(size * server.per_socket), "uncoreCaches": groups(size // 2)}
        if self.settings.threads > 1:
            node["cpuTopology"]["cores"] = list(groups(self.settings.threads).values())
        if self.settings.equal_distances:
            node["distances"] = [[10 if a == b else 20 for b in range(count)] for a in range(count)]
        return {
            "node": node,
            "kubelet": {"topologyManagerPolicy": "none" if self.mode in NRI_MEMORY else self.mode},
            "placement": self.settings.placement(self.mode, self.cpus.reserved),
            "steps": [_creation(one) if isinstance(one, Pod) else {"delete": one} for one in self.steps],
        }


def _creation(pod):
    def containers(name, amounts, **more):
        sizes = {key: f"{n}Gi" if key in ("memory", PAGES) else n for key, n in amounts.items()}
        return [{"name": name, **sizes, **more}] if amounts else []

    first = containers("init", pod.init) + containers("sidecar", pod.sidecar, restartPolicy="Always")
    lists = {"initContainers": first, "containers": containers("main", pod.wants)}
    annotations = {"numaplace.io/strategy": pod.strategy} if pod.strategy else {}
    return {"create": {"name": pod.name, "annotations": annotations, **lists}}


def histories(seed):
    return [
        History(name, mode, seed * server.turns + turn)
        for (name, server), mode in product(SERVERS.items(), MODES)
        for turn in range(server.turns)
    ]
