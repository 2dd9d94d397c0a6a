"""Keeps the CPU shares of the daemon's pod (``adapters.host.pod_shares``) right while the daemon runs.

A reload of systemd can reset the shares. And a manifest outlives upgrades of its node, so the kubelet may be
newer than the chart assumed.
"""

import asyncio
from collections.abc import Callable

from numaplace.adapters.host.pod_shares import adjust
from numaplace.adapters.kubelet.versions import minor_number
from numaplace.util.logs import EventLog
from numaplace.util.problem_log import ProblemLog

CHECK_SECONDS = 1.0
CHANGED = "changed the CPU shares of the daemon's pod"
NOT_CHANGED = "cannot change the CPU shares of the daemon's pod; pods start slowly while jobs use every core"


async def keep_shares(file: str, *, kubelet_version: Callable[[], str], log: EventLog) -> None:
    """Correct the shares until cancelled. A check takes microseconds, so it runs on the event loop."""
    failure = ProblemLog(log, NOT_CHANGED, clock=asyncio.get_running_loop().time)
    while True:
        try:
            if shares := adjust(file, kubelet_minor=minor_number(kubelet_version())):
                log.info(CHANGED, shares=shares)
        except OSError as error:
            failure.happened(str(error), reason=str(error))
            if isinstance(error, PermissionError):
                # SELinux would write each further attempt to the node's audit log.
                await asyncio.Event().wait()
        await asyncio.sleep(CHECK_SECONDS)
