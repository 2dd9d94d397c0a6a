"""The daemon, changed to wait for the reply of ListPods and drop it: the least that this call can cost."""

import sys
from collections.abc import Generator
from unittest.mock import patch

from numaplace.adapters.kubelet.podsapi.convert import PodsDecoder
from numaplace.adapters.kubelet.podsapi.reader import PodsReader
from numaplace.cli.main import main


def _no_pods(*_: object) -> Generator[None, None, tuple[()]]:
    yield from ()
    return ()


async def _wait_for_reply(reader: PodsReader, *_: object, **_limits: float) -> None:
    if (call := reader._call) is not None:  # noqa: SLF001 - it stands in for a method
        await call


if __name__ == "__main__":
    with (
        patch.object(PodsDecoder, "decoding", _no_pods),
        patch.multiple(PodsReader, read=_wait_for_reply, listed=lambda *_: None),
    ):
        sys.exit(main())
