"""Tables of what a run has found, as Markdown."""

from collections.abc import Mapping


class Tables:
    """Rows under titles; the columns of a table are those of its first row."""

    def __init__(self) -> None:
        self._rows: dict[str, list[Mapping[str, object]]] = {}

    def __bool__(self) -> bool:
        return bool(self._rows)

    def add(self, title: str, row: Mapping[str, object]) -> None:
        self._rows.setdefault(title, []).append(row)

    def text(self) -> str:
        return "\n\n".join(f"### {title}\n{_table(rows)}" for title, rows in self._rows.items())


def _table(rows: list[Mapping[str, object]]) -> str:
    head = list(rows[0])
    lines = [head, ["---"] * len(head), *([str(row.get(key, "")) for key in head] for row in rows)]
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)
