"""NRI's rule for pods without an aligned place, beside an exhaustive search.

The search uses none of numaplace's code. It knows a generated machine, and what the simulator's JSON says
that the earlier pods have got. A pod whose memory spans NUMA nodes is deleted at once, because the JSON does
not say how that memory is divided. The GPUs have no vendor's plugin, which would have the last word.
"""

from collections import Counter
from itertools import combinations
from random import Random

import pytest
from effort import in_chunks
from numaplace.simulate.simulator.document import step_document
from numaplace.simulate.simulator.run import Simulator, simulate
from scenario_cases import parse

GPU, VF, PAGES = "example.com/gpu", "intel.com/sriov_vf", "hugepages-1Gi"


class Machine:
    """2 to 8 unequal NUMA nodes. ``free`` has CPUs, devices and GiB; binding keeps a twentieth back."""

    def __init__(self, rng, *, binds):
        self.nodes = range(rng.randint(2, 8))
        sockets = rng.choice([count for count in (1, 2, 2, 4) if count <= len(self.nodes)])
        self.socket = [node * sockets // len(self.nodes) for node in self.nodes]
        self.cpus, self.free, self.gib = [], [], []
        self.device = rng.choice((GPU, VF))
        for node in self.nodes:
            first, count = sum(map(len, self.cpus)), rng.choice((6, 8, 8, 12))
            gib, pages = rng.choice((20, 40, 40, 60)), rng.choice((0, 4, 8))
            self.cpus.append(range(first, first + count))
            self.gib.append(gib)
            free = {"cpu": count - (node == 0), "memory": gib - binds * gib // 20 - pages, PAGES: pages}
            self.free.append(Counter(free | {self.device: rng.choice((0, 1, 2, 4))}))
        self.free[-1].update({self.device: 1})
        self.empty = [free | Counter(cpu=len(cpus)) for free, cpus in zip(self.free, self.cpus, strict=True)]

    def document(self):
        by_socket = {}
        for node in self.nodes:
            by_socket.setdefault(self.socket[node], []).extend(self.cpus[node])
        return {
            "numaNodes": [
                {"id": n, "cpus": f"{cpus[0]}-{cpus[-1]}", "memory": f"{self.gib[n]}Gi"}
                | {PAGES: f"{self.free[n][PAGES]}Gi"}
                for n, cpus in enumerate(self.cpus)
            ],
            "cpuTopology": {"sockets": {id_: f"{cpus[0]}-{cpus[-1]}" for id_, cpus in by_socket.items()}},
            "devices": [
                {"resource": self.device, "numa": n, "ids": [f"{n}.{k}" for k in range(free[self.device])]}
                for n, free in enumerate(self.free)
                if free[self.device]
            ],
        }

    def request(self, rng):
        """Return amounts that are each tiny, or up to all that the machine has."""
        wanted = {}
        for name in ("cpu", "memory", PAGES, self.device):
            total = sum(free[name] for free in self.free)
            amount = rng.randint(0, total // rng.choice((1, 2, 3, 6, 12)))
            wanted[name] = max(amount, 1) if name in ("cpu", "memory") else amount * rng.randint(0, 1)
        return {name: amount for name, amount in wanted.items() if amount}

    def extent(self, nodes):
        return len(nodes), len({self.socket[node] for node in nodes})

    def holding(self, wanted, stock=None):
        """Return all sets of NUMA nodes that have these amounts, the narrowest first."""
        sets = (set(some) for size in self.nodes for some in combinations(self.nodes, size + 1))
        stock = stock or self.free
        return [
            nodes
            for nodes in sets
            if all(sum(stock[node][name] for node in nodes) >= amount for name, amount in wanted.items())
        ]

    def has_aligned_place(self, wanted):
        """Return whether each manager would need equally many NUMA nodes, and that many have room."""
        kinds = (("cpu",), (self.device,), ("memory", PAGES))
        parts = [{name: wanted[name] for name in names if name in wanted} for names in kinds]
        found = [self.holding(wanted), *(self.holding(part, self.empty) for part in parts if part)]
        return all(found) and len({len(sets[0]) for sets in found}) == 1

    def taken(self, container):
        """Return the container's CPUs and devices by NUMA node."""
        taken = [Counter() for _ in self.nodes]
        for part in filter(None, container["cpus"].split(",")):
            first, _, last = part.partition("-")
            for cpu in range(int(first), int(last or first) + 1):
                taken[next(node for node in self.nodes if cpu in self.cpus[node])]["cpu"] += 1
        for id_ in container["devices"].get(self.device, {}).get("ids", ()):
            taken[int(id_.partition(".")[0])][self.device] += 1
        return taken


def creation(name, wanted):
    amounts = {key: f"{n}Gi" if key in ("memory", PAGES) else n for key, n in wanted.items()}
    return {"create": {"name": name, "containers": [{"name": "main", **amounts}]}}


def judge_devices(machine, wanted, taken):
    """The devices stay together unless that leaves them no CPU, and get the free CPUs of their sockets."""
    nodes = {node for node in machine.nodes if taken[node][machine.device]}
    sets = machine.holding({machine.device: wanted[machine.device]})
    if len(nodes) > len(sets[0]):
        assert not any(machine.free[node]["cpu"] for one in sets if len(one) == len(sets[0]) for node in one)
        assert sum(taken[node]["cpu"] for node in nodes) == wanted["cpu"]
    near = [node for node in machine.nodes if machine.socket[node] in {machine.socket[one] for one in nodes}]
    free = sum(machine.free[node]["cpu"] for node in near)
    assert sum(taken[node]["cpu"] for node in near) == min(free, wanted["cpu"])


def judge(machine, wanted, container, memory):
    """Check one pod. Return whether it had an aligned place."""
    counted = {name: n for name, n in wanted.items() if memory or name not in ("memory", PAGES)}
    firm = {name: n for name, n in counted.items() if name != "memory" or memory is True}
    if not machine.holding({"memory": firm.get("memory", 0)}):
        del firm["memory"]
    blocks = {one["type"]: set(one["numa"]) for one in container["memory"]}
    used = {node for node, taken in enumerate(machine.taken(container)) if taken}
    used = used.union(*(blocks[name] for name in firm.keys() & {"memory", PAGES}))
    holding = machine.holding(firm)
    assert used in holding
    assert container.get("memoryBound", True) == (not memory or "memory" in firm)
    if machine.has_aligned_place(counted):
        assert len(used) == len(holding[0])
        return True
    if machine.device in wanted:
        judge_devices(machine, wanted, machine.taken(container))
        return False
    least = min(map(machine.extent, holding))
    assert machine.extent(used) == least
    best = [nodes for nodes in holding if machine.extent(nodes) == least]
    if with_memory := [one for one in machine.holding(counted) if any(nodes <= one for nodes in best)]:
        assert machine.extent(used.union(*blocks.values())) == min(map(machine.extent, with_memory))
    return False


@pytest.mark.parametrize("memory", [False, "prefer", True])
@in_chunks(40, size=20, least=10)
def test_a_pod_gets_its_devices_together_or_else_the_fewest_numa_nodes(seeds, memory):
    seen = Counter()
    for seed in seeds:
        rng = Random(seed)
        machine = Machine(rng, binds=memory is True)
        pods = {f"p{number}": machine.request(rng) for number in range(12)}
        nri = {"mode": "exclusive", "reservedCPUs": "0", "memory": memory}
        placement = {"goal": rng.choice(("pack", "spread")), "scope": rng.choice(("pod", "container"))}
        steps = [step for name in pods for step in (creation(name, pods[name]), {"delete": name})]
        scenario = parse({"node": machine.document(), "placement": placement | {"nri": nri}, "steps": steps})
        simulator = Simulator(scenario)
        for wanted, create, delete in zip(
            pods.values(), scenario.steps[::2], scenario.steps[1::2], strict=True
        ):
            if not machine.holding({name: n for name, n in wanted.items() if name != "memory"}):
                continue
            step = step_document(simulator.play(create, number=0))
            if not step["admitted"]:
                assert step["reason"] in ("OutOfmemory", f"OutOf{PAGES}")
                continue
            [container] = step["containers"]
            seen[judge(machine, wanted, container, memory)] += 1
            if any(len(block["numa"]) > 1 for block in container["memory"]):
                simulator.play(delete, number=0)
                continue
            for free, taken in zip(machine.free, machine.taken(container), strict=True):
                free.subtract(taken)
            for block in container["memory"]:
                machine.free[block["numa"][0]][block["type"]] -= block["size"] >> 30
    assert min(seen[True], seen[False]) >= len(seeds) / 2


def last_container(steps, *, memory="prefer", gpus=(), has_distances=True, **placement):
    """Play the steps under pack on two sockets, each with two NUMA nodes of 32 CPUs and 128 GiB."""
    node = {
        "numaNodes": [{"id": n, "cpus": f"{32 * n}-{32 * n + 31}", "memory": "128Gi"} for n in range(4)],
        "distances": [[10, 12, 32, 32], [12, 10, 32, 32], [32, 32, 10, 12], [32, 32, 12, 10]],
        "cpuTopology": {"sockets": {0: "0-63", 1: "64-127"}},
        "devices": [{"resource": GPU, "numa": n, "ids": [f"{n}.{k}"]} for k, n in enumerate(gpus)],
    }
    if not has_distances:
        del node["distances"]
    nri = {"mode": "exclusive", "reservedCPUs": "0", "memory": memory}
    steps = [one if "create" in one else creation(f"p{number}", one) for number, one in enumerate(steps)]
    placement = {"goal": "pack", "scope": "pod", "nri": nri} | placement
    scenario = parse({"node": node, "placement": placement, "steps": steps})
    return step_document(simulate(scenario).steps[-1])["containers"][-1]


@pytest.mark.parametrize("memory", [False, "prefer", True])
def test_a_large_pod_takes_the_empty_socket(memory):
    last = last_container([{"cpu": 24, "memory": 48}, {"cpu": 48, "memory": 64}], memory=memory)
    assert last["cpus"] == "64-111"


def test_no_cpu_is_assigned_twice_on_unequal_sockets():
    """After the first pod, the larger socket has as many free CPUs as the average socket has in all."""
    node = {
        "numaNodes": [{"id": n, "cpus": f"{8 * n}-{8 * n + 7}", "memory": "32Gi"} for n in range(3)],
        "cpuTopology": {"sockets": {0: "0-15", 1: "16-23"}},
    }
    placement = {"goal": "pack", "nri": {"mode": "exclusive", "reservedCPUs": "0"}}
    steps = [creation(f"p{cpus}", {"cpu": cpus, "memory": 1}) for cpus in (3, 20)]
    played = simulate(parse({"node": node, "placement": placement, "steps": steps})).steps
    assert [step_document(one)["containers"][0]["cpus"] for one in played] == ["1-3", "4-23"]


@pytest.mark.parametrize("memory", ["prefer", True])
def test_memory_spills_within_the_socket_of_its_gpu(memory):
    last = last_container([{"cpu": 4, "memory": 150, GPU: 1}], memory=memory, gpus=[3])
    assert (last["cpus"], last["memory"][0]["numa"]) == ("96-99", [2, 3])


@pytest.mark.parametrize(("closeness", "database", "sidecar"), [("auto", 8, 2), ("off", 12, 0)])
def test_a_pod_without_an_aligned_place_gets_the_gpu_that_has_its_cpus(closeness, database, sidecar):
    """The NICs are on other NUMA nodes than the GPUs. NUMA node 0 has too few CPUs left."""
    node = {
        "numaNodes": [{"id": n, "cpus": f"{16 * n}-{16 * n + 15}", "memory": "64Gi"} for n in range(4)],
        "distances": [[10, 12, 32, 32], [12, 10, 32, 32], [32, 32, 10, 12], [32, 32, 12, 10]],
        "cpuTopology": {"sockets": {0: "0-31", 1: "32-63"}},
        "devices": [{"resource": (GPU, VF)[n % 2], "numa": n, "count": 2} for n in range(4)],
    }
    pod = {"name": "job", "containers": [{"name": "main", "cpu": 6, "memory": "1Gi", GPU: 1, VF: 1}]}
    if sidecar:
        pod["initContainers"] = [{"name": "side", "cpu": 2, "memory": "1Gi", "restartPolicy": "Always"}]
    nri = {"mode": "exclusive", "reservedCPUs": "0-1", "memory": False}
    steps = [creation("db", {"cpu": database, "memory": 1}), {"create": pod}]
    placement = {"goal": "pack", "closeness": closeness, "scope": "container", "nri": nri}
    played = simulate(parse({"node": node, "placement": placement, "steps": steps})).steps
    main = step_document(played[-1])["containers"][-1]
    assert (main["cpus"], main["devices"][GPU]["numa"]) == ("32-37", [2])


def test_gpus_without_local_cpus_are_divided_if_that_keeps_the_pod_on_one_socket():
    steps = [{"cpu": 31, "memory": 1}, {"cpu": 48, "memory": 1, GPU: 2}]
    last = last_container(steps, gpus=[0, 0, 2, 3])
    assert (last["cpus"], last["devices"][GPU]["numa"]) == ("64-87,96-119", [2, 3])


@pytest.mark.parametrize(
    ("used", "wanted", "expected"),
    [
        pytest.param(23, 48, "24-71", id="some local CPUs"),
        pytest.param(31, 32, "32-63", id="CPUs on the socket"),
    ],
)
def test_other_gpus_stay_together(used, wanted, expected):
    last = last_container(
        [{"cpu": used, "memory": 1}, {"cpu": wanted, "memory": 1, GPU: 2}], gpus=[0, 0, 2, 3]
    )
    assert (last["cpus"], last["devices"][GPU]["numa"]) == (expected, [0])


def test_the_free_cpus_of_the_gpus_socket_come_before_fewer_numa_nodes():
    steps = [{"cpu": 29, "memory": 1}, {"cpu": 32, "memory": 1}, {"cpu": 8, "memory": 1, GPU: 1}]
    assert last_container(steps, gpus=[1])["cpus"] == "30-31,64-69"


@pytest.mark.parametrize("has_distances", [True, False])
@pytest.mark.parametrize("scope", ["container", "pod"])
def test_two_gpus_take_the_empty_socket(has_distances, scope):
    """The database fills NUMA node 1. NUMA nodes 0 and 2 have enough CPUs too, and lower ids."""
    steps = [{"cpu": 32, "memory": 1}, {"cpu": 8, "memory": 1, GPU: 2}]
    last = last_container(steps, gpus=range(4), has_distances=has_distances, scope=scope)
    assert (last["cpus"], last["devices"][GPU]["numa"]) == ("64-67,96-99", [2, 3])


@pytest.mark.parametrize("nri", [{"mode": "off"}, {"mode": "exclusive", "reservedCPUs": "0"}], ids=str)
def test_sockets_break_the_ties_of_equal_distances(nri):
    steps = [{"cpu": 40, "memory": 1, GPU: 2}]
    last = last_container(steps, gpus=[1, 2, 3], has_distances=False, nri=nri)
    assert last["devices"][GPU]["numa"] == [2, 3]


def test_a_gpu_goes_to_the_socket_that_has_its_bound_memory():
    """Socket 0 has no memory left. NUMA node 3 has only two free CPUs, but its socket has more."""
    full = [{"cpu": 2, "memory": 121}] * 2
    steps = [*full, {"cpu": 20, "memory": 1}, {"cpu": 30, "memory": 1}, {"cpu": 4, "memory": 8, GPU: 1}]
    last = last_container(steps, memory=True, gpus=[0, 3])
    assert (last["devices"][GPU]["numa"], last["memory"][0]["numa"]) == ([3], [2, 3])


def with_init(init, *containers):
    def named(prefix, requests):
        return [{"name": f"{prefix}{n}", "memory": "1Gi", **one} for n, one in enumerate(requests)]

    return {
        "create": {"name": "last", "initContainers": named("i", init), "containers": named("c", containers)}
    }


@pytest.mark.parametrize("policy", ["best-effort", "single-numa-node"])
@pytest.mark.parametrize("memory", [False, "prefer", True])
@pytest.mark.parametrize(
    ("pod", "expected"),
    [
        pytest.param(with_init([{"cpu": 1}], {"cpu": 8}), "32-39", id="database"),
        pytest.param(with_init([{"cpu": 1}], {"cpu": 8, GPU: 1}), "32-39", id="GPU job"),
        pytest.param(with_init([{"cpu": "500m", GPU: 1}], {"cpu": 2, GPU: 2}), "32-33", id="GPU in both"),
        pytest.param(with_init([{"cpu": 1}, {"cpu": 2}], {"cpu": 8}), "32-39", id="two init containers"),
        pytest.param(with_init([{"cpu": 4}], {"cpu": 2}, {"cpu": 8}), "34-41", id="two heirs"),
        pytest.param(
            with_init([{"cpu": 1}], {"cpu": 30}, {"cpu": 30}), "64-93", id="a pod of two NUMA nodes"
        ),
        pytest.param(with_init([{"cpu": 1}], {"cpu": 4}), "27-30", id="room beside the init container"),
    ],
)
def test_an_init_container_does_not_split_its_pod(pod, expected, memory, policy):
    """NUMA node 0 is the fullest, and has five free CPUs and a GPU."""
    steps = [{"cpu": 26, "memory": 1}, pod]
    last = last_container(steps, memory=memory, gpus=[0, 1, 1], scope="container", policy=policy)
    assert (last["cpus"], last["preferred"]) == (expected, True)
