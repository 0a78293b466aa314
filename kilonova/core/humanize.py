"""Formats counts and lists of names for human-readable messages."""

from __future__ import annotations

import re
from collections.abc import Sequence


def format_count(number: int, noun: str) -> str:
    """Format a count with its noun in singular or plural: `1 host`, `1,000 hosts`."""
    return f"1 {noun}" if number == 1 else f"{number:,} {noun}s"


def to_natural_key(name: str) -> tuple[str, str]:
    """Return a key that sorts the numbers in names by value: `compute-4` before `compute-10`."""
    return re.sub(r"[0-9]+", lambda number: number[0].zfill(20), name), name


def format_list(names: Sequence[str], limit: int = 10) -> str:
    """Join the first `limit` names with commas, and count the rest: `a, b and 3 more`."""
    return ", ".join(names[:limit]) + (f" and {len(names) - limit:,} more" if len(names) > limit else "")
