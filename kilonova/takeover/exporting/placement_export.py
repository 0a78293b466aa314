"""Copies Kilonova's Placement database into a new database of OpenStack's Placement."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.operate.placement import import_source
from kilonova.placement.store import schema
from kilonova.takeover import snapshot
from kilonova.takeover.exporting.destination import SUBJECT, Destination
from kilonova.takeover.problems import Repair, Report
from kilonova.takeover.rows import Row
from kilonova.takeover.snapshot import Snapshot

_TABLES: Final = (
    "allocations", "consumer_types", "consumers", "inventories", "placement_aggregates", "projects", "resource_classes",
    "resource_provider_aggregates", "resource_provider_traits", "resource_providers", "traits", "users",
)  # fmt: skip
_FIRST_CUSTOM_CLASS: Final = 10000
_JOINED: Final = "An id is replaced by another one, for which the database takes it."


def open_destination(connection: sa.Connection, report: Report) -> Destination:
    """Raise SourceUnusable or TakeoverRefused unless a database has Placement's tables, and no provider."""
    import_source.open_source(connection)
    destination = Destination(connection, snapshot.reflect(connection, _TABLES), report)
    destination.require_empty(("resource_providers", "consumers", "placement_aggregates"))
    return destination


def export(connection: sa.Connection, destination: Destination, report: Report) -> None:
    """Copy everything. connection: a snapshot of Kilonova's Placement database."""
    source = Snapshot(connection, schema.metadata.tables)
    classes, traits, types = (
        _copy_names(source, destination, name) for name in ("resource_classes", "traits", "consumer_types")
    )
    providers = _sort_by_depth(source.read("resource_providers"))
    destination.insert(
        "resource_providers",
        [row | {"root_provider_id": row["root_id"], "parent_provider_id": row["parent_id"]} for row in providers],
    )
    destination.insert(
        "inventories",
        [_refer(row) | {"resource_class_id": classes[row["class_id"]]} for row in source.read("inventories")],
    )
    destination.insert(
        "resource_provider_traits",
        [_refer(row) | {"trait_id": traits[row["trait_id"]]} for row in source.read("provider_traits")],
    )
    members = source.read("provider_aggregates")
    aggregates = _add_names(destination, "placement_aggregates", "uuid", {row["aggregate"] for row in members})
    memberships = {(row["provider_id"], aggregates[row["aggregate"]]): _refer(row) for row in members}
    destination.insert(
        "resource_provider_aggregates", [row | {"aggregate_id": number} for (_, number), row in memberships.items()]
    )
    projects, users = (_copy_owners(source, destination, kind) for kind in ("project", "user"))
    for page in source.iter_pages("consumers"):
        owners = [
            {
                "project_id": projects[row["project_id"]],
                "user_id": users[row["user_id"]],
                "consumer_type_id": types.get(row["consumer_type_id"]),
            }
            for row in page
        ]
        destination.insert("consumers", [row | owner for row, owner in zip(page, owners, strict=True)])
        uuids = {row["id"]: row["uuid"] for row in page}
        allocations = source.read("allocations", "consumer_id", list(uuids))
        destination.insert(
            "allocations",
            [
                _refer(row) | {"consumer_id": uuids[row["consumer_id"]], "resource_class_id": classes[row["class_id"]]}
                for row in allocations
            ],
        )
        report.copied["consumers in Placement"] += len(page)
    report.copied["resource providers"] = len(providers)
    destination.finish()


def _refer(row: Row) -> Row:
    return row | {"resource_provider_id": row["provider_id"]}


def _sort_by_depth(providers: list[Row]) -> list[Row]:
    parents = {row["id"]: row["parent_id"] for row in providers}

    def get_depth(provider: int | None) -> int:
        return 0 if provider is None else 1 + get_depth(parents[provider])

    return sorted(providers, key=lambda row: get_depth(row["id"]))


def _copy_names(source: Snapshot, destination: Destination, table: str) -> dict[int, int]:
    """Add the names that the destination lacks, and return its id for each of the source's.

    Standard classes and traits that are unused stay out: the destination's release may not know them.
    """
    rows = source.read(table)
    references = {"resource_classes": schema.inventories.c.class_id, "traits": schema.provider_traits.c.trait_id}
    if table in references:
        used = {row["id"] for row in source.query(sa.select(references[table].label("id")).distinct())}
        rows = [row for row in rows if row["id"] in used or row["name"].startswith("CUSTOM_")]
    ids = _add_names(destination, table, "name", [row["name"] for row in rows])
    return {row["id"]: ids[row["name"]] for row in rows}


def _copy_owners(source: Snapshot, destination: Destination, kind: str) -> dict[str, int]:
    rows = source.query(sa.select(schema.consumers.c[f"{kind}_id"].label("id")).distinct())
    return _add_names(destination, f"{kind}s", "external_id", [row["id"] for row in rows])


def _add_names(destination: Destination, table: str, column: str, names: Iterable[str]) -> dict[str, int]:
    """Insert the names that a table lacks, and return the ids of all. Placement tells custom classes by their ids.

    Names that the table takes for equal get the same id.
    """
    known = {row[column]: row["id"] for row in Snapshot(destination.connection, destination.tables).read(table)}
    first = max([*known.values(), _FIRST_CUSTOM_CLASS - 1 if table == "resource_classes" else 0]) + 1
    missing = sorted(set(names) - known.keys(), key=lambda name: (name != name.strip().lower(), name))
    stored = {name: destination.limits[table][column].fit(name)[0] for name in missing}
    keys = destination.fetch_sort_keys(table, column, {*known, *stored.values()})
    by_key, now = {keys[name]: number for name, number in known.items()}, clock.utcnow()
    added: list[Row] = []
    for name in missing:
        key, subject = keys[stored[name]], f"{name!r} in Placement's {table}"
        if key in by_key:
            destination.report.repairs.append(Repair(subject, _JOINED))
        else:
            by_key[key] = first + len(added)
            added.append({"id": by_key[key], column: name, "created_at": now, SUBJECT: subject})
    destination.insert(table, added)
    return known | {name: by_key[keys[stored[name]]] for name in missing}
