"""Reconciler that revokes deleted servers' access to shares, and then deletes the rows of those shares."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core.server import ServerShare
from kilonova.db.queries import shares as rows
from kilonova.sql.engine import Database
from kilonova.workflows.steps import share_access


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield a cleanup task for each share of a deleted server. Deleting a server never cleans up shares itself."""
    for cell in api.cells:
        for share in rows.list_for_deleted_servers(cell.database):
            text = f"The access of deleted server {share.instance_uuid} to share {share.share_id} is taken back"
            yield Finding(share.uuid, text, partial(_revoke, api, cell.database, share), grace=0, routine=True)


def _revoke(api: ApiContext, database: Database, share: ServerShare) -> bool:
    if not share_access.revoke(api, database, share):
        return False
    with database.write() as connection:
        rows.delete(connection, share.uuid)
    return True
