"""The daemon, changed to log the CPU time of each long iteration of its event loop to ``$STALLS``."""

import os
import sys
import time
from asyncio import BaseEventLoop
from unittest.mock import patch

from numaplace.cli.main import main

LOGGED_SECONDS = 0.002

_run_once = BaseEventLoop._run_once  # noqa: SLF001 - asyncio has no hook for an iteration


def _timed(loop: BaseEventLoop) -> None:
    began = time.thread_time()
    _run_once(loop)
    if (seconds := time.thread_time() - began) > LOGGED_SECONDS:
        print(seconds, file=stalls, flush=True)


if __name__ == "__main__":
    with open(os.environ["STALLS"], "a") as stalls, patch.object(BaseEventLoop, "_run_once", _timed):
        sys.exit(main())
