"""Queries that find servers by name, to enforce unique server names (`compute.servers.unique_names`).

Names are compared case-insensitively by the database's rules; SQLite folds only A to Z.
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


class _ServerName(msgspec.Struct, frozen=True):
    display_name: str


class _StoredRequest(msgspec.Struct, frozen=True):
    server: _ServerName


def lock(connection: Connection, project_id: str | None) -> None:
    """Lock the server names of a project (of all projects if None) until the transaction ends.

    Call this before the transaction locks anything else.
    """
    if project_id is None:
        connection.execute(_FIRST_CELL)  # always exists; otherwise locked only for new projects and cells
    else:
        quota_usage.lock(connection, project_id)


def find_in_build_requests(connection: Connection, names: Collection[str], project_id: str | None) -> dict[str, str]:
    """Return {uuid: name} of the not yet scheduled servers with one of these names. project_id: None for all."""
    lowered = {name.lower() for name in names}
    statement, values = (_PENDING, {}) if project_id is None else (_PENDING_OF, {"b_project": project_id})
    stored = {
        uuid: msgspec.json.decode(text, type=_StoredRequest) for uuid, text in connection.execute(statement, values)
    }
    return {
        uuid: request.server.display_name
        for uuid, request in stored.items()
        if request.server.display_name.lower() in lowered
    }


@cache
def _build_query(count: int, of_project: bool) -> sa.Select[Any]:
    """Build the query for servers with one of `count` names. Its subquery reads only the `display_name` index."""
    names = [sa.func.lower(sa.bindparam(f"b_name{number}", type_=sa.String)) for number in range(count)]
    matching_ids = sa.select(_I.id).where(_I.deleted == sa.false(), sa.func.lower(_I.display_name).in_(names))
    if of_project:
        matching_ids = matching_ids.where(_I.project_id == sa.bindparam("b_project"))
    return sa.select(_I.uuid, _I.display_name).where(_I.id.in_(matching_ids))


def find_in_cell(connection: Connection, names: Sequence[str], project_id: str | None) -> dict[str, str]:
    """Return {uuid: name} of the cell's servers with one of these names. project_id: None for all projects."""
    values = {f"b_name{number}": name for number, name in enumerate(names)}
    if project_id is not None:
        values["b_project"] = project_id
    rows = connection.execute(_build_query(len(names), project_id is not None), values)
    return dict(rows)
