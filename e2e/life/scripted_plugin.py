"""A persona as one process with several resources.

Run it as ``python -m life.scripted_plugin VENDOR DIRECTORY FILE SESSION``. The last argument is empty, or
``-{session}`` for the socket names of NVIDIA's plugin after 0.20.

The file maps each resource to its ids and their NUMA nodes. SIGHUP restarts the servers. After
SIGUSR1, the device whose id is in the file with the suffix ``.failed`` is unhealthy.
"""

import asyncio
import json
import signal
import sys
from dataclasses import replace
from pathlib import Path

from numaplace.core.model.device import Device
from personas import NVIDIA, SRIOV, Persona


def persona(vendor, directory, resource, numa_of, *, session):
    devices = [Device(id_, (numa,)) for id_, numa in numa_of.items()]
    prefix, name = resource.split("/")
    if vendor == NVIDIA.name:
        gpus = replace(NVIDIA, socket=f"nvidia-{name}{session}.sock")
        return Persona(gpus, directory, devices, resource=resource)
    pool, registry = replace(SRIOV, socket=f"{prefix}_{name}.sock"), directory.with_name("plugins_registry")
    return Persona(pool, directory, devices, resource=resource, registry=registry)


def fail_device(personas, file):
    for one in personas:
        one.service.set_health(file.read_text(), healthy=False)


async def serve(vendor, directory, file, *, session):
    signals = asyncio.Queue()
    for number in (signal.SIGTERM, signal.SIGHUP):
        asyncio.get_running_loop().add_signal_handler(number, signals.put_nowait, number)
    personas = [
        persona(vendor, directory, *one, session=session) for one in json.loads(file.read_text()).items()
    ]
    failed = file.with_suffix(".failed")
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, fail_device, personas, failed)
    while True:
        for one in personas:
            one.start()
        received = await signals.get()
        for one in personas:
            await one.terminate()
        if received == signal.SIGTERM:
            return


if __name__ == "__main__":
    asyncio.run(serve(sys.argv[1], Path(sys.argv[2]), Path(sys.argv[3]), session=sys.argv[4]))
