"""Structured logs on standard error: each event is one line with one JSON object.

A separate thread formats and writes the lines. Writing can block, for example on a full pipe or when the
container runtime's disk is full. A blocked write must not stall a pod's admission, because the kubelet waits
for numaplace's response without a timeout.
"""

import json
import logging
import queue
import threading
from collections.abc import Iterator, Mapping, Set
from contextlib import ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from itertools import islice
from typing import TextIO

from numaplace.util.errors import cut
from numaplace.util.stderr import own_stderr

_FIELDS = "numaplace_fields"
_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName", _FIELDS}

MAX_WAITING_LINES = 10_000
FLUSH_SECONDS = 1.0


MAX_LINE_LENGTH = 16 * 1024
"""Container runtimes split longer lines, and the parts would not be valid JSON."""

MAX_TRACEBACK_LENGTH = 6000
_LONGEST, _DEEPEST = 2000, 4
_CUTS = ((100, 1000), (8, 256))
"""The limits for the values of a line that is too long, as (items, characters).

The second pair applies if the line is still too long after the first.
"""


def _dumped(line: Mapping[str, object]) -> str:
    return json.dumps(line, default=_plain, separators=(",", ":"))


def _plain(value: object) -> object:
    return list(value) if isinstance(value, Set) else cut(str(value), _LONGEST)


def _shortened(value: object, *, most: int, longest: int, depth: int = 0) -> object:
    """Truncate each string in the value to ``longest`` characters, and each collection to ``most`` items."""
    if isinstance(value, str):
        return cut(value, longest)
    if not isinstance(value, Mapping | list | tuple | Set):
        return value
    if depth >= _DEEPEST:
        return "..."
    left = len(value) - most
    if isinstance(value, Mapping):
        items = {
            cut(str(key), longest): _shortened(one, most=most, longest=longest, depth=depth + 1)
            for key, one in islice(value.items(), most)
        }
        return {**items, "...": f"{left} more"} if left > 0 else items
    shown = [_shortened(one, most=most, longest=longest, depth=depth + 1) for one in islice(value, most)]
    return [*shown, f"... and {left} more"] if left > 0 else shown


class JsonFormatter(logging.Formatter):
    """Renders a record as one JSON object: time (UTC, RFC 3339), level, event, and the event's own fields."""

    def format(self, record: logging.LogRecord) -> str:
        line: dict[str, object] = {
            "time": datetime.fromtimestamp(record.created, UTC).isoformat(timespec="milliseconds"),
            "level": record.levelname.lower(),
            "event": record.getMessage(),
        }
        line.update(getattr(record, _FIELDS, {}))
        line.update((key, value) for key, value in vars(record).items() if key not in _STANDARD)
        if record.exc_info:
            line["traceback"] = self.formatException(record.exc_info)[-MAX_TRACEBACK_LENGTH:]
        for most, longest in _CUTS:
            text = _dumped(line)
            if len(text) <= MAX_LINE_LENGTH:
                break
            line = {key: _shortened(value, most=most, longest=longest) for key, value in line.items()}
        else:
            text = _dumped(line)
        return text


class EventLog:
    """Logs events with fields, as in ``log.info("registered", resource=…)``.

    The values are formatted later in another thread, so the caller must not modify them afterwards.
    """

    def __init__(self, logger: logging.Logger) -> None:
        self._logger = logger

    def info(self, event: str, **fields: object) -> None:
        self._write(logging.INFO, event, fields)

    def warning(self, event: str, **fields: object) -> None:
        self._write(logging.WARNING, event, fields)

    def error(self, event: str, *, exc: BaseException | None = None, **fields: object) -> None:
        """Log an error of numaplace itself, with its traceback if ``exc`` is given."""
        self._write(logging.ERROR, event, fields, exc)

    def _write(
        self, level: int, event: str, fields: Mapping[str, object], exc: BaseException | None = None
    ) -> None:
        self._logger.log(level, event, exc_info=exc, extra={_FIELDS: fields})


class ThreadedHandler(logging.Handler):
    """Writes log records in a thread, so that logging never blocks the caller.

    While ``max_waiting`` records are queued, new records are dropped. Their number is logged later.
    """

    def __init__(self, stream: TextIO, *, max_waiting: int = MAX_WAITING_LINES) -> None:
        super().__init__()
        self.setFormatter(JsonFormatter())
        self._stream = stream
        self._waiting: queue.Queue[logging.LogRecord | None] = queue.Queue(max_waiting)
        self._dropped = 0
        self._thread = threading.Thread(target=self._write_all, name="log", daemon=True)
        self._thread.start()

    def emit(self, record: logging.LogRecord) -> None:
        try:
            if self._dropped:
                self._waiting.put_nowait(_dropped_record(self._dropped))
                self._dropped = 0
            self._waiting.put_nowait(record)
        except queue.Full:
            self._dropped += 1

    def close(self) -> None:
        with suppress(queue.Full):
            self._waiting.put(None, timeout=FLUSH_SECONDS)
            self._thread.join(FLUSH_SECONDS)
        super().close()

    def _write_all(self) -> None:
        while (record := self._waiting.get()) is not None:
            # If the log cannot be written, or a record cannot be formatted, there is nowhere to report that.
            with suppress(Exception):
                self._stream.write(self.format(record) + "\n")
                self._stream.flush()


def _dropped_record(lines: int) -> logging.LogRecord:
    return logging.makeLogRecord(
        {"msg": "log lines dropped", "levelname": "WARNING", "levelno": logging.WARNING,
         _FIELDS: {"lines": lines}}
    )  # fmt: skip


@contextmanager
def logging_to(stream: TextIO | None = None) -> Iterator[EventLog]:
    """Send all logs of the process to ``stream`` as JSON lines, while the context is open.

    The default is standard error. In that case, anything that other code writes there, such as gRPC's C core,
    is also turned into log lines.
    """
    root, ours = logging.getLogger(), logging.getLogger("numaplace")
    with ExitStack() as stack:
        handler = ThreadedHandler(stream or stack.enter_context(own_stderr(_foreign_line)))
        stack.callback(handler.close)
        stack.callback(ours.setLevel, ours.level)
        stack.callback(root.setLevel, root.level)
        stack.callback(setattr, root, "handlers", root.handlers[:])
        root.handlers[:] = [handler]
        root.setLevel(logging.WARNING)
        ours.setLevel(logging.INFO)
        yield EventLog(ours)


def _foreign_line(text: str) -> None:
    logging.getLogger("numaplace.stderr").warning("standard error", extra={_FIELDS: {"text": text}})
