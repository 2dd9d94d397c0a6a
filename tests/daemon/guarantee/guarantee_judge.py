"""Judges outcomes by the manual and the true hardware. It must import nothing of numaplace.

Each check yields a sentence for each fault. Each exception names the page that states it.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import replace
from itertools import combinations, islice
from operator import lt

from best_choice import AREAS
from ground_truth import CPUS_PER_NODE, RESERVED_CPU, Container, Hardware, Holding, Outcome, Pod, Pool

TWIN_RUNS, TOLERATED_RUNS = 40, 10
"""The number of runs of the twin (the kubelet without numaplace), and how many may be no better.

The kubelet alone chooses at random, and can be lucky. So a pod counts as worse off only if the twin does
better in three runs of four.
"""

BUSIEST = "further VFs on its busiest port"
GPU_COSTS = ("rejections", "NUMA nodes of GPUs", "GPUs without an NVLink", "other users of its cards")


def _have_one_resource(containers: Collection[Container]) -> bool:
    return any(one.devices.keys() & other.devices.keys() for one, other in combinations(containers, 2))


class Judge:
    """A node just before an admission. ``others`` are the outcomes of its running pods."""

    def __init__(self, pools: Mapping[str, Pool], others: Collection[Outcome], *, has_failures=False) -> None:
        self._pools, self._has_failures = pools, has_failures
        [self._gpus] = (pool for pool in pools.values() if pool.is_gpu)
        held = (holding.devices.get(self._gpus.name, ()) for pod in others for holding in pod.values())
        self._users = Counter(self._gpus.devices[id_].card for id_ in set().union(*held))

    def guarantee(
        self, pod: Pod, outcome: Outcome, twin: Iterator[Outcome], *, steered: bool, packs: bool
    ) -> Iterator[str]:
        """No pod is worse off than with the kubelet and the vendors' plugins alone."""
        costs = self._costs(pod, outcome)
        if steered:
            del costs["GPUs without an NVLink"]  # steering.md: "may have had better-linked GPUs"
            del costs[BUSIEST]  # steering.md: "The score ignores ports"
        if self._has_failures:
            del costs["other users of its cards"]  # placement.md: the next requests "can get a busier card"
        first, main = pod.containers[0], pod.containers[-1]
        if first.role == "init" and first.devices != main.devices and not (packs or self._gpus.has_hives):
            # production.md: under spread, it "can miss an NVLink bridge"
            del costs["GPUs without an NVLink"]
        if any(self._pools[name].is_rail for one in pod.containers for name in one.devices):
            del costs["NUMA nodes"]  # production.md: "its GPUs follow the NICs", and not the CPUs
        if outcome and self._gpus.way == "direct" and self._requested_gpus(pod):
            return  # The GPUs are random. gpudirect.md: a VF follows "only if the GPU is allocated first"
        suspects, no_better = {name for name in costs if costs[name]}, Counter()
        if _have_one_resource(pod.lasting):
            # production.md: an earlier container "can take a later one's best devices"
            suspects &= {"rejections", "NUMA nodes of GPUs", "NUMA nodes"}
        for alone in islice(twin, TWIN_RUNS):
            theirs = self._costs(pod, alone)
            if theirs["GPUs without a near NIC"] > costs["GPUs without a near NIC"]:
                theirs["NUMA nodes"] = costs["NUMA nodes"]  # production.md: "its GPUs follow the NICs"
            if theirs["NUMA nodes of GPUs"] > costs["NUMA nodes of GPUs"]:
                # production.md: GPUs are "not split to bring one of them beside a NIC"
                theirs["GPUs without a near NIC"] = costs["GPUs without a near NIC"]
            if self._first_loses_its_nic(pod, alone, outcome):
                # placement.md: room for a later container is left only "without exclusive CPUs"
                theirs["NUMA nodes of GPUs"] = costs["NUMA nodes of GPUs"]
            if self._is_farther(pod, alone, outcome):
                theirs[BUSIEST] = costs[BUSIEST]  # gpudirect.md: a near port comes before a further port
            # production.md: several shares "come from different cards"
            is_poorer = not alone or (outcome and self._cards(pod, alone) < self._cards(pod, outcome))
            no_better.update(name for name in suspects if is_poorer or theirs[name] >= costs[name])
            suspects = {name for name in suspects if no_better[name] <= TOLERATED_RUNS}
            if not suspects:
                return
        for name in sorted(suspects):
            yield f"worse off in {name}: {costs[name]}; without numaplace, for example {self.text(alone)}"

    def simulation(self, pod: Pod, outcome: Outcome, simulated: Outcome) -> Iterator[str]:
        """``simulate`` predicts the verdict, the NUMA nodes and the costs."""
        gpus = self._requested_gpus(pod)
        if gpus and self._gpus.way == "direct":
            return  # simulate.md: the kubelet "takes random ones"
        real, model = self._costs(pod, outcome), self._costs(pod, simulated)
        if _have_one_resource(pod.lasting):
            # A scenario does not say which VF was freed last. That tie decides the later container's ports.
            real[BUSIEST] = model[BUSIEST]
        if gpus > 1 and (self._gpus.has_preference or self._gpus.has_shares):
            # The stand-ins break ties between sets in their own way, and the other resources follow.
            # gpudirect.md: "several shares of cards may miss their nearest NICs", by the kubelet's order
            agrees = all(real[name] == model[name] for name in GPU_COSTS)
        else:
            agrees = real == model and all(self._has_same_nodes(outcome[c], simulated[c]) for c in outcome)
        if not agrees:
            yield f"simulate predicted otherwise: {self.text(simulated)}"

    def _has_same_nodes(self, real: Holding, simulated: Holding) -> bool:
        nodes, predicted = self._nodes(real), self._nodes(simulated)
        if len(nodes) > 1 and len(self._devices(real)) > 1:
            # simulate.md: "the kubelet's order is random". The first resource's devices fix some NUMA nodes,
            # and count in the scores by which the next resource chooses the others.
            return len(nodes) == len(predicted) and not nodes.isdisjoint(predicted)
        return nodes == predicted

    def promise(self, command: str, holding: Holding | None) -> Iterator[str]:
        """A container is aligned if ``fit`` or ``report`` said so without a caveat."""
        pairs = combinations(self._own_gpus(holding) if holding else (), 2)
        if any(a.bridge is not None and a.bridge == b.bridge and a.numa != b.numa for a, b in pairs):
            return  # commands.md: "a linked pair that spans two NUMA nodes"
        if holding is None or self.is_split(holding):
            yield f"{command} promised alignment"

    def refusal(self, holding: Holding | None, *, policy: str = "") -> Iterator[str]:
        """A container is split or rejected if ``fit`` found no room for it."""
        if holding is None or self.is_split(holding):
            return
        if holding.memory and holding.memory < {gpu.numa for gpu in self._own_gpus(holding)}:
            return  # fit compares with the empty node, where pinned memory is beside all the GPUs.
        numa_nodes = {one.numa for some in self._devices(holding).values() for one in some}
        if policy == "best-effort" and len(numa_nodes) > 1:
            return  # commands.md: devices beyond the kubelet's NUMA nodes "can be aligned by chance"
        yield "fit found no room for an aligned container"

    def is_split(self, holding: Holding) -> bool:
        """As troubleshooting.md defines it. NICs that follow their GPUs do not count."""
        gpus = self._own_gpus(holding)
        nics = {name: some for name, some in self._devices(holding).items() if name != self._gpus.name}
        follow = all(self._follows(nic, gpus, self._pools[name]) for name in nics for nic in nics[name])
        return self._is_too_wide(holding) and (not follow or self._is_too_wide(self._leading(holding)))

    def _follows(self, nic: Hardware, gpus: list[Hardware], pool: Pool) -> bool:
        """Return whether, for some GPU, the pool has no NIC on a nearer NUMA node."""

        def distance(gpu, other):
            return gpu.socket != other.socket, gpu.numa != other.numa

        return any(
            distance(gpu, nic) == min(distance(gpu, one) for one in pool.devices.values()) for gpu in gpus
        )

    def _is_too_wide(self, holding: Holding) -> bool:
        def holds(nodes):
            cpus = CPUS_PER_NODE * len(nodes) - (RESERVED_CPU // CPUS_PER_NODE in nodes)
            return cpus >= len(holding.cpus) and all(
                sum(one.numa in nodes for one in self._pools[name].devices.values()) >= len(some)
                for name, some in self._devices(holding).items()
            )

        machine, used = {one.numa for one in self._gpus.devices.values()}, len(self._nodes(holding))
        return used > 1 and any(map(holds, combinations(machine, used - 1)))

    def _costs(self, pod: Pod, outcome: Outcome) -> Counter[str]:
        """Return the ways in which a pod can be badly off. Each is 0 at best."""
        if not outcome:
            return Counter(rejections=1)
        costs = Counter()
        for holding in (outcome[one.name] for one in pod.lasting):
            gpus = self._own_gpus(holding)
            costs["NUMA nodes of GPUs"] += max(len({one.numa for one in gpus}) - 1, 0)
            costs["NUMA nodes"] += max(len(self._nodes(self._leading(holding))) - 1, 0)
            bridges = Counter(one.bridge for one in gpus if one.bridge is not None and len(gpus) > 1)
            costs["GPUs without an NVLink"] += sum(count == 1 for count in bridges.values())
            if self._gpus.has_shares:
                costs["other users of its cards"] += sum(self._users[one.card] for one in gpus)
            for name, nics in self._devices(holding).items():
                if name != self._gpus.name:
                    # placement.md counts "at most one per NIC"
                    near = sum(any(self._is_near(gpu, nic) for nic in nics) for gpu in gpus)
                    costs["GPUs without a near NIC"] += max(min(len(gpus), len(nics)) - near, 0)
                    costs[BUSIEST] += max(Counter(nic.card for nic in nics).values()) - 1
        return costs

    def _first_loses_its_nic(self, pod: Pod, one: Outcome, other: Outcome) -> bool:
        """Return whether a first container with exclusive CPUs has fewer near NICs in ``one``."""
        first = pod.lasting[0]
        if not (one and other and other[first.name].cpus and _have_one_resource(pod.lasting)):
            return False
        far = [self._costs(replace(pod, containers=(first,)), outcome) for outcome in (one, other)]
        return far[0]["GPUs without a near NIC"] > far[1]["GPUs without a near NIC"]

    def _is_farther(self, pod: Pod, one: Outcome, other: Outcome) -> bool:
        """Return whether ``one`` has more NUMA nodes, or fewer GPUs or NICs near each other."""

        def nearness(outcome):
            for holding in (outcome[container.name] for container in pod.lasting):
                yield -len(self._nodes(holding))
                for _, nics in sorted(self._devices(holding).items()):
                    for area_of in AREAS.values():
                        gpus = Counter(map(area_of, self._own_gpus(holding)))
                        yield (gpus & Counter(map(area_of, nics))).total()
                        yield sum(area_of(nic) in gpus for nic in nics)

        return bool(one and other) and any(map(lt, nearness(one), nearness(other), strict=True))

    def _is_near(self, gpu: Hardware, nic: Hardware) -> bool:
        # gpudirect.md: of ids without a PCI address, "only their NUMA nodes are matched"
        return gpu.numa == nic.numa and (gpu.switch == nic.switch or not self._gpus.is_locatable)

    def variables(self, holding: Holding) -> Iterator[str]:
        """Each entry is true, and none is missing that variables.md promises."""
        prefix, ids = "NUMAPLACE_GPU_", holding.devices.get(self._gpus.name, [])
        env = {key.removeprefix(prefix): text.split() for key, text in holding.env.items() if prefix in key}
        networks = self._networks(holding)
        if not ids or self._gpus.is_booked:
            yield from [f"variables without a known GPU: {env}"] * bool(env)
            return
        if self._gpus.way == "direct" and not env:
            return
        promised = {"IDS", "NUMA", "CPUS"}
        if self._gpus.is_locatable:
            promised |= {"PCI", "NIC_PCI", "NIC_RDMA"} if networks else {"PCI"}
        if env.keys() != promised or sorted(",".join(env["IDS"]).split(",")) != sorted(ids):
            yield f"variables are missing or surplus: {env}"
            return
        if env.get("PCI", []) != sorted(env.get("PCI", [])):
            yield f"variables are out of order: {env}"
        for values in zip(*env.values(), strict=True):
            entry = dict(zip(env, values, strict=True))
            for id_ in entry["IDS"].split(","):
                yield from self._entry(entry, self._gpus.devices[id_], networks)

    def _networks(self, holding: Holding) -> list[list[Hardware]]:
        networks = {}
        for name, pool in self._pools.items():
            if name in holding.devices and not pool.is_gpu:
                nics = pool.devices.values() if pool.has_tickets else self._devices(holding)[name]
                networks.setdefault(pool.network, []).extend(nics)
        return list(networks.values())

    def _entry(
        self, entry: Mapping[str, str], gpu: Hardware, networks: list[list[Hardware]]
    ) -> Iterator[str]:
        own = {nic.address: nic for network in networks for nic in network}
        listed = [own[address] for address in entry.get("NIC_PCI", "").split(",") if address in own]
        truth = {
            "IDS": entry["IDS"],
            "PCI": gpu.address,
            "NUMA": str(gpu.numa),
            "CPUS": f"{gpu.numa * CPUS_PER_NODE}-{(gpu.numa + 1) * CPUS_PER_NODE - 1}",
            "NIC_PCI": ",".join(nic.address for nic in listed),
            "NIC_RDMA": ",".join(nic.rdma_name for nic in listed),
        }
        if not entry.items() <= truth.items():
            yield f"variables are false: {entry}"
        for network in networks if "NIC_PCI" in entry else ():
            best = [nic for nic in network if gpu.switch and self._is_near(gpu, nic)] or network
            if not set(listed).intersection(best):
                yield f"variables lack the nearest NIC of a network: {entry}"

    def text(self, outcome: Outcome) -> str:
        """Return a text such as ``main: G2@1 N2@1, CPUs [8, 9], memory [1]``. NUMA nodes follow the @."""

        def container(name, holding):
            cards = sorted(
                f"{one.card}@{one.numa}" for some in self._devices(holding).values() for one in some
            )
            cpus = f", CPUs {sorted(holding.cpus)}" if holding.cpus else ""
            memory = f", memory {sorted(holding.memory)}" if holding.memory else ""
            return f"{name}: {' '.join(cards)}{cpus}{memory}"

        return "; ".join(container(*item) for item in outcome.items()) or "rejected"

    def _devices(self, holding: Holding) -> dict[str, list[Hardware]]:
        pools = [self._pools[name] for name in holding.devices if not self._pools[name].has_tickets]
        return {pool.name: [pool.devices[id_] for id_ in holding.devices[pool.name]] for pool in pools}

    def _requested_gpus(self, pod: Pod) -> int:
        return sum(one.devices.get(self._gpus.name, 0) for one in pod.lasting)

    def _cards(self, pod: Pod, outcome: Outcome) -> int:
        return sum(len({gpu.card for gpu in self._own_gpus(outcome[one.name])}) for one in pod.lasting)

    def _own_gpus(self, holding: Holding) -> list[Hardware]:
        return self._devices(holding).get(self._gpus.name, [])

    def _leading(self, holding: Holding) -> Holding:
        """Return the holding without its NICs if it has GPUs, and otherwise unchanged."""
        gpus = holding.devices.get(self._gpus.name)
        return Holding({self._gpus.name: gpus}, holding.cpus, holding.memory) if gpus else holding

    def _nodes(self, holding: Holding) -> set[int]:
        devices = {one.numa for some in self._devices(holding).values() for one in some}
        return devices | {cpu // CPUS_PER_NODE for cpu in holding.cpus} | holding.memory
