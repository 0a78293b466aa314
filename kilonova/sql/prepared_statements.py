"""A cache of SQLAlchemy statements, each compiled once to SQL text for the driver.

Executing through SQLAlchemy costs ten times as much as the driver alone, because it looks up the compiled form and sets
up cursors and results for every feature that a statement might use. A `PreparedStatement` does only the work that its
statement needs.
"""

from __future__ import annotations

from collections import namedtuple
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field
from functools import cache, lru_cache
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass

Processor = Callable[[Any], Any]
Parameters = Mapping[str, Any]
Names = tuple[str, ...] | None

_LENGTHS: Final = (0, 1, 2, 3, 4, 6, 8, 12, 16, 24, 32, 48, 64, 96, 128, 192, 256, 384, 512, 768, 1024)
"""IN list lengths that get their own SQL text. Shorter lists are padded to the next length with their last value.
The texts for longer ones are not kept."""
_PADDING: Final = {size: next(n for n in _LENGTHS if n >= size) - size for size in range(_LENGTHS[-1])}
_CACHE_SIZE: Final = 2048  # statements
_MAX_LAYOUTS: Final = 64  # SQL texts of one statement


class PreparedStatement:
    """A statement compiled to SQL text with positional parameters, for one dialect and set of parameter names."""

    __slots__ = (
        "_callables",
        "_compiled",
        "_defaults",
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

    def __init__(self, statement: Any, dialect: sa.Dialect, names: Names, key: Any, *, many: bool) -> None:
        """Compile a SQLAlchemy statement to SQL text for a dialect.

        names: the columns that an INSERT or UPDATE sets, which are also the names of its parameters.
        key: SQLAlchemy's cache key of the statement, or None if it has none.
        """
        compiled: Any = statement.compile(dialect=dialect, column_keys=names, for_executemany=many, cache_key=key)
        binds = {name: bind for bind, name in compiled.bind_names.items()}
        self._compiled, self.text = compiled, compiled.string
        self._names: tuple[str, ...] = tuple(compiled.positiontup or ())
        self._defaults: dict[str, Any] = {}
        self._callables: list[tuple[str, Processor]] = []
        for column, default in _get_defaults(compiled):
            if default.is_scalar:
                self._defaults[column.key] = default.arg
            else:
                self._callables.append((column.key, default.arg))
        processors = {name: bind.type.dialect_impl(dialect).bind_processor(dialect) for name, bind in binds.items()}
        self._processors = {name: process for name, process in processors.items() if process is not None}
        self._lists = tuple(name for name, bind in binds.items() if bind.expanding)
        self._layouts: dict[tuple[int, ...], tuple[str, tuple[str, ...]]] = {}
        self.returns_key = bool(compiled.effective_returning) and not getattr(statement, "_returning", ())
        self._types = [column.type.dialect_impl(dialect) for column in _get_result_columns(statement, compiled)]
        self._dialect = dialect
        self._row_processors: list[tuple[int, Processor]] = []
        self._row_type: Any = None

    def get_constants(self, key: Any) -> dict[str, Any]:
        """Return the values that are built into a statement of the same structure, given its cache key."""
        compiled = self._compiled
        values = compiled.construct_params(
            extracted_parameters=key and key.bindparams, escape_names=False, _check=False
        )
        constants = {name: values[name] for bind, name in compiled.bind_names.items() if not bind.required}
        for name, _ in self._callables:
            constants.pop(name, None)
        return constants | self._defaults

    def bind(self, constants: Parameters, parameters: Parameters) -> tuple[str, list[Any]]:
        """Return the text and the positional parameters. Raises StatementError when a parameter is missing."""
        values: Parameters = {**constants, **parameters} if constants else parameters
        if self._callables:
            values = {**{name: make(None) for name, make in self._callables}, **values}
        try:
            if self._lists:
                return self._bind_lists(values)
            positional = [values[name] for name in self._names]
        except KeyError as error:
            raise sa.exc.StatementError(f"no value for the parameter {error}", self.text, None, error) from error
        if self._processors:
            get = self._processors.get
            positional = [
                value if (process := get(name)) is None else process(value)
                for name, value in zip(self._names, positional, strict=True)
            ]
        return self.text, positional

    def convert_rows(self, description: Sequence[Sequence[Any]], driver_rows: Sequence[Sequence[Any]]) -> list[Any]:
        """Convert the driver's rows to named tuples of Python values. description: the cursor's `description`."""
        if not self._types:  # plain text, whose columns may differ between databases
            return list(map(_create_row_type(tuple(column[0] for column in description))._make, driver_rows))
        if self._row_type is None:
            self._row_processors = [
                (index, process)
                for index, (type_, column) in enumerate(zip(self._types, description, strict=False))
                if (process := type_.result_processor(self._dialect, column[1])) is not None
            ]
            self._row_type = _create_row_type(tuple(column[0] for column in description))
        make = self._row_type._make
        if not self._row_processors:
            return [make(row) for row in driver_rows]
        rows = []
        for row in driver_rows:
            values = list(row)
            for index, process in self._row_processors:
                values[index] = process(values[index])
            rows.append(make(values))
        return rows

    def _bind_lists(self, values: Parameters) -> tuple[str, list[Any]]:
        lists = {name: _pad_list(values[name]) for name in self._lists}
        lengths = tuple(map(len, lists.values()))
        layout = self._layouts.get(lengths)
        if layout is None:
            layout = self._build_layout(lists)
            if len(self._layouts) >= _MAX_LAYOUTS:  # the lengths of several lists combine
                self._layouts.clear()
            if max(lengths) <= _LENGTHS[-1]:
                self._layouts[lengths] = layout
        text, names = layout
        positional: list[Any] = []
        for name in names:
            process, list_values = self._processors.get(name), lists.get(name)
            raw_values = (values[name],) if list_values is None else list_values
            positional += raw_values if process is None else [process(value) for value in raw_values]
        return text, positional

    def _build_layout(self, lists: Mapping[str, Sequence[Any]]) -> tuple[str, tuple[str, ...]]:
        """Return the SQL text for IN lists of these lengths, and the parameter names in positional order."""
        values = dict.fromkeys(self._names) | {name: list(members) for name, members in lists.items()}
        state = self._compiled.construct_expanded_state(values)
        list_of = {item: name for name, items in state.parameter_expansion.items() for item in items}
        names: list[str] = []
        for position in state.positiontup or ():
            name = list_of.get(position, position)
            if name not in lists or position == state.parameter_expansion[name][0]:
                names.append(name)
        return state.statement, tuple(names)


@dataclass(frozen=True, slots=True)
class _Structure:
    """A statement as a dictionary key, equal for statements that differ only in their values."""

    compared: tuple[Any, ...]
    names: Names
    many: bool
    statement: Any = field(compare=False)
    key: Any = field(compare=False)


class StatementCache:
    """The LRU caches of the prepared statements of one dialect.

    A statement that was built once is found by its identity. One that is built for each call is found by its
    structure, which takes longer but compiles nothing either.

    get(statement, names, many): returns the prepared statement and the values that are built into `statement`.
    compiled: the number of statements compiled so far.
    """

    def __init__(self, dialect: sa.Dialect) -> None:
        self._dialect, self.compiled = dialect, 0
        self._get_by_structure = lru_cache(maxsize=_CACHE_SIZE)(self._compile)
        self.get = lru_cache(maxsize=_CACHE_SIZE)(self._prepare)

    def _prepare(self, statement: Any, names: Names, many: bool) -> tuple[PreparedStatement, dict[str, Any]]:
        key = statement._generate_cache_key()
        if key is None:
            prepared = self._compile(_Structure((), names, many, statement, None))
        else:
            compared = key.key, *(bind.required for bind in key.bindparams)
            prepared = self._get_by_structure(_Structure(compared, names, many, statement, key))
        return prepared, prepared.get_constants(key)

    def _compile(self, structure: _Structure) -> PreparedStatement:
        self.compiled += 1
        return PreparedStatement(
            structure.statement, self._dialect, structure.names, structure.key, many=structure.many
        )


@cache
def _get_cache(dialect: _DialectKey) -> StatementCache:
    return StatementCache(dialect.value)


@lru_cache(maxsize=64)
def get_statement_cache(dialect: sa.Dialect) -> StatementCache:
    """Return the statement cache for a connected dialect. All databases of the same kind and version share it."""
    return _get_cache(_DialectKey(dialect))


class _DialectKey:
    """A cache key that is equal for all dialects for which SQLAlchemy compiles the same SQL text."""

    def __init__(self, dialect: sa.Dialect) -> None:
        self.value = dialect
        version, mariadb = getattr(dialect, "server_version_info", None), getattr(dialect, "is_mariadb", False)
        self._key = (dialect.name, dialect.driver, version, mariadb)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, _DialectKey) and self._key == other._key

    def __hash__(self) -> int:
        return hash(self._key)


def _pad_list(values: Any) -> list[Any]:
    items = list(values)
    return items + items[-1:] * _PADDING.get(len(items), 0)


def _get_defaults(compiled: Any) -> list[tuple[Any, Any]]:
    """Return (column, default) for the columns that the statement fills from their default or onupdate value."""
    if compiled.isinsert:
        return [(column, column.default) for column in compiled.insert_prefetch]
    if compiled.isupdate:
        return [(column, column.onupdate) for column in compiled.update_prefetch]
    return []


def _get_result_columns(statement: Any, compiled: Any) -> Sequence[Any]:
    if compiled.effective_returning:
        return tuple(compiled.effective_returning)
    return tuple(getattr(statement, "selected_columns", ()))


@lru_cache(maxsize=_CACHE_SIZE)
def _create_row_type(names: tuple[str, ...]) -> Any:
    """Create a named tuple class for rows, whose `_mapping` property is the row as a dictionary."""
    plain: Any = namedtuple("Row", names, rename=True)  # type: ignore[misc]  # the fields are known at run time only
    mapping = property(lambda row: dict(zip(names, row, strict=True)))
    return type("Row", (plain,), {"__slots__": (), "_mapping": mapping})
