"""Nova's databases for many short reads, which connect only to the databases that they use."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from typing import Any, cast

import sqlalchemy as sa

from kilonova.sql.external_database import SnapshotPool
from kilonova.takeover import source
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.source import NovaSource, NovaUrls


class _LazyConnection:
    def __init__(self, pool: SnapshotPool, stack: ExitStack) -> None:
        self.engine, self._pool, self._stack = pool.engine, pool, stack
        self._connection: sa.Connection | None = None

    def execute(self, statement: Any) -> Any:
        self._connection = self._connection or self._stack.enter_context(self._pool.open())
        return self._connection.execute(statement)


class NovaDatabases:
    """Pools of read-only connections. The cells and the tables are read once, at the first use. Thread-safe."""

    def __init__(self, urls: NovaUrls) -> None:
        self.urls, self._lock = urls, threading.Lock()
        self._described: NovaSource | None = None
        self._pools: dict[str, SnapshotPool] = {}

    @contextmanager
    def open(self) -> Iterator[NovaSource]:
        """Yield snapshots, each of which begins with its first query. Raises what `source.open_source` does."""
        described = self._describe()
        with ExitStack() as stack:

            def connect(snapshot: Snapshot, url: str) -> Snapshot:
                return replace(snapshot, connection=cast(sa.Connection, _LazyConnection(self._pools[url], stack)))

            cells = (replace(cell, database=connect(cell.database, cell.url)) for cell in described.cells)
            yield NovaSource(connect(described.api, self.urls.api), tuple(cells))

    def _describe(self) -> NovaSource:
        with self._lock:
            if self._described is None:
                with source.open_source(self.urls) as opened:
                    self._pools = {url: SnapshotPool(url) for url in (self.urls.api, *(c.url for c in opened.cells))}
                    self._described = opened
            return self._described

    def close(self) -> None:
        """Close the connections."""
        for pool in self._pools.values():
            pool.close()
