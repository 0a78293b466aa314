"""Tables on standard output, in the format of `nova-manage` and `openstack`, or as JSON.

Columns are as wide as their values and never cut, because scripts split the lines at the bars.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any

from kilonova.core.escaping import to_printable


def add_format_option(parser: argparse.ArgumentParser, default: str = "table") -> None:
    """Add the option --format. default: the name of the format for people."""
    text = f"output format (default: {default})"
    parser.add_argument("-f", "--format", choices=(default, "json"), default=default, help=text)


def show_document(document: Any, form: str, print_text: Callable[[Any], object]) -> None:
    """Print a document as JSON, or for people by calling `print_text` with it."""
    if form == "json":
        print(json.dumps(document, indent=2))
    else:
        print_text(document)


def show(columns: Sequence[str], rows: Iterable[Sequence[Any]], form: str = "table", empty: str | None = None) -> None:
    """Print rows as a table or as JSON objects, whose keys are the column names in lower case.

    empty: the text that replaces a table without rows.
    """
    table, keys = list(rows), [column.lower().replace(" ", "_") for column in columns]
    document = [dict(zip(keys, row, strict=True)) for row in table]
    show_document(document, form, lambda _: _print_table(columns, table, empty))


def _print_table(columns: Sequence[str], rows: list[Sequence[Any]], empty: str | None) -> None:
    if not rows and empty is not None:
        print(empty, end="\n" if empty else "")
        return
    texts = [["" if value is None else to_printable(str(value)) for value in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(columns, *texts, strict=True)]
    rule = "+" + "+".join("-" * (width + 2) for width in widths) + "+"
    print(rule, _format_row(columns, widths), rule, *(_format_row(row, widths) for row in texts), rule, sep="\n")


def _format_row(row: Sequence[str], widths: Sequence[int]) -> str:
    return "|" + "|".join(f" {text:<{width}} " for text, width in zip(row, widths, strict=True)) + "|"
