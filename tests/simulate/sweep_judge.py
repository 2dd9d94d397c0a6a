"""Judges a container's placement by the hardware, beside all placements that were free at that moment.

This module imports nothing of numaplace. It knows the server, the request, and the JSON of ``simulate``.
A container's *leaders* are its GPUs, or its VFs if it has no GPU. A VF counts as its port.
"""

from collections import Counter
from dataclasses import dataclass, field
from functools import cache, cached_property
from itertools import accumulate, chain, combinations, product

from sweep_histories import ORDINARY_GIB, PAGES, PAGES_GIB, Pod
from sweep_settings import GPU, NRI_MEMORY

FAULTS = {
    "rejected": "The pod is rejected, although NUMA nodes that its policy allows have room for it",
    "no-cpus": "The container lacks its exclusive CPUs, although the node has enough",
    "width": "The leaders could be on fewer NUMA nodes",
    "nic-far": "Other VFs have more reach, ports or nearness for these GPUs",
    "gpu-choice": "Other GPUs, on equally few NUMA nodes, have better VFs",
    "shared-port": "An equally good port of the VF's NUMA node has fewer VFs of other containers",
    "sockets": "Equally good leaders, with their CPUs and memory, fit on fewer sockets",
    "isolated": "A program that does not pin its threads could have fewer isolated CPUs",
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
    """Devices by name, and CPUs and GiB by NUMA node. ``isolated`` counts a part of ``cpu``."""

    devices: Counter = field(default_factory=Counter)
    cpu: Counter = field(default_factory=Counter)
    isolated: Counter = field(default_factory=Counter)
    memory: dict = field(default_factory=lambda: {"memory": Counter(), PAGES: Counter()})


def share_of(history, containers):
    """The JSON does not divide memory among its NUMA nodes, so all of it counts on each of them.

    The judge thus underestimates the free memory, and blames only for room that was certainly there.
    """
    share, size = Share(), history.server.cpus
    for container in containers:
        share.devices.update(id_.split(".")[0] for one in container["devices"].values() for id_ in one["ids"])
        for part in filter(None, container["cpus"].split(",")):
            first, _, last = part.partition("-")
            cpus = range(int(first), int(last or first) + 1)
            share.cpu.update(cpu // size for cpu in cpus)
            share.isolated.update(cpu // size for cpu in history.cpus.isolated.intersection(cpus))
        for block in container["memory"]:
            share.memory[block["type"]].update(dict.fromkeys(block["numa"], block["size"] >> 30))
    return share


def faults_of(history, pods):
    """Yield each fault with its pod. ``pods`` has the JSON of each pod's creation."""
    running = {}
    for step in history.steps:
        if not isinstance(step, Pod):
            running.pop(step, None)
            continue
        faults, shares = judged(history, step, pods[step.name], [*chain(*running.values())])
        for fault in faults:
            yield fault, f"{history.name} ({history.settings}) {step}: {shares}"
        running[step.name] = shares


def judged(history, pod, created, others):
    """Return a pod's faults, and its shares.

    Under the scope ``pod``, it is judged as a whole. Otherwise, its sidecar counts like another pod.
    """
    if not created["admitted"]:
        return ["rejected"] * _Case(history, pod.wants + pod.sidecar, Share(), others).fits(pod), []
    *sidecars, main = (one for one in created["containers"] if one["name"] != "init")
    aligned = main["affinity"] if history.mode == "best-effort" or history.settings.is_strict else None
    if history.settings.scope == "pod":
        wants, shares = pod.wants + pod.sidecar, [share_of(history, [*sidecars, main])]
    else:
        wants, shares = pod.wants, [share_of(history, [one]) for one in (*sidecars, main)]
    return list(_Case(history, wants, shares[-1], others + shares[:-1], aligned).faults(pod)), shares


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
    def __init__(self, history, wants, got, others, aligned=None):
        self.settings = history.settings
        self.history, self.server, self.wants, self.got = history, history.server, wants, got
        self.nodes = range(len(self.server.numa_nodes))
        self.load = sum((one.devices for one in others), Counter())
        self.ordinary = history.cpus.ordinary - sum((one.cpu - one.isolated for one in others), Counter())
        isolated = history.cpus.unbalanced - sum((one.isolated for one in others), Counter())
        self.free_cpus = self.ordinary + isolated
        self.free_gib = {
            type_: Counter(dict.fromkeys(self.nodes, size))
            - sum((one.memory[type_] for one in others), Counter())
            for type_, size in (("memory", ORDINARY_GIB), (PAGES, PAGES_GIB))
            if wants[type_] and NRI_MEMORY.get(history.mode)
        }
        if history.mode == "nri-prefer" and got.cpu:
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

    def has_devices(self, nodes, stock):
        within = Counter({name: n for name, n in stock.items() if self.node(name) in nodes})
        return all(self.of(name, within).total() >= self.wants[name] for name in self.offers)

    def aligned_places(self, pod):
        """Return the sets with room that a strict policy certainly allows.

        Under ``restricted``, each resource of each container must need all of their NUMA nodes.
        """
        sizes = {"cpu": self.server.cpus, "memory": ORDINARY_GIB, PAGES: PAGES_GIB}
        widths = {-(-self.wants[one] // sizes[one]) for one in ("cpu", *self.free_gib)}
        for name in self.offers:
            counts = sorted(self.numa(self.of(name, self.history.devices).elements()).values(), reverse=True)
            widths.add(1 + sum(total < self.wants[name] for total in accumulate(counts)))
        is_wide = self.settings.policy == "restricted" and not (pod.init or pod.sidecar)
        if len(widths) > 1 or (widths != {1} and not is_wide):
            return []
        free = self.history.devices - self.load
        sets = combinations(self.nodes, *widths)
        return [one for one in sets if self.has_room(one, self.wants) and self.has_devices(one, free)]

    def fits(self, pod):
        return not self.settings.is_strict or bool(self.aligned_places(pod))

    def faults(self, pod):
        """Yield the devices' first fault. If they have none, judge the CPUs and the memory."""
        is_nri = self.history.mode in NRI_MEMORY
        if is_nri:
            if self.got.cpu.total() != self.wants["cpu"]:
                yield "no-cpus"
                return
            assert self.got.cpu <= self.free_cpus
            yield from self.avoid_isolated_cpus(pod)
        if len(self.leaders) > len(self.numa(self.narrowest[0])):
            yield "width"
            return
        rivals = self.narrowest
        if self.gpus and self.settings.closeness == "auto":
            mine = [self.score(self.gpus, self.vfs(network)) for network in self.networks]
            scores = {gpus: [self.best_score(gpus, network) for network in self.networks] for gpus in rivals}
            # Nothing says which network matters more, so a rival must be as good for both.
            rivals = [gpus for gpus in rivals if all(map(int.__ge__, scores[gpus], mine, strict=True))]
            if mine != [self.best_score(self.gpus, network) for network in self.networks]:
                yield "nic-far"
                return
            if any(scores[gpus] != mine for gpus in rivals):
                yield "gpu-choice"
                return
        if self.settings.closeness == "auto" and self.has_idler_port(pod):
            yield "shared-port"
        places = list(map(self.numa, rivals))
        if self.leaders and self.settings.is_strict:
            places = self.aligned_places(pod)
        if self.leaders and self.has_fewer_sockets(places):
            yield "sockets"
        if is_nri and not self.leaders:
            yield from self.alone()
        elif is_nri and not self.settings.is_strict and self.settings.closeness == "auto":
            yield from self.beside_devices(places)

    def avoid_isolated_cpus(self, pod):
        """If the program does not pin its threads, only the CPUs outside ``isolcpus`` count as free.

        A strict policy matters more, and so does the number of CPUs.
        """
        if pod.wants["cpu"] == 1 or (self.wants[PAGES] and self.offers):
            return
        places = self.aligned_places(pod) if self.settings.is_strict and self.offers else [self.nodes]
        # Under the scope ``pod``, a sidecar with one CPU may take an isolated one.
        harmless = self.settings.scope == "pod" and pod.sidecar["cpu"] == 1
        most = max((sum(self.ordinary[node] for node in one) for one in places), default=0)
        if self.got.isolated.total() > max(self.wants["cpu"] - most, harmless):
            yield "isolated"
        self.free_cpus = self.ordinary + self.got.isolated

    def has_fewer_sockets(self, places):
        """Without NRI, only ``preferClosestNUMANodes`` promises that.

        With ``closeness: off``, the CPUs do not follow the GPUs, so the sockets of the VFs count too.
        """
        is_nri, settings = self.history.mode in NRI_MEMORY, self.settings
        is_closest = bool(settings.goal) if settings.prefer_closest is None else settings.prefer_closest
        has_no_leader = is_nri and self.gpus and settings.closeness == "off"
        vfs = self.numa(self.got.devices.keys() - self.gpus) if has_no_leader else ()
        used = self.on_sockets({*self.leaders, *self.got.cpu, *vfs})
        return (is_nri or is_closest) and any(
            len(nodes) < len(used) and (not is_nri or self.has_room(nodes, self.wants))
            for nodes in (self.on_sockets({*one, *vfs}) for one in places)
        )

    def has_idler_port(self, pod):
        """Without GPUs, only ``spread`` promises that, for one VF that takes no port from a GPU."""
        vfs, storage = map(self.vfs, self.networks)
        is_spread = pod.strategy == "least-allocated" if pod.strategy else self.settings.goal == "spread"
        is_spread &= not self.server.named("G") and vfs.total() == 1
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
        """Under ``prefer``, ordinary memory may spill where that saves the CPUs a NUMA node.

        ``align-by-socket`` declares the NUMA nodes of a socket equally good.
        """
        by_socket = "align-by-socket" in self.settings.cpu_options
        types = ["cpu", PAGES, *["memory"] * (NRI_MEMORY[self.history.mode] is True)]
        used = set(self.got.cpu).union(*(self.got.memory[one] for one in types[1:]))
        for nodes in (some for size in range(len(used)) for some in combinations(self.nodes, size + 1)):
            is_narrower = len(nodes) < len(used) and not by_socket
            is_closer = is_narrower or len(self.on_sockets(nodes)) < len(self.on_sockets(used))
            if is_closer and self.has_room(nodes, types):
                yield "split"
                return
