"""Collects free CPUs for one allocation. Follows kubelet ``cpuAccumulator``.

A *unit* is a socket, a NUMA node, a cache or a core. Units are always sorted by their number of free CPUs and
then by id, so the fullest unit that still has a free CPU comes first. Outer units, such as sockets, are
visited before the units inside them. A unit that overlaps several outer units is listed once for each of
them. That matters on machines whose sockets and NUMA nodes overlap without nesting: the kubelet then counts
the unit more than once, and so does this code.

Kubelets before 1.38 compare the free CPUs of a socket or core with the average size of all sockets or cores.
If the numbers are equal, they consider the unit free, and take all its CPUs. Where cores or sockets are
unequal (hybrid processors, offline CPUs), the kubelet can therefore assign CPUs that are not available, even
those of another container. This code does the same, except where numaplace itself assigns the CPUs.
"""

from collections.abc import Iterable
from itertools import zip_longest

from numaplace.core.managers.cpu.bits import ascending, bits_of
from numaplace.core.managers.cpu.topology import CpuTopology, Level, Nested


class Accumulator:
    """An allocation in progress: the ``free`` CPUs, the ``result`` so far, and how many are ``needed``."""

    def __init__(
        self, topology: CpuTopology, available: int, wanted: int, *, spread: bool, since_1_38: bool = False
    ) -> None:
        self.since_1_38 = since_1_38
        self.topology = topology
        self.free = available & topology.all_bits
        self.needed = wanted
        self.result = 0
        self._spread = spread
        # If there are at least as many sockets as NUMA nodes, assume that NUMA nodes contain sockets.
        self._numa_first = topology.num_sockets >= topology.num_numa

    @property
    def satisfied(self) -> bool:
        return self.needed < 1

    @property
    def failed(self) -> bool:
        return self.needed > self.free.bit_count()

    def take(self, bits: int) -> None:
        """Take the CPUs. They count towards ``needed`` even if they were taken before."""
        self.result |= bits
        self.free &= ~self.result
        self.needed -= bits.bit_count()

    def _order(self, ids: Iterable[int], level: Level) -> list[int]:
        free = self.free
        return sorted(ids, key=lambda one: ((free & level[one]).bit_count(), one))

    def _with_free(self, nested: Nested, outer: int) -> list[int]:
        free = self.free
        return [inner for inner, common in nested[outer] if free & common]

    def sorted_numa(self) -> list[int]:
        """Return the NUMA nodes with free CPUs (``sortAvailableNUMANodes``)."""
        topology = self.topology
        if self._numa_first:
            free = self.free
            return self._order((node for node, bits in topology.numa.items() if free & bits), topology.numa)
        return [
            *self._order(self._with_free(topology.numa_in_socket, socket), topology.numa)
            for socket in self.sorted_sockets()
        ]

    def sorted_sockets(self) -> list[int]:
        """Return the sockets with free CPUs (``sortAvailableSockets``)."""
        topology = self.topology
        if not self._numa_first:
            free = self.free
            return self._order(
                (socket for socket, bits in topology.sockets.items() if free & bits), topology.sockets
            )
        return [
            *self._order(self._with_free(topology.sockets_in_numa, node), topology.sockets)
            for node in self.sorted_numa()
        ]

    def sorted_cores(self) -> list[int]:
        """Return the cores with free CPUs (``sortAvailableCores``)."""
        topology = self.topology
        if self._numa_first:
            outer, nested = self.sorted_sockets(), topology.cores_in_socket
        else:
            outer, nested = self.sorted_numa(), topology.cores_in_numa
        return [*self._order(self._with_free(nested, one), topology.cores) for one in outer]

    def sorted_uncore(self) -> list[int]:
        """Return the last-level caches with free CPUs (``sortAvailableUncoreCaches``)."""
        topology = self.topology
        caches = [
            *self._order(self._with_free(topology.uncore_in_numa, node), topology.uncore)
            for node in self.sorted_numa()
        ]
        return list(dict.fromkeys(caches)) if self.since_1_38 else caches

    def sorted_cpus(self) -> list[int]:
        """Return the free CPUs core by core. With ``spread``, return them socket by socket instead."""
        topology = self.topology
        if self._spread and self.since_1_38:
            return [*self._across_cores(socket) for socket in self.sorted_sockets()]
        ids, level = (
            (self.sorted_sockets(), topology.sockets)
            if self._spread
            else (self.sorted_cores(), topology.cores)
        )
        return [*ascending(self.free & level[one]) for one in ids]

    def _across_cores(self, socket: int) -> list[int]:
        """Return the socket's free CPUs: first one CPU of each core, then a second CPU of each, and so on.

        This follows ``sortAvailableCPUsSpread`` of kubelet 1.38.
        """
        level = self.topology.cores
        cores = self._order(self._with_free(self.topology.cores_in_socket, socket), level)
        threads = (ascending(self.free & level[core]) for core in cores)
        return [cpu for cpus in zip_longest(*threads) for cpu in cpus if cpu is not None]

    def take_full_first_level(self) -> None:
        """Take whole NUMA nodes, or whole sockets on a machine whose sockets contain the NUMA nodes."""
        if self._numa_first:
            self._take_full_numa()
        else:
            self._take_full_sockets()

    def take_full_second_level(self) -> None:
        """Take whole sockets if the first level was NUMA nodes, and whole NUMA nodes otherwise."""
        if self._numa_first:
            self._take_full_sockets()
        else:
            self._take_full_numa()

    def _take_whole(self, ids: Iterable[int], level: Level) -> None:
        for one in ids:
            if self.needed >= level[one].bit_count():
                self.take(level[one])

    def _needs_less_than_any(self, level: Level) -> bool:
        return self.needed < min(map(int.bit_count, level.values()), default=0)

    def _take_full_numa(self) -> None:
        level, free = self.topology.numa, self.free
        if self._needs_less_than_any(level):
            return
        self._take_whole([one for one in self.sorted_numa() if level[one] & ~free == 0], level)

    def _free_units(self, ids: Iterable[int], level: Level, *, average: int) -> list[int]:
        """Return the free sockets or cores (``isSocketFree``, ``isCoreFree``)."""
        free = self.free
        if self.since_1_38 or self.topology.exact_units:
            return [one for one in ids if level[one] & ~free == 0]
        return [one for one in ids if (free & level[one]).bit_count() == average]

    def _take_full_sockets(self) -> None:
        level, size = self.topology.sockets, self.topology.cpus_per_socket
        if self._needs_less_than_any(level):
            return
        self._take_whole(self._free_units(self.sorted_sockets(), level, average=size), level)

    def _take_full_uncore(self) -> None:
        level, free = self.topology.uncore, self.free
        self._take_whole([one for one in self.sorted_uncore() if level[one] & ~free == 0], level)

    def take_full_cores(self) -> None:
        """Take whole cores (``takeFullCores``)."""
        level, size = self.topology.cores, self.topology.cpus_per_core
        self._take_whole(self._free_units(self.sorted_cores(), level, average=size), level)

    def take_uncore(self) -> None:
        """Take the CPUs of whole last-level caches (``takeUncoreCache``).

        If more CPUs are needed, and one cache can provide them all, take them from that cache.
        """
        size = self.topology.cpus_per_uncore
        caches = self.sorted_uncore()
        if self.since_1_38:
            self._take_full_uncore()
        for cache in caches:
            if self.needed >= size and not self.since_1_38:
                self._take_full_uncore()
            if self.satisfied:
                return
            self._take_partial_uncore(cache)
            if self.satisfied:
                return

    def _take_partial_uncore(self, cache: int) -> None:
        """Take all needed CPUs from the cache's free cores with the lowest ids.

        Take nothing if those cores do not provide exactly the needed number.
        """
        topology = self.topology
        per_core = topology.cpus_per_core
        wanted_cores = (self.needed + per_core - 1) // per_core
        cores = self._with_free(topology.cores_in_uncore, cache)[:wanted_cores]
        bits = 0
        for core in cores:
            bits |= self.free & topology.cores[core]
        if self.needed % 2 and per_core > 1 and bits.bit_count() > self.needed:
            bits ^= 1 << bits.bit_length() - 1
        if bits.bit_count() == self.needed:
            self.take(bits)

    def take_remaining(self) -> None:
        """Take single CPUs until nothing is needed (``takeRemainingCPUs``)."""
        for cpu in self.sorted_cpus():
            self.take(bits_of((cpu,)))
            if self.satisfied:
                return
