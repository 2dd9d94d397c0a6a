"""``numaplace run`` as a process, against a kubelet's sockets."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml
from waiting import has_exited

from harness.pages import get_page
from harness.ports import free_ports
from harness.process import Process
from harness.waiters import LIMIT_SECONDS, until

COMMAND = Path(sys.executable).parent / "numaplace"


def run_command(*arguments: str) -> str:
    """Run another command of numaplace, without settings from the environment; return what it prints."""
    env = {key: value for key, value in os.environ.items() if not key.startswith("NUMAPLACE_")}
    done = subprocess.run(
        [str(COMMAND), *arguments], env=env, capture_output=True, text=True, timeout=60, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


class Daemon:
    """A daemon process with its configuration file, which tests can start, kill and restart."""

    def __init__(
        self,
        folder: Path,
        config: Mapping[str, object],
        *,
        env: Mapping[str, str] | None = None,
        host: str = "127.0.0.1",
    ) -> None:
        self.config_file = folder / "numaplace.yaml"
        self.command = [str(COMMAND)]
        self.env = dict(env or {})
        self._host = host
        self._port = free_ports(1)[0]
        self._process: Process | None = None
        self.strategy = str(config.get("strategy", "none"))
        self.log = folder / "numaplace.log"
        folder.mkdir(parents=True, exist_ok=True)
        self.configure(config)

    def configure(self, config: Mapping[str, object]) -> None:
        """Write a new configuration, which takes effect at the next start or reload."""
        # Unlike on a real node, the kubelet has no CPU weight above the other programs, so its List can miss
        # the default deadline. ``harness.busy_node`` has a real node's weights, and uses that default.
        document = {"deadline": "1s", **config, "http": {"address": f"{self._host}:{self._port}"}}
        self.config_file.write_text(yaml.safe_dump(document))

    def start(self) -> None:
        # The daemon would read the harness's and the user's NUMAPLACE_ variables as settings.
        env = {key: value for key, value in os.environ.items() if not key.startswith("NUMAPLACE_")}
        env |= self.env
        self._process = Process([*self.command, "run", "--config", str(self.config_file)], self.log, env=env)

    def kill(self) -> None:
        """SIGKILL for the daemon and its watchdog, as for a whole container."""
        if self._process is not None:
            self._process.kill()
            self._process = None

    def crash(self) -> None:
        """SIGKILL for the daemon alone; return when its watchdog has exited, too."""
        watchdog = self._watchdog()
        try:
            self.process.signal(signal.SIGKILL)
            until(lambda: has_exited(watchdog), "the watchdog to exit", every_seconds=0.01, detail=self.tail)
        finally:
            self.kill()

    def terminate(self) -> int:
        """SIGTERM; return the exit code."""
        assert self._process is not None
        code = self._process.stop()
        self._process = None
        return code

    def kill_watchdog(self) -> None:
        """Kill the watchdog, so that a test can stop the daemon for as long as a busy machine needs."""
        os.kill(self._watchdog(), signal.SIGKILL)

    def _watchdog(self) -> int:
        [watchdog] = Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split()
        return int(watchdog)

    def reload(self) -> None:
        """SIGHUP."""
        assert self._process is not None
        self._process.signal(signal.SIGHUP)

    @property
    def process(self) -> Process:
        assert self._process is not None
        return self._process

    @property
    def port(self) -> int:
        return self._port

    @property
    def pid(self) -> int:
        return self.process.pid

    @property
    def alive(self) -> bool:
        return self._process is not None and self._process.exit_code is None

    def wait_ready(self, *, limit_seconds: float = LIMIT_SECONDS) -> None:
        until(self._ready, "the daemon to be ready", limit_seconds=limit_seconds, detail=self.tail)

    def _ready(self) -> bool:
        assert self.alive, f"the daemon ended: {self.tail()}"
        return self.readiness[0] == 200

    @property
    def readiness(self) -> tuple[int, str]:
        """The status and text of /readyz. The status is 0 while the daemon does not respond."""
        return self._get("/readyz")

    def decisions(self, pod: str) -> list[dict[str, Any]]:
        """Return the logged decisions for a pod, by its full name. Each is logged after the response."""
        lines = self.log.read_text().splitlines(keepends=True)
        events = [json.loads(line) for line in lines if line.startswith("{") and line.endswith("\n")]
        return [one for one in events if one["event"] == "decision" and one["pod"] == f"default/{pod}"]

    def metrics(self) -> str:
        """Return the text of /metrics, or an empty string if the daemon does not respond."""
        return self._get("/metrics")[1]

    def page(self, path: str) -> Any:
        """Return the parsed JSON response of an endpoint."""
        status, text = self._get(path)
        assert status == 200, (path, status, text)
        return json.loads(text)

    def post(self, path: str, value: object) -> Any:
        """Send JSON, and return the response's value."""
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=15)
        with contextlib.closing(connection):
            connection.request("POST", path, json.dumps(value))
            response = connection.getresponse()
            assert response.status == 200, (path, response.status, response.read())
            return json.load(response)

    def _get(self, path: str) -> tuple[int, str]:
        return get_page(f"http://127.0.0.1:{self._port}{path}", limit_seconds=5)

    def tail(self, lines: int = 15) -> str:
        return "\n".join(self.log.read_text(errors="replace").splitlines()[-lines:])
