"""Helpers for a guest's shares, which its host mounts before a start and unmounts after a stop."""

from __future__ import annotations

import logging
from typing import Final

import msgspec

from kilonova.bus.guest import Share
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.storage.shares import ACCESS_TYPES, ACTIVE, ERROR, INACTIVE
from kilonova.core.errors import KilonovaError
from kilonova.core.server import ServerShare
from kilonova.db.queries import shares as rows
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.step import AnyRun, Parked
from kilonova.workflows.steps import share_access

LOG = logging.getLogger(__name__)

_NOTE: Final = "shares"
_USABLE: Final = (INACTIVE, ACTIVE, ERROR)


def load(api: ApiContext, run: AnyRun, *, keys: bool) -> None:
    """Save the server's mountable shares with the workflow for later steps, unless that has been done already.

    keys: fetch the access keys from Manila, which only mounting needs.
    """
    if _NOTE not in run.notes:
        _save(run, [describe_with_key(api, share) if keys else describe(share) for share in _list_usable(api, run)])


def load_for_start(api: ApiContext, run: AnyRun) -> Parked | None:
    """Create the access rules that are missing, then `load` the shares. Returns a wait while a rule is not active.

    If Manila fails or takes too long, the host still tries to mount the share: it may have access.
    """
    if _NOTE in run.notes:
        return None
    usable = _list_usable(api, run)
    for share in usable:
        try:
            if not share_access.grant(api, share):
                return share_access.wait(api, run, share, "not active yet")
        except KilonovaError as error:
            LOG.warning("Server %s may have no access to share %s: %s", run.subject, share.share_id, error.text)
    _save(run, [describe_with_key(api, share) for share in usable])
    return None


def _list_usable(api: ApiContext, run: AnyRun) -> list[ServerShare]:
    attached = rows.list_for_server(api.cells.database(run.database), run.subject)
    return [share for share in attached if share.access_to and share.status in _USABLE]


def _save(run: AnyRun, shares: list[Share]) -> None:
    if shares:
        run.note(_NOTE, msgspec.to_builtins(shares))


def get_loaded(run: AnyRun) -> tuple[Share, ...]:
    """Return the server's mountable shares, which an earlier call of `load` saved with the workflow."""
    return msgspec.convert(run.notes.get(_NOTE, ()), tuple[Share, ...])


def set_status(run: AnyRun, connection: Connection, status: str) -> None:
    """Set the status of the server's mountable shares: ACTIVE when they are mounted, INACTIVE when not."""
    rows.set_status(connection, run.subject, [share.id for share in get_loaded(run)], status, before=_USABLE)


def describe(share: ServerShare) -> Share:
    """Convert a server's share to the form that hypervisor drivers receive, without its access key."""
    return Share(share.share_id, share.tag, share.share_proto, share.export_location)


def describe_with_key(api: ApiContext, share: ServerShare) -> Share:
    """Convert a server's share to the form that its host needs for mounting, with the access key for CEPHFS."""
    described = describe(share)
    if share.share_proto != "CEPHFS" or share.access_to is None:
        return described
    rule = api.shares.find_access_rule(share.share_id, ACCESS_TYPES[share.share_proto], share.access_to) or {}
    return msgspec.structs.replace(described, user=share.access_to, key=rule.get("access_key"))
