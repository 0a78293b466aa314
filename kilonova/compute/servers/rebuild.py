"""Rebuild: a server gets a new root disk from an image, and keeps its id, host, addresses and volumes.

Its name, metadata and other attributes are updated during the request. The image-dependent columns
(`get_image_columns`) are updated by `workflows.rebuild` once the old disk is gone.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack
from typing import Any

import msgspec

from kilonova.compute import images, way_back
from kilonova.compute.api_context import ApiContext
from kilonova.compute.keypairs import get_for_boot as key_for_boot
from kilonova.compute.servers import actions, flavor_image_validation, lookup, unique_names, update
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.create import CertificatesUnsupported, check_limits
from kilonova.compute.servers.key_access import choose_certificates
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.storage import volume_status
from kilonova.core import clock, ids, states
from kilonova.core.context import Context
from kilonova.core.errors import Invalid
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec
from kilonova.core.server import BlockDevice, Server, boots_from_volume
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection


class ReimageUnsupported(Invalid):
    """Rebuilding a volume-backed server with a different image requires microversion 2.93."""

    code = "volume_keeps_image"
    message = (
        "Image {image} is unacceptable: the root disk of instance {server} is a volume with another image, and "
        "volumes get another image from microversion 2.93 on."
    )


class RootVolumeShared(Invalid):
    """The root volume cannot be reimaged because it is also attached to another server."""

    code = "root_volume_shared"
    message = "Instance {server} cannot be rebuilt while its root volume {volume} is attached to another server."


class NumaChangeUnsupported(Invalid):
    """The new image requires a different NUMA topology, which would need a new claim on the host."""

    code = "numa_changed"
    message = "Image {image} asks for another NUMA topology than instance {server} has. A rebuild cannot change it."


class RebuildParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflows `rebuild` and `rebuild_volume`.

    other_image: the image differs from the root disk's current image, so the host must be checked against it.
    stopped: the server is stopped and stays stopped.
    sealed_password: the new administrator password, encrypted.
    """

    image: ImageSpec
    other_image: bool = False
    stopped: bool = False
    preserve_ephemeral: bool = False
    sealed_password: str | None = None


def rebuild(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    body: Mapping[str, Any],
    *,
    reimage_allowed: bool,
) -> tuple[FoundServer, str | None]:
    """Start a rebuild; return the server with its updated attributes, and its new administrator password if any.

    body: the request's fields.
    reimage_allowed: reimage a root volume, even if the image is unchanged.
    Raises image, flavor, key pair, quota and name errors, and the errors of `start_action`.
    """
    server, _ = require_cell(found)
    actions.check(api, actions.ROWS["rebuild"], server, ctx)
    attributes, extra = _get_updated_columns(api, ctx, server, body)
    check_limits(api, ctx, body.get("metadata") or {}, body.get("personality") or [])
    image = images.get_for_boot(api, ctx, body["imageRef"])
    devices = lookup.list_block_devices(api, found)
    other = _is_different_image(api, ctx, server, image, devices, reimage_allowed=reimage_allowed)
    _check_image(api, server, image, devices, body, other=other)
    if "trusted_certs" in extra:
        extra["trusted_certs"] = choose_certificates(api, extra["trusted_certs"], is_bfv=boots_from_volume(devices))
    volume_status.check_in_use(api, ctx, server, devices, "rebuilt")
    if body.get("OS-DCF:diskConfig") is None:
        attributes["auto_disk_config"] = bool(images.get_auto_disk_config(image.properties))
    password = body.get("adminPass")
    if password is None and api.passwords:
        password = ids.new_server_password(api.settings.password_length)
    params = RebuildParams(
        image,
        other,
        stopped=server.vm_state == states.STOPPED,
        preserve_ephemeral=bool(body.get("preserve_ephemeral")),
        sealed_password=None if password is None else api.passwords.seal(password),
    )

    def change(connection: Connection) -> RebuildParams:
        servers.update(connection, server.uuid, attributes)
        servers.update_extra(connection, server.uuid, extra)
        return params

    action = "rebuild-volume" if reimage_allowed and boots_from_volume(devices) else "rebuild"
    with ExitStack() as name_lock:
        name = attributes.get("display_name")
        name_lock.enter_context(unique_names.reserve_name(api, server.project_id, server.uuid, name))
        start_action(api, ctx, found, action, change, before_wake=name_lock.close)
    changed = attributes | get_image_columns(server, image) | {"task_state": "rebuilding", "updated_at": clock.utcnow()}
    return FoundServer(msgspec.structs.replace(server, **changed), found.cell), password


def get_image_columns(server: Server, image: ImageSpec) -> dict[str, Any]:
    """Return the server columns that derive from its image. A volume-backed server has no image_ref."""
    properties = image.properties
    non_image_metadata = {key: value for key, value in server.system_metadata.items() if not key.startswith("image_")}
    return {
        "image_ref": image.id if server.image_ref else "",
        "kernel_id": str(properties.get("kernel_id", "")),
        "ramdisk_id": str(properties.get("ramdisk_id", "")),
        "os_type": properties.get("os_type"),
        "architecture": properties.get("hw_architecture"),
        "config_drive": server.config_drive or properties.get("img_config_drive") == "mandatory",
        "system_metadata": non_image_metadata | images.build_system_metadata(image),
    }


def _get_updated_columns(
    api: ApiContext, ctx: Context, server: Server, body: Mapping[str, Any]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the server and extra columns that the request updates whether or not the rebuild succeeds."""
    values = update.to_columns(body) | {"progress": 0}
    if "metadata" in body:
        values["metadata"] = body["metadata"]
    extra: dict[str, Any] = {"personality": body.get("personality") or []}
    if "key_name" in body:
        key = key_for_boot(api, ctx, body["key_name"])
        values |= {"key_name": body["key_name"], "key_data": key.public_key if key else None}
        extra["keypairs"] = [{"name": key.name, "type": key.type, "public_key": key.public_key}] if key else []
    if "user_data" in body:
        extra["user_data"] = body["user_data"]
    if "trusted_image_certificates" in body:
        extra["trusted_certs"] = body["trusted_image_certificates"]
    return values, extra


def _is_different_image(
    api: ApiContext,
    ctx: Context,
    server: Server,
    image: ImageSpec,
    devices: list[BlockDevice],
    *,
    reimage_allowed: bool,
) -> bool:
    """Return whether the image differs from the root disk's. Raises ReimageUnsupported and RootVolumeShared."""
    if not boots_from_volume(devices):
        return image.id != server.image_ref
    root = _get_root_device(devices)
    volume = api.volumes.show(ctx, root.volume_id or "")
    other = (volume.get("volume_image_metadata") or {}).get("image_id") != image.id
    if other and not reimage_allowed:
        raise ReimageUnsupported(image=image.id, server=server.uuid)
    if reimage_allowed and any(attachment["server_id"] != server.uuid for attachment in volume["attachments"]):
        raise RootVolumeShared(volume=volume["id"], server=server.uuid)
    return other


def _get_root_device(devices: list[BlockDevice]) -> BlockDevice:
    return next(device for device in devices if device.boot_index == 0)


def _check_image(
    api: ApiContext,
    server: Server,
    image: ImageSpec,
    devices: list[BlockDevice],
    body: Mapping[str, Any],
    *,
    other: bool,
) -> None:
    is_bfv = boots_from_volume(devices)
    if is_bfv and body.get("trusted_image_certificates"):
        raise CertificatesUnsupported
    flavor = msgspec.convert(server.flavor, FlavorSpec)
    images.check_use(image, is_bfv=is_bfv, resized=body.get("OS-DCF:diskConfig") == "AUTO")
    root_gb = _get_root_device(devices).volume_size if is_bfv else flavor.root_gb
    images.check_fits(image, flavor, root_gb=root_gb, is_bfv=is_bfv)
    flavor_image_validation.check(flavor, image, api.settings.pci_aliases, strict=server.strict_hardware)
    way_back.check_memory_encryption(api, flavor.extra_specs, image.properties)
    if other:
        size = (flavor.vcpus, flavor.memory_mb, flavor.extra_specs)
        if build_guest_topology(*size, image.properties) != build_guest_topology(*size, server.image_properties):
            raise NumaChangeUnsupported(image=image.id, server=server.uuid)
