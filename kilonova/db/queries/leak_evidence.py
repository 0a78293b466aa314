"""Read-only queries of the records that reconcilers check before deleting an orphaned resource.

These are the workflow journal, migrations, instance mappings and the archive of deleted servers.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

import sqlalchemy as sa

from kilonova.db import api_schema, cell_schema
from kilonova.db.queries.reconciliation import split_chunks
from kilonova.sql.connection import Connection

_UUIDS: sa.BindParameter[str] = sa.bindparam("b_uuids", expanding=True)
_W, _M, _A = cell_schema.workflows.c, cell_schema.migrations.c, cell_schema.archived_rows.c
_MAPPED, _API_WORKFLOWS = api_schema.instance_mappings.c, api_schema.workflows.c

_WORKFLOWS = sa.select(_W.name, _W.state, _W.log).where(_W.subject == sa.bindparam("b_uuid")).order_by(_W.created_at)
_LAST_MIGRATION = (
    sa.select(_M.source_compute, _M.dest_compute)
    .where(_M.instance_uuid == sa.bindparam("b_uuid"))
    .order_by(_M.id.desc())
    .limit(1)
)
_MIGRATIONS = sa.select(_M.uuid).where(_M.uuid.in_(_UUIDS))
_ARCHIVED = sa.select(_A.instance_uuid).where(_A.instance_uuid.in_(_UUIDS)).distinct()
_QUEUED = sa.select(_MAPPED.instance_uuid).where(
    _MAPPED.instance_uuid.in_(_UUIDS), _MAPPED.queued_for_delete == sa.true()
)
_FAILED_BOOTS = sa.select(_API_WORKFLOWS.subject, _API_WORKFLOWS.log).where(
    _API_WORKFLOWS.name == "boot", _API_WORKFLOWS.state.in_(("undone", "failed"))
)


class JournalEntry(NamedTuple):
    """A workflow's name, state and log. log: the results and notes of its steps, as JSON."""

    name: str
    state: str
    log: str


def list_workflows(connection: Connection, server: str) -> list[JournalEntry]:
    """Return the workflows of a server that the journal still has, oldest first."""
    return [JournalEntry(*row) for row in connection.execute(_WORKFLOWS, {"b_uuid": server})]


def get_last_migration_hosts(connection: Connection, server: str) -> tuple[str | None, ...]:
    """Return the source and the destination of a server's last migration; empty if it has none."""
    return tuple(connection.execute(_LAST_MIGRATION, {"b_uuid": server}).first() or ())


def find_migrations(connection: Connection, uuids: Sequence[str]) -> set[str]:
    """Return the subset of `uuids` that identify migrations."""
    return _find_matching(connection, _MIGRATIONS, uuids)


def find_archived(connection: Connection, uuids: Sequence[str]) -> set[str]:
    """Return the servers that are in the archive of deleted servers."""
    return _find_matching(connection, _ARCHIVED, uuids)


def find_queued_for_delete(connection: Connection, uuids: Sequence[str]) -> set[str]:
    """Return the subset of servers whose instance mapping (API database) is queued for deletion."""
    return _find_matching(connection, _QUEUED, uuids)


def find_in_failed_boots(connection: Connection, uuids: Collection[str]) -> set[str]:
    """Return the subset of servers that appear in a failed or undone `boot` workflow in the API database."""
    rows = connection.execute(_FAILED_BOOTS).all()
    return {uuid for uuid in uuids if any(uuid == row.subject or uuid in row.log for row in rows)}


def _find_matching(connection: Connection, query: sa.Select[tuple[str]], uuids: Sequence[str]) -> set[str]:
    return {uuid for chunk in split_chunks(uuids) for uuid in connection.execute(query, {"b_uuids": chunk}).scalars()}
