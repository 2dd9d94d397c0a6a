"""On random PCI trees, a container's GPUs and NICs are as good as the best of all possible choices."""

import random
from collections import Counter
from itertools import combinations, combinations_with_replacement

from effort import in_chunks
from numaplace.simulate.simulator.run import Simulator
from scenario_cases import parse
from servers import functions, node_section

GPU = "m.example/gpu"
PARTS = [
    "G",
    "N",
    "S",
    "Nn",
    "(GN)",
    "(GG)",
    "(GGN)",
    "(GNn)",
    "(GNS)",
    "(G(GN))",
    "((GN)(GN))",
    "((GG)(NS))",
]


class Judge:
    """Scores devices by their paths alone, and finds the best by trying all."""

    def __init__(self, numa_nodes, per_socket):
        self.function = {one.name: one for one in functions(numa_nodes)}
        self.areas = {name: self.areas_of(one, per_socket) for name, one in self.function.items()}

    @staticmethod
    def areas_of(one, per_socket):
        """Socket, NUMA node, host bridge, root port; then the switch, or the root port without one."""
        return (
            one.numa // per_socket,
            one.numa,
            one.path[0],
            one.path[:2],
            one.path[: max(2, len(one.path) - 2)],
        )

    def score(self, gpus, ports):
        each = -(-len(ports) // len(gpus))

        def pairs(level, nics):
            wanted = Counter(self.areas[gpu][level] for gpu in gpus for _ in range(each))
            return (wanted & Counter(self.areas[port][level] for port in nics)).total()

        roots = {self.areas[port][3] for port in ports}
        return (
            sum(self.areas[gpu][3] in roots for gpu in gpus),
            pairs(3, set(ports)),
            sum(pairs(level, ports) for level in range(4)),
            len(set(ports)),
            pairs(4, ports),
        )

    def choices(self, free, size):
        return [
            ports
            for ports in combinations_with_replacement(sorted(free), size)
            if all(ports.count(port) <= free[port] for port in ports)
        ]

    def rank(self, gpus, scores):
        return -len({self.function[gpu].numa for gpu in gpus}), tuple(map(sum, zip(*scores, strict=True)))

    def best(self, free_gpus, size, networks):
        return max(
            self.rank(gpus, [max(self.score(gpus, ports) for ports in choices) for choices in networks])
            for gpus in combinations(free_gpus, size)
        )


def random_server(rng):
    """Each network has at least two cards: resources of one card are rails, which have cases of their own."""
    while True:
        numa_nodes = [
            " ".join(",".join(rng.choices(PARTS, k=rng.choice((1, 1, 2)))) for _ in range(rng.randint(0, 2)))
            for _ in range(rng.choice((1, 2, 4)))
        ]
        numa_nodes = [text.replace("Nn", "N", rng.randint(0, 1)) for text in numa_nodes]
        cards = Counter("".join(numa_nodes))
        if 2 <= cards["G"] <= 7 and 2 <= cards["N"] <= 5 and cards["S"] != 1:
            return numa_nodes


@in_chunks(240, size=60)
def test_no_other_devices_are_better(seeds):
    with_a_choice = 0
    for seed in seeds:
        rng = random.Random(seed)
        numa_nodes, per_socket = random_server(rng), rng.choice((1, 2))
        judge = Judge(numa_nodes, per_socket)
        # The simulated kubelet allocates resources in the order of their names.
        names = {
            "G": GPU,
            "N": f"{rng.choice('az')}.example/fabric",
            "S": f"{rng.choice('by')}.example/storage",
        }
        vfs = rng.randint(1, 3)
        total = Counter({name: 1 if name[0] == "G" else vfs for name in judge.function})
        document = {
            "node": node_section(numa_nodes, names, vfs=vfs, per_socket=per_socket),
            "placement": {
                "strategy": rng.choice(("none", "most-allocated", "least-allocated")),
                "enforcement": "preferred",
            },
        }
        left = Counter(name[0] for name in total.elements())
        wants = []
        while left["G"] and left["N"]:
            most = {"G": 4, "N": 4, "S": 2}
            want = Counter({kind: rng.randint(kind != "S", min(left[kind], most[kind])) for kind in "GNS"})
            wants.append(+want)
            left -= want
        document["steps"] = [
            {
                "create": {
                    "name": f"p{number}",
                    "containers": [{"name": "c", **{names[k]: n for k, n in want.items()}}],
                }
            }
            for number, want in enumerate(wants)
        ]
        scenario = parse(document)
        simulator, free = Simulator(scenario), total.copy()
        for number, (step, want) in enumerate(zip(scenario.steps, wants, strict=True)):
            (container,) = simulator.play(step, number=number).containers
            got = {
                kind: [one.partition(".")[0] for one in container.devices[names[kind]].ids] for kind in want
            }
            kinds = [kind for kind in want if kind != "G"]
            choices = [
                judge.choices({name: n for name, n in free.items() if name[0] == kind}, want[kind])
                for kind in kinds
            ]
            mine = judge.rank(got["G"], [judge.score(got["G"], got[kind]) for kind in kinds])
            gpus = [name for name in free if name[0] == "G"]
            assert mine == judge.best(gpus, want["G"], choices), (seed, numa_nodes, number, got)
            with_a_choice += len(gpus) > want["G"] and len(choices[0]) > 1
            free -= Counter(name for some in got.values() for name in some)
    assert with_a_choice > len(seeds) // 2
