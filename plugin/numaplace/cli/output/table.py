"""Renders tables with aligned columns, and with bold headings if colour is on."""

import re
import textwrap
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from itertools import islice

# The daemon prints no tables.
lazy from tabulate import tabulate

from numaplace.core.model.names import CPU, MEMORY, ResourceName, is_memory
lazy from numaplace.core.model.podresources import MemoryBlock

NOTHING = "-"
_RESET = "\x1b[0m"
BOLD = "\x1b[1m"
YELLOW = "\x1b[33m"
GREEN = "\x1b[32m"

Cell = str | int


WIDTH = 100
"""The width, in characters, of output that does not go to a terminal."""
FEWEST_COLUMNS = 16
"""Wrapping never makes a column narrower than this many characters.

A narrower column would be harder to read than a long line.
"""
GAP = "    "
"""The space between two columns."""
DETAIL_INDENT = 10

_width: ContextVar[int | None] = ContextVar("width", default=None)


@contextmanager
def tables_fit(width: int | None) -> Iterator[None]:
    """Limit all tables within this context to the terminal's ``width``; ``None`` means no limit."""
    before = _width.set(width)
    try:
        yield
    finally:
        _width.reset(before)


def paint(text: str, style: str, *, colour: bool) -> str:
    return f"{style}{text}{_RESET}" if colour and text else text


def filled(text: str, width: int = WIDTH, *, indent: str = "") -> str:
    """Wrap the text between words, so that names stay whole. ``indent`` begins each further line."""
    lines = textwrap.wrap(
        text, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False
    )
    return "\n".join(lines)


def render_table(
    headings: Sequence[str],
    rows: Iterable[Sequence[Cell]],
    *,
    right: Sequence[str] = (),
    colour: bool = False,
    wrap: bool = True,
) -> str:
    """Return the table's lines without trailing blanks. Columns named in ``right`` are right-aligned.

    If the table is wider than the terminal, the text of its widest columns is wrapped. ``wrap=False`` turns
    that off.
    """
    cells = [list(map(str, row)) for row in rows]
    width = _width.get()
    if wrap and width is not None:
        cells = _fitted(headings, cells, width)
    return _laid_out(headings, cells, right=right, colour=colour)


def table_or_list(headings: Sequence[str], rows: Sequence[Sequence[str]], *, colour: bool = False) -> str:
    """Return the rows as a table, or as a list if the table would be too wide.

    The list avoids breaking a long name over two lines. In the list, each row's first cell is a heading, and
    the row's other cells follow on separate lines.
    """
    width = _width.get() or WIDTH

    def fold(cell: str, room: int) -> str:
        return "\n".join(filled(line, max(room, FEWEST_COLUMNS), indent="  ") for line in cell.splitlines())

    room = width - _columns(_laid_out(headings, [(*row[:-1], "") for row in rows], right=(), colour=False))
    folded = [(*row[:-1], fold(row[-1], room + len(headings[-1]))) for row in rows]
    if _columns(table := _laid_out(headings, folded, right=(), colour=colour)) <= width:
        return table
    labels = max(map(len, headings[1:]))
    lines = [paint(headings[0], BOLD, colour=colour)]
    for first, *cells in rows:
        lines += [first] if first else []
        for heading, cell in zip(headings[1:], cells, strict=True):
            parts = [] if cell == NOTHING else fold(cell, width - labels - 4).splitlines()
            lines += (f"  {'' if at else heading:{labels}}  {part}" for at, part in enumerate(parts))
    return "\n".join(lines)


def table_with_details(
    headings: Sequence[str],
    rows: Sequence[tuple[Sequence[str], str]],
    *,
    right: Sequence[str] = (),
    colour: bool = False,
) -> str:
    """Return a table with a text below each row, for details that are too long for a column."""
    width, indent = _width.get() or WIDTH, " " * DETAIL_INDENT
    heading, *laid_out = _laid_out(headings, [cells for cells, _ in rows], right=right, colour=colour).split(
        "\n"
    )
    lines, remaining = [heading], iter(laid_out)
    for cells, details in rows:
        height = 1 + max(cell.count("\n") for cell in cells)
        lines += islice(remaining, height)
        lines += (filled(indent + line, width, indent=f"{indent}  ") for line in details.splitlines())
    return "\n".join(lines)


def _columns(text: str) -> int:
    return max(map(len, re.sub("\x1b.*?m", "", text).splitlines()))


def _fitted(headings: Sequence[str], cells: Sequence[Sequence[str]], width: int) -> list[list[str]]:
    """Return the cells, with the widest columns wrapped until the table fits into ``width``, if possible."""
    columns = [
        max(map(len, [heading, *(line for row in cells for line in row[number].splitlines())]))
        for number, heading in enumerate(headings)
    ]
    excess = sum(columns) + len(GAP) * (len(columns) - 1) - width
    while excess > 0 and (widest := max(columns)) > FEWEST_COLUMNS:
        narrower = max(widest - excess, *(one for one in (*columns, FEWEST_COLUMNS) if one < widest))
        columns[columns.index(widest)] = narrower
        excess -= widest - narrower
    return [
        [
            "\n".join(part for line in cell.splitlines() for part in textwrap.wrap(line, limit) or [""])
            for cell, limit in zip(row, columns, strict=True)
        ]
        for row in cells
    ]


def _laid_out(
    headings: Sequence[str], cells: Sequence[Sequence[str]], *, right: Sequence[str], colour: bool
) -> str:
    text = tabulate(
        cells,
        headers=[paint(heading, BOLD, colour=colour) for heading in headings],
        tablefmt="plain",
        colalign=["right" if heading in right else "left" for heading in headings],
        disable_numparse=True,
    )
    return "\n".join(line.rstrip() for line in text.splitlines())


_UNITS = ("B", "KiB", "MiB", "GiB", "TiB", "PiB")


def human_bytes(size_bytes: int) -> str:
    """Format the size with a binary unit and at most one decimal, such as ``2 GiB`` or ``1.5 MiB``."""
    size, unit = float(size_bytes), 0
    while size >= 1024 and unit < len(_UNITS) - 1:
        size, unit = size / 1024, unit + 1
    number = f"{size:.0f}" if size == int(size) else f"{size:.1f}"
    return f"{number} {_UNITS[unit]}"


def unit_of(resource: ResourceName) -> str:
    """Return ``cpus``, ``bytes`` or ``devices``."""
    if resource == CPU:
        return "cpus"
    return "bytes" if is_memory(resource) else "devices"


def amount(resource: ResourceName, number: int) -> str:
    return human_bytes(number) if unit_of(resource) == "bytes" else str(number)


def sizes(blocks: Iterable[MemoryBlock]) -> str:
    """Return the sizes of the memory blocks as text. A size of hugepages is followed by their type."""
    return (
        ", ".join(
            human_bytes(block.size_bytes) + (f" {block.type}" if block.type != MEMORY else "")
            for block in blocks
            if block.size_bytes
        )
        or NOTHING
    )
