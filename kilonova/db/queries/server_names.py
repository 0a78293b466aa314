"""Queries that find servers by name, for deployments in which names are unique (`compute.servers.unique_names`).

Letters are compared without their case, by the rules of the database: SQLite knows only those from A to Z.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from functools import cache
from typing import Any

import msgspec
import sqlalchemy as sa

from kilonova.db.api_schema import build_requests, cell_mappings
from kilonova.db.cell_schema import instances
from kilonova.db.queries import quota_usage
from kilonova.sql.connection import Connection

_B, _I = build_requests.c, instances.c
_FIRST_CELL = sa.select(cell_mappings.c.id).order_by(cell_mappings.c.id).limit(1).with_for_update(key_share=True)
_PENDING = sa.select(_B.instance_uuid, _B.instance)
_PENDING_OF = _PENDING.where(_B.project_id == sa.bindparam("b_project"))


class _Named(msgspec.Struct, frozen=True):
    display_name: str


class _Stored(msgspec.Struct, frozen=True):
    server: _Named


def lock(connection: Connection, project_id: str | None) -> None:
    """Wait for other transactions that lock the names of this project, or of all projects, and keep others out.

    Call this before the transaction locks anything else.
    """
    if project_id is None:
        connection.execute(_FIRST_CELL)  # a row that is always there; only new projects and new cells need it, too
    else:
        quota_usage.lock(connection, project_id)


def waiting(connection: Connection, names: Collection[str], project_id: str | None) -> dict[str, str]:
    """Return the servers without a cell that have one of these names, in a project or in all: uuid to name."""
    wanted = {name.lower() for name in names}
    statement, values = (_PENDING, {}) if project_id is None else (_PENDING_OF, {"b_project": project_id})
    stored = {uuid: msgspec.json.decode(text, type=_Stored) for uuid, text in connection.execute(statement, values)}
    return {uuid: one.server.display_name for uuid, one in stored.items() if one.server.display_name.lower() in wanted}


@cache
def _named(count: int, of_project: bool) -> sa.Select[Any]:
    """Return the inner query needs only columns that the index of `display_name` has."""
    names = [sa.func.lower(sa.bindparam(f"b_name{number}", type_=sa.String)) for number in range(count)]
    found = sa.select(_I.id).where(_I.deleted == sa.false(), sa.func.lower(_I.display_name).in_(names))
    if of_project:
        found = found.where(_I.project_id == sa.bindparam("b_project"))
    return sa.select(_I.uuid, _I.display_name).where(_I.id.in_(found))


def in_cell(connection: Connection, names: Sequence[str], project_id: str | None) -> dict[str, str]:
    """Return the servers of a cell that have one of these names, in a project or in all: uuid to name."""
    values = {f"b_name{number}": name for number, name in enumerate(names)}
    if project_id is not None:
        values["b_project"] = project_id
    found = connection.execute(_named(len(names), project_id is not None), values)
    return dict(found)
