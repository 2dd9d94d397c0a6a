"""``python -m numaplace.daemon.watchdog.recover DIRECTORY``: checks a killed daemon's plugins once.

The daemon has left a record for each device plugin that it was *attached* to, that is, whose resource it had
registered as a newer endpoint. Usually nothing has to be done. But if the plugin has just exited or
restarted, a kubelet before 1.37 has the wrong devices (``core.attaching``). The next daemon would repair
that, but the restart of its container can take minutes.

The watchdog runs this in a new process, so that it does not keep gRPC in its own memory. The module imports
nothing of the daemon, and reads no configuration.
"""

from __future__ import annotations

import asyncio
import sys
from pathlib import Path

from numaplace.adapters.kubelet.attach.way_back import AbandonedRecords
from numaplace.util.logs import logging_to

if __name__ == "__main__":
    with logging_to():
        asyncio.run(AbandonedRecords().visit(Path(sys.argv[1])))
