"""Selects the waiting updates whose delay harms a container (``adapters.nri.second_connection``).

A container is harmed in three cases:

- It lacks its exclusive CPUs.
- It runs on another container's exclusive CPUs.
- It is kept off shared CPUs that no pod holds any more, as after the deletion of a pod that it has avoided
  (``bursts``).

All other updates can wait for the next container event. For example, a shared container loses nothing that is
its due if it does not get the CPUs of a crashed container, which will need them again.
"""

from __future__ import annotations

from collections.abc import Iterable

from numaplace.adapters.host.host import parse_cpulist
from numaplace.adapters.nri.values import Update
from numaplace.core.managers.cpu.bits import bits_of
from numaplace.core.pinning.ledger import Ledger, exclusive_bits
from numaplace.daemon.features.pinning.bursts import held_bits
from numaplace.daemon.features.pinning.running import RunningContainers


def harmful_to_delay(
    due: Iterable[Update], containers: RunningContainers, ledger: Ledger, *, effective: Ledger
) -> list[Update]:
    """``effective`` is the ledger without the pods whose CPUs are lent to the shared pool.

    A container that is still starting is left out, because it would lose the update again.
    """
    held, exclusive, found = held_bits(ledger), exclusive_bits(effective), []
    for update in due:
        running = containers.by_id.get(update.container_id)
        if running is None or not running.started or not update.cpus:
            continue
        wanted = bits_of(parse_cpulist(update.cpus))
        has = bits_of(parse_cpulist(running.found_cpus or update.former_cpus or containers.all_cpus))
        holding = ledger.holdings.get(running.key)
        if holding is not None and holding.cpu_bits:
            is_harmed = has != wanted
        else:
            is_harmed = bool(has & ~wanted & exclusive or wanted & ~has & ~held)
        if is_harmed:
            found.append(update)
    return found
