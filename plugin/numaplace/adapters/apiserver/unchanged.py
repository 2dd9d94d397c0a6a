"""Keeps a list of objects valid for as long as a watch shows no change.

A connection that has died looks like a quiet watch. So the server is asked to end each watch after
``WATCH_SECONDS``, and only a watch that ends in time is followed by another. Each watch reuses the connection
of the previous one, and the server reads no list for it.
"""

from collections.abc import AsyncIterator, Callable
from contextlib import suppress
from typing import Final

import msgspec

from numaplace.adapters.apiserver.client import ApiClient
from numaplace.adapters.apiserver.decode import decode
from numaplace.adapters.apiserver.watch import LASTED_SECONDS, Selection
from numaplace.util.errors import PeerError

WATCH_SECONDS: Final = 25
LATE_SECONDS: Final = 30.0


class Metadata(msgspec.Struct, rename="camel"):
    """The part of a list's or an object's metadata from which a watch starts."""

    resource_version: str = ""


class _Object(msgspec.Struct):
    metadata: Metadata = msgspec.field(default_factory=Metadata)


class _Event(msgspec.Struct):
    type: str
    object: _Object


async def while_unchanged(
    client: ApiClient,
    selection: Selection,
    version: str,
    *,
    confirm: Callable[[float], bool],
    clock: Callable[[], float],
) -> None:
    """Return at the first change since ``version``, or when a change could go unnoticed.

    Whenever the server accepts a watch, ``confirm`` gets the time at which it was requested, and returns
    whether to go on.
    """
    query = {
        **selection.query,
        "watch": "1",
        "allowWatchBookmarks": "true",
        "timeoutSeconds": str(WATCH_SECONDS),
    }
    with suppress(PeerError, ValueError):
        while version:
            began, position = clock(), {"resourceVersion": version}
            async with client.lines(selection.path, query | position, silence_seconds=LATE_SECONDS) as lines:
                version = await _last_bookmark(lines, version) if confirm(began) else ""
            if not LASTED_SECONDS <= clock() - began < LATE_SECONDS:
                return


async def _last_bookmark(lines: AsyncIterator[bytes], version: str) -> str:
    """Return the version from which to resume, or an empty string at the first change or error."""
    async for line in lines:
        event = decode(line, _Event)
        if event.type != "BOOKMARK":
            return ""
        version = event.object.metadata.resource_version
    return version
