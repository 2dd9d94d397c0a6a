"""A command's output streams and environment. They are passed as an argument, so tests need no patching."""

import json
import os
import re
import sys
from argparse import ArgumentParser, RawDescriptionHelpFormatter, _ArgumentGroup
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, TextIO

from numaplace.config.settings import CONFIG_FILE_ENV
from numaplace.config.yamlfile.document import yaml_text
from numaplace.util.errors import NumaplaceError
from numaplace.util.manual import with_installed_paths

API_VERSION = "numaplace/v1"


_HARMFUL = re.compile(
    r"(?P<style>\x1b\[(?:0|1|3[1236])m)|[\x00-\x08\x0b-\x1f\x7f-\x9f\u202a-\u202e\u2066-\u2069]"
)
"""Characters that control a terminal or reorder text. The group ``style`` matches the commands' own colours.
"""


def harmless(text: str, *, colour: bool = False) -> str:
    """Escape control characters as JSON does. They may occur in device ids and in other programs' messages.

    With ``colour``, the escape sequences of the commands' own styles are kept. These styles cannot hide text.
    """

    def escape(match: re.Match[str]) -> str:
        return match[0] if colour and match["style"] else f"\\u{ord(match[0][0]):04x}{match[0][1:]}"

    return _HARMFUL.sub(escape, text)


@dataclass(frozen=True, slots=True)
class Console:
    """A command's environment, with the stream ``out`` for its results and ``err`` for its messages."""

    out: TextIO = field(default_factory=lambda: sys.stdout or _null_stream())
    err: TextIO = field(default_factory=lambda: sys.stderr or _null_stream())
    env: Mapping[str, str] = field(default_factory=lambda: os.environ)

    @property
    def colour(self) -> bool:
        """Whether to use colours. They need a terminal, and a non-empty ``NO_COLOR`` turns them off.

        See no-color.org.
        """
        return self.out.isatty() and not self.env.get("NO_COLOR") and self.env.get("TERM") != "dumb"

    @property
    def width(self) -> int | None:
        """The terminal's width in characters; ``None`` if the output is not a terminal."""
        if not self.out.isatty():
            return None
        given = self.env.get("COLUMNS", "")
        try:
            return (
                int(given) if given.isdecimal() else os.get_terminal_size(self.out.fileno()).columns or None
            )
        except OSError:
            return None

    def config_file(self, given: Path | None) -> Path | None:
        """Return the path of the daemon's configuration file, or ``None`` if no file is named.

        ``given`` takes precedence over the environment variable ``CONFIG_FILE_ENV``.
        """
        named = self.env.get(CONFIG_FILE_ENV)
        return given or (Path(named) if named else None)

    def say(self, text: str) -> None:
        """Print the text. Raises ``OutputError`` if that fails, for example on a full disk."""
        with _reporting_write_errors():
            print(harmless(text, colour=self.colour), file=self.out)

    def flush(self) -> None:
        with _reporting_write_errors():
            self.out.flush()

    def warn(self, text: str) -> None:
        print(harmless(text), file=self.err)

    def clear(self) -> None:
        """Clear the screen, if the output is a terminal."""
        if self.out.isatty():
            with _reporting_write_errors():
                self.out.write("\x1b[H\x1b[2J")

    def say_result(self, document: Mapping[str, Any], output: str) -> None:
        """Print a command's result as JSON or YAML, with an ``apiVersion``."""
        self.say(result_text(document, output))

    def say_file(self, document: Mapping[str, Any], output: str) -> None:
        """Print a document that the user can save as a file, as JSON or YAML without an ``apiVersion``."""
        self.say(file_text(document, output))


def result_text(document: Mapping[str, Any], output: str) -> str:
    """Return a command's result as JSON or YAML. ``apiVersion`` changes if keys are changed or removed."""
    return file_text({"apiVersion": API_VERSION, **document}, output)


def file_text(document: Mapping[str, Any], output: str) -> str:
    text = json.dumps(document, indent=2, ensure_ascii=False)
    return yaml_text(json.loads(text)).rstrip() if output == "yaml" else text


class OutputError(NumaplaceError):
    """The output cannot be written."""


@contextmanager
def _reporting_write_errors() -> Iterator[None]:
    try:
        yield
    except BrokenPipeError:
        raise
    except OSError as error:
        raise OutputError(f"cannot write the output: {error.strerror}") from error


def _null_stream() -> TextIO:
    """Return a substitute for a stream that the caller has closed (``>&-``)."""
    return open(os.devnull, "w", encoding="utf-8")


def command_parser(name: str, description: str, *, epilog: str) -> ArgumentParser:
    return ArgumentParser(
        prog=f"numaplace {name}",
        description=description,
        epilog=with_installed_paths(epilog),
        formatter_class=RawDescriptionHelpFormatter,
        allow_abbrev=False,
        color=False,
    )


def add_config_option(parser: ArgumentParser | _ArgumentGroup) -> None:
    """Add ``--config``, for ``Console.config_file``."""
    parser.add_argument(
        "--config",
        metavar="FILE",
        type=Path,
        help=f"the daemon's configuration file; also {CONFIG_FILE_ENV} (default: none)",
    )


def add_output_option(parser: ArgumentParser, *, people: str = "table") -> None:
    """Add the option ``-o``, which accepts ``json``, ``yaml`` and a human-readable format.

    ``people`` is the name of the human-readable format, which is the default.
    """
    parser.add_argument(
        "-o",
        "--output",
        choices=dict.fromkeys((people, "json", "yaml")),
        default=people,
        help=f"output format: {people} (the default), json or yaml",
    )
