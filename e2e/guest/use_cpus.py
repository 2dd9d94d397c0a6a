"""A pod's program. After each SIGUSR1, six processes compute, and it prints the CPUs that they ran on."""

import os
import signal
import time
from itertools import count
from pathlib import Path

WORKERS, WORK_SECONDS = 6, 1.0
PROCESSOR = 38
"""The index of the field in /proc/self/stat."""


def work() -> int:
    """Return the CPUs as a bit mask, which fits an exit code."""
    used = 0
    while time.process_time() < WORK_SECONDS:
        used |= 1 << int(Path("/proc/self/stat").read_text().split()[PROCESSOR])
    return used


def main() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    os.write(1, b"ready\n")
    for number in count():
        signal.sigwait([signal.SIGUSR1])
        for _ in range(WORKERS):
            if not os.fork():
                os._exit(work())
        masks = [os.waitstatus_to_exitcode(os.wait()[1]) for _ in range(WORKERS)]
        cpus = [cpu for cpu in range(8) if any(mask >> cpu & 1 for mask in masks)]
        os.write(1, f"round {number}: {cpus}\n".encode())


if __name__ == "__main__":
    main()
