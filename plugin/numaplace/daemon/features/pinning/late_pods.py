"""Reserves CPUs for all pods that lack them when numaplace connects, as after a boot or an installation.

The order in which those pods have started, or will start, is chance. ``core.pinning.late`` has a better one.
"""

from collections.abc import Generator, Iterable, Mapping, Sequence
from contextlib import suppress

from numaplace.core.model.pod import Pod, PodUid
from numaplace.core.pinning.late import BytesByNode, is_squeezed, largest_first, next_of
from numaplace.daemon.features.pinning.holdings import Holdings
from numaplace.util.deadline import Deadline
from numaplace.util.errors import PodRefusedError


def reserving_largest_first(
    holdings: Holdings,
    running: Sequence[Pod],
    *,
    pending: Sequence[Pod],
    memory: Mapping[PodUid, BytesByNode],
    deadline: Deadline,
) -> Generator[None]:
    """Yield after each plan. A pod that misses the deadline is planned when its containers are pinned."""

    def reserving(pods: Iterable[Pod]) -> Generator[None]:
        for alike in largest_first(pods):
            while alike:
                deadline()
                spec, home = next_of(
                    holdings.allocator, holdings.ledger, alike, memory=memory, interrupt=deadline
                )
                alike.remove(spec)
                # The kubelet's calls run between the steps, and may have reserved for it.
                if not holdings.ledger.of_pod(spec.uid):
                    with suppress(PodRefusedError):
                        holdings.plan_for(spec, spec.in_order[0].name, home=home, interrupt=deadline)
                    reserved.add(spec.uid)
                yield

    reserved: set[PodUid] = set()
    with suppress(TimeoutError):
        yield from reserving([*running, *pending])
        if pending and any(is_squeezed(holdings.allocator, holdings.ledger, spec) for spec in running):
            # A pod that may never start, as while it waits for a volume, must not split one that runs.
            ledger = holdings.ledger
            holdings.ledger = ledger.without([key for key in ledger.holdings if key[0] in reserved])
            yield from reserving(running)
            yield from reserving(pending)
