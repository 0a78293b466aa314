"""Queries for usage reports (os-simple-tenant-usage): the servers that ran in a period, even if deleted."""

from __future__ import annotations

from datetime import datetime
from functools import cache
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.db.cell_schema import instances
from kilonova.sql import paging
from kilonova.sql.connection import Connection

_I = instances.c
_ORDER: Final = (("created_at", False), ("uuid", False))


class LaunchedServer(NamedTuple):
    """A server in a usage report. Memory is in MiB, disks in GiB. terminated_at: None if it is not deleted."""

    uuid: str
    display_name: str
    project_id: str
    vm_state: str
    flavor: dict[str, Any]
    vcpus: int
    memory_mb: int
    root_gb: int
    ephemeral_gb: int
    created_at: datetime
    launched_at: datetime
    terminated_at: datetime | None


class Marker(NamedTuple):
    """The pagination marker of a usage report: a server's position in the sort order."""

    created_at: datetime
    uuid: str


_MARKER = sa.select(_I.created_at, _I.uuid, _I.project_id).where(_I.uuid == sa.bindparam("b_uuid"))


def find_marker(connection: Connection, uuid: str, project: str | None) -> Marker | None:
    """Return the pagination marker for a server, even a deleted one.

    Returns None if the server is not in this cell or, if `project` is given, not in that project.
    """
    row = connection.execute(_MARKER, {"b_uuid": uuid}).first()
    return None if row is None or project not in (None, row.project_id) else Marker(row.created_at, row.uuid)


@cache
def _build_statement(of_project: bool, paged: bool) -> sa.Select[Any]:
    conditions = [
        _I.hidden == sa.false(),
        _I.launched_at < sa.bindparam("b_end"),
        sa.or_(_I.terminated_at.is_(None), _I.terminated_at > sa.bindparam("b_start")),
    ]
    if of_project:
        conditions.append(_I.project_id == sa.bindparam("b_project"))
    if paged:
        conditions.append(
            paging.build_after_condition(_I, _ORDER, [sa.bindparam("b_created_at"), sa.bindparam("b_uuid")])
        )
    chosen = sa.select(*[_I[name] for name in LaunchedServer._fields]).where(*conditions)
    return paging.add_order_by(chosen, _I, _ORDER).limit(sa.bindparam("b_limit"))


def list_active_between(
    connection: Connection, start: datetime, end: datetime, project: str | None, after: Marker | None, limit: int
) -> list[LaunchedServer]:
    """Return up to `limit` servers that ran between `start` and `end`, oldest first. project: None for all."""
    values = {"b_start": start, "b_end": end, "b_limit": limit}
    if project is not None:
        values["b_project"] = project
    if after is not None:
        values |= {"b_created_at": after.created_at, "b_uuid": after.uuid}
    rows = connection.execute(_build_statement(project is not None, after is not None), values)
    return [LaunchedServer(*row) for row in rows]
