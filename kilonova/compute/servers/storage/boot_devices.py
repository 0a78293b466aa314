"""The block devices of new servers, merged from the request, the image and the flavor.

They are validated against the API's rules and against Cinder. `boot_volumes` reserves the volumes, and the workflow
`build` attaches them.
"""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.clients.volumes import SnapshotNotFound, VolumeNotFound
from kilonova.compute.api_context import ApiContext
from kilonova.compute.images import check_fits, fetch_active, from_volume, get_for_boot
from kilonova.compute.servers.storage import block_device_mapping, device_names
from kilonova.compute.servers.storage.block_device_mapping import EPHEMERAL, SWAP, DeviceInvalid
from kilonova.compute.servers.storage.volume_zones import choose_zone
from kilonova.core import ids
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec
from kilonova.core.server import BlockDevice, boots_from_volume


@dataclass(frozen=True, slots=True)
class BootDevices:
    """The validated block devices that each server of a create request gets.

    is_bfv: the root disk is a volume.
    image: the source image of the root disk.
    zone: the requested availability zone, or the zone that the volumes require.
    """

    devices: list[BlockDevice]
    is_bfv: bool
    image: ImageSpec | None
    zone: str | None


def from_request(
    api: ApiContext,
    ctx: Context,
    *,
    legacy: list[dict[str, Any]] | None,
    modern: list[dict[str, Any]] | None,
    image: ImageSpec | None,
    flavor: FlavorSpec,
    zone: str | None,
    multiattach_allowed: bool,
    count: int,
) -> BootDevices:
    """Merge and validate the block devices of a server create request.

    legacy: block_device_mapping.
    modern: block_device_mapping_v2.
    zone: the requested availability zone.
    Raises DeviceInvalid, VolumeInOtherZone, ImageUnusable and ImagePropertyInvalid.
    """
    if legacy and modern:
        raise DeviceInvalid(why="block_device_mapping and block_device_mapping_v2 cannot be used together.")
    if any(entry.get("connection_info", "").strip() not in ("", "{}") for entry in legacy or modern or []):
        raise DeviceInvalid(why="connection_info cannot be chosen: the volume service provides it.")
    root_name = block_device_mapping.get_root_device_name(image)
    requested = [block_device_mapping.from_legacy(entry, root_name) for entry in legacy or []]
    for entry in modern or []:
        _check_source(entry)
        requested.append(block_device_mapping.from_v2(entry, has_image=image is not None))
        if image is not None and requested[-1].destination_type == "volume" and requested[-1].device_name == root_name:
            raise DeviceInvalid(why=f"{root_name} is the root disk, which the image {image.id} becomes.")
    source = image or _find_root_volume_image(api, ctx, requested)
    devices = _add_flavor_disks(_add_image_devices(requested, source, root_name, needs_root=bool(modern)), flavor)
    _check_order(devices)
    _check_names(devices)
    _check_local(api, devices, flavor)
    root = next(device for device in devices if device.boot_index == 0)
    volumes = _fetch_volumes(api, ctx, devices)
    for key, volume in volumes.items():
        bootable = source is None and key == root.volume_id
        _check_volume(volume, multiattach_allowed=multiattach_allowed, count=count, bootable=bootable)
    devices = [_resolve_size(api, ctx, device, volumes, source) for device in _assign_names(devices)]
    root = next(device for device in devices if device.boot_index == 0)
    is_bfv = boots_from_volume(devices)
    boot_image = source or _get_image_from_volume(api, ctx, root, volumes)
    if boot_image is not None:
        check_fits(boot_image, flavor, root_gb=root.volume_size if is_bfv else flavor.root_gb, is_bfv=is_bfv)
    return BootDevices(devices, is_bfv, boot_image, choose_zone(api.settings, zone, volumes.values()))


def _find_root_volume_image(api: ApiContext, ctx: Context, requested: list[BlockDevice]) -> ImageSpec | None:
    """Return the source image of the root volume, for a request without imageRef. Raises ImageUnusable."""
    image_id = next((device.image_id for device in requested if device.boot_index == 0 and device.image_id), None)
    return get_for_boot(api, ctx, image_id) if image_id else None


def _add_image_devices(
    requested: list[BlockDevice], image: ImageSpec | None, root_name: str, *, needs_root: bool
) -> list[BlockDevice]:
    """Add the image's block device mappings, and the image itself as root disk if no device is the root.

    A requested device replaces the image's device of the same name; with no_device it suppresses that device.
    needs_root: raise DeviceInvalid instead of adding the root disk, as Nova does for block_device_mapping_v2.
    """
    image_devices = block_device_mapping.parse_image_mappings(image, root_name) if image is not None else []
    # Clients also request the image itself as the root disk.
    if any(device.boot_index == 0 for device in image_devices):
        requested = [device for device in requested if not (device.boot_index == 0 and device.source_type == "image")]
    taken = {device.device_name for device in requested if device.device_name}
    combined = requested + [device for device in image_devices if device.device_name not in taken]
    devices = [device for device in combined if not device.no_device]
    if any(device.boot_index == 0 for device in devices):
        return devices
    if image is None:
        raise DeviceInvalid(why="there is no device to boot from: give an image or a device with boot_index 0.")
    if needs_root:
        raise DeviceInvalid(
            why="no device has boot_index 0. To boot from the image, add it with the destination_type local."
        )
    root = BlockDevice(
        uuid=ids.new_uuid(),
        source_type="image",
        destination_type="local",
        image_id=image.id,
        boot_index=0,
        device_type="disk",
        delete_on_termination=True,
        device_name=root_name,
    )
    return [root, *devices]


def _add_flavor_disks(devices: list[BlockDevice], flavor: FlavorSpec) -> list[BlockDevice]:
    """Add the flavor's ephemeral and swap disks unless already listed, and default their sizes to the flavor's."""
    sizes = {EPHEMERAL: flavor.ephemeral_gb, SWAP: flavor.swap}
    present = {_get_local_disk_kind(device) for device in devices}
    combined = devices + [block_device_mapping.build_local_disk(kind) for kind in sizes if kind not in present]
    sized = [
        msgspec.structs.replace(device, volume_size=sizes[kind])
        if (kind := _get_local_disk_kind(device)) and device.volume_size is None
        else device
        for device in combined
    ]
    return [device for device in sized if not (_get_local_disk_kind(device) and device.volume_size == 0)]


def replace_swap(devices: list[BlockDevice], size: int) -> list[BlockDevice]:
    """Return the devices with the swap disk replaced by one of `size` MiB, or removed if `size` is 0."""
    others = [device for device in devices if _get_local_disk_kind(device) != SWAP]
    names = [device.device_name for device in devices if _get_local_disk_kind(device) == SWAP]
    name = names[0] if names else next(device_names.iter_free({device.device_name for device in others}))
    return [*others, block_device_mapping.build_local_disk(SWAP, name, size)] if size else others


def _get_local_disk_kind(device: BlockDevice) -> str | None:
    """Return EPHEMERAL or SWAP for a blank local disk, and None for any other device."""
    if device.source_type != "blank" or device.destination_type != "local":
        return None
    return SWAP if device.guest_format == SWAP else EPHEMERAL


def _check_order(devices: list[BlockDevice]) -> None:
    order = sorted(device.boot_index for device in devices if device.boot_index is not None)
    if order != list(range(len(order))):
        raise DeviceInvalid(why=f"boot indexes must be 0, 1, 2 … without gaps or repetitions, not {order}.")


def _check_source(entry: dict[str, Any]) -> None:
    """Refuse a v2 mapping whose `volume_id`, `snapshot_id` or `image_id` contradicts `source_type` and `uuid`."""
    for source in ("volume", "snapshot", "image"):
        field = f"{source}_id"
        if field in entry and (entry.get("source_type"), entry.get("uuid")) != (source, entry[field]):
            raise DeviceInvalid(why=f"{field} does not fit source_type and uuid. Give the source's id as uuid.")


def _check_names(devices: list[BlockDevice]) -> None:
    if any(len(device.device_name or "") > device_names.MAX_LENGTH for device in devices):
        raise DeviceInvalid(why=f"a device_name, with /dev/, has more than {device_names.MAX_LENGTH} characters.")


def _check_local(api: ApiContext, devices: list[BlockDevice], flavor: FlavorSpec) -> None:
    limit = api.settings.max_local_block_devices
    if 0 <= limit < sum(device.destination_type == "local" for device in devices):
        raise DeviceInvalid(why=f"there are more than {limit} local devices.")
    swap = [device.volume_size or 0 for device in devices if _get_local_disk_kind(device) == SWAP]
    if len(swap) > 1:
        raise DeviceInvalid(why="more than one swap drive was requested.")
    if sum(swap) > flavor.swap:
        raise DeviceInvalid(why=f"the swap drive is larger than the {flavor.swap} MiB of the flavor.")
    if (
        sum(device.volume_size or 0 for device in devices if _get_local_disk_kind(device) == EPHEMERAL)
        > flavor.ephemeral_gb
    ):
        raise DeviceInvalid(why=f"the ephemeral disks are larger than the {flavor.ephemeral_gb} GiB of the flavor.")


def _assign_names(devices: list[BlockDevice]) -> list[BlockDevice]:
    """Sort the devices in boot order, and assign a free path to each device that has none."""
    free = device_names.iter_free({device.device_name for device in devices})
    ordered = sorted(devices, key=lambda device: (device.boot_index is None, device.boot_index or 0))
    return [
        device if device.device_name else msgspec.structs.replace(device, device_name=next(free)) for device in ordered
    ]


# -- checks against the volume service -------------------------------------------------------------------------------


def _fetch_volumes(api: ApiContext, ctx: Context, devices: list[BlockDevice]) -> dict[str, dict[str, Any]]:
    """Return the volumes that the devices name, by id. Raises DeviceInvalid."""
    volumes = {}
    for volume in filter(None, (device.volume_id for device in devices)):
        if volume in volumes:
            raise DeviceInvalid(why=f"volume {volume} is named twice.")
        try:
            volumes[volume] = api.volumes.show(ctx, volume)
        except VolumeNotFound:
            raise DeviceInvalid(why=f"volume {volume} could not be found.") from None
    return volumes


def _check_volume(volume: dict[str, Any], *, multiattach_allowed: bool, count: int, bootable: bool) -> None:
    if volume.get("multiattach"):
        if not multiattach_allowed:
            raise DeviceInvalid(why="volumes with multiattach need microversion 2.60.")
    elif count > 1:
        raise DeviceInvalid(why="several servers cannot boot with one volume.")
    usable = ("available", "in-use") if volume.get("multiattach") else ("available",)
    if volume["status"] not in usable:
        raise DeviceInvalid(why=f"volume {volume['id']} is {volume['status']}, not available.")
    if bootable and str(volume.get("bootable")).lower() != "true":
        raise DeviceInvalid(why=f"volume {volume['id']} is not bootable.")


def _resolve_size(
    api: ApiContext, ctx: Context, device: BlockDevice, volumes: dict[str, dict[str, Any]], checked: ImageSpec | None
) -> BlockDevice:
    """Validate the source of a volume device, and return the device with its size filled in.

    checked: an image that is known to be usable.
    Raises DeviceInvalid and ImageUnusable.
    """
    if device.destination_type != "volume":
        return device
    size = device.volume_size
    try:
        if device.volume_type and not any(  # the service looks up a single type only by its id
            device.volume_type in (kind["id"], kind["name"]) for kind in api.volumes.list_types(ctx)
        ):
            raise DeviceInvalid(why=f"volume type {device.volume_type} could not be found.")
        if device.volume_id:
            size = int(volumes[device.volume_id]["size"])
        elif device.snapshot_id:
            snapshot = api.volumes.show_snapshot(ctx, device.snapshot_id)
            size = size or int(snapshot["size"])
        elif device.image_id and (checked is None or device.image_id != checked.id):
            fetch_active(api, ctx, device.image_id)
    except SnapshotNotFound:
        raise DeviceInvalid(why=f"snapshot {device.snapshot_id} could not be found.") from None
    if not size:
        raise DeviceInvalid(why=f"a volume made from {device.source_type} needs a volume_size.")
    return msgspec.structs.replace(device, volume_size=size)


def _get_image_from_volume(
    api: ApiContext, ctx: Context, root: BlockDevice, volumes: dict[str, dict[str, Any]]
) -> ImageSpec | None:
    """Return the source image of a root volume or snapshot, from Cinder's volume_image_metadata."""
    if root.volume_id:
        volume = volumes[root.volume_id]
    elif root.snapshot_id:
        volume = api.volumes.show(ctx, api.volumes.show_snapshot(ctx, root.snapshot_id)["volume_id"])
    else:
        return None
    return from_volume(volume)
