"""Reconciler that revokes the access to shares that no server needs: that of deleted servers, and of former hosts."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import partial

from kilonova.clients.rest import Doc, EndpointNotFound
from kilonova.clients.shares import is_created_by_compute
from kilonova.compute.api_context import ApiContext
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers
from kilonova.conductor.reconcilers.single_checks import isolate
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core.server import ServerShare
from kilonova.db.queries import shares as rows
from kilonova.sql.engine import Database
from kilonova.workflows.steps import share_access


def find(api: ApiContext, _state: ReconcilerState) -> Iterator[Finding]:
    """Yield the unused access rules of attached shares, and a cleanup task for each share of a deleted server."""
    yield from _find_unused_rules(api)  # first, because the cleanup may delete the last row that names a share
    for cell in api.cells:
        for share in rows.list_for_deleted_servers(cell.database):
            text = f"The access of deleted server {share.instance_uuid} to share {share.share_id} is taken back"
            yield Finding(share.uuid, text, partial(_revoke, api, cell.database, share), grace=0, routine=True)


def _find_unused_rules(api: ApiContext) -> Iterator[Finding]:
    """Yield rules that lock a share needlessly: a migration only starts the deletion of the former host's rule."""
    by_share = defaultdict(list)
    for cell in api.cells:
        for row in rows.list_granted(cell.database):
            by_share[row.share_id].append(row)
    for share, users in by_share.items():
        yield from isolate(f"Share {share}", _check_share(api, share, users))


def _check_share(api: ApiContext, share: str, users: Collection[ServerShare]) -> Iterator[Finding]:
    for rule in _list_unused_rules(api, share, users):
        text = f"No server uses the access rule of share {share} for {rule['access_to']}, so it is deleted"
        key, repair = f"{rule['id']} {rule['state']}", partial(_delete_rule, api, share, rule["id"])
        if rule["state"] == "error":
            yield Finding(key, text, repair, grace=0)
        else:  # it may belong to another cloud, or to a server that a restored database lacks
            yield Finding(key, text, repair, unproven=True)


def _list_unused_rules(api: ApiContext, share: str, users: Collection[ServerShare]) -> list[Doc]:
    """Return the rules that Kilonova has created for none of a share's users, unless one of those is busy."""
    try:
        rules = api.shares.list_access_rules(share)
    except EndpointNotFound:
        return []
    needed, servers = {row.access_to for row in users}, {row.instance_uuid for row in users}
    unused = [
        rule
        for rule in rules
        if is_created_by_compute(rule)
        and rule["access_to"] not in needed
        and rule["state"] not in share_access.DENYING_STATES
    ]
    # A migration records the destination's rule only when it switches hosts.
    servers |= {row.instance_uuid for row in _list_users(api, share)} if unused else set()  # also those of Nova
    if not unused or find_idle_servers(api, servers).keys() != servers:
        return []
    needed = {row.access_to for row in _list_users(api, share)}
    return [rule for rule in unused if rule["access_to"] not in needed]


def _list_users(api: ApiContext, share: str) -> list[ServerShare]:
    return [row for cell in api.cells for row in rows.list_for_share(cell.database, share)]


def _delete_rule(api: ApiContext, share: str, rule_id: str) -> bool:
    unused = _list_unused_rules(api, share, _list_users(api, share))
    return any(api.shares.deny(share, rule) for rule in unused if rule["id"] == rule_id)


def _revoke(api: ApiContext, database: Database, share: ServerShare) -> bool:
    if not share_access.revoke(api, database, share):
        return False
    with database.write() as connection:
        rows.delete(connection, share.uuid)
    return True
