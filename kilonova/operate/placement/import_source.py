"""Reads the database of an OpenStack Placement for an import, in pages and from a single snapshot.

Its tables lack foreign keys that Kilonova's have, so an allocation may refer to a provider, class or consumer that does
not exist. Allocations without a provider or class are left out and counted.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any, Final, NamedTuple

import sqlalchemy as sa
from sqlalchemy.engine import Connection

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.sql.external_database import translate_errors
from kilonova.sql.urls import mask_password

PAGE_SIZE: Final = 1000


class SourceUnusable(Invalid):
    code, message = "source_unusable", "The database {database} cannot be imported: {reason}."


class Timestamps(NamedTuple):
    """A row's creation and update times. Missing times become 1970, so that repeated imports write equal values."""

    created_at: datetime
    updated_at: datetime


class Provider(NamedTuple):
    """A resource provider in the source database. `id` and `parent_id` are the source's ids."""

    id: int
    uuid: str
    name: str
    generation: int
    parent_id: int | None
    timestamps: Timestamps


class Consumer(NamedTuple):
    """A consumer that has allocations in the source database."""

    uuid: str
    project_id: str
    user_id: str
    generation: int
    type_name: str | None
    timestamps: Timestamps


@dataclass(frozen=True)
class ImportSource:
    """A connection to a snapshot of the source Placement database.

    has_types: its schema has consumer types (since microversion 1.38).
    """

    connection: Connection
    has_types: bool

    def all(self, statement: sa.Executable, **parameters: Any) -> Sequence[Any]:
        """Execute a statement and return all rows. Raises DatabaseUnreachable or DatabaseRejected if that fails."""
        with translate_errors(self.connection.engine.url):
            return self.connection.execute(statement, parameters).all()


_EPOCH: Final = datetime(1970, 1, 1)
_TIMESTAMP_COLUMNS: Final = ("created_at", "updated_at")
_COLUMNS: Final = {
    "resource_providers": ("id", "uuid", "name", "generation", "parent_provider_id"),
    "inventories": (
        "resource_provider_id", "resource_class_id", "total", "reserved", "min_unit", "max_unit", "step_size",
        "allocation_ratio",
    ),
    "allocations": ("id", "resource_provider_id", "consumer_id", "resource_class_id", "used"),
    "consumers": ("id", "uuid", "project_id", "user_id", "generation", "consumer_type_id"),
    "consumer_types": ("id", "name"),
    "projects": ("id", "external_id"),
    "users": ("id", "external_id"),
    "resource_classes": ("id", "name"),
    "traits": ("id", "name"),
    "resource_provider_traits": ("resource_provider_id", "trait_id"),
    "resource_provider_aggregates": ("resource_provider_id", "aggregate_id"),
    "placement_aggregates": ("id", "uuid"),
}  # fmt: skip
_SINCE_TYPES: Final = {"consumer_types": ("id", "name"), "consumers": ("consumer_type_id",)}


def _build_table(name: str) -> sa.TableClause:
    types = {"created_at": sa.DateTime(), "updated_at": sa.DateTime()}
    return sa.table(name, *(sa.column(column, types.get(column)) for column in (*_COLUMNS[name], *_TIMESTAMP_COLUMNS)))


providers, inventories, allocations, consumers, consumer_types, projects, users, classes, traits = map(
    _build_table,
    (
        "resource_providers",
        "inventories",
        "allocations",
        "consumers",
        "consumer_types",
        "projects",
        "users",
        "resource_classes",
        "traits",
    ),
)
provider_traits, provider_aggregates, aggregates = map(
    _build_table, ("resource_provider_traits", "resource_provider_aggregates", "placement_aggregates")
)
NAMED: Final = {"class": classes, "trait": traits, "type": consumer_types}

importable = sa.and_(
    *(
        sa.select(table.c.id).where(table.c.id == column).correlate(allocations).scalar_subquery().is_not(None)
        for table, column in (
            (providers, allocations.c.resource_provider_id),
            (classes, allocations.c.resource_class_id),
        )
    )
)
"""The condition for allocations whose provider and class exist.

With IN or EXISTS, MariaDB starts from the providers, and reads all allocations for each page of consumers.
"""

_PROVIDERS = sa.select(providers).order_by(providers.c.id)
_IDS: Final[sa.BindParameter[Any]] = sa.bindparam("ids", expanding=True)
# The joins are outer ones to fix their order. With outdated statistics, as in a restored dump, MariaDB starts an inner
# join from the table of names, and reads the whole other table for each page.
_INVENTORIES = (
    sa.select(inventories, classes.c.name)
    .outerjoin(classes, classes.c.id == inventories.c.resource_class_id)
    .where(inventories.c.resource_provider_id.in_(_IDS))
)
_TRAITS = (
    sa.select(provider_traits.c.resource_provider_id, traits.c.name)
    .outerjoin(traits, traits.c.id == provider_traits.c.trait_id)
    .where(provider_traits.c.resource_provider_id.in_(_IDS))
)
_AGGREGATES = (
    sa.select(provider_aggregates.c.resource_provider_id, aggregates.c.uuid)
    .outerjoin(aggregates, aggregates.c.id == provider_aggregates.c.aggregate_id)
    .where(provider_aggregates.c.resource_provider_id.in_(_IDS))
)
_CONSUMERS = (
    sa.select(
        consumers.c.id,
        consumers.c.uuid,
        projects.c.external_id.label("project"),
        users.c.external_id.label("user"),
        consumers.c.generation,
        consumers.c.created_at,
        consumers.c.updated_at,
    )
    .outerjoin(projects, projects.c.id == consumers.c.project_id)
    .outerjoin(users, users.c.id == consumers.c.user_id)
    .where(consumers.c.id > sa.bindparam("after"))
    .order_by(consumers.c.id)
    .limit(PAGE_SIZE)
)
_CONSUMERS_WITH_TYPE = _CONSUMERS.add_columns(consumer_types.c.name.label("type")).outerjoin(
    consumer_types, consumer_types.c.id == consumers.c.consumer_type_id
)
UNRECORDED = sa.and_(importable, ~sa.exists().where(consumers.c.uuid == allocations.c.consumer_id))
"""The condition for allocations without a row in `consumers`, which old releases did not write."""
_UNRECORDED_CONSUMERS = (
    sa.select(
        allocations.c.consumer_id,
        sa.func.min(allocations.c.created_at).label("created_at"),
        sa.func.max(allocations.c.updated_at).label("updated_at"),
    )
    .where(UNRECORDED, allocations.c.consumer_id > sa.bindparam("after"))
    .group_by(allocations.c.consumer_id)
    .order_by(allocations.c.consumer_id)
    .limit(PAGE_SIZE)
)
_ALLOCATIONS = (
    sa.select(allocations, classes.c.name)
    .outerjoin(classes, classes.c.id == allocations.c.resource_class_id)
    .where(allocations.c.consumer_id.in_(_IDS))
    .order_by(allocations.c.id)
)
_WITH_ALLOCATIONS = (
    sa.select(allocations.c.consumer_id).distinct().where(allocations.c.consumer_id.in_(_IDS), importable)
)


def open_source(connection: Connection) -> ImportSource:
    """Wrap a connection as an import source. Raises SourceUnusable unless it has OpenStack Placement's schema."""
    inspector = sa.inspect(connection)
    existing = {
        name: {column["name"] for column in inspector.get_columns(name)} if inspector.has_table(name) else set()
        for name in _COLUMNS
    }
    has_types = bool(existing["consumer_types"])
    for table, required in _COLUMNS.items():
        for column in (*required, *_TIMESTAMP_COLUMNS):
            old = not has_types and (table == "consumer_types" or column in _SINCE_TYPES.get(table, ()))
            if column not in existing[table] and not old:
                reason = f"it has no column {column} in a table {table}, so it is not OpenStack Placement's"
                raise SourceUnusable(database=mask_password(connection.engine.url), reason=reason)
    return ImportSource(connection, has_types)


def read_names(source: ImportSource, kind: str) -> list[tuple[str, Timestamps]]:
    """Read the resource classes, traits or consumer types, in the order of their ids."""
    if kind == "type" and not source.has_types:
        return []
    table = NAMED[kind]
    return [(row.name, _get_timestamps(row)) for row in source.all(sa.select(table).order_by(table.c.id))]


def read_providers(source: ImportSource) -> list[Provider]:
    """Read all providers. They are not paged, because even large clouds have only some ten thousand."""
    return [
        Provider(
            row.id, row.uuid, row.name or row.uuid, row.generation or 0, row.parent_provider_id, _get_timestamps(row)
        )
        for row in source.all(_PROVIDERS)
    ]


def read_inventories(source: ImportSource, ids: Sequence[int]) -> list[tuple[int, str, Any, Timestamps]]:
    """Read the inventories of the given providers as (provider id, resource class, row, timestamps)."""
    rows = _read_named(source, _INVENTORIES, ids)
    return [(row.resource_provider_id, row.name, row, _get_timestamps(row)) for row in rows]


def read_traits(source: ImportSource, ids: Sequence[int]) -> set[tuple[int, str]]:
    """Read the traits of providers as (provider id, trait)."""
    return {(row[0], row[1]) for row in _read_named(source, _TRAITS, ids)}


def read_aggregates(source: ImportSource, ids: Sequence[int]) -> set[tuple[int, str]]:
    """Read the aggregates of providers as (provider id, aggregate)."""
    return {(row[0], row[1]) for row in _read_named(source, _AGGREGATES, ids)}


def iter_consumer_pages(source: ImportSource, default_owner: tuple[str, str]) -> Iterator[list[Consumer]]:
    """Yield, in pages, the consumers that have allocations in the Placement database being imported.

    default_owner: the (project, user) to use for a consumer that has no row in the consumers table.

    Each page uses a separate query to find out which consumers have allocations. With that condition in the main query,
    MariaDB would scan all allocations for every page.
    """
    statement, after = (_CONSUMERS_WITH_TYPE if source.has_types else _CONSUMERS), 0
    while page := source.all(statement, after=after):
        after, allocating = page[-1].id, filter_with_allocations(source, [row.uuid for row in page])
        yield [
            Consumer(
                row.uuid,
                row.project or default_owner[0],
                row.user or default_owner[1],
                row.generation,
                row.type if source.has_types else None,
                _get_timestamps(row),
            )
            for row in page
            if row.uuid in allocating
        ]
    last = ""
    while page := source.all(_UNRECORDED_CONSUMERS, after=last):
        last = page[-1].consumer_id
        yield [Consumer(row.consumer_id, *default_owner, 1, None, _get_timestamps(row)) for row in page]


def read_allocations(source: ImportSource, consumers_: Sequence[str]) -> list[tuple[str, int, str, int, Timestamps]]:
    """Read the allocations of consumers as (consumer, provider id, resource class, amount, timestamps)."""
    rows = _read_named(source, _ALLOCATIONS, consumers_)
    return [(row.consumer_id, row.resource_provider_id, row.name, row.used, _get_timestamps(row)) for row in rows]


def filter_with_allocations(source: ImportSource, consumers_: Sequence[str]) -> set[str]:
    """Return the subset of the given consumer UUIDs that have allocations in the source."""
    return {row[0] for row in source.all(_WITH_ALLOCATIONS, ids=consumers_)}


def _read_named(source: ImportSource, statement: sa.Executable, ids: Sequence[int | str]) -> list[Any]:
    """Read a page of rows whose last column is a joined name, without the rows that have none."""
    return [row for row in source.all(statement, ids=ids) if row[-1] is not None]


def _get_timestamps(row: Any) -> Timestamps:
    created, updated = row.created_at, row.updated_at
    return Timestamps(created or updated or _EPOCH, updated or created or _EPOCH)
