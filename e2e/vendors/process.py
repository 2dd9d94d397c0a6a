"""Runs a vendor's plugin as a process in its own namespaces, and restarts it when it exits."""

import contextlib
import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from harness.logs import LogKeeper
from harness.process import Process
from vendors.plugins import Installed, VendorPlugin

RESTART_SECONDS = 0.2
"""The delay before an exited process is restarted. A kubelet's first restart of a container is immediate."""

DEVICE_PLUGINS = "/var/lib/kubelet/device-plugins"

# Arguments: network devices up to "--", then pairs of source and target up to "--", then the command.
_ENTER = """
set -e
mount --make-rprivate /
while [ "$1" != -- ]; do ip link add "$1" type bridge; shift; done
shift
while [ "$1" != -- ]; do mkdir -p "$2"; mount --bind "$1" "$2"; shift 2; done
shift
exec "$@"
"""


class Vendor:
    """One plugin's process.

    The plugin sees ``directory`` as the kubelet's device-plugins directory, and takes its /sys and /dev from
    ``host``. ``mounts`` maps further sources to their targets. Files that it writes below /var/lib and /run
    are kept in ``folder``, and survive its restarts as on a host.
    """

    def __init__(
        self,
        plugin: VendorPlugin,
        installed: Installed,
        folder: Path,
        *,
        directory: Path,
        host: Path,
        arguments: Sequence[str] = (),
        env: Mapping[str, str] | None = None,
        mounts: Mapping[Path, str] | None = None,
    ) -> None:
        self.plugin = plugin
        self.log = folder / f"{plugin.name}.log"
        self.directory = directory
        self._process: Process | None = None
        for name in ("lib", "run"):
            (folder / name).mkdir(parents=True, exist_ok=True)
        start = plugin.start(folder, installed)
        pairs: list[tuple[Path, str]] = [
            (folder / "lib", "/var/lib"),
            (folder / "run", "/run"),
            (directory, DEVICE_PLUGINS),
            *(mounts or {}).items(),
            # These come last, because mount itself needs the machine's real /dev/null and /sys.
            (host / "sys", "/sys"),
            (host / "dev", "/dev"),
        ]
        enter = [
            "unshare",
            "--mount",
            *(["--net"] if plugin.net_devices else []),
            "bash",
            "-c",
            _ENTER,
            "enter",
        ]
        self._command = [
            *enter,
            *plugin.net_devices,
            "--",
            *(str(part) for pair in pairs for part in pair),
            "--",
            str(installed.binary(plugin.name)),
            *start.arguments,
            *arguments,
        ]
        self._env = {**os.environ, **start.env, **(env or {})}

    def start(self) -> None:
        self._process = Process(self._command, self.log, env=self._env)

    @property
    def exit_code(self) -> int | None:
        """None while it runs, or before its first start."""
        return None if self._process is None else self._process.exit_code

    @property
    def alive(self) -> bool:
        return self._process is not None and self._process.exit_code is None

    def kill(self) -> None:
        """SIGKILL."""
        if self._process is not None:
            self._process.kill()
            self._process = None

    def stop(self) -> None:
        """Send SIGTERM, and wait for the exit."""
        if self._process is not None:
            self._process.stop()
            self._process = None

    def signal(self, number: signal.Signals) -> None:
        assert self._process is not None
        self._process.signal(number)

    def tail(self, lines: int = 15) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])


@dataclass(frozen=True, slots=True)
class Exit:
    """The exit of a process that the test did not stop."""

    at: float
    vendor: str
    code: int


@dataclass(slots=True)
class Keeper:
    """Starts plugins, and restarts those that exit, as a kubelet does with a DaemonSet's containers."""

    logs: LogKeeper
    vendors: dict[str, Vendor] = field(default_factory=dict)
    exits: list[Exit] = field(default_factory=list)
    _watched: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    _held: set[str] = field(default_factory=set)
    _lock: threading.Lock = field(default_factory=threading.Lock)
    _ending: threading.Event = field(default_factory=threading.Event)

    def run(self, vendor: Vendor, name: str) -> None:
        """Start it and keep it running under a name."""
        self._watched.enter_context(self.logs.watching(name, vendor.log))
        with self._lock:
            vendor.start()
            self.vendors[name] = vendor

    @contextlib.contextmanager
    def down(self, name: str, *, by: signal.Signals = signal.SIGKILL) -> Iterator[Vendor]:
        """Stop the plugin, keep it stopped during the block, and restart it afterwards."""
        vendor = self.vendors[name]
        with self._lock:
            self._held.add(name)
            (vendor.kill if by == signal.SIGKILL else vendor.stop)()
        try:
            yield vendor
        finally:
            with self._lock:
                vendor.start()
                self._held.discard(name)

    def retire(self, name: str) -> None:
        """Stop the plugin with SIGTERM, and do not restart it."""
        with self._lock:
            vendor = self.vendors.pop(name)
        vendor.stop()

    def exits_since(self, moment: float) -> list[Exit]:
        return [one for one in self.exits if one.at >= moment]

    def exits_text(self, since: float = 0.0) -> str:
        """Return a text that counts the exits after ``since``, by plugin and exit code."""
        counts = Counter((one.vendor, one.code) for one in self.exits_since(since))
        return (
            ", ".join(f"{name} exit {code} ({n} x)" for (name, code), n in sorted(counts.items())) or "none"
        )

    def tails(self) -> dict[str, str]:
        return {name: vendor.tail(6) for name, vendor in self.vendors.items()}

    def watch(self) -> None:
        """Restart plugins that have exited, until ``end`` is called."""
        ended: dict[str, float] = {}
        while not self._ending.wait(0.02):
            with self._lock:
                for name, vendor in self.vendors.items():
                    if name in self._held or vendor.exit_code is None:
                        ended.pop(name, None)
                    elif name not in ended:
                        ended[name] = time.monotonic()
                        self.exits.append(Exit(ended[name], name, vendor.exit_code))
                    elif time.monotonic() - ended[name] >= RESTART_SECONDS:
                        del ended[name]
                        vendor.start()

    def end(self) -> None:
        self._ending.set()
        with self._lock, self._watched:
            for vendor in self.vendors.values():
                vendor.kill()


@contextlib.contextmanager
def kept_running(logs: LogKeeper) -> Iterator[Keeper]:
    """Keep plugins running until the block ends, and then kill them."""
    keeper = Keeper(logs)
    thread = threading.Thread(target=keeper.watch, daemon=True)
    thread.start()
    try:
        yield keeper
    finally:
        keeper.end()
        thread.join()
