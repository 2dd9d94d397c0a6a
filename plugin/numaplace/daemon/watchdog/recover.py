"""``python -m numaplace.daemon.watchdog.recover DIRECTORY``: hands back the resources of a killed daemon.

With a PID as the second argument, it prepares the kill of that frozen daemon instead.

The watchdog runs this in a new process, so that it does not keep gRPC in its own memory. A kubelet before
1.37 rejects pods until this is done, so the module imports nothing of the daemon, and reads no configuration.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from numaplace.adapters.kubelet.hand_back import begin_for_frozen_daemon, hand_back_abandoned
from numaplace.util.logs import logging_to

if __name__ == "__main__":
    directory = Path(sys.argv[1])
    with logging_to():
        if frozen := sys.argv[2:]:
            asyncio.run(begin_for_frozen_daemon(directory, int(frozen[0])))
        else:
            asyncio.run(hand_back_abandoned(directory))
