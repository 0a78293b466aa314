"""Queries that archive the rows of a cell's deleted servers, and purge the archive.

A server is not archived while it has an unfinished workflow or a share mapping, or while Nova owns it.
"""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import json
from kilonova.db import api_schema, cell_schema
from kilonova.db.cell_schema import archived_rows, instance_actions, instance_actions_events, instances
from kilonova.db.queries.workflows.journal_statements import HELD, LIVE
from kilonova.sql.connection import Connection

_I, _A = instances.c, archived_rows.c
_UUIDS: Final[sa.BindParameter[str]] = sa.bindparam("b_uuids", expanding=True)

SERVER_UUID_COLUMNS: Final = {
    instance_actions: instance_actions.c.instance_uuid,
    cell_schema.instance_faults: cell_schema.instance_faults.c.instance_uuid,
    cell_schema.instance_extra: cell_schema.instance_extra.c.instance_uuid,
    cell_schema.tags: cell_schema.tags.c.resource_id,
    cell_schema.migrations: cell_schema.migrations.c.instance_uuid,
    instances: _I.uuid,
}
"""The archived tables, each with its server uuid column. Action events are found through their actions."""
DROPPED: Final = (
    cell_schema.block_device_mapping,
    cell_schema.console_auth_tokens,
    cell_schema.instance_addresses,
    cell_schema.volume_usages,
)
"""Tables whose rows are deleted instead of archived."""

_WORKFLOWS = cell_schema.workflows.c
_BUSY = sa.exists().where(_WORKFLOWS.subject == _I.uuid, _WORKFLOWS.state.in_((*LIVE, HELD)))
_SHARED = sa.exists().where(cell_schema.share_mapping.c.instance_uuid == _I.uuid)
_DELETED = (
    sa.select(_I.uuid)
    .where(_I.deleted == sa.true(), _I.updated_at < sa.bindparam("b_before"), sa.not_(_BUSY), sa.not_(_SHARED))
    .where(_I.owner.is_(None))
    .order_by(_I.updated_at)
    .limit(sa.bindparam("b_limit", type_=sa.Integer))
)
_LOCK = sa.select(_I.uuid, _I.deleted_at).where(_I.uuid.in_(_UUIDS), _I.deleted == sa.true())
_LOCK = _LOCK.order_by(_I.id).with_for_update()  # a fixed lock order avoids deadlocks between runs
_EVENTS = (
    sa.select(instance_actions.c.instance_uuid.label("owner"), instance_actions_events)
    .join(instance_actions, instance_actions.c.id == instance_actions_events.c.action_id)
    .where(instance_actions.c.instance_uuid.in_(_UUIDS))
)
_READ = {instance_actions_events: _EVENTS} | {
    table: sa.select(owner.label("owner"), table).where(owner.in_(_UUIDS))
    for table, owner in SERVER_UUID_COLUMNS.items()
}
_DROP = [sa.delete(table).where(table.c.instance_uuid.in_(_UUIDS)) for table in DROPPED] + [
    sa.delete(table).where(owner.in_(_UUIDS)) for table, owner in SERVER_UUID_COLUMNS.items()
]  # events are deleted by cascade with their actions
_INSERT = sa.insert(archived_rows)
_OLDEST = (
    sa.select(_A.id)
    .where(_A.deleted_at < sa.bindparam("b_before"))
    .order_by(_A.deleted_at)
    .limit(sa.bindparam("b_limit", type_=sa.Integer))
)
_PURGE = sa.delete(archived_rows).where(_A.id.in_(sa.bindparam("b_ids", expanding=True)))

_MAPPINGS = api_schema.instance_mappings
_MAPPED = sa.select(_MAPPINGS.c.instance_uuid, _MAPPINGS.c.cell_uuid, _MAPPINGS.c.queued_for_delete).where(
    _MAPPINGS.c.instance_uuid.in_(_UUIDS)
)
_DELETE_API_ROWS = [
    sa.delete(table).where(table.c.instance_uuid.in_(_UUIDS))
    for table in (_MAPPINGS, api_schema.request_specs, api_schema.instance_group_member)
]


def list_archivable(connection: Connection, before: datetime, limit: int) -> list[str]:
    """Return the uuids of servers that were deleted before `before` and can be archived, oldest first."""
    return list(connection.execute(_DELETED, {"b_before": before, "b_limit": limit}).scalars())


def move_to_archive(connection: Connection, uuids: Sequence[str]) -> int:
    """Move the rows of deleted servers to the archive in one transaction. Returns the number of servers.

    Servers that another process has archived concurrently are skipped.
    """
    deleted_at = {row.uuid: row.deleted_at for row in connection.execute(_LOCK, {"b_uuids": list(uuids)})}
    if not deleted_at:
        return 0
    parameters = {"b_uuids": list(deleted_at)}
    rows = [
        _to_archive_row(table, row, deleted_at)
        for table, query in _READ.items()
        for row in connection.execute(query, parameters)
    ]
    connection.execute(_INSERT, rows)
    for statement in _DROP:
        connection.execute(statement, parameters)
    return len(deleted_at)


def _to_archive_row(table: sa.Table, row: Any, deleted_at: dict[str, datetime]) -> dict[str, Any]:
    uuid, *values = row
    record = dict(zip(map(str, table.c.keys()), values, strict=True))
    return {
        "instance_uuid": uuid,
        "deleted_at": deleted_at[uuid],
        "table_name": table.name,
        "record": json.dump_str(record),
    }


def purge(connection: Connection, before: datetime, limit: int) -> int:
    """Delete up to `limit` archived rows of servers deleted before `before`. Returns the number of rows."""
    ids = list(connection.execute(_OLDEST, {"b_before": before, "b_limit": limit}).scalars())
    return connection.execute(_PURGE, {"b_ids": ids}).rowcount if ids else 0


def list_mapped(connection: Connection, uuids: Sequence[str], cell: str) -> tuple[list[str], list[str]]:
    """Return which of these servers the API database maps to `cell`, and which of them still count for quota."""
    rows = [row for row in connection.execute(_MAPPED, {"b_uuids": list(uuids)}) if row.cell_uuid == cell]
    return [row.instance_uuid for row in rows], [row.instance_uuid for row in rows if not row.queued_for_delete]


def delete_api_rows(connection: Connection, uuids: Sequence[str]) -> None:
    """Delete the mappings, request specs and group memberships of these servers from the API database."""
    for statement in _DELETE_API_ROWS:
        connection.execute(statement, {"b_uuids": list(uuids)})
