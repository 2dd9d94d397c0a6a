"""Chooses the NUMA nodes for one request, and then the devices on them.

The *candidates* are the smallest sets of NUMA nodes that can hold the request, each as a bit mask. The
container's other needs rule out some candidates (``together``). KEP-6007 scores the remaining candidates by
how full they are, and the configured *strategy* prefers either the fullest or the emptiest.

*Partners* are devices that should be near each other, usually a container's GPUs and NICs. The choice of the
devices depends on their role among their partners (``partners``):

- Devices without partners are picked from the chosen NUMA nodes (``pick``).
- *Leaders*, usually GPUs, also come from the chosen NUMA nodes. Among the GPUs there, those nearest to the
  container's NICs are preferred.
- *Followers*, usually NICs, are chosen near their leaders, and may come from any NUMA node. The chosen NUMA
  nodes only decide between NICs that are equally near.

``core.model.bridges`` defines an *NVLink bridge*, which is unrelated to a PCI host bridge.
``core.model.located.Port`` defines a *port*. The *snapshot* is the node's allocation state
(``core.state.snapshot``).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial

from numaplace.core.model.located import NOT_LOCATED, Located, Port
from numaplace.core.model.mask import is_subset, nodes_of, width
from numaplace.core.model.names import CPU, NO_IDS, DeviceId, Ids, ResourceName, Strategy
from numaplace.core.model.pci import GPUDIRECT, DeviceKind, Level
from numaplace.core.model.topology import NumaTopology
from numaplace.core.placement.best_linked import SetsByMask, better_linked_sets
from numaplace.core.placement.call import DeviceRequest
from numaplace.core.placement.candidates import count_in, fitting_masks, fitting_within
from numaplace.core.placement.index import DeviceIndex
from numaplace.core.placement.leading import LeaderSearch, LocalCpus
from numaplace.core.placement.matching import Network, best_followers
from numaplace.core.placement.partners import Follows, Leads, Role, Spares, port_uses_of
from numaplace.core.placement.pick import Picked, pick_at, pick_devices, ports_in_order, rank_devices
from numaplace.core.placement.preference import Criterion
from numaplace.core.placement.reasons import (
    Candidate,
    MaskChoice,
    MaskReasons,
    Near,
    Placement,
    PlacementOutcome,
)
from numaplace.core.placement.together import ExtraCriteria, Measure, highest, keep_together
from numaplace.core.state.requester import Requester
from numaplace.core.state.snapshot import Snapshot
from numaplace.core.topology_manager.compare import Rule
from numaplace.core.topology_manager.hint import Hint
from numaplace.core.topology_manager.numa import average_distance
from numaplace.core.topology_manager.options import PolicyOptions
from numaplace.core.topology_manager.score import weighted_mean
from numaplace.core.topology_manager.select import select
from numaplace.core.topology_manager.weights import Weights
from numaplace.util.deadline import Interrupt, never


@dataclass(frozen=True, slots=True, kw_only=True)
class PlacementContext:
    """The facts about the node and the resource by which ``place`` judges the devices of a request."""

    index: DeviceIndex
    topology: NumaTopology
    snapshot: Snapshot | None
    options: PolicyOptions
    located: Located = NOT_LOCATED
    """The PCI positions and links of the resource's devices."""
    role: Role = None
    freed_at: Mapping[DeviceId, float] = field(default_factory=dict)
    """The time in seconds at which each device became free. Devices that were never in use are absent."""
    links_first: bool = False
    """Whether a vendor plugin makes the final choice, and always takes the GPUs with the most links."""
    interrupt: Interrupt = never


def place(request: DeviceRequest, context: PlacementContext) -> Placement:
    """Choose ``request.size`` of the available and must-include devices. Every request gets a placement.

    Without a snapshot, no candidate has a score, so the distances and the ids of the NUMA nodes decide.
    """
    index, must_include = context.index, list(dict.fromkeys(request.must_include))
    available = request.available.difference(must_include) if must_include else request.available
    if request.size >= len(available) + len(must_include):
        ids = (*must_include, *index.ordered(available))
        choice = MaskChoice(reasons=MaskReasons(request.requester.allocated_mask))
        return Placement(ids, PlacementOutcome.ALL, context.options.strategy, choice)
    must_include = must_include[: max(request.size, 0)]

    placer = partial(_Placer, request, context, available=available, must_include=must_include)
    placement = placer(sets={}).best()
    located, groups = context.located, context.located.direct_links
    # If the vendor plugin would overrule these GPUs, choose again among the sets with the most links. That is
    # done only if the GPUs have XGMI hives (AMD's equivalent of bridges), or if ``links.tiers`` has groups of
    # linked GPUs. ``direct_links`` alone is not proof of a link. numaplace infers the bridges from the
    # plugin's responses, so it can mistake all GPUs of a NUMA node for a bridge. ``links.tiers`` omits such
    # false bridges.
    if context.links_first and groups and (located.hives or located.links.tiers):
        if request.strict_mask:
            aligned = (one for one in available if index.mask.get(one, 0) & request.strict_mask)
            available = available.intersection((*aligned, *placement.ids))
        if sets := better_linked_sets(
            placement.ids, groups, available=available, must_include=must_include, index=index
        ):
            return placer(sets=sets).best()
    return placement


class _Placer:
    """Places one request that has more devices to choose from than it needs.

    ``available`` and ``must_include`` are disjoint, and have no duplicates. ``sets`` may name the sets of
    GPUs that have the most links (``best_linked``). If it does, the request gets one of those sets.
    """

    def __init__(
        self,
        request: DeviceRequest,
        context: PlacementContext,
        *,
        available: Ids,
        must_include: Sequence[DeviceId],
        sets: SetsByMask,
    ) -> None:
        self._request, self._context = request, context
        self._available, self._must_include = available, must_include
        self._index, self._topology, self._located = context.index, context.topology, context.located
        self._scorer = _Scorer(context.snapshot, context.options, request.requester.requested)
        self._packs = context.options.strategy is Strategy.MOST_ALLOCATED
        cpu_count = request.requester.pending.get(CPU, 0) if request.free_cpus else 0
        self._cpus = LocalCpus(cpu_count, request.free_cpus) if cpu_count else None
        self._fitting = request.fitting or fitting_masks(
            request.available, request.must_include, request.size, index=self._index, topology=self._topology
        )
        self._sets = sets
        if sets:
            self._fitting = replace(self._fitting, masks=tuple(filter(None, sets)))
        elif request.requester.seats:
            self._fitting = replace(self._fitting, masks=self._within_plan())

    def _within_plan(self) -> tuple[int, ...]:
        """Return the candidates on the seats of NRI's plan (``Requester.seats``).

        They can be wider than the others. GPUs with NICs keep their other candidates too, because near NICs
        matter more (``Criterion.WHOLE_CONTAINER``).
        """
        request, role, narrowest = self._request, self._context.role, self._fitting.masks
        required = {self._index.mask.get(device, 0) for device in self._must_include}
        within = fitting_within(self._fitting, request.requester.seats, request.size, required=required)
        if isinstance(role, Leads) and role.required:
            return tuple(sorted({*narrowest, *within}, key=lambda mask: (width(mask), mask)))
        return tuple(within) or narrowest

    def best(self) -> Placement:
        request = self._request
        role, has_choice = self._context.role, request.size > len(self._must_include)
        if has_choice and isinstance(role, Follows):
            return self.place_followers(role)
        if has_choice and (isinstance(role, Leads) or self._cpus or self._sets):
            return self.place_leaders(role if isinstance(role, Leads) else Leads())
        choice = self.choose_mask(request.requester)
        return self.placement(choice, self.pick(choice))

    def place_leaders(self, role: Leads) -> Placement:
        """Choose the NUMA nodes, and take those of their devices that match the followers and CPUs best."""
        request = self._request
        pools = self._located.by_port(self._available)
        search = LeaderSearch(
            self._located,
            pools,
            frozenset(self._must_include),
            request.size,
            role=role,
            cpus=self._cpus,
            topology=self._topology,
            interrupt=self._context.interrupt,
            sets=self._sets,
        )
        has_pending_followers = any(name in request.requester.pending for name in role.followers)
        purpose = (
            Near.FREE_PARTNERS if has_pending_followers else Near.PARTNERS if role.networks else Near.CPUS
        )
        extra_criteria: dict[Criterion, tuple[Near, Measure]] = {}
        requester = request.requester
        if role.required:
            # ``search.worth`` rates how near the followers can be to the leaders. That one number covers all
            # criteria from GPUDIRECT_REACH to SAME_SWITCH (module ``preference``). It already considers the
            # followers on every NUMA node, so they are removed from the container's other needs below.
            extra_criteria[Criterion.GPUDIRECT_REACH] = (
                purpose,
                lambda mask: (is_subset(mask, request.strict_mask), search.worth(mask)),
            )
            pending = {
                name: amount for name, amount in requester.pending.items() if name not in role.followers
            }
            requester = replace(requester, allocated_mask=role.other_devices_mask, pending=pending)
        if self._cpus:
            extra_criteria[Criterion.LOCAL_CPUS] = Near.CPUS, search.local_cpus
        choice = self.choose_mask(requester, extra_criteria)
        favored = self.pick(choice)
        ranked = [*favored.ids, *self._runners_up(choice, favored.ids)]
        if self._sets:
            best = max(search.best_sets(choice.mask or 0), key=lambda gpus: [one in gpus for one in ranked])
            picked = Picked(self._index.ordered(best.difference(self._must_include)))
            return self.placement(choice, picked)
        ids = search.best_of(ranked)
        if ids == favored.ids and self._are_equally_near(favored.equally_good, role.networks):
            return self.placement(choice, favored)
        # The choice depended on the nearness to the partners. So only the other devices of the same port
        # would be equally good.
        same_port = next(port_ids for port_ids in pools.values() if ids[-1] in port_ids)
        return self.placement(choice, Picked(ids, NO_IDS if same_port.issubset(ids) else same_port, purpose))

    def _runners_up(self, choice: MaskChoice, favored: Sequence[DeviceId]) -> list[DeviceId]:
        """Rank the devices of the chosen NUMA nodes that ``pick`` did not take (it took ``favored``).

        One of these devices may be nearer to the followers than a favored device is.
        """
        ranked = rank_devices(
            self._available,
            len(favored),
            index=self._index,
            strategy=self._scorer.options.strategy,
            nodes=self._filling_order(choice.mask or 0),
            taken=self._must_include,
            freed_at=self._context.freed_at,
            located=self._located,
        )
        others = self._available.difference(favored)
        return [device for device in ranked if device in others]

    def place_followers(self, role: Follows) -> Placement:
        """Take the devices that match the leaders best, even if they are not on the chosen NUMA nodes."""
        request, index = self._request, self._index
        choice = self.choose_mask(request.requester)
        pools = self._available_by_port(self._filling_order(choice.mask or 0))
        aligned = {port: ids for port, ids in pools.items() if port.mask & request.strict_mask}
        if sum(map(len, aligned.values())) + len(self._must_include) >= request.size:
            pools = aligned
        port_uses = port_uses_of(self._located, role.allocated.union(self._must_include), pools)
        port_uses.sort(key=lambda use: use.port.site[GPUDIRECT] in role.with_free_leaders)
        network = Network(port_uses, request.size - len(self._must_include))
        best = best_followers(self._topology, role.leaders, network, without_nic=role.without_nic)
        picked = pick_at(best, pools, index=index, freed_at=self._context.freed_at)
        mask = index.mask_of((*self._must_include, *picked.ids))
        if choice.mask and not all(port.mask & choice.mask for port in best):
            # Some of the best followers are outside the chosen NUMA nodes. So report the nearness to the
            # leaders as the reason, instead of the comparison of the NUMA nodes.
            candidates = (Candidate(mask, preferred=True, score=0),)
            reasons = MaskReasons(choice.reasons.allocated_mask, near=Near.PARTNERS)
            choice = MaskChoice(mask, mask, Rule.PREFERRED, candidates, choice.available_mask, reasons)
        elif len({port.site for port in pools if port.mask & (choice.mask or 0)}) > 1:
            picked = replace(picked, near=Near.PARTNERS)
        return self.placement(choice, picked)

    def choose_mask(self, requester: Requester, extra_criteria: ExtraCriteria | None = None) -> MaskChoice:
        """Choose among the candidates, first by the container's needs and ``extra_criteria``, then by score.

        The result also says why the other candidates lost.
        """
        masks, scorer = self._fitting.masks, self._scorer
        if not masks:
            return MaskChoice(reasons=MaskReasons(requester.allocated_mask))
        extra_criteria = dict(extra_criteria or {})
        if self._packs and self._located.links.cross_numa_nodes:
            # The vendor plugin gives a later pod linked GPUs even if they are on different NUMA nodes. So
            # keeping links free matters more than keeping NUMA nodes free.
            extra_criteria[Criterion.BRIDGES_BETWEEN_NUMA_NODES] = Near.LINKED_GPUS, self._whole_links
        if seats := requester.seats:
            extra_criteria[Criterion.WHOLE_CONTAINER] = (
                Near.CPUS,
                lambda mask: (any(is_subset(mask, seat) for seat in seats),),
            )
        preferred, reasons = keep_together(
            masks, requester, snapshot=self._context.snapshot, extra_criteria=extra_criteria
        )
        candidates = []
        for mask in masks:
            scores = scorer.scores(mask)
            candidates.append(Candidate(mask, mask in preferred, scorer.aggregate(scores), scores))
        selection = select(
            (Hint(c.mask, c.preferred, c.score) for c in candidates),
            topology=self._topology,
            policy="best-effort",
            options=scorer.options,
            best_non_preferred=width(masks[0]),
        )
        assert selection is not None  # noqa: S101 - there is at least one candidate and none is empty
        chosen, structural = selection.chosen.mask, selection.structural.mask
        choice = MaskChoice(
            chosen, structural, selection.rule, tuple(candidates), self._fitting.available_mask, reasons
        )
        if self._packs and selection.rule in (Rule.SCORE, Rule.LOWEST_ID) and selection.chosen.score:
            choice = self._best_fit(choice)
        return choice

    def _best_fit(self, choice: MaskChoice) -> MaskChoice:
        """Revise KEP-6007's choice: prefer the fewest free devices that suffice, and then the best links.

        Scores are percentages, so idle NUMA nodes with 4 and 2 devices score alike. A pod that requests one
        device should take the smaller NUMA node, because only the larger can hold a pod that requests four.

        For any resource, this rule breaks a tie between the scores. If the NUMA nodes have different numbers
        of GPUs, the rule also overrules the scores. By scores alone, the only GPU of a NUMA node would be
        taken last.
        """
        counts, has_links = self._fitting.counts, bool(self._located.links.tiers)
        beats_score = self._has_unequal_gpus()
        may_differ = has_links or len(set(counts.values())) > 1
        if not (may_differ and (beats_score or choice.rule is Rule.LOWEST_ID)):
            return choice
        scores = {one.mask: one.score for one in choice.candidates if one.preferred}
        best: Sequence[int] = list(scores)
        if self._scorer.options.prefer_closest:
            least = average_distance(self._topology, choice.mask or 0)
            best = [mask for mask in best if average_distance(self._topology, mask) == least]
        if not beats_score:
            best = highest(best, lambda mask: (scores[mask],))
        best = highest(best, lambda mask: (-count_in(counts, mask), scores[mask]))
        if has_links:
            best = highest(best, self._whole_links)
        if choice.mask in best:
            return choice
        return replace(choice, mask=best[0], structural=best[0], rule=Rule.BEST_FIT)

    def _has_unequal_gpus(self) -> bool:
        """Return whether the NUMA nodes differ in their number of whole GPUs, and no weights are set."""
        located = self._located
        are_whole_gpus = located.kind is DeviceKind.GPU and not located.sharing.shared
        is_unequal = are_whole_gpus and len(set(map(len, self._index.on_node.values()))) > 1
        return is_unequal and self._scorer.options.weights == Weights()

    def _whole_links(self, mask: int) -> tuple[float, ...]:
        """Measure the links that the container gets on these NUMA nodes, and those that stay free.

        The result is a sort key. Its first part counts the links between the container's GPUs. With
        ``prefer_closest``, the second part rates the distance between the NUMA nodes. The last part counts
        the links between the GPUs that stay free. With this order, a container does not span sockets only to
        leave a link to a later pod.
        """
        links, available = self._located.links, self._available
        pool = available & NO_IDS.union(*(self._index.on_node[node] for node in nodes_of(mask)))
        chosen = links.best_fit(pool, self._request.size - len(self._must_include), free=available)
        gets, leaves = links.pairs(chosen.union(self._must_include)), links.pairs(available - chosen)
        distance = average_distance(self._topology, mask) if self._scorer.options.prefer_closest else 0
        return (*gets, -distance, *leaves)

    def pick(self, choice: MaskChoice) -> Picked:
        role = self._context.role
        return pick_devices(
            self._available,
            self._request.size - len(self._must_include),
            index=self._index,
            strategy=self._scorer.options.strategy,
            nodes=self._filling_order(choice.mask or 0),
            taken=self._must_include,
            freed_at=self._context.freed_at,
            located=self._located,
            free_partners=role.free if isinstance(role, Spares) else None,
        )

    def placement(self, choice: MaskChoice, picked: Picked) -> Placement:
        outcome = PlacementOutcome.NO_TOPOLOGY if choice.mask is None else PlacementOutcome.PLACED
        ids, strategy = (*self._must_include, *picked.ids), self._scorer.options.strategy
        return Placement(ids, outcome, strategy, choice, equally_good=picked.equally_good, near=picked.near)

    def _filling_order(self, mask: int) -> Sequence[int]:
        nodes = nodes_of(mask)
        return sorted(nodes, key=self._scorer.filling_order) if len(nodes) > 1 else nodes

    def _available_by_port(self, nodes: Sequence[int]) -> Mapping[Port, Ids]:
        pools = self._located.by_port(self._available)
        return ports_in_order(pools, nodes=nodes, freed_at=self._context.freed_at)

    def _are_equally_near(self, devices: Ids, networks: Sequence[Network]) -> bool:
        """Return whether the devices, which share a NUMA node, are all equally near to each partner."""
        host_bridges = {use.port.site[Level.PHB] for network in networks for use in network.port_uses} - {""}
        sites = {port.site for port in self._located.by_port(devices)}
        return len(sites) < 2 or host_bridges.isdisjoint(site[Level.PHB] for site in sites)


class _Scorer:
    """Scores sets of NUMA nodes as KEP-6007 does, over the resources that the container requests.

    If the container's requests are not known, all resources of the snapshot count.
    """

    def __init__(
        self, snapshot: Snapshot | None, options: PolicyOptions, requested: frozenset[ResourceName] | None
    ) -> None:
        self.options = options
        scored = snapshot.tallies if snapshot and options.strategy is not Strategy.NONE else {}
        self._weights = {
            name: weight
            for name in sorted(scored)
            if (weight := options.weights.of(name)) > 0 and (requested is None or name in requested)
        }
        self._tallies = [(name, scored[name]) for name in self._weights]

    def scores(self, mask: int) -> dict[ResourceName, int]:
        """Return the score of each weighted resource that has one."""
        return {name: score for name, tally in self._tallies if (score := tally.score(mask)) > 0}

    def aggregate(self, scores: Mapping[ResourceName, int]) -> int:
        """Return the weighted mean, 0 without scores."""
        return weighted_mean([(score, self._weights[name]) for name, score in scores.items()])

    def filling_order(self, node: int) -> tuple[int, int]:
        """Return the sort key that takes devices from the fullest chosen NUMA node first, under any strategy.

        The remaining devices then stay together on the emptiest NUMA node. The simulations of ``make study``
        also tried the opposite order. It loaded the NUMA nodes less evenly than the kubelet's random choice
        does, and fewer later pods were aligned.
        """
        return -self.aggregate(self.scores(1 << node)), node
