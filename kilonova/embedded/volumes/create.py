"""Volume creation: empty, or from an image, a snapshot or another volume.

A volume whose data must be copied is `creating` until its job finishes. Any other volume is available at once.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from kilonova.core import json
from kilonova.core.errors import NotFound
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.crud import build_row, commit, fetch
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.embedded.volumes import quotas, volume_types
from kilonova.embedded.volumes.api_conventions import Op, Request
from kilonova.embedded.volumes.backend import CREATING, Backend, get_snapshot_filename, get_volume_filename, has_job
from kilonova.embedded.volumes.errors import InvalidInput, InvalidStatus
from kilonova.embedded.volumes.snapshots import SNAPSHOT
from kilonova.embedded.volumes.tables import snapshots, volumes
from kilonova.embedded.volumes.tables import types as type_rows
from kilonova.embedded.volumes.volumes import HOST, POOLS, VOLUME, ZONE, list_zones
from kilonova.http.fields import UUID, AnyOf, Arr, Field, Obj, Raw, nullable
from kilonova.sql.connection import Connection

_GIB = 1 << 30
_ABSENT_FEATURES = {
    "backup_id": "backups", "consistencygroup_id": "consistency groups", "group_id": "groups",
    "source_replica": "replicas",
}  # fmt: skip
_IMAGE_KEYS = ("container_format", "disk_format", "min_disk", "min_ram", "size", "checksum")
_IMAGE_OWN = frozenset((
    "id", "name", "status", "visibility", "owner", "tags", "created_at", "updated_at", "self", "file", "schema",
    "protected", "os_hidden", "virtual_size", "os_hash_algo", "os_hash_value", "locations", "direct_url", "stores",
    *_IMAGE_KEYS))  # fmt: skip
_VOLUMES = AnyOf(UUID, Arr(UUID, max=100, unique=True))
HINTS = Field(
    "OS-SCH-HNT:scheduler_hints",
    Obj(
        Field("same_host", _VOLUMES),
        Field("different_host", _VOLUMES),
        Field("local_to_instance", nullable(UUID)),  # always met: both pools are equally near to every host
        Field("query", Raw({"type": ["string", "object"]})),  # for a filter that Cinder does not use by default
        open=True,
        null=True,
    ),
)


def _create(req: Request) -> Row:
    caller, body = get_caller(req), req.body["volume"]
    if not caller.project_id:
        raise InvalidInput("A volume belongs to a project: use a token that has one.")
    for name, feature in _ABSENT_FEATURES.items():
        if body.get(name):
            raise InvalidInput(f"{name} cannot be set: the embedded volume service has no {feature}.")
    sources = [name for name in ("imageRef", "snapshot_id", "source_volid") if body.get(name)]
    if len(sources) > 1:
        raise InvalidInput(f"A volume has one source, not {' and '.join(sources)}.")
    zone = body.get("availability_zone")
    if zone not in (None, ZONE) and zone not in (zones := list_zones(req)):
        raise InvalidInput(f"Availability zone '{zone}' is invalid; the zones are {', '.join(zones)}.")
    image = fetch_active_image(req, body["imageRef"]) if body.get("imageRef") else None
    if image is not None and (snapshot := _find_root_snapshot(image)):
        image, body = None, {**body, "imageRef": None, "snapshot_id": snapshot}
    values = VOLUME.conventions.accept(VOLUME, caller, body, "create")
    values |= {"project_id": caller.project_id, "user_id": caller.user_id or ""}

    def work(c: Connection) -> Row:
        row = build_row(VOLUME, values | {"status": "available"})
        _inherit_from_source(c, caller, row, image)
        kind = _select_type(c, caller, row, body.get("volume_type"))
        volume_types.check_usable(kind)
        row["type_id"] = kind["id"]
        if hints := req.body.get(HINTS.name):
            row["host"] = select_pool(c, caller, hints)
        row["multiattach"] = bool(row["multiattach"]) or volume_types.is_multiattach(kind)
        quotas.check(c, row["project_id"], kind["id"], row["size"], volumes=1, gigabytes=row["size"])
        _provide_data(c, req.api.backend, row, image)
        VOLUME.insert(c, row)
        VOLUME.derive(c, [row])
        return row

    return handlers.render_one(req, VOLUME, commit(caller, work) | {"status": CREATING}, "create")


def _find_root_snapshot(image: Mapping[str, Any]) -> str | None:
    """Return the root volume snapshot's id if the image is of a volume-backed server, else None.

    Such an image is empty; its `block_device_mapping` names the snapshot that has the data.
    """
    with suppress(ValueError, TypeError, LookupError):  # users can set the property to anything
        for disk in () if image.get("size") else json.loads(image["block_device_mapping"]):
            if disk["source_type"] == "snapshot" and disk.get("boot_index") == 0:
                return str(disk["snapshot_id"])
    return None


def _provide_data(c: Connection, backend: Backend, row: Row, image: Mapping[str, Any] | None) -> None:
    backend.allocate(row)
    if image is not None:
        backend.queue(c, "download", row, image["id"], get_volume_filename(row))
    elif row["snapshot_id"]:
        backend.queue(c, "clone", row, get_snapshot_filename(row["snapshot_id"]), get_volume_filename(row))
    elif row["source_volid"]:
        backend.queue(
            c, "clone", row, get_volume_filename(volumes.get(c, row["source_volid"]) or {}), get_volume_filename(row)
        )
    else:
        return
    if backend.has_data:
        row["status"] = CREATING


def fetch_active_image(req: Request, reference: str) -> Mapping[str, Any]:
    """Fetch an image by id or URL with the caller's token. Raises InvalidInput if it is missing or inactive."""
    key = reference.rpartition("/")[2]
    try:
        image: Mapping[str, Any] = req.api.images(req.ctx, key)
    except NotFound as error:
        raise InvalidInput(f"Invalid imageRef: image {key} could not be found.") from error
    if image["status"] != "active":
        raise InvalidInput(f"Image {key} is {image['status']}, not active.")
    return image


def _inherit_from_source(c: Connection, caller: Caller, row: Row, image: Mapping[str, Any] | None) -> None:
    """Set a new volume's size, zone, bootable flag and image metadata from its source.

    Raises InvalidInput if the size is missing or too small.
    """
    source = _load_source(c, caller, row)
    row["availability_zone"] = row["availability_zone"] or (source["availability_zone"] if source else ZONE)
    if source is not None:
        row |= {"bootable": source["bootable"], "image_metadata": source["image_metadata"]}
        row["size"] = row["size"] or source["size"]
        if row["size"] < source["size"]:
            raise InvalidInput(f"The size {row['size']} GB is less than the source's, {source['size']} GB.")
    if row["size"] is None:
        raise InvalidInput("Set size, in GB. Only a volume from a snapshot or another volume can do without.")
    if image is not None:
        check_size(row["size"], image)
        row |= {"bootable": True, "image_metadata": build_image_metadata(image)}


def check_size(size: int, image: Mapping[str, Any]) -> None:
    """Raise InvalidInput if an image does not fit into a volume of this size in GB."""
    needed = max(int(image.get("min_disk") or 0), -(-int(image.get("size") or 0) // _GIB))
    if size < needed:
        raise InvalidInput(f"The size {size} GB is too small for the image, which needs {needed} GB.")


def _load_source(c: Connection, caller: Caller, row: Row) -> Row | None:
    if row["snapshot_id"]:
        snapshot = fetch(c, caller, SNAPSHOT, row["snapshot_id"])
        if snapshot["status"] != "available" and not has_job(c, snapshot, CREATING):  # jobs keep their order
            raise InvalidStatus(what="snapshot", id=snapshot["id"], wanted="available", now=snapshot["status"])
        origin = volumes.get(c, snapshot["volume_id"]) or {}
        return origin | {"size": snapshot["size"]}
    if row["source_volid"]:
        origin = fetch(c, caller, VOLUME, row["source_volid"], lock=True)
        if origin["status"] not in ("available", "in-use"):
            raise InvalidStatus(what="volume", id=origin["id"], wanted="available or in-use", now=origin["status"])
        return origin
    return None


def _select_type(c: Connection, caller: Caller, row: Row, requested: str | None) -> Row:
    """Return a new volume's type: the requested type, else its source's type, else the default."""
    origin = row["source_volid"]
    if requested is None and row["snapshot_id"]:
        origin = (snapshots.get(c, row["snapshot_id"]) or {}).get("volume_id")
    if requested is None and origin:
        source_type = type_rows.get(c, (volumes.get(c, origin) or {}).get("type_id", ""))
        if source_type is not None:
            return source_type
    return volume_types.get_type(c, caller, requested)


def build_image_metadata(image: Mapping[str, Any]) -> dict[str, str]:
    """Return the image metadata to store on a volume created from the image; booting from it needs them."""
    metadata = {"image_id": image["id"], "image_name": image.get("name") or ""}
    metadata |= {name: str(image[name]) for name in _IMAGE_KEYS if image.get(name) is not None}
    return metadata | {
        name: value for name, value in image.items() if name not in _IMAGE_OWN and isinstance(value, str)
    }


def extract_image_properties(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return the custom properties in a volume's image metadata, which an image of the volume inherits."""
    dropped = _IMAGE_OWN | {"image_id", "image_name"}
    return {name: value for name, value in metadata.items() if name not in dropped and not name.startswith("os_glance")}


_BODY = VOLUME.body("create").plus(HINTS)
OPS: tuple[Op, ...] = (Op("POST", "/volumes", _create, policy="volume:create", body=_BODY, ok=202),)


def select_pool(c: Connection, caller: Caller, hints: dict[str, Any]) -> str:
    """Return the first pool that meets the hints `same_host` and `different_host`.

    Raises VolumeNotFound for a volume that the caller cannot see, or InvalidInput if no pool meets the hints.
    """
    same, different = (_list_pools(c, caller, hints.get(name, [])) for name in ("same_host", "different_host"))
    for pool in POOLS:
        if (not same or pool in same) and pool not in different:
            return pool
    raise InvalidInput(f"None of the {len(POOLS)} pools meets the scheduler hints same_host and different_host.")


def _list_pools(c: Connection, caller: Caller, keys: str | list[str]) -> set[str]:
    return {fetch(c, caller, VOLUME, key)["host"] or HOST for key in ([keys] if isinstance(keys, str) else keys)}
