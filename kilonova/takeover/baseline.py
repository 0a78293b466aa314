"""Digests of all that requests can change in Kilonova's databases, which tell whether Nova's are still up to date.

They leave out what heartbeats, the adoption of hosts and a refresh of unchanged ports write.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cells
from kilonova.core import json
from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.engine import Database

_PAGE_SIZE: Final = 500
_PASSWORD_PREFIX: Final = "password_"
_WRITTEN_BY_HOSTS: Final = ("version", "updated_at", "power_state", "progress", "compute_id", "node", "owner")


def _select_all(metadata: sa.MetaData, names: str) -> list[sa.Select[Any]]:
    ignored = ("updated_at", "hosts_recorded", "connection_info")
    tables = (metadata.tables[name] for name in names.split())
    return [sa.select(*(column for column in table.c if column.name not in ignored)) for table in tables]


_CELLS, _SERVICES, _SERVERS = api_schema.cell_mappings.c, cell_schema.services.c, cell_schema.instances.c
_IN_API: Final = {
    "aggregates": _select_all(api_schema.metadata, "aggregates aggregate_hosts aggregate_metadata"),
    "cells": [sa.select(_CELLS.uuid, _CELLS.disabled)],
    "flavors": _select_all(api_schema.metadata, "flavors flavor_extra_specs flavor_projects"),
    "key pairs": _select_all(api_schema.metadata, "key_pairs"),
    "quotas": _select_all(api_schema.metadata, "quotas project_user_quotas quota_classes"),
    "server groups": _select_all(api_schema.metadata, "instance_groups"),
    "servers": [sa.select(sa.func.max(api_schema.instance_mappings.c.id))],
}
_IN_CELL: Final = {
    "compute services": [
        sa.select(_SERVICES.uuid, _SERVICES.disabled, _SERVICES.disabled_reason, _SERVICES.forced_down).where(
            _SERVICES.binary == COMPUTE, _SERVICES.deleted == sa.false()
        )
    ],
    "servers": [
        *_select_all(cell_schema.metadata, "tags share_mapping"),
        *(sa.select(sa.func.max(table.c.id)) for table in (cell_schema.instance_actions, cell_schema.migrations)),
    ],
}
_SERVER_PAGE = (
    sa.select(*(column for column in _SERVERS if column.name not in _WRITTEN_BY_HOSTS))
    .where(_SERVERS.deleted == sa.false(), _SERVERS.id > sa.bindparam("b_after"))
    .order_by(_SERVERS.id)
    .limit(_PAGE_SIZE)
)


def compute_digests(cells: Cells) -> dict[str, str]:
    """Return a digest for each kind of resource, by its plural. The order of rows does not count."""
    sums = dict.fromkeys((*_IN_API, *_IN_CELL), 0)
    databases = [cell.database for cell in cells.list_all()]
    for database, statements in ((cells.api, _IN_API), *((database, _IN_CELL) for database in databases)):
        for kind, number in _sum_tables(database, statements):
            sums[kind] += number
    sums["servers"] += sum(_sum_hashes(_iter_servers(database)) for database in databases)
    return {kind: f"{number:x}" for kind, number in sums.items()}


def _sum_tables(database: Database, statements: Mapping[str, list[sa.Select[Any]]]) -> list[tuple[str, int]]:
    with database.read() as connection:
        return [
            (kind, _sum_hashes(tuple(row) for row in connection.execute(statement) if any(row)))
            for kind, of_kind in statements.items()
            for statement in of_kind
        ]


def _sum_hashes(rows: Iterable[object]) -> int:
    texts = (json.dumps(row) for row in rows)
    return sum(int.from_bytes(hashlib.blake2b(text, digest_size=16).digest(), "big") for text in texts)


def _iter_servers(database: Database) -> Iterator[dict[str, Any]]:
    after = 0
    while True:
        with database.read() as connection:
            page = [dict(row._mapping) for row in connection.execute(_SERVER_PAGE, {"b_after": after})]
        if not page:
            return
        after = page[-1]["id"]
        for row in page:
            password = sorted(item for item in row["system_metadata"].items() if item[0].startswith(_PASSWORD_PREFIX))
            yield row | {"system_metadata": password, "network_info": sorted(map(_describe_vif, row["network_info"]))}


def _describe_vif(vif: Mapping[str, Any]) -> list[str]:
    addresses = sorted(row["address"] for row in (*vif["fixed_ips"], *vif["floating_ips"]))
    return [vif["id"], vif["mac"] or "", *addresses]
