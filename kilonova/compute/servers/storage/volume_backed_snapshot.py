"""Snapshots of volume-backed servers: an image without data that refers to a snapshot of each volume.

The request does all the work, because the snapshots must belong to the user and clients read the image as soon as they
get the response. After a failure or crash, the workflow `volume_image` thaws the guest and deletes the image and
snapshots.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import msgspec

from kilonova.bus.calls import Quiesce, guest_quiesce
from kilonova.compute.api_context import ApiContext
from kilonova.compute.crash_safe_call import begin_call
from kilonova.compute.servers import agent_rpc, lookup
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.snapshot_properties import build_image_record, parse_minimums
from kilonova.compute.servers.storage import device_names
from kilonova.core import clock, ids, json, states
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, KilonovaError, NotFound, Unavailable, Unsupported
from kilonova.core.server import BlockDevice, Server

LOG = logging.getLogger(__name__)

IMAGE_METADATA_KEY: Final = "kilonova_image"
"""Metadata key that marks the snapshot of a volume as taken for an image. Its value is the image's id."""
_MAX_FREEZE_S: Final = 20.0  # seconds
_NOT_IN_IMAGES: Final = ("uuid", "attachment_id", "connection_info")


class QuiesceFailed(Conflict):
    """The guest could not be quiesced, although its image sets `os_require_quiesce`."""

    code = "not_quiesced"
    message = "The image of instance {server} requires that its file systems are frozen for a snapshot: {reason}"


class VolumeImageParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `volume_image`.

    quiesce: the guest is asked to freeze its file systems.
    error: why the request has failed; empty after a success.
    """

    image: str
    volumes: tuple[str, ...]
    quiesce: bool = False
    error: str = ""


def take(api: ApiContext, ctx: Context, found: FoundServer, name: str, metadata: Mapping[str, str]) -> str:
    """Snapshot a volume-backed server and return the new image's id.

    Raises QuiesceFailed, and the errors of `actions.check`, of the volume service and of the image service.
    """
    with host_waits.waiting_for(found.server.host):  # for the guest to freeze and thaw its file systems
        return _take(api, ctx, found, name, metadata)


def _take(api: ApiContext, ctx: Context, found: FoundServer, name: str, metadata: Mapping[str, str]) -> str:
    min_disk = parse_minimums(metadata).get("min_disk", 0)  # by default, the snapshot alone sets the size
    server, devices = found.server, lookup.list_block_devices(api, found)
    volumes = tuple(device.volume_id for device in devices if device.volume_id)
    params = VolumeImageParams(ids.new_uuid(), volumes, server.vm_state == states.ACTIVE)
    call = begin_call(api, ctx, found, "createImage-volumes", lambda _connection: params)
    failure: KilonovaError | None = None
    with call.guard():
        try:
            properties = {
                **metadata,
                **_build_mapping_properties(devices, _snapshot_volumes(api, ctx, server, params, name)),
            }
            record = build_image_record(api, ctx, server, params.image, name, properties)
            _create_image(api, ctx, record | {"min_disk": min_disk})
        except KilonovaError as error:  # even a rejection may leave snapshots to remove
            failure = error
    result = msgspec.structs.replace(params, error=failure.text if failure else "")
    call.proceed(result, remove=lambda: discard(api, params))
    if failure is not None:
        raise failure
    return params.image


def _snapshot_volumes(
    api: ApiContext, ctx: Context, server: Server, params: VolumeImageParams, name: str
) -> dict[str, Any]:
    """Snapshot each volume, with the guest frozen if requested, and return the snapshots by volume id."""
    fields: dict[str, Any] = {"name": f"snapshot for {name}"[:255], "description": ""}
    fields["metadata"] = {IMAGE_METADATA_KEY: params.image}
    frozen = params.quiesce and _freeze(api, ctx, server)
    try:
        taken = {volume: api.volumes.create_snapshot(ctx, volume, force=True, **fields) for volume in params.volumes}
        if frozen:
            _wait_until_taken(api, ctx, [snapshot["id"] for snapshot in taken.values()])
        return taken
    finally:
        if frozen:
            thaw(api, ctx, server)


def _wait_until_taken(api: ApiContext, ctx: Context, snapshots: Sequence[str]) -> None:
    """Wait for Cinder to finish the snapshots, which it takes asynchronously, so the guest stays frozen."""
    deadline = clock.monotonic() + _MAX_FREEZE_S
    for snapshot in snapshots:
        while api.volumes.show_snapshot(ctx, snapshot)["status"] == "creating" and clock.monotonic() < deadline:
            clock.sleep(0.2)


def _freeze(api: ApiContext, ctx: Context, server: Server) -> bool:
    """Ask the guest to freeze its file systems, and return whether it did."""
    try:
        agent_rpc.call_agent(api, ctx, server, guest_quiesce, Quiesce(server.host or "", server.uuid, on=True))
    except Unavailable:
        raise  # the guest may be frozen
    except KilonovaError as error:
        if str(server.image_properties.get("os_require_quiesce")).strip().lower() in ("yes", "true", "1", "on"):
            raise QuiesceFailed(server=server.uuid, reason=error.text) from error
        LOG.info("Server %s is not quiesced for its snapshot: %s", server.uuid, error.text)
        return False
    return True


def thaw(api: ApiContext, ctx: Context, server: Server) -> None:
    """Thaw the guest's file systems if they are frozen. Raises HostUnreachable and Unavailable."""
    with suppress(NotFound, Unsupported):
        agent_rpc.call_agent(api, ctx, server, guest_quiesce, Quiesce(server.host or "", server.uuid, on=False))


def _build_mapping_properties(devices: Sequence[BlockDevice], snapshots: Mapping[str, Any]) -> dict[str, str]:
    """Build the image's block device mapping properties (parsed by `block_device_mapping`)."""
    entries = []
    for device in devices:
        entry = {key: value for key, value in msgspec.structs.asdict(device).items() if key not in _NOT_IN_IMAGES}
        if device.volume_id:
            taken = snapshots[device.volume_id]
            entry |= dict.fromkeys(("volume_id", "image_id", "volume_type"))
            entry |= {"source_type": "snapshot", "snapshot_id": taken["id"], "volume_size": taken["size"]}
        entries.append(entry)
    root = next(device.device_name for device in devices if device.boot_index == 0) or device_names.ROOT
    return {"block_device_mapping": json.dump_str(entries), "bdm_v2": "True", "root_device_name": root}


def _create_image(api: ApiContext, ctx: Context, record: dict[str, Any]) -> None:
    """Create the image and activate it with an empty upload."""
    images = api.images.as_user(ctx)
    images.create(record | {"owner": ctx.project_id, "disk_format": "raw", "container_format": "bare"})
    images.upload(record["id"], b"")


def discard(api: ApiContext, params: VolumeImageParams) -> None:
    """Delete the image and its volume snapshots, if they exist. Raises Glance and Cinder errors."""
    try:
        api.images.delete(params.image)
    finally:
        for volume in params.volumes:
            for snapshot in api.volumes.list_snapshots(None, all_tenants=True, volume_id=volume):
                if (snapshot.get("metadata") or {}).get(IMAGE_METADATA_KEY) == params.image:
                    api.volumes.delete_snapshot(None, snapshot["id"])
