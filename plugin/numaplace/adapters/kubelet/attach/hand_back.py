"""Returns a resource to its device plugin when numaplace detaches, on a kubelet before 1.37.

numaplace *attaches* by registering the plugin's resource a second time, so that it gets the kubelet's calls.
A kubelet before 1.37 then has two problems. It does not go back to calling the plugin by itself, and it no
longer notices when the plugin exits. ``core.attaching`` chooses the steps that solve both problems, and
explains the kubelet's rules. This module runs the steps.

One step reports the plugin's exit to the kubelet. Another step *hands the resource back*, which means that
numaplace registers the plugin's socket on the plugin's behalf. As long as the kubelet would miss the plugin's
exit, an ``AttachRecord`` on the node tells any daemon to watch the plugin.
"""

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

from numaplace.adapters.kubelet.attach.inspector import POLL_SECONDS, Inspector
from numaplace.adapters.kubelet.attach.links import Links
from numaplace.adapters.kubelet.attach.registrations import CALL_SECONDS, Registrations, check_plugin_responds
from numaplace.adapters.kubelet.attach_records import (
    AttachRecord,
    RecordFile,
    new_record,
    note_further_stream,
    record_files,
)
from numaplace.adapters.kubelet.constants import KUBELET_SOCKET
from numaplace.adapters.kubelet.plugin_sockets import certain_sockets
from numaplace.adapters.kubelet.sockets import SocketIdentity, foreign_listener, socket_identity
from numaplace.core.attaching import Inspection, Outcome, Phase, Result, State, abandoned, advance
from numaplace.core.model.names import NO_IDS, ResourceName
from numaplace.core.model.vendors import can_be_handed_back
from numaplace.util.errors import PeerError

HANDED_BACK = "handed the resource back to its device plugin"
EXIT_REPORTED = "told the kubelet that the resource's device plugin has exited"
STEP_FAILED = "attaching to a device plugin or detaching from it has failed"

Steps = Mapping[Phase, Callable[[], Awaitable[Outcome | None]]]
"""The step for each phase.

A step that returns ``None`` has succeeded. A step that raises ``PeerError`` or ``OSError`` has failed.
"""

_LOG = logging.getLogger(__name__)


async def run_phases(state: State, steps: Steps, *, on_failure: Callable[[Phase, str], None]) -> State:
    """Run the step of each phase until the phase is ENDED, and return the final state."""
    while state.phase is not Phase.ENDED:
        try:
            outcome = await steps[state.phase]() or Result.DONE
        except (PeerError, OSError) as error:
            on_failure(state.phase, str(error) or repr(error))
            outcome = Result.FAILED
        state = advance(state, outcome)
    return state


class HandBack:
    """The steps that return the resource of one record to its plugin.

    Either the caller has locked ``file``, or ``write_record`` locks it.
    """

    def __init__(
        self,
        directory: Path,
        record: AttachRecord,
        file: RecordFile | None = None,
        *,
        visited: SocketIdentity | None = None,
    ) -> None:
        self._directory = directory
        self._record = record
        self._file = file or RecordFile.of(directory, record.resource)
        self._kubelet = Registrations(directory, record.resource, record.kubelet)
        self._inspector = Inspector(directory, record, visited=visited)
        self._links = Links(directory, record.resource)
        self.is_forgotten = False

    @property
    def plugin_socket(self) -> Path:
        return self._record.plugin_socket(self._directory)

    @property
    def steps(self) -> Steps:
        return {
            Phase.CLEARING: self._kubelet.clear_client,
            Phase.YIELDING: self._kubelet.clear_client,
            Phase.AWAITING_RESTART: self._inspector.wait_for_restart,
            Phase.CLEARING_AGAIN: self._clear_again,
            Phase.INSPECTING: self._inspect,
            Phase.WAITING: self._inspector.wait_until_steady,
            Phase.REPORTING_EXIT: self._report_exit,
            Phase.HANDING_BACK: self._hand_back,
            Phase.FORGETTING: self._forget,
        }

    async def write_record(self) -> None:
        if not await _lock_soon(self._file):
            raise PeerError("another process holds the record of the resource", code="ABORTED")
        self._file.write(self._record)

    def log_failure(self, phase: Phase, reason: str) -> None:
        # Do not warn if the kubelet has restarted. Every step fails then, and none is needed any more.
        if self._record.has_same_kubelet(self._directory):
            _LOG.warning(STEP_FAILED, extra={**self._fields, "phase": phase.name.lower(), "reason": reason})

    def close(self) -> None:
        """Unlock the record. If it still exists, it is now abandoned, and ``AbandonedRecords`` finds it."""
        self._file.unlock()

    def _update_links(self) -> None:
        """Lead the kubelet to the plugin's new socket, before numaplace's server stops and after a kill.

        The kubelet dials numaplace's link if numaplace has registered last. That also happens with a plugin
        that has restarted while numaplace attached.
        """
        self._links.follow(self.plugin_socket)

    async def _clear_again(self) -> Result:
        self._update_links()
        await self._kubelet.clear_client()
        return Result.FAILED if self._inspector.has_plugin_changed() else Result.DONE

    async def _inspect(self) -> Inspection:
        self._update_links()
        return await self._inspector.inspect()

    async def _report_exit(self) -> None:
        await self._kubelet.connect_and_disconnect(unless=self._inspector.has_plugin_changed)
        _LOG.info(EXIT_REPORTED, extra=self._fields)

    async def _hand_back(self) -> None:
        # Check the plugin first, because the kubelet would wait for an unresponsive one without a timeout.
        socket = self.plugin_socket
        await check_plugin_responds(socket, timeout_seconds=CALL_SECONDS)
        # Register a link to the socket, because kubelet 1.37 drops a plugin whose own path is registered
        # twice.
        await self._kubelet.register(self._links.to(socket))
        note_further_stream(self._directory, self._record)
        _LOG.info(HANDED_BACK, extra=self._fields)

    async def _forget(self) -> None:
        self._file.remove()
        self.is_forgotten = True

    @property
    def _fields(self) -> dict[str, str]:
        return {"resource": self._record.resource, "endpoint": self.plugin_socket.name}


async def _lock_soon(file: RecordFile) -> bool:
    """Lock the file, waiting for a short time if another holder has it. Return False if it stays locked."""
    with suppress(TimeoutError):
        async with asyncio.timeout(CALL_SECONDS):
            while not file.lock():  # noqa: ASYNC110 - a blocking flock cannot be cancelled
                await asyncio.sleep(POLL_SECONDS)
            return True
    return False


class AbandonedRecords:
    """Watches the plugins from which numaplace has detached, because the kubelet would miss their exit.

    Each such plugin has an *abandoned* record, which is a record that no process has locked. A *visit* locks
    the record, inspects the plugin, and corrects the kubelet's devices if necessary.
    """

    def __init__(self) -> None:
        # The records that are no longer needed, but could not be removed, for example from a read-only disk.
        # They are not visited again, because each visit could make the kubelet open another stream to the
        # plugin.
        self._forgotten: dict[ResourceName, AttachRecord] = {}
        self._visited: dict[ResourceName, tuple[AttachRecord, SocketIdentity | None]] = {}

    async def visit(self, directory: Path, *, is_last: bool = False) -> bool:
        """Correct the kubelet's devices for each abandoned record; return False if a step has failed.

        ``is_last`` means that no daemon will visit the records again.
        """
        visits = (self._visit(directory, file, is_last=is_last) for file in record_files(directory))
        return all(await asyncio.gather(*visits))

    async def _visit(self, directory: Path, file: RecordFile, *, is_last: bool) -> bool:
        try:
            if not (await _lock_soon(file) if is_last else file.lock()):
                return True
        except OSError:
            return False
        record = file.read()
        if record is None or self._forgotten.get(record.resource) == record:
            file.remove()
            if record is not None and not file.exists():
                del self._forgotten[record.resource]
            return True
        visited_record, socket = self._visited.get(record.resource, (None, None))
        visited = socket if visited_record == record else None
        with closing(HandBack(directory, record, file, visited=visited)) as hand_back:
            state = abandoned(is_last=is_last)
            state = await run_phases(state, hand_back.steps, on_failure=hand_back.log_failure)
        self._visited[record.resource] = record, record.listening_plugin(directory)
        if hand_back.is_forgotten and file.exists():
            self._forgotten[record.resource] = record
        return not state.failures


@asynccontextmanager
async def sparing_returned_plugin(
    directory: Path, resource: ResourceName, *, pod_resources: Path, is_older_kubelet: bool
) -> AsyncIterator[None]:
    """Keep the kubelet from disconnecting a plugin while the caller ends numaplace's ListAndWatch stream.

    This applies to a plugin that used to register with numaplace, and has now registered with the kubelet
    again. That registration has made the plugin the kubelet's current client for the resource (see
    ``core.attaching``). A kubelet before 1.37 would therefore disconnect the plugin when numaplace's
    ListAndWatch stream ends. Clearing the current client first prevents that.

    A record is written only if the kubelet is known to be older than 1.37. If there is a record, the last
    daemon that watches the plugin hands the resource back before exiting. Handing back opens a second stream
    to the plugin, and is unnecessary from 1.37 on.
    """
    socket = certain_sockets([resource], [directory], named={}).get(resource)
    kubelet = socket_identity(directory / KUBELET_SOCKET)
    if not (socket and kubelet and can_be_handed_back(socket.name, resource)) or foreign_listener(socket):
        yield
        return
    record = new_record(
        directory, resource, socket=socket, kubelet=kubelet, device_ids=NO_IDS, pod_resources=pod_resources
    )
    with closing(HandBack(directory, record)) as hand_back:
        if is_older_kubelet:
            with suppress(PeerError, OSError):
                await hand_back.write_record()
        with suppress(PeerError):
            await Registrations(directory, resource, kubelet).clear_client()
        yield
