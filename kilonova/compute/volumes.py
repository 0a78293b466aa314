"""Cinder volumes and snapshots, for the Compute API's volume proxy."""

from __future__ import annotations

from typing import Any

from kilonova.clients.volumes import SnapshotNotFound, VolumeNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context


def create(
    api: ApiContext, ctx: Context, size: int, *, snapshot_id: str | None = None, **fields: Any
) -> dict[str, Any]:
    """Start creating a volume. size: in GiB. fields: other attributes, under Cinder's names.

    Raises SnapshotNotFound, VolumeQuotaExceeded and RemoteInvalid.
    """
    if snapshot_id is not None:
        api.volumes.show_snapshot(ctx, snapshot_id)
    return api.volumes.create(ctx, size=size, snapshot_id=snapshot_id, **fields)


def delete(api: ApiContext, ctx: Context, volume_id: str) -> None:
    """Start deleting a volume. Raises VolumeNotFound, and VolumeUnusable if it is in use or has snapshots."""
    if not api.volumes.delete(ctx, volume_id):
        raise VolumeNotFound(volume=volume_id)


def delete_snapshot(api: ApiContext, ctx: Context, snapshot_id: str) -> None:
    """Start deleting a volume snapshot. Raises SnapshotNotFound."""
    if not api.volumes.delete_snapshot(ctx, snapshot_id):
        raise SnapshotNotFound(snapshot=snapshot_id)
