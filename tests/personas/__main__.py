"""Runs one fake vendor plugin as a process, with the real plugin's exit codes and handling of signals.

Each event is printed to standard output as a line of JSON. SIGHUP rereads the file of devices. SIGUSR1 ends
the ListAndWatch streams.
"""

import argparse
import asyncio
import json
import os
import signal
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from google.protobuf.json_format import MessageToDict
from numaplace.core.model.device import Device
from numaplace.core.model.names import DeviceId

from personas import VENDORS, Exit, Persona


def _print_event(event: str, **more: object) -> None:
    sys.stdout.write(json.dumps({"event": event, **more}) + "\n")
    sys.stdout.flush()


def _objects(text: str) -> list[dict[str, Any]]:
    """Parse the devices from ``text``, which is a JSON array or the path of a file that contains one."""
    found: list[dict[str, Any]] = json.loads(text if text.startswith("[") else Path(text).read_text())
    return found


def _devices(objects: Sequence[dict[str, Any]]) -> list[Device]:
    return [
        Device(DeviceId(one["id"]), tuple(one.get("nodes", ())), healthy=one.get("healthy", True))
        for one in objects
    ]


def _reload_devices(persona: Persona, source: str) -> None:
    """Reread the devices. If only their health has changed, report that as the vendor's plugin would."""
    objects = _objects(source)
    devices = _devices(objects)
    if [(one.id, one.nodes) for one in devices] != [(one.id, one.nodes) for one in persona.service.devices]:
        persona.service.set_devices(devices)
        return
    for healthy in (True, False):
        ids = [one.id for one in devices if one.healthy is healthy]
        persona.service.set_health(*ids, healthy=healthy)
    persona.service.lose(*(one["id"] for one in objects if one.get("lost")))


class Reporter:
    """Prints a persona's calls and registrations, each once."""

    def __init__(self, persona: Persona) -> None:
        self._persona = persona
        self._registrations = 0
        self._calls = 0

    def tell(self) -> None:
        persona = self._persona
        for call in persona.service.calls[self._calls :]:
            _print_event(call.method, request=MessageToDict(call.request))
        for outcome in persona.registrations[self._registrations :]:
            _print_event("Register", outcome=outcome.value, endpoint=persona.endpoint)
        self._calls, self._registrations = len(persona.service.calls), len(persona.registrations)

    async def run(self) -> None:
        while True:
            self.tell()
            await self._persona.changed.wait()

    def tell_end(self, end: Exit) -> int:
        """Print the remaining events and the exit, and return the exit code."""
        self.tell()
        _print_event("exit", code=end.code, reason=end.reason)
        return end.code


async def _run(arguments: argparse.Namespace) -> int:
    vendor = VENDORS[arguments.vendor]
    persona = Persona(
        replace(vendor, socket=arguments.socket or vendor.socket),
        arguments.directory,
        _devices(_objects(arguments.devices)),
        resource=arguments.resource,
        registry=arguments.registry,
        pace=arguments.pace,
        started=int(time.time()),
        on_crash=lambda end: os._exit(reporter.tell_end(end)),
    )
    reporter = Reporter(persona)
    loop = asyncio.get_running_loop()
    telling = asyncio.create_task(reporter.run())
    ends: list[asyncio.Task[None]] = []
    if vendor.on_terminate.code >= 0:
        end = lambda: ends.append(asyncio.create_task(persona.terminate()))  # noqa: E731
        loop.add_signal_handler(signal.SIGTERM, end)
    loop.add_signal_handler(signal.SIGHUP, _reload_devices, persona, arguments.devices)
    loop.add_signal_handler(signal.SIGUSR1, persona.service.end_streams)
    persona.start()
    await persona.until(lambda: persona.exited, seconds=float("inf"))
    telling.cancel()
    assert persona.exited
    return reporter.tell_end(persona.exited)


def main() -> int:
    parser = argparse.ArgumentParser(prog="python -m personas", description=__doc__)
    parser.add_argument("vendor", choices=sorted(VENDORS))
    parser.add_argument("--directory", type=Path, required=True, help="what it takes for device-plugins")
    parser.add_argument(
        "--devices",
        required=True,
        help="JSON array of {id, nodes, healthy, lost}, or the path of a file with it",
    )
    parser.add_argument("--resource", default="", help="another name than the vendor's usual one")
    parser.add_argument("--socket", default="", help="another socket name than the vendor's usual one")
    parser.add_argument("--registry", type=Path, help="what it takes for plugins_registry: it serves there")
    parser.add_argument("--pace", type=float, default=1.0, help="the vendor's times are multiplied by it")
    return asyncio.run(_run(parser.parse_args()))


if __name__ == "__main__":
    sys.exit(main())
