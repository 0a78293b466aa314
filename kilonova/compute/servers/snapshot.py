"""Snapshots and backups of servers with a local root disk.

The request creates the Glance image record with the user's token, so that Glance applies its policies and quotas. The
workflow `snapshot` uploads the data. Volume-backed servers are handled by `volume_backed_snapshot`.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping

import msgspec

from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers import actions, lookup
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.snapshot_properties import build_image_record
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, KilonovaError, Unavailable
from kilonova.core.server import boots_from_volume

LOG = logging.getLogger(__name__)


class VolumeBackupUnsupported(Invalid):
    """Backups of volume-backed servers are not supported; Cinder backs up volumes."""

    code, message = "backup_of_volume", "Backup is not supported for volume-backed instances."


class SnapshotParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `snapshot`.

    owner: the image's project.
    rotation: how many backups of this type are kept; None for a snapshot.
    """

    image: str
    owner: str
    backup_type: str = ""
    rotation: int | None = None


def is_volume_backed(api: ApiContext, found: FoundServer) -> bool:
    """Return whether the server's root disk is a volume."""
    return boots_from_volume(lookup.list_block_devices(api, found))


def take(api: ApiContext, ctx: Context, found: FoundServer, name: str, metadata: Mapping[str, str]) -> str:
    """Start a snapshot and return the image's id. Raises the errors of `actions.check` and of Glance."""
    return _start_snapshot(
        api, ctx, found, "createImage", SnapshotParams(ids.new_uuid(), str(ctx.project_id)), name, metadata
    )


def back_up(
    api: ApiContext, ctx: Context, found: FoundServer, name: str, metadata: Mapping[str, str], kind: str, rotation: int
) -> str:
    """Start a backup and return the image's id; only the newest `rotation` backups of this kind are retained.

    Raises VolumeBackupUnsupported, and the errors of `actions.check` and of Glance.
    """
    actions.check(api, actions.ROWS["createBackup"], found.server, ctx)
    if is_volume_backed(api, found):
        raise VolumeBackupUnsupported
    params = SnapshotParams(ids.new_uuid(), str(ctx.project_id), kind, rotation)
    backup_properties = {"image_type": "backup", "backup_type": kind, "instance_uuid": found.server.uuid}
    return _start_snapshot(api, ctx, found, "createBackup", params, name, {**metadata, **backup_properties})


def _start_snapshot(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    action: str,
    params: SnapshotParams,
    name: str,
    properties: Mapping[str, str],
) -> str:
    """Create the image record, start the workflow, and return the image's id.

    The image belongs to the caller's project, and is shared with the server's project if that differs.
    """
    foreign = params.owner != found.server.project_id
    record = build_image_record(api, ctx, found.server, params.image, name, properties)
    call = begin_call(api, ctx, found, action, lambda _connection: params)
    with call.guard():
        api.images.as_user(ctx).create(record | {"owner": params.owner, "visibility": "shared"} if foreign else record)
        if foreign:
            _share(api, ctx, params.image, found.server.project_id)
    call.proceed(params, remove=lambda: api.images.delete(params.image))
    return params.image


def _share(api: ApiContext, ctx: Context, image: str, project: str) -> None:
    try:
        api.images.as_user(ctx).share(image, project)
    except Unavailable:
        raise
    except KilonovaError as error:
        LOG.warning("Failed to share image %s with project %s: %s", image, project, error.text)
