"""A lightweight connection that runs precompiled statements directly on the DB-API driver, and its results."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Protocol

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql import server_sessions, statement_tracing
from kilonova.sql.error_kinds import is_node_unusable
from kilonova.sql.prepared_statements import PreparedStatement, StatementCache, get_statement_cache
from kilonova.sql.upsert import build_increment
from kilonova.sql.watchdog import Watchdog, get_watched

POSITIONAL: Final = "format"
"""The `paramstyle` that `Connection` needs on PostgreSQL and MariaDB engines. SQLite keeps its default."""
_WITH_COLUMNS = (sa.Insert, sa.Update)  # the names of their parameters are names of columns


ChangeListener = Callable[["Connection", Any, Any], None]
"""A function that gets a row before and after a change, inside the transaction."""


class Observer(Protocol):
    """A hook called around every statement and COMMIT. Tests use it to count statements or inject faults."""

    def before(self, connection: Connection, text: str) -> None:
        """Handle a statement just before the driver executes it."""
        ...

    def after(self, connection: Connection, text: str) -> None:
        """Handle a statement just after the driver has executed it."""
        ...


class Result:
    """The result of a statement. Rows are named tuples.

    rowcount: the number of changed rows. inserted_primary_key: the generated key of a single inserted row.
    """

    __slots__ = ("_key", "_rows", "rowcount")

    def __init__(self, rows: list[Any], rowcount: int, key: tuple[Any, ...] | None) -> None:
        self._rows, self.rowcount, self._key = rows, rowcount, key

    def __iter__(self) -> Iterator[Any]:
        return iter(self._rows)

    def all(self) -> list[Any]:
        """Return all rows of the statement's result."""
        return self._rows

    def first(self) -> Any:
        """Return the first row, or None."""
        return self._rows[0] if self._rows else None

    def one(self) -> Any:
        """Return the only row. Raises NoResultFound and MultipleResultsFound."""
        if len(self._rows) == 1:
            return self._rows[0]
        if self._rows:
            raise sa.exc.MultipleResultsFound(f"{len(self._rows)} rows were found, one was expected")
        raise sa.exc.NoResultFound("no row was found, one was expected")

    def scalar(self) -> Any:
        """Return the first value of the first row, or None."""
        return self._rows[0][0] if self._rows else None

    def scalar_one(self) -> Any:
        """Return the first value of the only row. Raises NoResultFound and MultipleResultsFound."""
        return self.one()[0]

    def scalars(self) -> list[Any]:
        """Return the first value of each row."""
        return [row[0] for row in self._rows]

    def mappings(self) -> list[dict[str, Any]]:
        """Return the rows as dictionaries."""
        return [row._mapping for row in self._rows]

    @property
    def inserted_primary_key(self) -> tuple[Any, ...] | None:
        return self._key


class Connection:
    """A pooled database connection, for use by one thread.

    driver: the DB-API connection.
    info: a dictionary that persists with the connection across pool checkouts.
    added: counter increments to write just before the commit, by table and key.
    announced: uuids of objects, such as servers, with a task that ended in this transaction; passed to
        `Database.on_announced` after the commit.
    after_commit: callbacks to run once the transaction is committed and closed.
    on_change: `Database.on_change`, in a write transaction.
    """

    __slots__ = (
        "_first_callbacks",
        "_pooled",
        "_statements",
        "_watch",
        "_watched",
        "added",
        "after_commit",
        "announced",
        "dialect",
        "driver",
        "info",
        "observer",
        "on_change",
    )

    def __init__(
        self, pooled: Any, dialect: sa.Dialect, observer: Observer | None = None, watch: Watchdog | None = None
    ) -> None:
        """Wrap `pooled`, a raw connection checked out from SQLAlchemy's pool."""
        self._pooled, self.observer, self.dialect = pooled, observer, dialect
        self.driver: Any = pooled.driver_connection
        self._watch, self._watched = watch, get_watched(self.driver)
        self.info: dict[Any, Any] = pooled.info
        self.after_commit: list[Callable[[], None]] = []
        self._first_callbacks = 0
        self.on_change: ChangeListener | None = None
        self.announced: list[str] = []
        self.added: dict[tuple[sa.Table, tuple[Any, ...]], int] = {}
        self._statements: StatementCache = get_statement_cache(dialect)

    def call_first_after_commit(self, function: Callable[[], None]) -> None:
        """Call a function after the commit, before the ordinary callbacks, which may start further work."""
        self.after_commit.insert(self._first_callbacks, function)
        self._first_callbacks += 1

    def announce(self, uuid: str) -> None:
        """Notify listeners, after the commit, that a task on the object with this uuid (such as a server) has ended.

        The uuid is passed to the callback `Database.on_announced`.
        """
        self.announced.append(uuid)

    def add(self, table: sa.Table, key: tuple[Any, ...], amount: int) -> None:
        """Increment the column `used` of the row with this primary key, creating the row if it is missing.

        All increments are written just before the commit, in sorted order. So transactions that update the same rows
        block each other as briefly as possible and cannot deadlock.
        """
        self.added[table, key] = self.added.get((table, key), 0) + amount

    def find_server_problem(self) -> str | None:
        """Return why the server accepts no writes, and discard the connection then. Raises SQLAlchemy's errors."""
        if self._watch is None or self._watched is None:
            return None
        try:
            with self._watched.waiting():
                problem = server_sessions.find_problem(self.driver, self.dialect.name)
        except self.dialect.loaded_dbapi.Error as error:
            raise self._translate_error(error, "the check of the server") from error
        if problem is not None:
            self._watch.note_loss(self.driver)
        return problem

    def _write_sums(self) -> None:
        rows: dict[sa.Table, list[dict[str, Any]]] = {}
        for (table, key), amount in sorted(self.added.items(), key=lambda item: (item[0][0].name, item[0][1])):
            if amount:
                names = table.primary_key.columns.keys()
                rows.setdefault(table, []).append({**dict(zip(names, key, strict=True)), "used": amount})
        for table, table_rows in rows.items():
            self.execute(build_increment(table, ("used",), self.dialect.name), table_rows)

    def execute(
        self, statement: Any, parameters: Mapping[str, Any] | Sequence[Mapping[str, Any]] | None = None
    ) -> Result:
        """Run a statement; with a list of parameter sets, run it once for each. Raises SQLAlchemy's errors."""
        if type(parameters) is not dict and isinstance(parameters, Sequence):  # the second test is slow
            if len(parameters) != 1:
                return self._execute_many(statement, parameters)
            parameters = parameters[0]
        given = parameters or {}
        names = tuple(given) if isinstance(statement, _WITH_COLUMNS) else None
        prepared, constants = self._statements.get(statement, names, False)
        text, values = prepared.bind(constants, given)
        return self._run(prepared, text, values, many=False)

    def _execute_many(self, statement: Any, parameters: Sequence[Mapping[str, Any]]) -> Result:
        names = tuple(parameters[0]) if isinstance(statement, _WITH_COLUMNS) else None
        prepared, constants = self._statements.get(statement, names, True)
        values = [prepared.bind(constants, each)[1] for each in parameters]
        return self._run(prepared, prepared.text, values, many=True)

    def _run(self, prepared: PreparedStatement, text: str, values: list[Any], *, many: bool) -> Result:
        observer, cursor = self.observer, None
        if (traced := statement_tracing.current.trace) is not None:
            traced.add(text)
        if observer is not None:
            observer.before(self, text)
        if (watched := self._watched) is not None:  # not `watched.waiting()`, which costs more
            watched.waiting_since = clock.monotonic()
        try:
            cursor = self.driver.cursor()
            if many:
                cursor.executemany(text, values)
            else:
                cursor.execute(text, values)
            if watched is not None:
                watched.waiting_since = None
            description = cursor.description
            rows = prepared.convert_rows(description, cursor.fetchall()) if description else []
            rowcount = cursor.rowcount
            key = getattr(cursor, "lastrowid", None)
            cursor.close()
        except self.dialect.loaded_dbapi.Error as error:
            raise self._translate_error(error, text, values, cursor) from error
        if observer is not None:
            observer.after(self, text)
        if prepared.returns_key:
            return Result([], rowcount, tuple(rows[0]) if rows else None)
        return Result(rows, rowcount, None if key is None else (key,))

    def commit(self) -> None:
        """Commit the transaction. Raises SQLAlchemy's errors."""
        if self.added:
            self._write_sums()
        observer = self.observer
        if observer is not None:
            observer.before(self, "COMMIT")
        try:
            self._wait_for(self.driver.commit)
        except self.dialect.loaded_dbapi.Error as error:
            raise self._translate_error(error, "COMMIT") from error
        if observer is not None:
            observer.after(self, "COMMIT")

    def rollback(self) -> None:
        """Roll back the transaction. If that fails, the connection is discarded."""
        if self._pooled.dbapi_connection is None:
            return  # it is broken
        try:
            self._wait_for(self.driver.rollback)
        except self.dialect.loaded_dbapi.Error as error:
            self._pooled.invalidate(error)

    def _wait_for(self, call: Callable[[], object]) -> None:
        if (watched := self._watched) is not None:
            watched.waiting_since = clock.monotonic()
        call()
        if watched is not None:
            watched.waiting_since = None

    def _translate_error(self, error: Any, text: str, values: Any = None, cursor: Any = None) -> BaseException:
        """Convert a driver error to SQLAlchemy's, and discard the connection if it is broken.

        A connection to an unusable node is discarded too, so that the load balancer can choose another node. In both
        cases the pools' other connections probably share its fate, and are replaced.
        """
        if self._watched is not None:
            self._watched.waiting_since = None
        lost = self.dialect.is_disconnect(error, self.driver, cursor) or is_node_unusable(error)
        if lost:
            if self._watch is not None:
                self._watch.note_loss(self.driver)
            self._pooled.invalidate(error)
        dbapi_error = self.dialect.loaded_dbapi.Error
        translated: BaseException = sa.exc.DBAPIError.instance(
            text, values, error, dbapi_error, connection_invalidated=lost, dialect=self.dialect
        )
        return translated
