"""Standard output for results, and standard error for messages."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TextIO


@dataclass(frozen=True)
class Result:
    """The exit code, output and messages of a process."""

    code: int
    out: str = ""
    err: str = ""


@dataclass(frozen=True)
class Console:
    """Flushes each write, so that both streams stay in order in one file."""

    out: TextIO
    err: TextIO

    def say(self, text: str) -> None:
        print(text, file=self.out, flush=True)

    def warn(self, text: str) -> None:
        self.pass_on(message(text))

    def pass_on(self, messages: str) -> None:
        print(messages, end="", file=self.err, flush=True)

    def show(self, result: Result) -> int:
        """Print a result as its process did, and return its exit code."""
        self.pass_on(result.err)
        if result.out:
            self.say(result.out.rstrip("\n"))
        return result.code

    def progress(self, text: str) -> None:
        """Replace the last line of a terminal. An empty text removes it."""
        if self.err.isatty():
            self.pass_on(f"\r{text}\x1b[K")


def message(text: str) -> str:
    return f"kubectl numaplace: {text}\n"


def indented(lines: Iterable[object]) -> str:
    return "\n".join(f"  {line}" for line in lines)


def printable(text: str) -> str:
    """Return an object's text as one line, without characters that control a terminal."""
    return "".join(filter(str.isprintable, " ".join(text.split())))
