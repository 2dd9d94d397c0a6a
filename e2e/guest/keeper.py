"""Keeps a guest's console and the logs inside it when a test fails."""

import contextlib
import http.client
from collections.abc import Iterator
from pathlib import Path

from guest.client import Agent
from harness.logs import LogKeeper

LOG_FOLDER = "/var/log"
NAMES = ("containerd", "kubelet", "numaplace")


def log_path(name: str) -> str:
    """The path of a log in the guest."""
    return f"{LOG_FOLDER}/{name}.log"


class GuestLogs(LogKeeper):
    """A ``LogKeeper`` that first fetches the logs from the guests."""

    def __init__(self, kept: Path) -> None:
        super().__init__(kept)
        self._guests: dict[Path, Agent] = {}

    @contextlib.contextmanager
    def following(self, agent: Agent, folder: Path) -> Iterator[None]:
        """Also keep this guest's logs. They are downloaded to ``folder``."""
        self._guests[folder] = agent
        try:
            with contextlib.ExitStack() as stack:
                for name in NAMES:
                    stack.enter_context(self.watching(name, folder / f"{name}.log"))
                yield
        finally:
            del self._guests[folder]

    def keep(self, test: str) -> list[tuple[Path, str]]:
        for folder, agent in self._guests.items():
            # If the guest hangs, its logs cannot be fetched, but its console shows that.
            with contextlib.suppress(OSError, http.client.HTTPException, AssertionError):
                for name in NAMES:
                    (folder / f"{name}.log").write_text(agent.read(log_path(name)))
        return super().keep(test)
