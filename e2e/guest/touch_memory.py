"""A pod's program: ``touch_memory.py CPU MIB...`` runs on that CPU, or on ``any``.

It touches the first amount of memory at once, and each further one after SIGUSR1. It prints each amount then.
"""

import mmap
import os
import signal
import sys


def main(cpu: str, *amounts_mib: str) -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
    if cpu != "any":
        os.sched_setaffinity(0, {int(cpu)})
    kept = []
    for mib in amounts_mib:
        kept.append(mmap.mmap(-1, int(mib) << 20, flags=mmap.MAP_PRIVATE))
        for offset in range(0, len(kept[-1]), mmap.PAGESIZE):
            kept[-1][offset] = 1
        os.write(1, f"touched {mib}\n".encode())
        signal.sigwait({signal.SIGUSR1})


if __name__ == "__main__":
    main(*sys.argv[1:])
