"""Loads a benchmark data set directly into Kilonova's and the peer's Placement database.

Through the API this would take the peer minutes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

import sqlalchemy as sa

from benchmarks.placement.datasets import CUSTOM_TRAITS, NETS, WIDE_CLASS, Dataset, Provider
from kilonova.core import clock
from kilonova.placement.store import schema
from kilonova.placement.store.db_sync import prepare
from kilonova.sql.engine import Database

_BATCH_SIZE = 500  # provider trees inserted per batch

Rows = dict[str, list[dict[str, Any]]]


def fill_kilonova(url: str, dataset: Dataset) -> int:
    """Create Kilonova's Placement tables and insert the data set. Return the number of providers."""
    database = Database(url)
    prepare(database)
    tables = {table.name: table for table in schema.metadata.sorted_tables}
    now = clock.utcnow()
    stamps = {"created_at": now, "updated_at": now}
    with database.write() as connection:
        connection.execute(sa.insert(schema.resource_classes), [{"name": WIDE_CLASS, **stamps}])
        connection.execute(sa.insert(schema.traits), [{"name": name, **stamps} for name in (*CUSTOM_TRAITS, *NETS)])
        classes, traits = _read_ids(connection, schema.resource_classes), _read_ids(connection, schema.traits)
        count = 0
        for trees in _iter_batches(dataset):
            rows: Rows = {
                name: [] for name in ("resource_providers", "inventories", "provider_traits", "provider_aggregates")
            }
            for tree in trees:
                count = _add_kilonova_rows(rows, tree, count, classes, traits, stamps)
            _write(connection, tables, rows)
    _analyze(database.url, tables, ("resource_providers",))
    database.dispose()
    return count


def _add_kilonova_rows(
    rows: Rows,
    tree: list[Provider],
    count: int,
    classes: dict[str, int],
    traits: dict[str, int],
    stamps: dict[str, Any],
) -> int:
    row_ids: dict[str | None, int | None] = {None: None}
    for provider in tree:
        count += 1
        id_ = row_ids[provider.uuid] = count
        root = row_ids[tree[0].uuid]
        rows["resource_providers"].append(
            {
                "id": id_,
                "uuid": provider.uuid,
                "name": provider.name,
                "generation": 3,
                "root_id": root,
                "parent_id": row_ids[provider.parent],
                **stamps,
            }
        )
        rows["inventories"] += [
            {
                "provider_id": id_,
                "class_id": classes[name],
                "total": stock.total,
                "reserved": stock.reserved,
                "min_unit": 1,
                "max_unit": stock.max_unit,
                "step_size": 1,
                "allocation_ratio": stock.ratio,
                "capacity": stock.capacity,
                "used": 0,
                **stamps,
            }
            for name, stock in provider.stock.items()
        ]
        rows["provider_traits"] += [{"provider_id": id_, "trait_id": traits[name]} for name in provider.traits]
        rows["provider_aggregates"] += [{"provider_id": id_, "aggregate": name} for name in provider.aggregates]
    return count


def fill_peer(url: str, dataset: Dataset) -> int:
    """Insert the data set into OpenStack Placement's database. Return the number of providers.

    Its tables, resource classes and traits must exist already (see `services.run_peer`).
    """
    engine = sa.create_engine(url)
    tables = sa.MetaData()
    tables.reflect(engine)
    peer_tables = tables.tables
    stamps = {"created_at": clock.utcnow(), "updated_at": clock.utcnow()}
    aggregates = {name: n for n, name in enumerate([*dataset.zones, *dataset.racks, *dataset.groups], 1)}
    with engine.begin() as connection:
        connection.execute(
            sa.insert(peer_tables["placement_aggregates"]),
            [{"id": n, "uuid": name, **stamps} for name, n in aggregates.items()],
        )
        ids = (
            _read_ids(connection, peer_tables["resource_classes"]),
            _read_ids(connection, peer_tables["traits"]),
            aggregates,
        )
        count = 0
        for trees in _iter_batches(dataset):
            rows: Rows = {
                name: []
                for name in (
                    "resource_providers",
                    "inventories",
                    "resource_provider_traits",
                    "resource_provider_aggregates",
                )
            }
            for tree in trees:
                count = _add_peer_rows(rows, tree, count, *ids, stamps)
            _write(connection, peer_tables, rows)
    _analyze(engine.url, peer_tables, ("resource_providers", "placement_aggregates"))
    engine.dispose()
    return count


def _add_peer_rows(
    rows: Rows,
    tree: list[Provider],
    count: int,
    classes: dict[str, int],
    traits: dict[str, int],
    aggregates: dict[str, int],
    stamps: dict[str, Any],
) -> int:
    row_ids: dict[str | None, int | None] = {None: None}
    for provider in tree:
        count += 1
        id_ = row_ids[provider.uuid] = count
        rows["resource_providers"].append(
            {
                "id": id_,
                "uuid": provider.uuid,
                "name": provider.name,
                "generation": 3,
                "root_provider_id": row_ids[tree[0].uuid],
                "parent_provider_id": row_ids[provider.parent],
                **stamps,
            }
        )
        rows["inventories"] += [
            {
                "resource_provider_id": id_,
                "resource_class_id": classes[name],
                "total": stock.total,
                "reserved": stock.reserved,
                "min_unit": 1,
                "max_unit": stock.max_unit,
                "step_size": 1,
                "allocation_ratio": stock.ratio,
                **stamps,
            }
            for name, stock in provider.stock.items()
        ]
        common = {"resource_provider_id": id_, **stamps}
        rows["resource_provider_traits"] += [{"trait_id": traits[name], **common} for name in provider.traits]
        rows["resource_provider_aggregates"] += [
            {"aggregate_id": aggregates[name], **common} for name in provider.aggregates
        ]
    return count


def _iter_batches(dataset: Dataset) -> Iterator[list[list[Provider]]]:
    batch: list[list[Provider]] = []
    for tree in dataset.iter_trees():
        batch.append(tree)
        if len(batch) == _BATCH_SIZE:
            yield batch
            batch = []
    if batch:
        yield batch


def _read_ids(connection: Any, table: sa.Table) -> dict[str, int]:
    return {row.name: row.id for row in connection.execute(sa.select(table.c.name, table.c.id))}


def _write(connection: Any, tables: Any, rows: Rows) -> None:
    for name, table_rows in rows.items():
        if table_rows:
            connection.execute(sa.insert(tables[name]), table_rows)


def _analyze(url: sa.URL, tables: Iterable[str], numbered: tuple[str, ...]) -> None:
    """Update the database's statistics, and advance PostgreSQL's id sequences past the inserted ids."""
    engine = sa.create_engine(url, isolation_level="AUTOCOMMIT")
    with engine.connect() as connection:
        if engine.dialect.name == "postgresql":
            for table in numbered:
                connection.execute(
                    sa.text(f"SELECT setval(pg_get_serial_sequence('{table}', 'id'), (SELECT max(id) FROM {table}))")
                )
        every = ", ".join(tables)
        words = {"mysql": f"ANALYZE TABLE {every}", "mariadb": f"ANALYZE TABLE {every}", "postgresql": "VACUUM ANALYZE"}
        connection.execute(sa.text(words.get(engine.dialect.name, "ANALYZE")))
    engine.dispose()
