"""Judges a container's placement by the hardware, beside all placements that were free at that moment.

This module imports nothing of numaplace. It knows the server, the request, and the JSON of ``simulate``.
A container's *leaders* are its GPUs, or its VFs if it has no GPU. A VF counts as its port.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from functools import cache, cached_property
from itertools import combinations, product

from sweep_histories import GPU, NRI_MEMORY, ORDINARY_GIB, PAGES, PAGES_GIB, Pod

FAULTS = {
    "width": "The leaders could be on fewer NUMA nodes",
    "nic-far": "Other VFs have more reach, ports or nearness for these GPUs",
    "gpu-choice": "Other GPUs, on equally few NUMA nodes, have better VFs",
    "shared-port": "An equally good port of the VF's NUMA node has fewer VFs of other containers",
    "cpu-starved": "More leaders could have half their share of the CPUs on their NUMA node",
    "cpu-far": "More CPUs could be on the leaders' NUMA nodes or sockets",
    "cpu-choice": "Equally good leaders have nearer free CPUs, and room for the memory",
    "hugepages-far": "The hugepages are on another socket, and equally good leaders have room on theirs",
    "memory-far": "The same for ordinary memory",
    "split": "One NUMA node has room for all; without devices, fewer NUMA nodes or sockets have",
}

REACH, PORTS, NEAR, LINKS = (1000**n for n in (3, 2, 1, 0))
"""The units of a network's score, the most important first.

NCCL uses GPUDirect RDMA only below a common root port (reach). VFs of one port share its link, so distinct
ports count there (ports). It gives each GPU its nearest NICs (near), and spreads over equal ones (links).
"""


@dataclass
class Share:
    """Devices by name, and CPUs and GiB by NUMA node."""

    devices: Counter = field(default_factory=Counter)
    cpu: Counter = field(default_factory=Counter)
    memory: dict = field(default_factory=lambda: {"memory": Counter(), PAGES: Counter()})


def share_of(server, container):
    """The JSON does not divide memory among its NUMA nodes, so all of it counts on each of them.

    The judge thus underestimates the free memory, and blames only for room that was certainly there.
    """
    share = Share(Counter(id_.split(".")[0] for one in container["devices"].values() for id_ in one["ids"]))
    for part in filter(None, container["cpus"].split(",")):
        first, _, last = part.partition("-")
        share.cpu.update(cpu // server.cpus for cpu in range(int(first), int(last or first) + 1))
    for block in container["memory"]:
        share.memory[block["type"]].update(dict.fromkeys(block["numa"], block["size"] >> 30))
    return share


def faults_of(history, containers):
    """Yield each fault with its pod. ``containers`` has the JSON of each pod's app container."""
    running = {}
    for step in history.steps:
        if not isinstance(step, Pod):
            del running[step]
            continue
        container = containers[step.name]
        got = share_of(history.server, container)
        aligned = container["affinity"] if history.mode == "best-effort" else None
        for fault in _Case(history, step.wants, got, list(running.values()), aligned).faults():
            yield fault, f"{history.name} {step}: {got}"
        running[step.name] = got


@cache
def _best_scores(area, each, most, depth=0):
    """Return an area's GPUs, its fixed VFs, and its best score for each number of further VFs.

    Areas are the machine, sockets, NUMA nodes, host bridges and root ports. On such a tree, the best
    assignment pairs as many VFs and GPUs in each area as it has of the scarcer kind. A GPU takes ``each``.
    """
    if depth == 4:
        gpus, ports = area
        fixed, best = sum(own for own, _ in ports), {}
        for more in product(*(range(min(free, most) + 1) for _, free in ports)):
            used = sum(bool(own + count) for (own, _), count in zip(ports, more, strict=True))
            score = REACH * gpus * bool(used) + PORTS * min(used, each * gpus) + LINKS * used
            best[sum(more)] = max(score, best.get(sum(more), 0))
    else:
        gpus, fixed, best = 0, 0, {0: 0}
        for child in area:
            its_gpus, its_fixed, its_best = _best_scores(child, each, most, depth + 1)
            gpus, fixed, before, best = gpus + its_gpus, fixed + its_fixed, best, {}
            for (i, first), (j, second) in product(before.items(), its_best.items()):
                best[i + j] = max(first + second, best.get(i + j, 0))
    return gpus, fixed, {n: best[n] + NEAR * min(each * gpus, fixed + n) for n in best if n <= most}


class _Case:
    def __init__(self, history, wants, got, others, aligned):
        self.history, self.server, self.wants, self.got = history, history.server, wants, got
        self.nodes = range(len(self.server.numa_nodes))
        self.load = sum((one.devices for one in others), Counter())
        self.free_cpus = Counter({node: self.server.cpus - (node == 0) for node in self.nodes})
        self.free_cpus -= sum((one.cpu for one in others), Counter())
        self.free_gib = {
            type_: Counter(dict.fromkeys(self.nodes, size))
            - sum((one.memory[type_] for one in others), Counter())
            for type_, size in (("memory", ORDINARY_GIB), (PAGES, PAGES_GIB))
            if wants[type_] and NRI_MEMORY.get(history.mode)
        }
        if history.mode == "nri-prefer":
            # Linux takes unbound memory from beside the CPUs while there is room, wherever else it counts.
            for type_ in filter(lambda one: self.has_room(got.cpu, [one]), self.free_gib):
                got.memory[type_] = Counter(dict.fromkeys(got.cpu, wants[type_]))
        self.offers = {name: self._offer(name, aligned) for name in wants if "/" in name}
        self.gpus = tuple(name for name in got.devices if name[0] == "G")
        self.leaders = self.numa(self.gpus or got.devices.elements())
        nics = [name for name in self.offers if name != GPU]
        self.networks = [
            [name for name in nics if (name == history.storage) == is_storage] for is_storage in (False, True)
        ]

    def _offer(self, resource, aligned):
        """Return the devices that the kubelet takes itself, and those that it offers."""
        free = self.of(resource, self.history.devices - self.load)
        near = Counter(name for name in free.elements() if aligned and self.node(name) in aligned)
        return (Counter(), near) if near.total() > self.wants[resource] else (near, free - near)

    def of(self, resource, devices):
        return Counter({name: n for name, n in devices.items() if self.history.resource_of[name] == resource})

    def node(self, name):
        return self.server.functions[name].numa

    def numa(self, names):
        return Counter(map(self.node, names))

    def on_sockets(self, nodes):
        sockets = {node // self.server.per_socket for node in nodes}
        return {node for node in self.nodes if node // self.server.per_socket in sockets}

    def place(self, name):
        node = self.node(name)
        return node // self.server.per_socket, node, *self.server.functions[name].path[:2]

    def score(self, gpus, fixed, pool=None, more=0):
        """Return the best score of these GPUs with the ``fixed`` VFs and ``more`` of the pool."""
        if not fixed and not more:
            return 0
        ports, pool, count = {}, pool or {}, Counter(map(self.place, gpus))
        for name in {*fixed, *pool}:
            ports.setdefault(self.place(name), []).append((fixed[name], pool.get(name, 0)))
        areas = {place: (count[place], tuple(sorted(ports.get(place, ())))) for place in {*count, *ports}}
        for _ in range(4):
            parents = {}
            for place, area in areas.items():
                parents.setdefault(place[:-1], []).append(area)
            areas = {place: tuple(sorted(children)) for place, children in parents.items()}
        return _best_scores(areas[()], -(-(fixed.total() + more) // len(gpus)), more)[2][more]

    def best_score(self, gpus, network):
        """Only a network of one resource has a choice, because a rail beside GPUs has one port."""
        if len(network) != 1:
            return self.score(gpus, self.vfs(network))
        fixed, pool = self.offers[network[0]]
        return self.score(gpus, fixed, pool, self.wants[network[0]] - fixed.total())

    def vfs(self, network):
        return sum((self.of(resource, self.got.devices) for resource in network), Counter())

    def choices(self, resource):
        fixed, pool = self.offers[resource]
        more = combinations(pool.elements(), self.wants[resource] - fixed.total())
        return sorted({(*fixed.elements(), *some) for some in more})

    @cached_property
    def narrowest(self):
        """All choices of leaders that are on the fewest NUMA nodes."""
        each = map(self.choices, [GPU] if self.gpus else self.offers)
        choices = [sum(some, ()) for some in product(*each)]
        width = min(len(self.numa(some)) for some in choices)
        return [some for some in choices if len(self.numa(some)) == width]

    def faults(self):
        """Yield the devices' first fault. If they have none, judge the CPUs and the memory."""
        if len(self.leaders) > len(self.numa(self.narrowest[0])):
            yield "width"
            return
        rivals = self.narrowest
        if self.gpus:
            mine = [self.score(self.gpus, self.vfs(network)) for network in self.networks]
            scores = {gpus: [self.best_score(gpus, network) for network in self.networks] for gpus in rivals}
            # Nothing says which network matters more, so a rival must be as good for both.
            rivals = [gpus for gpus in rivals if all(map(int.__ge__, scores[gpus], mine))]
            if mine != [self.best_score(self.gpus, network) for network in self.networks]:
                yield "nic-far"
                return
            if any(scores[gpus] != mine for gpus in rivals):
                yield "gpu-choice"
                return
        if self.has_idler_port():
            yield "shared-port"
        if self.history.mode in NRI_MEMORY:
            assert self.got.cpu.total() == self.wants["cpu"]
            assert self.got.cpu <= self.free_cpus
            yield from self.beside_devices(list(map(self.numa, rivals))) if self.leaders else self.alone()

    def has_idler_port(self):
        """Without GPUs, only ``spread`` promises that, for one VF that takes no port from a GPU."""
        vfs, storage = map(self.vfs, self.networks)
        is_spread = self.history.goal == "spread" and not self.server.named("G") and vfs.total() == 1
        for out in vfs if self.gpus or is_spread else ():
            fixed, pool = self.offers[self.history.resource_of[out]]
            for into in pool - vfs if vfs[out] > fixed[out] else ():
                swapped = vfs - Counter([out]) + Counter([into])
                is_as_good = not self.gpus or all(
                    self.score(self.gpus, swapped + more) >= self.score(self.gpus, vfs + more)
                    for more in (Counter(), storage)
                )
                if is_as_good and self.node(into) == self.node(out) and self.load[into] < self.load[out]:
                    return True
        return False

    def nearness(self, leaders, cpus):
        """Count the leaders that have half their share locally; the CPUs on their NUMA nodes and sockets.

        NCCL and DPDK bind their threads there. Given the free CPUs, this is the best possible result.
        """
        wanted = self.wants["cpu"]
        half = max(1, wanted // (2 * leaders.total()))
        fed = sum(min(count, cpus[node] // half) for node, count in leaders.items())
        near = (
            min(wanted, sum(cpus[node] for node in nodes)) for nodes in (leaders, self.on_sockets(leaders))
        )
        return min(fed, wanted), sum(near)

    def has_room(self, nodes, types):
        stock = {"cpu": self.free_cpus, **self.free_gib}
        return all(
            sum(stock[one][node] for node in nodes) >= self.wants[one] for one in types if one in stock
        )

    def beside_devices(self, rivals):
        got, best = (self.nearness(self.leaders, cpus) for cpus in (self.got.cpu, self.free_cpus))
        if got < best:
            yield "cpu-starved" if got[0] < best[0] else "cpu-far"
        roomy = [one for one in rivals if self.has_room(self.on_sockets(one), self.free_gib)]
        if any(self.nearness(one, self.free_cpus) > best for one in roomy):
            yield "cpu-choice"
        whole = [one for one in roomy if self.has_room(self.on_sockets(one), ["cpu"])]
        if any(self.nearness(one, self.free_cpus) >= best for one in whole):
            if self.got.memory[PAGES].keys() - self.on_sockets(self.leaders):
                yield "hugepages-far"
            elif self.got.memory["memory"].keys() - self.on_sockets(self.leaders):
                yield "memory-far"
        used = {*self.leaders, *self.got.cpu, *self.got.memory["memory"], *self.got.memory[PAGES]}
        if len(used) > 1 and any(len(one) == 1 and self.has_room(one, self.wants) for one in rivals):
            yield "split"

    def alone(self):
        """Under ``prefer``, ordinary memory may spill where that saves the CPUs a NUMA node."""
        types = ["cpu", PAGES, *["memory"] * (NRI_MEMORY[self.history.mode] is True)]
        used = set(self.got.cpu).union(*(self.got.memory[one] for one in types[1:]))
        for nodes in (some for size in range(len(used)) for some in combinations(self.nodes, size + 1)):
            is_closer = len(nodes) < len(used) or len(self.on_sockets(nodes)) < len(self.on_sockets(used))
            if is_closer and self.has_room(nodes, types):
                yield "split"
                return
