"""The daemon, changed to start no watchdog and to send no heartbeats."""

import sys
from unittest.mock import patch

from numaplace.cli.main import main
from numaplace.daemon.watchdog import link

if __name__ == "__main__":
    with patch.object(link, "running_watchdog"):
        sys.exit(main())
