"""Records the statements that a part of the code sends to databases."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field

from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.prepared_statements import get_statement_cache


@dataclass
class Statements:
    """The statements in their order, with a COMMIT at the end of each transaction that writes."""

    texts: list[str] = field(default_factory=list)

    def before(self, connection: Connection, text: str) -> None:
        self.texts.append(text)

    def after(self, connection: Connection, text: str) -> None:
        """Only the number matters."""

    @property
    def verbs(self) -> list[str]:
        """The first word of each."""
        return [text.split()[0] for text in self.texts]


def count_compiled(*databases: Database) -> int:
    """The number of statements that this process has compiled for these kinds of databases."""
    caches = set()
    for database in databases:
        with database.read() as connection:
            caches.add(get_statement_cache(connection.dialect))
    return sum(cache.compiled for cache in caches)


@contextmanager
def recorded(*databases: Database, into: Statements | None = None) -> Iterator[Statements]:
    """The statements of these databases inside the block."""
    made = into or Statements()
    before = [database.observer for database in databases]
    for database in databases:
        database.observer = made
    try:
        yield made
    finally:
        for database, observer in zip(databases, before, strict=True):
            database.observer = observer
