"""Functions shared by the commands that run move batches: `kilonova host` and `kilonova rebalance`."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable
from typing import Any, Final

from kilonova.cmd.support import table_output
from kilonova.core import clock

_POLL_S: Final = 0.5

Document = dict[str, Any]


def follow(title: str, batch: Document, read: Callable[[], Document]) -> Document:
    """Poll until a batch ends, even while it is paused; print each change to standard error."""
    last_summary = ""
    while batch["status"] not in ("done", "cancelled", "failed"):
        if batch["servers"] and last_summary != format_summary(title, batch):
            print(last_summary := format_summary(title, batch), file=sys.stderr)
        clock.sleep(_POLL_S)
        batch = read()
    return batch


def format_summary(title: str, batch: Document) -> str:
    """Return a sentence with a batch's status and its number of servers in each status."""
    counts = Counter(member["status"] for member in batch["servers"])
    counts += Counter("harmed" for member in batch["servers"] if member.get("harmed_by"))
    numbers = ", ".join(f"{status}: {count}" for status, count in sorted(counts.items()))
    return f"The {title} is {batch['status']}{f' ({numbers})' if numbers else ''}."


def is_incomplete(batch: Document) -> bool:
    """Return whether a batch has failed, was cancelled, or has harmed a server or left one on its host."""
    is_left = any(member["status"] == "stays" or member.get("harmed_by") for member in batch["servers"])
    return is_left or batch["status"] in ("failed", "cancelled")


def show_members(members: list[Document], columns: tuple[str, ...], form: str = "table") -> None:
    """Print the servers of a batch or plan. The reason is why a server does not move, or else why it does."""
    rows = (
        member | {"reason": member["reason"] or member.get("move_reason")} if form != "json" else member
        for member in members
    )
    table_output.show(columns, ([row[column.lower()] for column in columns] for row in rows), form)
