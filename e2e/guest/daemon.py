"""``numaplace run`` as a process in the guest."""

import json
import signal
from collections.abc import Mapping
from typing import Any

import yaml
from guest.boot import Guest
from guest.client import RemoteProcess
from guest.keeper import log_path
from guest.machine import DAEMON_PORT
from harness.pages import get_page, samples_of
from harness.waiters import until

CONFIGURATION = "/etc/numaplace.yaml"
READY_SECONDS = 300
# A guest without KVM is 15 times slower than a real node, so the deadline is long.
BASE: Mapping[str, object] = {
    "deadline": "10s",
    "rescanInterval": "3s",
    "cluster": {"enabled": False},
    "http": {"address": f":{DAEMON_PORT}"},
}
_BIN = "/opt/numaplace/bin"
# A turn's timeouts are no settings. With the real ones, it would end before the emulated kubelet has the pod.
_WITH_SLOW_TURNS = """
import functools, runpy
from numaplace.daemon.features.steering import times
names = "list delivery confirm receipt at_rest recent arrival admission plan".split()
slow = {f"{name}_seconds": 15 * getattr(times.Times(), f"{name}_seconds") for name in names}
times.Times = functools.partial(times.Times, **slow)
runpy.run_module("numaplace", run_name="__main__")
"""
# Nor are NRI's. With the real ones, an emulated daemon can fall back to its answers for a slow node.
_WITH_SLOW_NRI = """
import importlib, runpy
for module, names in {
    "adapters.nri.answers": "LONGEST",
    "daemon.features.pinning.holdings": "PLAN",
    "daemon.features.pinning.exclusive": "WAIT SPEC SYNCHRONIZE",
    "daemon.features.pinning.device_nodes": "LIST CHECKPOINT",
    "daemon.features.pinning.gpus": "READ",
    "daemon.features.pinning.locality": "READ",
}.items():
    for name in names.split():
        vars(importlib.import_module(f"numaplace.{module}"))[f"{name}_SECONDS"] *= 15
runpy.run_module("numaplace", run_name="__main__")
"""
_POST = """
import sys, urllib.request
print(urllib.request.urlopen(sys.argv[1], sys.argv[2].encode()).read().decode())
"""


class GuestDaemon:
    """The guest's daemon, which tests can reconfigure, kill and restart.

    If it is ``patient``, its time limits for NRI are as much longer as the guest is slower.
    """

    def __init__(self, guest: Guest, *, patient: bool = False) -> None:
        self._guest = guest
        self._patient = patient
        self._process: RemoteProcess | None = None
        self._config = ""
        self._has_gate = False

    def use(self, config: Mapping[str, object]) -> None:
        """Start the daemon with this configuration, or reload it if it runs. Wait until that is done."""
        text = yaml.safe_dump({**BASE, **config}, sort_keys=False)
        if self.alive and text == self._config:
            return
        self._guest.agent.write(CONFIGURATION, text)
        if self.alive and "gate" in config and not self._has_gate:
            self.terminate()
        self._config = text
        if self.alive:
            self._reload()
        else:
            self.start()

    def start(self) -> None:
        """Start the daemon with the last configuration, and wait until it serves its metrics.

        An earlier daemon may still be terminating in a container. This waits for it first, so that its
        metrics are not mistaken for the new daemon's.
        """
        self.wait_gone()
        self._has_gate = "gate" in yaml.safe_load(self._config)
        program = _WITH_SLOW_TURNS if self._has_gate else _WITH_SLOW_NRI if self._patient else ""
        command = [f"{_BIN}/python", "-c", program] if program else [f"{_BIN}/numaplace"]
        self._process = self._guest.agent.start(
            [*command, "run", "--config", CONFIGURATION], log=log_path("numaplace")
        )

        def listens() -> bool:
            assert self.alive, f"the daemon ended: {self.tail()}"
            return bool(self.metrics())

        until(listens, "the daemon's metrics", limit_seconds=READY_SECONDS, detail=self.tail)

    def wait_gone(self) -> None:
        """Wait until no daemon serves metrics."""
        until(lambda: not self.metrics(), "an earlier daemon's pages to go", limit_seconds=READY_SECONDS)

    def _reload(self) -> None:
        assert self._process is not None
        before = until(self._reloads, "the daemon's metrics", limit_seconds=READY_SECONDS, detail=self.tail)
        self._process.signal(signal.SIGHUP)
        until(
            lambda: (now := self._reloads()) and now != before,
            "the reload",
            limit_seconds=READY_SECONDS,
            detail=self.tail,
        )

    def _reloads(self) -> tuple[float] | None:
        """Return the count of accepted reloads in a tuple, which is true even for 0; None if unknown."""
        assert self.alive, f"the daemon ended: {self.tail()}"
        count = self.metric("numaplace_reloads_total", result="accepted")
        return None if count is None else (count,)

    def kill(self) -> None:
        """Send SIGKILL, so that the daemon cannot clean up."""
        if self._process is not None and self.alive:
            self._process.kill()
        self._process = None

    def terminate(self) -> int:
        """SIGTERM; return the exit code."""
        assert self._process is not None
        code = self._process.stop()
        self._process = None
        return code

    @property
    def alive(self) -> bool:
        return self._process is not None and self._process.exit_code is None

    def metrics(self) -> str:
        """Return the text of /metrics, or an empty string if the daemon does not respond."""
        return self._get("/metrics")[1]

    def samples(self, name: str) -> list[tuple[Mapping[str, str], float]]:
        """Return labels and value of each sample of a metric."""
        return samples_of(self.metrics(), name)

    def metric(self, name: str, **labels: str) -> float | None:
        """Return the value of the sample with these labels."""
        return next((value for own, value in self.samples(name) if labels.items() <= own.items()), None)

    def post(self, path: str, value: object) -> Any:
        """Send JSON from inside the guest, because the daemon accepts other clients only from the gate."""
        url = f"http://127.0.0.1:{DAEMON_PORT}{path}"
        return json.loads(self._guest.agent.run(f"{_BIN}/python", "-c", _POST, url, json.dumps(value)))

    def _get(self, path: str) -> tuple[int, str]:
        return get_page(f"http://127.0.0.1:{self._guest.ports[DAEMON_PORT]}{path}", limit_seconds=15)

    def log(self) -> str:
        """Return the daemon's whole log."""
        return self._guest.agent.read(log_path("numaplace"))

    def tail(self, lines: int = 15) -> str:
        return "\n".join(self.log().splitlines()[-lines:])
