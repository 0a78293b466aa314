"""Tracing of the SQL statements that a thread runs, for the request log. Parameter values are never recorded."""

from __future__ import annotations

import threading
from typing import Final

_MAX_TEXTS: Final = 50
_MAX_TEXT_LENGTH: Final = 4000  # characters; long lists of placeholders exceed it


class StatementTrace:
    """A context manager that records the SQL statements that its thread runs inside the block.

    count: their number.
    texts: the SQL text of the first 50.
    """

    __slots__ = ("count", "texts")

    def __init__(self) -> None:
        self.count = 0
        self.texts: list[str] = []

    def __enter__(self) -> StatementTrace:
        current.trace = self
        return self

    def __exit__(self, *_error: object) -> None:
        current.trace = None

    def add(self, text: str) -> None:
        """Count an executed SQL statement, and keep its text if it is among the first 50."""
        self.count += 1
        if self.count <= _MAX_TEXTS:
            self.texts.append(text[:_MAX_TEXT_LENGTH])


class _Current(threading.local):
    trace: StatementTrace | None = None


current: Final = _Current()
