"""The commands for a cluster run in a daemon's container, which can have a small share of a core."""

import asyncio

from numaplace.api.client import DaemonClient
from numaplace.cli.fleet.daemons import _fetch_states
from numaplace.util.errors import PeerError
from virtual_time import skip


class SlowReader(DaemonClient):
    """Each request blocks the loop for a hundredth of its limit, and needs ten iterations of the loop."""

    async def request(self, path):
        try:
            async with asyncio.timeout(0.5):
                skip(0.005)
                for _ in range(10):
                    await asyncio.sleep(0)
                if "silent" in self.url:
                    await asyncio.Event().wait()
        except TimeoutError:
            raise PeerError("timed out") from None
        return 200, b"{}"


async def test_the_readers_own_work_does_not_count_against_healthy_daemons():
    names = ["silent", *(f"n{number}" for number in range(200))]
    bodies = await _fetch_states({name: SlowReader(f"http://{name}:9477") for name in names})
    assert list(bodies) == names
    assert [name for name, body in bodies.items() if isinstance(body, PeerError)] == ["silent"]
