"""Management of the access rules by which the shared file system service (Manila) lets hosts mount shares.

NFS identifies hosts by address, so all servers of a host use one rule. With CEPHFS each server has its own.

Before a server uses a rule, that use is recorded in the database (`access_to` of the share). A revocation checks these
records each time it polls Manila. If another server has attached the share in the meantime, access is granted again.
"""

from __future__ import annotations

import logging
from typing import Final

from kilonova.clients.rest import EndpointNotFound, RemoteInvalid
from kilonova.clients.shares import ShareNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage.shares import ACCESS_TYPES, DETACHING
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, KilonovaError
from kilonova.core.server import ServerShare
from kilonova.db.queries import shares as rows
from kilonova.sql.engine import Database
from kilonova.workflows.engine.step import AnyRun, Parked
from kilonova.workflows.steps import disks

LOG = logging.getLogger(__name__)

_POLL_INTERVALS_S = (0.1, 1.0)  # at first, and later
DENYING_STATES: Final = ("queued_to_deny", "denying")


class AccessRefused(Conflict):
    """The shared file system service could not grant or revoke access to a share."""

    code, message = "share_access_refused", "The access rule of share {share} for {to} is in state {state}."


def get_host_address(api: ApiContext, ctx: Context, host: str) -> str:
    """Return the address from which a host mounts shares. Raises HostUnreachable if its agent does not respond."""
    connector = disks.get_connector(api, ctx, host)
    return connector.share_address or str(connector.properties["ip"])


def wait(api: ApiContext, run: AnyRun, share: ServerShare, state: str) -> Parked:
    """Return the outcome that makes a workflow step poll a share's access rule again after a delay.

    Raises AccessRefused, with the rule's `state`, once the step has timed out.
    """
    if run.elapsed > api.settings.share_apply_policy_timeout:
        raise AccessRefused(share=share.share_id, to="its host", state=state)
    first, later = _POLL_INTERVALS_S
    return Parked((), min(first + run.elapsed, later))


def grant(api: ApiContext, share: ServerShare) -> bool:
    """Request access to a share, and return whether the rule is active yet. Raises AccessRefused if it has failed."""
    assert share.access_to is not None
    kind = ACCESS_TYPES[share.share_proto]
    rule = api.shares.find_access_rule(share.share_id, kind, share.access_to)
    if rule is None:
        try:
            rule = api.shares.allow(share.share_id, kind, share.access_to)
        except RemoteInvalid:
            rule = api.shares.find_access_rule(share.share_id, kind, share.access_to)
            if rule is None:  # else another server of the host was faster
                raise
    if rule["state"] == "error":
        raise AccessRefused(share=share.share_id, to=share.access_to, state=rule["state"])
    return bool(rule["state"] == "active")


def revoke(api: ApiContext, database: Database, share: ServerShare) -> bool:
    """Revoke the access to a share unless other servers use the rule, and return whether that is complete.

    database: the cell's database.
    """
    if share.access_to is None:
        return True
    kind = ACCESS_TYPES[share.share_proto]
    try:
        rule = api.shares.find_access_rule(share.share_id, kind, share.access_to)
        if _is_used_by_others(database, share):
            return (rule is not None and rule["state"] == "error") or grant(api, share)  # the last user deletes it
        if rule is None or (rule["state"] not in DENYING_STATES and not api.shares.deny(share.share_id, rule)):
            return True
    except (ShareNotFound, EndpointNotFound):  # the share or the whole service is gone, and the rule with it
        return True
    return False


def release(api: ApiContext, database: Database, server: str) -> None:
    """Start revoking the access to all Manila shares of a server that is being deleted.

    The server's deletion does not wait, so it also works while Manila is unreachable. The shares' database rows remain
    until `conductor.reconcilers.shares` finds the access revoked.
    """
    for share in rows.list_for_server(database, server):
        try:
            revoke(api, database, share)
        except KilonovaError as error:
            LOG.warning("Server %s is deleted, and has access to share %s: %s", server, share.share_id, error.text)


def _is_used_by_others(database: Database, share: ServerShare) -> bool:
    return any(
        other.uuid != share.uuid and other.access_to == share.access_to and other.status != DETACHING
        for other in rows.list_for_share(database, share.share_id)
    )
