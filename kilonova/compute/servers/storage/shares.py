"""Attaching and detaching Manila shares.

The slow part runs in `workflows.shares`. A share is mounted when its server is started (`workflows.power`).
"""

from __future__ import annotations

from typing import Final

import msgspec

from kilonova.clients.placement import ProviderNotFound
from kilonova.clients.rest import EndpointNotFound
from kilonova.compute import way_back
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.guest_features import get_hw_setting
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, NotFound
from kilonova.core.server import Server, ServerShare
from kilonova.db.queries import shares as rows
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection

ATTACHING, INACTIVE, ACTIVE, DETACHING, ERROR = "attaching", "inactive", "active", "detaching", "error"
STATUSES: Final = (ATTACHING, INACTIVE, ACTIVE, DETACHING, ERROR)

VIRTIO_FS: Final = "COMPUTE_STORAGE_VIRTIO_FS"
FILE_BACKED: Final = "COMPUTE_MEM_BACKING_FILE"
"""Traits that a host needs for shares. A guest with huge pages does not need FILE_BACKED."""

ACCESS_TYPES: Final = {"NFS": "ip", "CEPHFS": "cephx"}
"""The protocols of shares that hosts can mount, and the type of the access rule that this needs."""


class ShareServiceNotFound(NotFound):
    """The catalog has no shared file system service."""

    code, message = "no_share_service", "This cloud has no shared file system service."


class ShareNotAttached(NotFound):
    """The share is not attached to the server."""

    code, message = "share_not_attached", "Share {share} is not attached to instance {server}."


class ShareUnusable(Conflict):
    """The share cannot be attached to the server."""

    code, message = "share_unusable", "Share {share} cannot be attached to instance {server}: {why}"


class ShareParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflows `attach_share` and `detach_share`.

    after: ids of workflows of the server that may still use the share.
    """

    share: ServerShare
    after: tuple[str, ...] = ()


def list_shares(api: ApiContext, found: FoundServer) -> list[ServerShare]:
    """Return the shares of a server."""
    return [] if found.cell is None else rows.list_for_server(api.cells.database(found.cell), found.uuid)


def get_share(api: ApiContext, found: FoundServer, share: str) -> ServerShare:
    """Return a share of a server. Raises ShareNotAttached."""
    for attached in list_shares(api, found):
        if attached.share_id == share:
            return attached
    raise ShareNotAttached(share=share, server=found.uuid)


def attach(api: ApiContext, ctx: Context, found: FoundServer, share: str, tag: str | None) -> ServerShare:
    """Start attaching a share to a stopped server. tag: its name in the guest; by default the share's id.

    Raises ShareUnusable, ShareNotFound, ShareServiceNotFound, NotExportable, and the errors of `start_action`.
    """
    server, _ = require_cell(found)
    actions.check(api, actions.ROWS["attach-share"], server, ctx)
    _check_host(api, server, share)
    share, protocol, export = _fetch_export(api, ctx, server, share)
    attachment = ServerShare(ids.new_uuid(), server.uuid, share, ATTACHING, tag or share, export, protocol)
    start_action(
        api, ctx, found, "attach-share", lambda connection: ShareParams(_insert_share(api, connection, attachment))
    )
    return attachment


def detach(api: ApiContext, ctx: Context, found: FoundServer, share: str) -> None:
    """Start detaching a share from a stopped or ERROR server.

    Raises ShareNotAttached and the errors of `start_action`.
    """
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS["detach-share"], server, ctx)
    attached = get_share(api, found, share)

    def params(connection: Connection) -> ShareParams:
        rows.set_status(connection, found.uuid, [share], DETACHING, before=STATUSES)
        live = journal.list_live(connection, api.database(cell)[1], found.uuid)
        return ShareParams(attached, tuple(other.id for other in live))

    start_action(api, ctx, found, "detach-share", params)


def _check_host(api: ApiContext, server: Server, share: str) -> None:
    try:
        traits, _ = api.placement.get_traits(server.compute_id or "")
    except ProviderNotFound:
        traits = []
    if VIRTIO_FS not in traits:
        raise ShareUnusable(share=share, server=server.uuid, why=f"its host does not have the trait {VIRTIO_FS}")
    if FILE_BACKED not in traits and get_hw_setting(server, "hw:mem_page_size") is None:
        why = f"its host does not have the trait {FILE_BACKED}, and its flavor does not set hw:mem_page_size"
        raise ShareUnusable(share=share, server=server.uuid, why=why)


def _fetch_export(api: ApiContext, ctx: Context, server: Server, share: str) -> tuple[str, str, str]:
    """Return a share's id as Manila spells it, its protocol and its preferred export path. Uses the user's token."""
    try:
        client = api.shares.as_user(ctx)
        record, exports = client.show(share), client.list_export_locations(share)
    except EndpointNotFound:
        raise ShareServiceNotFound from None
    if record["status"] != "available":
        raise ShareUnusable(share=share, server=server.uuid, why=f"it is {record['status']}, not available")
    if record["share_proto"] not in ACCESS_TYPES:
        why = f"its protocol is {record['share_proto']}, not {' or '.join(ACCESS_TYPES)}"
        raise ShareUnusable(share=share, server=server.uuid, why=why)
    exports = [export for export in exports if not export.get("is_admin_only")]
    if not exports:
        raise ShareUnusable(share=share, server=server.uuid, why="it has no export location")
    best = next((export for export in exports if export.get("preferred")), exports[0])
    return record["id"], record["share_proto"], best["path"]


def _insert_share(api: ApiContext, connection: Connection, attachment: ServerShare) -> ServerShare:
    others = rows.read(connection, attachment.instance_uuid)
    for other in others:
        if other.share_id == attachment.share_id:
            why = "it is attached already"
            raise ShareUnusable(share=attachment.share_id, server=attachment.instance_uuid, why=why)
        if other.tag == attachment.tag:
            why = f"share {other.share_id} has the tag {attachment.tag}"
            raise ShareUnusable(share=attachment.share_id, server=attachment.instance_uuid, why=why)
    way_back.check_share_tag(api, attachment.tag, [other.tag for other in others])
    rows.insert(connection, attachment)
    return attachment
