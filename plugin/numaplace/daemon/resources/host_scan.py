"""Scans the host for a resource's devices. Each scan runs in a thread, so a hang blocks nothing.

A *source* reads the host's files and returns the devices (``adapters.host.scan``).
"""

import asyncio
from dataclasses import dataclass
from pathlib import Path

from numaplace.adapters.host.files import Reads, collecting_read_errors, noting_reads
from numaplace.adapters.host.scan import Scan, Source
from numaplace.core.model.names import ResourceName
from numaplace.util.threads import in_thread

SCAN_LIMIT_SECONDS = 30.0
"""A scan normally takes milliseconds. After this time it counts as failed.

Its thread keeps running, and the next attempt waits for the same result instead of starting another scan.
"""


@dataclass(frozen=True, slots=True)
class ScanResult:
    """The result of a scan.

    ``trouble`` describes each read that failed although the file may exist. Examples are an I/O error, a
    denied permission, and a lack of file descriptors or memory. ``watch_paths`` are the directories whose
    changes should cause the next scan (``Source.watch_paths``).
    """

    scan: Scan
    watch_paths: tuple[Path, ...] = ()
    trouble: tuple[str, ...] = ()


class HostScanner:
    """Scans the host on request, and never runs two scans at once.

    Once two consecutive scans have the same result, the scanner takes a shortcut: it only rereads the files
    that the last scan read. It runs a full scan again when one of those reads returns something else. The
    shortcut detects every change as soon as a full scan would, at a third of the cost.
    """

    def __init__(self, source: Source, resource: ResourceName) -> None:
        self._source = source
        self._thread = f"look {resource}"
        self._running: asyncio.Future[ScanResult] | None = None
        self._last: ScanResult | None = None
        self._reads: Reads | None = None

    async def scan_once(self) -> ScanResult:
        """Return the result of a scan. Raises ``TimeoutError``, or any exception of the source."""
        if self._running is None:
            self._running = in_thread(self._scan_in_thread, name=self._thread)
        running = self._running
        await asyncio.wait({running}, timeout=SCAN_LIMIT_SECONDS)
        if not running.done():
            raise TimeoutError
        self._running = None
        return running.result()

    def cancel_scan(self) -> None:
        if self._running is not None:
            self._running.cancel()
            self._running = None

    def _scan_in_thread(self) -> ScanResult:
        if self._reads is not None:
            with collecting_read_errors() as trouble:
                if self._last is not None and self._reads.unchanged() and not trouble:
                    return self._last
            # Some sources read certain files only once, so the first scan after a change makes extra reads.
            # Two new scans must agree before their reads are reused.
            self._last = self._reads = None
        with collecting_read_errors() as trouble, noting_reads() as reads:
            result = ScanResult(self._source.scan(), self._source.watch_paths, tuple(trouble))
        # Reads are reused only after a clean scan: after a warning, a source may retry a file that has not
        # changed.
        if result == self._last and not (result.trouble or result.scan.failed or result.scan.warnings):
            self._reads = reads
        self._last = result
        return result
