"""``python -m numaplace.daemon.watchdog.recover DIRECTORY``: checks a killed daemon's plugins once.

The daemon *attaches* to a vendor's device plugin by registering the same resource with the kubelet, which
then calls the daemon instead of the plugin. The killed daemon has left a record in a file for each such
plugin. Usually nothing has to be done. But if the plugin has just exited or restarted, a kubelet before 1.37
has an outdated list of that plugin's devices (``core.attaching``). The next daemon would correct the list,
but the restart of its container can take minutes.

The watchdog (``daemon.watchdog``) runs this module in a new process, so that the watchdog itself need not
load gRPC. This module imports none of the daemon's code, and reads no configuration.
"""

import asyncio
import sys
from pathlib import Path

from numaplace.adapters.kubelet.attach.hand_back import AbandonedRecords
from numaplace.util.logs import logging_to

if __name__ == "__main__":
    with logging_to():
        asyncio.run(AbandonedRecords().visit(Path(sys.argv[1])))
