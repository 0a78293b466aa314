"""Compiles SQLAlchemy statements to text for the driver, each once.

SQLAlchemy builds the statements. To run one through SQLAlchemy costs ten times as much as the driver needs, because it
looks up the compiled form, and prepares cursors and results for all that a statement might want. A `Prepared` has only
what this statement wants.
"""

from __future__ import annotations

from collections import namedtuple
from collections.abc import Callable, Mapping, Sequence
from functools import cache, lru_cache
from typing import Any, Final

import sqlalchemy as sa

Processor = Callable[[Any], Any]
Parameters = Mapping[str, Any]

_LENGTHS: Final = (0, 1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256, 384, 512, 768, 1024)
"""Lengths of the lists after IN that get a text of their own. A list in between is filled up with its last value."""
_KEPT: Final = 2048  # statements


class Prepared:
    """A statement as text with positional parameters, for one dialect and one set of parameter names."""

    __slots__ = (
        "_callables",
        "_compiled",
        "_constants",
        "_dialect",
        "_layouts",
        "_lists",
        "_names",
        "_processors",
        "_row_processors",
        "_row_type",
        "_types",
        "returns_key",
        "text",
    )

    def __init__(self, statement: Any, dialect: sa.Dialect, names: Sequence[str] | None, *, many: bool) -> None:
        """names: of the parameters of an INSERT or UPDATE, which sets the columns of these names."""
        compiled: Any = statement.compile(dialect=dialect, column_keys=names, for_executemany=many)
        binds = {name: bind for bind, name in compiled.bind_names.items()}
        self._compiled, self.text = compiled, compiled.string
        self._names: tuple[str, ...] = tuple(compiled.positiontup or ())
        self._constants = {name: bind.effective_value for name, bind in binds.items() if not bind.required}
        self._callables: list[tuple[str, Processor]] = []
        for column, default in _defaults(compiled):
            if default.is_scalar:
                self._constants[column.key] = default.arg
            else:
                self._constants.pop(column.key, None)
                self._callables.append((column.key, default.arg))
        processors = {name: bind.type.dialect_impl(dialect).bind_processor(dialect) for name, bind in binds.items()}
        self._processors = {name: process for name, process in processors.items() if process is not None}
        self._lists = tuple(name for name, bind in binds.items() if bind.expanding)
        self._layouts: dict[tuple[int, ...], tuple[str, tuple[str, ...]]] = {}
        self.returns_key = bool(compiled.effective_returning) and not getattr(statement, "_returning", ())
        self._types = [column.type.dialect_impl(dialect) for column in _result_columns(statement, compiled)]
        self._dialect = dialect
        self._row_processors: list[tuple[int, Processor]] = []
        self._row_type: Any = None

    def bind(self, parameters: Parameters) -> tuple[str, list[Any]]:
        """Return the text and the positional parameters. Raises StatementError when a parameter is missing."""
        values: Parameters = {**self._constants, **parameters} if self._constants else parameters
        if self._callables:
            values = {**{name: make(None) for name, make in self._callables}, **values}
        try:
            if self._lists:
                return self._bind_lists(values)
            found = [values[name] for name in self._names]
        except KeyError as error:
            raise sa.exc.StatementError(f"no value for the parameter {error}", self.text, None, error) from error
        if self._processors:
            get = self._processors.get
            found = [
                value if (process := get(name)) is None else process(value)
                for name, value in zip(self._names, found, strict=True)
            ]
        return self.text, found

    def rows(self, description: Sequence[Sequence[Any]], found: Sequence[Sequence[Any]]) -> list[Any]:
        """Return the driver's rows as named tuples with Python's types. description: the cursor's."""
        if self._row_type is None:
            self._row_processors = [
                (index, process)
                for index, (type_, column) in enumerate(zip(self._types, description, strict=False))
                if (process := type_.result_processor(self._dialect, column[1])) is not None
            ]
            self._row_type = _row_type(tuple(column[0] for column in description))
        make = self._row_type._make
        if not self._row_processors:
            return [make(row) for row in found]
        rows = []
        for row in found:
            values = list(row)
            for index, process in self._row_processors:
                values[index] = process(values[index])
            rows.append(make(values))
        return rows

    def _bind_lists(self, values: Parameters) -> tuple[str, list[Any]]:
        lists = {name: _filled_up(values[name]) for name in self._lists}
        lengths = tuple(len(one) for one in lists.values())
        layout = self._layouts.get(lengths)
        if layout is None:
            layout = self._layouts[lengths] = self._layout(lists)
        text, names = layout
        found: list[Any] = []
        for name in names:
            process, several = self._processors.get(name), lists.get(name)
            some = (values[name],) if several is None else several
            found += some if process is None else [process(value) for value in some]
        return text, found

    def _layout(self, lists: Mapping[str, Sequence[Any]]) -> tuple[str, tuple[str, ...]]:
        """Return the text for lists of these lengths, and the names of the parameters in the text's order."""
        values = dict.fromkeys(self._names) | {name: list(one) for name, one in lists.items()}
        state = self._compiled.construct_expanded_state(values)
        list_of = {item: name for name, items in state.parameter_expansion.items() for item in items}
        names: list[str] = []
        for position in state.positiontup or ():
            name = list_of.get(position, position)
            if name not in lists or position == state.parameter_expansion[name][0]:
                names.append(name)
        return state.statement, tuple(names)


class PreparedStatements:
    """The prepared statements of one dialect.

    Most statements are built at import, and stay here. Those that are built for a single request push each other out.
    """

    def __init__(self, dialect: sa.Dialect) -> None:
        def prepare(statement: Any, names: tuple[str, ...] | None, many: bool) -> Prepared:
            return Prepared(statement, dialect, names, many=many)

        self._get = lru_cache(maxsize=_KEPT)(prepare)

    def get(self, statement: Any, names: tuple[str, ...] | None, many: bool) -> Prepared:
        """Return the prepared form of a statement. names: of the parameters, where they decide about its columns."""
        return self._get(statement, names, many)

    @property
    def misses(self) -> int:
        """How many statements had to be prepared so far."""
        return self._get.cache_info().misses


@cache
def _of_dialect(dialect: _Dialect) -> PreparedStatements:
    return PreparedStatements(dialect.value)


def prepared_statements(dialect: sa.Dialect) -> PreparedStatements:
    """Return the prepared statements for a dialect. All databases of one kind and version share them."""
    return _of_dialect(_Dialect(dialect))


class _Dialect:
    """A dialect that equals others for which SQLAlchemy compiles the same text."""

    def __init__(self, dialect: sa.Dialect) -> None:
        self.value = dialect
        version, mariadb = getattr(dialect, "server_version_info", None), getattr(dialect, "is_mariadb", False)
        self._key = (dialect.name, dialect.driver, version, mariadb)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _Dialect) and self._key == other._key

    def __hash__(self) -> int:
        return hash(self._key)


def _filled_up(values: Any) -> list[Any]:
    found = list(values)
    length = next((length for length in _LENGTHS if length >= len(found)), len(found))
    return found + found[-1:] * (length - len(found))


def _defaults(compiled: Any) -> list[tuple[Any, Any]]:
    """Return the columns that the statement fills from their defaults, with these."""
    if compiled.isinsert:
        return [(column, column.default) for column in compiled.insert_prefetch]
    if compiled.isupdate:
        return [(column, column.onupdate) for column in compiled.update_prefetch]
    return []


def _result_columns(statement: Any, compiled: Any) -> Sequence[Any]:
    if compiled.effective_returning:
        return tuple(compiled.effective_returning)
    return tuple(getattr(statement, "selected_columns", ()))


def _row_type(names: tuple[str, ...]) -> Any:
    """Return a named tuple, whose `_mapping` is the row as a dictionary."""
    plain: Any = namedtuple("Row", names, rename=True)  # type: ignore[misc]  # the fields are known at run time only
    mapping = property(lambda row: dict(zip(names, row, strict=True)))
    return type("Row", (plain,), {"__slots__": (), "_mapping": mapping})
