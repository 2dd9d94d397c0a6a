"""Ends the process with one sentence on other systems than Linux. ``make test`` also runs it as a script."""

import sys

if sys.platform != "linux":
    sys.exit(
        "The tests need Linux, because they start the daemon; on this system, `numaplace simulate` and "
        "`numaplace explain` work after `pipx install .`"
    )
