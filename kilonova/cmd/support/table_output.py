"""Tables on standard output, in the format of `nova-manage` and `openstack`, or as JSON.

Columns are as wide as their values and never cut, because scripts split the lines at the bars.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable, Sequence
from typing import Any

from kilonova.core.escaping import to_printable


def add_format_option(parser: argparse.ArgumentParser) -> None:
    """Add the option --format."""
    parser.add_argument(
        "-f", "--format", choices=("table", "json"), default="table", help="output format (default: table)"
    )


def show(columns: Sequence[str], rows: Iterable[Sequence[Any]], form: str = "table") -> None:
    """Print rows as a table or as JSON objects, whose keys are the column names in lower case."""
    rows = list(rows)
    if form == "json":
        keys = [column.lower().replace(" ", "_") for column in columns]
        print(json.dumps([dict(zip(keys, row, strict=True)) for row in rows], indent=2))
        return
    texts = [["" if value is None else to_printable(str(value)) for value in row] for row in rows]
    widths = [max(map(len, column)) for column in zip(columns, *texts, strict=True)]
    rule = "+" + "+".join("-" * (width + 2) for width in widths) + "+"
    print(rule, _format_row(columns, widths), rule, *(_format_row(row, widths) for row in texts), rule, sep="\n")


def _format_row(row: Sequence[str], widths: Sequence[int]) -> str:
    return "|" + "|".join(f" {text:<{width}} " for text, width in zip(row, widths, strict=True)) + "|"
