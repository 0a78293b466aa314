"""Tables for the generated pages of the manual."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

Row = Iterable[object]


def render_table(head: Iterable[str], rows: Iterable[Row]) -> Iterator[str]:
    """Yield the lines of a Markdown table, escaping `|` in cells."""
    names = tuple(head)
    yield "| " + " | ".join(names) + " |"
    yield "|" + "---|" * len(names)
    for row in rows:
        yield "| " + " | ".join(" ".join(str(cell).replace("|", "\\|").split()) for cell in row) + " |"
