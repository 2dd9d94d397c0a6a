"""A daemon that starts quickly. Imports take most of a start, so a server does them once and forks."""

import multiprocessing
import os
import signal
from collections.abc import Mapping
from pathlib import Path

from numaplace.cli.main import main

from harness.daemon import Daemon

_CONTEXT = multiprocessing.get_context("forkserver")
_MODULES = ("cli.servers.run", "daemon.app", "daemon.features.steering.feature", "adapters.apiserver.library")
_CONTEXT.set_forkserver_preload([f"numaplace.{name}" for name in _MODULES])


def _run(config: Path, log: Path, env: Mapping[str, str]) -> None:
    os.dup2(os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND), 2)
    os.environ.clear()
    os.environ.update(env)
    raise SystemExit(main(["run", "--config", str(config)]))


class _Forked:
    """The part of ``Process`` that ``Daemon`` needs to reload and to kill."""

    def __init__(self, *arguments: object) -> None:
        self._process = _CONTEXT.Process(target=_run, args=arguments, daemon=True)
        self._process.start()

    @property
    def exit_code(self) -> int | None:
        return self._process.exitcode

    def signal(self, number: signal.Signals) -> None:
        os.kill(self._process.pid, number)

    def kill(self) -> None:
        self._process.kill()
        self._process.join()
        self._process.close()


class ForkedDaemon(Daemon):
    """Its environment is only ``env``."""

    def start(self) -> None:
        self._process = _Forked(self.config_file, self.log, self.env)
