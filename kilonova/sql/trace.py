"""Collects the statements that one thread runs, for the request log. Their texts have placeholders, never values."""

from __future__ import annotations

import threading
from typing import Final

_MOST_TEXTS: Final = 50
_LONGEST_TEXT: Final = 4000  # characters; long lists of placeholders exceed it


class StatementTrace:
    """A context manager. count: the statements that its thread has run in the block. texts: the first of them."""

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
        """Note a statement."""
        self.count += 1
        if self.count <= _MOST_TEXTS:
            self.texts.append(text[:_LONGEST_TEXT])


class _Current(threading.local):
    trace: StatementTrace | None = None


current: Final = _Current()
