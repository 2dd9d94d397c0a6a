"""Runs a ``Registrar``, for tests of its registrations with a kubelet."""

import asyncio
import contextlib

import pytest
from kubelet_side import KubeletSide
from numaplace.adapters.kubelet.directories import DirectoryWatch
from numaplace.adapters.kubelet.plugin.registration import Registrar, RegistrationTimes
from numaplace.adapters.kubelet.plugin.watch import SocketWatch
from plugin_handlers import Handler
from waiting import LIMIT_SECONDS, until

QUICK = RegistrationTimes(
    register_timeout_seconds=LIMIT_SECONDS,
    first_retry_seconds=0.01,
    longest_retry_seconds=0.05,
    stable_seconds=0.0,
)


class Plugin:
    """A registrar with its socket watch. ``told`` and ``errors`` record the calls of its callbacks."""

    def __init__(self, directory, handler: Handler | None = None, **options) -> None:
        self.handler = handler or Handler("d0", "d1")
        self.told: list[tuple[str, bool, str]] = []
        self.errors: list[tuple[str, Exception]] = []
        self.directories = DirectoryWatch(on_degraded=pytest.fail)
        self.watch = SocketWatch(directory, self.directories, poll_seconds=0.05)
        options = {
            "times": QUICK,
            "chance": lambda: 0.0,
            "on_registered": lambda *told: self.told.append(told),
            **options,
        }
        self.registrar = Registrar(
            self.handler,
            self.watch,
            on_error=lambda *error: self.errors.append(error),
            **options,
        )

    @property
    def refusals(self) -> list[str]:
        return [detail for _, accepted, detail in self.told if not accepted]


@contextlib.asynccontextmanager
async def running(plugin):
    watching = [asyncio.create_task(run()) for run in (plugin.directories.run, plugin.watch.run)]
    task = asyncio.create_task(plugin.registrar.run())
    yield plugin
    assert not task.done(), task
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)
    assert task.cancelled()
    for one in watching:
        one.cancel()
    await asyncio.gather(*watching, return_exceptions=True)


def own_sockets(directory) -> set[str]:
    return {path.name for path in directory.glob("numaplace-*.sock")}


async def settled(kubelet: KubeletSide, plugin: Plugin, *, registrations: int) -> None:
    """Wait until the kubelet has accepted this many registrations, and has the last one's device list.

    The sockets of earlier registrations must be gone too.
    """
    await until(
        lambda: (
            plugin.registrar.registered
            and len(kubelet.accepted) >= registrations
            and kubelet.last.lists
            and own_sockets(kubelet.directory) == {kubelet.last.endpoint}
        )
    )
