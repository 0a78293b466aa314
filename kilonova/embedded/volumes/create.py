"""Volume creation: empty, or from an image, a snapshot or another volume.

A volume whose data must be copied is `creating` until its job finishes. Any other volume is available at once.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from kilonova.embedded.database_access import Row
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.crud import build_row, commit, fetch
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.embedded.volumes import quotas, source_images, volume_types
from kilonova.embedded.volumes.api_conventions import FLAG, TEXT, Op, Request, parse_body
from kilonova.embedded.volumes.backend import CREATING, Backend, get_snapshot_filename, get_volume_filename, has_job
from kilonova.embedded.volumes.errors import AbsentResource, InvalidInput, InvalidStatus
from kilonova.embedded.volumes.snapshots import SNAPSHOT
from kilonova.embedded.volumes.source_images import Image
from kilonova.embedded.volumes.tables import types, volumes
from kilonova.embedded.volumes.volumes import HOST, POOLS, VOLUME, ZONE, list_zones
from kilonova.http.fields import UUID, AnyOf, Arr, Field, Obj, Raw, nullable, wrap
from kilonova.http.versions import Since
from kilonova.sql.connection import Connection

_ABSENT_FEATURES = {"backup_id": "Backup", "consistencygroup_id": "Group", "group_id": "Group"}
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
    _check_request(caller, body)
    values = parse_body(VOLUME, caller, {name: body[name] for name in body.keys() & _STORED}, "create")
    values |= {"project_id": caller.project_id, "user_id": caller.user_id or "", "status": "available"}
    reference = body.get("image_id", body.get("imageRef"))
    image = None if reference is None else source_images.find(req, reference)
    if image is not None and req.flag("server_images") and (snapshot := source_images.find_root_snapshot(image)):
        image, values = None, values | {"snapshot_id": snapshot}
    zones = _list_zones(req, body.get("availability_zone"))

    def work(c: Connection) -> Row:
        row = build_row(VOLUME, values)
        requested = volume_types.get_type(c, caller, body["volume_type"]) if body.get("volume_type") else None
        source = _load_source(c, caller, row, image)
        _inherit(row, source, image)
        kind = _select_type(c, caller, requested, source, image)
        volume_types.check_usable(kind, row["size"])
        row |= {
            "updated_at": row["created_at"],
            "type_id": kind["id"],
            "multiattach": volume_types.is_multiattach(kind),
        }
        row["availability_zone"] = _select_zone(row["availability_zone"], zones, kind, source)
        if hints := req.body.get(HINTS.name) or body.get("scheduler_hints"):
            row["host"] = select_pool(c, caller, hints)
        quotas.check(c, row["project_id"], kind["id"], row["size"], volumes=1, gigabytes=row["size"])
        _provide_data(c, req.api.backend, row, image)
        VOLUME.insert(c, row)
        VOLUME.derive(c, [row])
        return row

    unfinished = {"status": CREATING, "updated_at": None} | ({} if image is None else {"bootable": False})
    return handlers.render_one(req, VOLUME, commit(caller, work) | unfinished, "create")


def _check_request(caller: Caller, body: Row) -> None:
    if not caller.project_id:
        raise InvalidInput("A volume belongs to a project: use a token that has one.")
    for name, kind in _ABSENT_FEATURES.items():
        if body.get(name):
            raise AbsentResource(kind=kind, id=body[name])
    if body.get("source_replica"):
        raise InvalidInput("source_replica cannot be set: the embedded volume service has no replicas.")
    if body.get("multiattach"):
        raise InvalidInput("multiattach cannot be set: choose a volume type whose extra spec multiattach is <is> True.")


def _list_zones(req: Request, requested: str | None) -> list[str]:
    """Return the zones of volumes. Compute is asked for its own only if the request or a volume type names one."""
    if requested in (None, ZONE):
        with req.api.database.read() as c:
            if all(volume_types.list_zones(kind) in (None, [ZONE]) for kind in types.find(c)):
                return [ZONE]
    return list_zones(req)


def _select_zone(requested: str | None, zones: Sequence[str], kind: Row, source: Row | None) -> str:
    """Return a new volume's zone: that of its source, the requested one, or the first that its type allows."""
    inherited = source["availability_zone"] if source else None
    if inherited and requested not in (None, inherited):
        raise InvalidInput(f"The volume must be in the availability zone of its source, {inherited}.")
    existing, of_type = [inherited] if inherited else sorted(zones, key=ZONE.__ne__), volume_types.list_zones(kind)
    allowed = [zone for zone in existing if of_type is None or zone in of_type]
    if not allowed:
        raise InvalidInput(f"Volume type {kind['name']} allows none of the availability zones {', '.join(existing)}.")
    if requested not in (None, *allowed):
        raise InvalidInput(f"Availability zone '{requested}' is invalid; the zones are {', '.join(allowed)}.")
    return requested or allowed[0]


def _provide_data(c: Connection, backend: Backend, row: Row, image: Image | None) -> None:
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


def _inherit(row: Row, source: Row | None, image: Image | None) -> None:
    """Set a new volume's size, bootable flag and image metadata from its source.

    Raises InvalidInput if the size is missing or too small.
    """
    if source is not None:
        row |= {"bootable": True, "image_metadata": source["image_metadata"]} if source["bootable"] else {}
        row["size"] = row["size"] or source["size"]
        if row["size"] < source["size"]:
            raise InvalidInput(f"The size {row['size']} GB is less than the source's, {source['size']} GB.")
    if row["size"] is None:
        raise InvalidInput("Set size, in GB. Only a volume from a snapshot or another volume can do without.")
    if image is not None:
        source_images.check(image, row["size"])
        metadata = source_images.build_metadata(image) | {"signature_verified": "False"}
        row |= {"bootable": True, "image_metadata": metadata}


def _load_source(c: Connection, caller: Caller, row: Row, image: Image | None) -> Row | None:
    """Return the volume that a new one is a copy of; for a snapshot, as it was when that was taken."""
    snapshot = fetch(c, caller, SNAPSHOT, row["snapshot_id"]) if row["snapshot_id"] else None
    origin = fetch(c, caller, VOLUME, row["source_volid"], lock=True) if row["source_volid"] else None
    if sum(source is not None for source in (snapshot, origin, image)) > 1:
        raise InvalidInput("A volume has one source: an image, a snapshot or another volume.")
    if snapshot is not None:
        if snapshot["status"] != "available" and not has_job(c, snapshot, CREATING):  # jobs keep their order
            raise InvalidStatus(what="snapshot", id=snapshot["id"], wanted="available", now=snapshot["status"])
        then = {name: snapshot[name] for name in ("size", "image_metadata") if snapshot[name] is not None}
        return (volumes.get(c, snapshot["volume_id"]) or {}) | then
    if origin is not None and origin["status"] not in ("available", "in-use"):
        raise InvalidStatus(what="volume", id=origin["id"], wanted="available or in-use", now=origin["status"])
    return origin


def _select_type(c: Connection, caller: Caller, requested: Row | None, source: Row | None, image: Image | None) -> Row:
    """Return a new volume's type: the requested type, else that of its source or image, else the default."""
    if source is None:
        return requested or volume_types.get_type(c, caller, (image or {}).get("cinder_img_volume_type"))
    if requested is None:
        return volume_types.get_type(c, caller, source["type_id"])
    backends = [
        (kind or {}).get("extra_specs", {}).get(_BACKEND) for kind in (requested, types.get(c, source["type_id"]))
    ]
    if requested["id"] != source["type_id"] and (not backends[0] or backends[0] != backends[1]):
        raise InvalidInput(f"A copy must have the volume type of its source, or one with the same {_BACKEND}.")
    return requested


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


_BACKEND = "volume_backend_name"
_STORED = frozenset(field.name for field in VOLUME.members("create").fields)
_MEMBERS = VOLUME.members("create").plus(
    *(Field(name, TEXT) for name in ("volume_type", "imageRef", "image_id", "group_id")),
    *(Field(name, nullable(UUID)) for name in ("consistencygroup_id", "backup_id")),
    Field("multiattach", FLAG),
)
_OPEN = Obj(*_MEMBERS.fields, Field("scheduler_hints", HINTS.type), open=True)
"""Before 3.53, Cinder ignores unknown members. Older clients send `status` and `user_id`."""
_BODY = wrap("volume", Since(_OPEN, ("3.53", _MEMBERS))).plus(HINTS)
OPS: tuple[Op, ...] = (
    Op("POST", "/volumes", _create, policy="volume:create", body=_BODY, flags={"server_images": "3.46"}, ok=202,
       errors=(409,)),
)  # fmt: skip
