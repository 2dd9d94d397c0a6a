"""``python stepped_daemon.py DIRECTORY run ...``: the daemon, with a breakpoint before each attach phase.

It appends each phase's name to ``DIRECTORY/phases``, and waits while the file ``DIRECTORY/NAME`` exists.
"""

import asyncio
import runpy
import sys
from functools import partial
from pathlib import Path

from numaplace.adapters.kubelet.attach import hand_back

directory, run_phases = Path(sys.argv.pop(1)), hand_back.run_phases


async def after_breakpoint(phase, step):
    with (directory / "phases").open("a") as phases:
        print(phase.name, file=phases)
    while (directory / phase.name).exists():  # noqa: ASYNC110 - another process removes it
        await asyncio.sleep(0.02)
    return await step()


def run_stepped(state, steps, **more):
    stepped = {phase: partial(after_breakpoint, phase, step) for phase, step in steps.items()}
    return run_phases(state, stepped, **more)


hand_back.run_phases = run_stepped
runpy.run_module("numaplace", run_name="__main__")
