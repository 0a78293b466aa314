"""Parsing of block device mappings from requests and from image properties.

Requests have two formats, `block_device_mapping` and `block_device_mapping_v2`. An image's property
`block_device_mapping` has either format, as indicated by `bdm_v2`; its property `mappings` names local disks.
"""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

import msgspec

from kilonova.compute.servers.storage import device_names
from kilonova.core import ids, json
from kilonova.core.errors import Invalid
from kilonova.core.image_properties import DEVICE_TYPES, DISK_BUSES, is_true
from kilonova.core.scheduling.request_spec import ImageSpec
from kilonova.core.server import BlockDevice

SWAP: Final = "swap"
EPHEMERAL: Final = "ephemeral"


class DeviceInvalid(Invalid):
    """A requested block device is invalid."""

    code, message = "device_invalid", "Block device mapping is invalid: {why}"


# -- requests --------------------------------------------------------------------------------------------------------


def from_legacy(entry: dict[str, Any], root: str) -> BlockDevice:
    """Parse a legacy block_device_mapping entry. root: the root device's path. Raises DeviceInvalid."""
    volume, snapshot = entry.get("volume_id"), entry.get("snapshot_id")
    virtual = entry.get("virtual_name")
    no_device = bool(entry.get("no_device"))
    device = device_names.to_path(entry.get("device_name"))
    if virtual and _is_local(virtual) and not no_device:
        if volume or snapshot:
            raise DeviceInvalid(why=f"{virtual} is a local disk, and cannot come from a volume or snapshot.")
        return build_local_disk(virtual, device, entry.get("volume_size"))
    if not (volume or snapshot or no_device):
        raise DeviceInvalid(why="a volume, a snapshot, or a virtual name like ephemeral0 or swap is needed.")
    return BlockDevice(
        uuid=ids.new_uuid(),
        source_type="snapshot" if snapshot and not volume else "volume",
        destination_type="volume",
        device_name=device,
        volume_id=volume,
        snapshot_id=snapshot,
        volume_size=entry.get("volume_size"),
        delete_on_termination=bool(entry.get("delete_on_termination")),
        boot_index=0 if device == root else None,
        no_device=no_device,
    )


def _is_local(virtual: str) -> bool:
    return virtual == SWAP or (virtual.startswith(EPHEMERAL) and virtual.removeprefix(EPHEMERAL).isdigit())


def build_local_disk(virtual: str, device: str | None = None, size: int | None = None) -> BlockDevice:
    """Build an ephemeral disk (size in GiB) or a swap disk (size in MiB).

    virtual: `swap`, or a name like ephemeral0.
    """
    return BlockDevice(
        uuid=ids.new_uuid(),
        source_type="blank",
        destination_type="local",
        device_name=device,
        volume_size=size,
        guest_format=SWAP if virtual == SWAP else None,
        device_type="disk",
        delete_on_termination=True,
    )


def from_v2(entry: dict[str, Any], *, has_image: bool) -> BlockDevice:
    """Parse a block_device_mapping_v2 entry. has_image: the request has an imageRef. Raises DeviceInvalid."""
    source, uuid = entry.get("source_type"), entry.get("uuid")
    no_device = bool(entry.get("no_device"))
    if "virtual_name" in entry:
        raise DeviceInvalid(why="virtual_name belongs to block_device_mapping, not to block_device_mapping_v2.")
    if not source and not no_device:
        raise DeviceInvalid(why="source_type is missing.")
    if source == "blank" and uuid:
        raise DeviceInvalid(why="a blank device has no uuid.")
    if source not in (None, "blank") and not uuid:
        raise DeviceInvalid(why=f"a device from {source} needs a uuid.")
    destination = entry.get("destination_type") or ("local" if source in ("blank", "image") else "volume")
    boot_index = _parse_boot_index(entry.get("boot_index"))
    if source == "image" and destination == "local" and not (boot_index == 0 and has_image):
        raise DeviceInvalid(why="an image can be mapped to local only as the boot disk of the server's own image.")
    if source in ("volume", "snapshot") and destination == "local":
        raise DeviceInvalid(why=f"a {source} cannot become a local disk.")
    volume_type = entry.get("volume_type")
    if volume_type and (destination == "local" or source == "volume"):
        raise DeviceInvalid(why="volume_type is only for volumes that are created.")
    for field, valid in (("disk_bus", DISK_BUSES), ("device_type", DEVICE_TYPES)):
        if entry.get(field) and entry[field] not in valid:
            raise DeviceInvalid(why=f"{field.replace('_', ' ')} {entry[field]!r} is unknown: use {', '.join(valid)}.")
    return BlockDevice(
        uuid=ids.new_uuid(),
        source_type=source or "blank",
        destination_type=destination,
        boot_index=boot_index,
        volume_id=uuid if source == "volume" else None,
        snapshot_id=uuid if source == "snapshot" else None,
        image_id=uuid if source == "image" else None,
        volume_size=entry.get("volume_size"),
        volume_type=volume_type,
        guest_format=entry.get("guest_format"),
        device_type=entry.get("device_type"),
        disk_bus=entry.get("disk_bus"),
        delete_on_termination=bool(entry.get("delete_on_termination", destination == "local")),
        no_device=no_device,
        tag=entry.get("tag"),
        device_name=device_names.to_path(entry.get("device_name")),
    )


def _parse_boot_index(value: Any) -> int | None:
    try:
        number = None if value is None else int(value)
    except (TypeError, ValueError):
        raise DeviceInvalid(why=f"boot_index {value!r} is not a number.") from None
    return None if number is None or number < 0 else number


# -- images ----------------------------------------------------------------------------------------------------------

_Text = Annotated[str, msgspec.Meta(max_length=255)]
_Size = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]


class _ImageDevice(msgspec.Struct, frozen=True, omit_defaults=True):
    """An entry of an image's `block_device_mapping`, in either syntax."""

    source_type: Literal["blank", "image", "snapshot", "volume"] | None = None
    destination_type: Literal["local", "volume"] | None = None
    device_name: _Text | None = None
    virtual_name: _Text | None = None
    boot_index: int | None = None
    volume_id: _Text | None = None
    snapshot_id: _Text | None = None
    image_id: _Text | None = None
    volume_size: _Size | None = None
    volume_type: _Text | None = None
    guest_format: _Text | None = None
    device_type: _Text | None = None
    disk_bus: _Text | None = None
    delete_on_termination: bool | None = None
    no_device: bool | None = None
    tag: Annotated[str, msgspec.Meta(max_length=60)] | None = None


class _LocalDiskMapping(msgspec.Struct, frozen=True):
    """An entry of an image's `mappings`: the device name of a local disk."""

    virtual: _Text
    device: _Text


def get_root_device_name(image: ImageSpec | None) -> str:
    """Return the root device's path: the image's root_device_name, or the default."""
    name = _get_property(image, "root_device_name") if image else None
    return device_names.to_path(str(name)) if name else device_names.ROOT  # type: ignore[return-value]


def parse_image_mappings(image: ImageSpec, root: str) -> list[BlockDevice]:
    """Parse the block device mappings in an image's properties. Raises DeviceInvalid."""
    entries = _parse_list_property(image, "block_device_mapping", list[_ImageDevice])
    if is_true(_get_property(image, "bdm_v2")):
        mapped = [_from_image(entry) for entry in entries]
    else:
        mapped = [from_legacy(msgspec.structs.asdict(entry), root) for entry in entries]
    taken = {device.device_name for device in mapped}
    local = [
        build_local_disk(entry.virtual, device_names.to_path(entry.device))
        for entry in _parse_list_property(image, "mappings", list[_LocalDiskMapping])
        if _is_local(entry.virtual)
    ]
    return mapped + [device for device in local if device.device_name not in taken]


def _from_image(entry: _ImageDevice) -> BlockDevice:
    """Parse an image's v2 mapping entry, which has `volume_id`, `snapshot_id` or `image_id` instead of `uuid`."""
    given = {key: value for key, value in msgspec.structs.asdict(entry).items() if value is not None}
    source = given.get(f"{entry.source_type}_id")
    return from_v2(given | {"uuid": source} if source else given, has_image=False)


def _get_property(image: ImageSpec, name: str) -> Any:
    """Return the image property `img_<name>`, falling back to the legacy `<name>`."""
    return image.properties.get(f"img_{name}", image.properties.get(name))


def _parse_list_property(image: ImageSpec, name: str, kind: Any) -> Any:
    """Parse a list-valued image property, which Glance stores as JSON."""
    value = _get_property(image, name)
    if not value:
        return []
    try:
        return msgspec.convert(json.loads(value) if isinstance(value, str) else value, kind, strict=False)
    except (ValueError, msgspec.MsgspecError) as error:
        raise DeviceInvalid(why=f"the image's property {name} cannot be read: {error}.") from None
