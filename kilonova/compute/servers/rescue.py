"""Rescue: a server starts from another image, so that its user can repair its root disk."""

from __future__ import annotations

from typing import Any, Final

import msgspec

from kilonova.clients.images import ImageNotFound
from kilonova.clients.placement import ProviderNotFound
from kilonova.compute import images
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions, lookup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.compute.servers.storage import volume_status
from kilonova.core import ids, image_properties
from kilonova.core.context import Context
from kilonova.core.errors import Forbidden, Invalid
from kilonova.core.server import Server, boots_from_volume

RESCUE_BFV_TRAIT: Final = "COMPUTE_RESCUE_BFV"
"""The trait of hosts that can rescue a server whose root disk is a volume."""


class RescueInvalid(Invalid):
    """The server cannot be rescued, or not with this image."""

    code, message = "rescue_invalid", "Instance {server} cannot be rescued: {why}"


class RescueParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `rescue`.

    image: the id of the rescue image.
    device, bus: the image's hw_rescue_device and hw_rescue_bus, if set.
    sealed_password: the rescue system's administrator password, encrypted.
    """

    image: str
    properties: dict[str, Any] = {}
    device: str | None = None
    bus: str | None = None
    sealed_password: str | None = None


def rescue(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    image: str | None,
    password: str | None,
    *,
    volume_backed_allowed: bool,
) -> str | None:
    """Start rescuing a server from the given image, by default the image it was created from.

    Returns the rescue system's administrator password; None if none was given and passwords cannot be stored. Raises
    RescueInvalid, ImagePropertyInvalid, VolumeBusy, and the errors of `start_action`.
    """
    server = found.server
    actions.check(api, actions.ROWS["rescue"], server, ctx)
    record = _fetch_rescue_image(api, ctx, server, image)
    device, bus = record.get("hw_rescue_device"), record.get("hw_rescue_bus")
    devices = lookup.list_block_devices(api, found)
    if boots_from_volume(devices):
        _check_volume_backed(api, server, allowed=volume_backed_allowed and bool(device and bus))
    volume_status.check_in_use(api, ctx, server, devices, "rescued")
    if password is None and api.passwords:
        password = ids.new_server_password(api.settings.password_length)
    sealed = None if password is None else api.passwords.seal(password)
    properties = images.get_properties(record) | {"disk_format": record.get("disk_format")}
    start_action(api, ctx, found, "rescue", RescueParams(record["id"], properties, device, bus, sealed))
    return password


def _fetch_rescue_image(api: ApiContext, ctx: Context, server: Server, image: str | None) -> dict[str, Any]:
    image_id = image or server.system_metadata.get("image_base_image_ref") or server.image_ref
    if not image_id:
        raise RescueInvalid(server=server.uuid, why="it was not created from an image, so name one")
    try:
        record = images.fetch_image(api, ctx, image_id)
    except (ImageNotFound, Forbidden):
        raise RescueInvalid(server=server.uuid, why=f"image {image_id} could not be found") from None
    if record.get("status") != "active":
        raise RescueInvalid(server=server.uuid, why=f"image {image_id} is {record.get('status')}, not active")
    if record.get("block_device_mapping") or record.get("img_block_device_mapping"):
        raise RescueInvalid(server=server.uuid, why=f"image {image_id} is a snapshot of volumes")
    if image:  # the server's own image is not checked again
        image_properties.check(record)
    images.check_boot_images(api, ctx, record)
    return record


def _check_volume_backed(api: ApiContext, server: Server, *, allowed: bool) -> None:
    """Raise RescueInvalid unless this volume-backed server can be rescued.

    allowed: the microversion and the image's properties permit it.
    """
    if not allowed:
        why = "its root disk is a volume, which needs 2.87 and an image with hw_rescue_device and hw_rescue_bus"
        raise RescueInvalid(server=server.uuid, why=why)
    try:
        traits, _ = api.placement.get_traits(server.compute_id or "")
    except ProviderNotFound:
        traits = []
    if RESCUE_BFV_TRAIT not in traits:
        raise RescueInvalid(server=server.uuid, why="its root disk is a volume, which its host does not support")
