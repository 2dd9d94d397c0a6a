"""Adjusts a Node's labels for direct links between GPUs, such as NVLink bridges.

If a node would give a pod unlinked GPUs, the scheduler should not prefer it to an empty node.

Suppose that one NUMA node has the linked pairs ``a b`` and ``c d``, the other has ``e f`` and ``g h``, and
``b`` and ``d`` are in use. Whether a pod with two GPUs gets a pair depends on the order of the choices:

- *Links first.* The vendor's plugin chooses from the whole machine, and takes ``e f``. The node gives a pod
  unlinked GPUs only when no pair is left. The node's labels (``core.scheduling.keys``) then say that it
  cannot align such a pod.
- *NUMA node first.* The Topology Manager or numaplace takes the fuller NUMA node, so the pod gets ``a c``.
  The labels could say that the node can align only one GPU. But that would hide the four linked GPUs that are
  free, and would rank the node as low as nodes that reject the pod. So the labels for the largest aligned
  request do not change. The node only drops the labels that make the scheduler prefer fuller nodes.
"""

from collections.abc import Mapping

from numaplace.core.model.located import Located
from numaplace.core.model.names import Ids


class FreeLinks:
    """The free GPUs of a resource with links. ``aligns`` says that a policy confines pods to NUMA nodes."""

    def __init__(self, located: Located, free: Ids, *, aligns: bool) -> None:
        self._links, self._by_mask, self._free = located.links, located.by_mask, free
        # numaplace learns NVLink bridges from the plugin's choices (``core.placement.bridges``). So if any
        # bridges are known, the plugin prefers linked GPUs.
        self._links_first = bool(located.bridges.known) and not aligns

    @property
    def limit(self) -> int | None:
        """The largest request that still gets linked GPUs.

        It is ``None`` if the NUMA node is chosen first (see the module's docstring). It is also ``None`` if
        requests of every size, up to all free GPUs, get linked GPUs.
        """
        doubtful = (size - 1 for size in (3, 4) if self._may_skip_a_pair(size))
        limit = min([self._links.limit(self._free), *doubtful])
        return limit if self._links_first and limit < len(self._free) else None

    @property
    def may_attract_pods(self) -> bool:
        """Whether the node may have the labels that attract pods to fuller nodes.

        The GPUs in use can leave a NUMA node with badly linked free GPUs, such as ``a c`` in the module's
        example. A pod then gets worse links there than on an idle NUMA node, so the node must not attract
        pods. If links come first, this property is always true, because ``limit`` reports that case instead.
        """
        if self._links_first:
            return True
        limit = self._links.limit
        return all(
            limit(gpus & self._free) >= min(len(gpus & self._free), limit(gpus))
            for gpus in self._by_mask.values()
        )

    def take(self, by_node: Mapping[int, int]) -> None:
        """Subtract an arriving pod. ``by_node`` has the number of GPUs that it takes from each NUMA node."""
        pools = [(self._by_mask.get(1 << node, self._free), count) for node, count in by_node.items()]
        total = sum(by_node.values())
        # If a pod requests several GPUs, a plugin that prefers linked GPUs picks from the whole machine.
        # For a single GPU, the plugin accepts numaplace's choice. numaplace takes that GPU from the NUMA node
        # in ``by_node``, unless links cross NUMA nodes.
        if self._links_first and (total > 1 or self._links.cross_numa_nodes):
            pools = [(self._free, total)]
        for pool, count in pools:
            self._free -= self._links.best_fit(pool & self._free, count, free=self._free)

    def _may_skip_a_pair(self, size: int) -> bool:
        """Return whether NVIDIA's plugin may give the pod unpaired GPUs, although enough pairs are free.

        The plugin divides all free GPUs into sets of the requested size, and maximizes the score of all sets
        together. A linked pair adds the same score whether it is in the pod's set or among the remaining
        GPUs. So the pair does not decide, and the pod gets the set whose GPUs share a NUMA node. For example,
        ``a b c d`` are free on one NUMA node and ``e`` on the other, and only ``a e`` is a pair. A pod with
        three GPUs then gets ``b c d``.
        """
        free, groups = self._free, self._links.tiers[0]
        if len(free) % size < 2 or all(group <= free for group in groups):
            return False
        unpaired = sum(len(group & free) == 1 for group in groups)
        fits_a_numa_node = any(self._links.limit(gpus & free) >= size for gpus in self._by_mask.values())
        return unpaired > 1 and not fits_a_numa_node
