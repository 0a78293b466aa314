"""Cinder's volume actions (`POST /volumes/{id}/action`), such as reserve, attach, detach and extend."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.embedded.volumes import quotas, volume_types
from kilonova.embedded.volumes.api_conventions import ENTRIES, NAME, TEXT, Op, Request, check_entry_limit
from kilonova.embedded.volumes.attachments import (
    MIGRATING,
    build_attachment,
    check_attachment_limit,
    check_unused,
    remove_attachment,
    sync_volume_status,
)
from kilonova.embedded.volumes.backend import CREATING, REIMAGING
from kilonova.embedded.volumes.errors import AttachmentNotFound, InvalidInput, InvalidStatus, KeyNotFound
from kilonova.embedded.volumes.server_events import EXTENDING, build_events
from kilonova.embedded.volumes.tables import USAGE, attachments, volumes
from kilonova.embedded.volumes.volumes import VOLUME, delete_volume, update_volume
from kilonova.http.fields import Bool, Enum, Field, Int, Obj, Raw, Str, Type
from kilonova.sql.connection import Connection

Act = Callable[[Connection, Caller, Row, Any], Any]

_STATUSES = ("available", "in-use", "creating", "deleting", "detaching", "attaching", "reserved", "error",
             "error_deleting", "error_extending", "error_restoring", "extending", "downloading",
             "uploading", "maintenance")  # fmt: skip


def _with_locked_volume(act: Act) -> Callable[[Request], Any]:
    """Return a handler that runs an action in one transaction, with the volume locked."""

    def handler(req: Request) -> Any:
        caller, key = get_caller(req), req.path["id"]
        return commit(caller, lambda c: act(c, caller, fetch(c, caller, VOLUME, key, lock=True), req.body))

    return handler


def _transition(c: Connection, volume: Row, statuses: Sequence[str], **values: Any) -> None:
    """Update a volume's columns. Raises InvalidStatus unless its current status is one of `statuses`."""
    if volume["status"] not in statuses:
        raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(statuses), now=volume["status"])
    update_volume(c, volume["id"], **values)


def _set_bootable(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    _transition(c, volume, _STATUSES, bootable=body["bootable"])


def _set_readonly(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    _transition(c, volume, ("available",), readonly=body["readonly"])


def _extend(req: Request) -> None:
    """Extend a volume. If it is attached, compute is notified so that the guests see the new size."""
    caller, size = get_caller(req), req.body["new_size"]

    def work(c: Connection) -> None:
        volume = fetch(c, caller, VOLUME, req.path["id"], lock=True)
        if size <= volume["size"]:
            raise InvalidInput(f"New size for extend must be greater than the current size, {volume['size']} GB.")
        quotas.check(c, volume["project_id"], volume["type_id"], size, gigabytes=size - volume["size"])
        events = build_events(c, volume | {"status": EXTENDING})
        _transition(
            c,
            volume,
            ("available", "in-use") if req.flag("in_use") else ("available",),
            size=size,
            status=EXTENDING if events else volume["status"],
        )
        USAGE.grow(c, volume["project_id"], "gigabytes", size - volume["size"])
        req.api.backend.allocate(volume | {"size": size})
        caller.events.extend(events)

    commit(caller, work)


def _retype(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    """Change a volume's type. All types share the backend, so no migration policy leads to a migration."""
    kind = volume_types.get_type(c, caller, body["new_type"])
    volume_types.check_usable(kind)
    if kind["id"] == volume["type_id"] or volume["migration_status"] == MIGRATING:
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is being migrated, or has the type already.")
    quotas.check_retype(c, volume, kind["id"])
    multiattach = volume_types.is_multiattach(kind)
    statuses = ("available", "in-use") if multiattach == volume["multiattach"] else ("available",)
    _transition(c, volume, statuses, type_id=kind["id"], multiattach=multiattach)


def _initialize_connection(c: Connection, caller: Caller, volume: Row, body: Any) -> Row:
    _check_connectable(c, caller, volume, body)
    connection = caller.api.backend.connection(volume)
    access = {"access_mode": "ro" if volume["readonly"] else "rw", "encrypted": False, "qos_specs": None}
    return {"connection_info": connection | {"data": connection["data"] | access}}


def _check_connectable(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    """Raise InvalidStatus while a volume's data is written. A connection has no state, so its end only checks this."""
    if volume["status"] in (CREATING, REIMAGING, "maintenance"):
        raise InvalidStatus(what="volume", id=volume["id"], wanted="ready to be connected", now=volume["status"])


def _reserve(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    _transition(c, volume, ("available", "in-use") if volume["multiattach"] else ("available",), status="attaching")


def _unreserve(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    _transition(c, volume, ("attaching",))
    sync_volume_status(c, volume)


def _begin_detaching(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    if not attachments.find(c, {"volume_id": volume["id"], "status": "attached"}):
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is not attached.")
    if volume["migration_status"] != MIGRATING:  # as in Cinder, which accepts the request and keeps the status
        _transition(c, volume, ("in-use",), status="detaching")


def _roll_detaching(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    if volume["status"] == "detaching":
        _transition(c, volume, ("detaching",), status="in-use")


def _attach(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    allowed = ("available", "attaching", "in-use") if volume["multiattach"] else ("available", "attaching")
    if volume["status"] not in allowed:
        raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(allowed), now=volume["status"])
    mode = body.get("mode") or "rw"
    if volume["readonly"] and mode == "rw":
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is read-only and cannot be attached as 'rw'.")
    check_attachment_limit(c, volume)
    row = build_attachment(
        volume,
        instance_uuid=body.get("instance_uuid"),
        status="attached",
        attach_mode=mode,
        mountpoint=body["mountpoint"],
        attached_host=body.get("host_name"),
        attached_at=clock.utcnow(),
    )
    attachments.insert(c, row)
    sync_volume_status(c, volume)


def _detach(req: Request) -> None:
    caller, key = get_caller(req), req.path["id"]
    with req.api.database.read() as c:
        row = _select_attachment(c, fetch(c, caller, VOLUME, key), req.body)
    check_unused(req, row)

    def work(c: Connection) -> None:
        volume = fetch(c, caller, VOLUME, key, lock=True)
        remove_attachment(c, volume, _select_attachment(c, volume, {"attachment_id": row["id"]}))

    commit(caller, work)


def _select_attachment(c: Connection, volume: Row, body: Any) -> Row:
    existing = attachments.find(c, {"volume_id": volume["id"]})
    key = (body or {}).get("attachment_id")
    chosen = [row for row in existing if key in (None, row["id"])]
    if not chosen:
        raise AttachmentNotFound(id=key or f"of volume {volume['id']}")
    if len(chosen) > 1:
        raise InvalidInput("The volume has several attachments: name one as attachment_id.")
    return chosen[0]


def _reset_status(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    status = body.get("status")
    if body.get("attach_status") == "detached":
        attachments.delete(c, {"volume_id": volume["id"]})
    if "migration_status" in body:
        update_volume(
            c, volume["id"], migration_status=None if body["migration_status"] == "none" else body["migration_status"]
        )
    if status is not None:
        _transition(c, volume, (volume["status"],), status=status)


def _set_image_metadata(c: Connection, caller: Caller, volume: Row, body: Any) -> Row:
    metadata = check_entry_limit((volume["image_metadata"] or {}) | body["metadata"], "Image metadata")
    _transition(c, volume, (volume["status"],), image_metadata=metadata)
    return {"metadata": metadata}


def _unset_image_metadata(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    metadata = dict(volume["image_metadata"] or {})
    if metadata.pop(body["key"], None) is None:
        raise KeyNotFound(id=body["key"], what=f"the image metadata of volume {volume['id']}")
    volumes.update(c, volume["id"], {"image_metadata": metadata or None})


def _show_image_metadata(c: Connection, caller: Caller, volume: Row, body: Any) -> Row:
    return {"metadata": volume["image_metadata"] or {}}


def _force_delete(req: Request) -> None:
    delete_volume(get_caller(req), req.path["id"], forced=True)


_NOTHING = Raw({"type": ["object", "null", "string"]})
_ATTACH = Obj(
    Field("instance_uuid", Str(format="uuid", null=True)),
    Field("host_name", TEXT),
    Field("mountpoint", NAME, required=True),
    Field("mode", Enum("rw", "ro")),
)
_DETACH = Obj(Field("attachment_id", Str(format="uuid", null=True)), Field("connector", Raw({})), null=True)
_RETYPE = Obj(Field("new_type", NAME, required=True), Field("migration_policy", Enum("never", "on-demand", "", None)))
_CONNECTOR = Obj(Field("connector", Raw({"type": ["object", "string", "null"]}), required=True))
_RESET = Obj(
    Field("status", Enum(*_STATUSES)),
    Field("attach_status", Enum("detached", "attached")),
    Field("migration_status", Enum("none", "error", "success", None)),
    min=1,
)

# action: (function, body, status)
_ROWS: dict[str, tuple[Act, Type, int]] = {
    "os-set_bootable": (_set_bootable, Obj(Field("bootable", Bool(), required=True)), 200),
    "os-update_readonly_flag": (_set_readonly, Obj(Field("readonly", Bool(), required=True)), 202),
    "os-retype": (_retype, _RETYPE, 202),
    "os-initialize_connection": (_initialize_connection, _CONNECTOR, 200),
    "os-terminate_connection": (_check_connectable, _CONNECTOR, 202),
    "os-reserve": (_reserve, _NOTHING, 202),
    "os-unreserve": (_unreserve, _NOTHING, 202),
    "os-begin_detaching": (_begin_detaching, _NOTHING, 202),
    "os-roll_detaching": (_roll_detaching, _NOTHING, 202),
    "os-attach": (_attach, _ATTACH, 202),
    "os-reset_status": (_reset_status, _RESET, 202),
    "os-set_image_metadata": (_set_image_metadata, Obj(Field("metadata", ENTRIES, required=True)), 200),
    "os-unset_image_metadata": (_unset_image_metadata, Obj(Field("key", Str(1, 255), required=True)), 200),
    "os-show_image_metadata": (_show_image_metadata, _NOTHING, 200),
}  # fmt: skip
_PATH, _RULE = "/volumes/{id}/action", "volume_extension:volume_actions"
OPS: tuple[Op, ...] = (
    *(
        Op(
            "POST", _PATH, _with_locked_volume(act), policy=f"{_RULE}:{name}", action=name, body=body, ok=ok,
            errors=(409,),
        )
        for name, (act, body, ok) in _ROWS.items()
    ),
    *(Op("POST", _PATH, _detach, policy=f"{_RULE}:{name}", action=name, body=_DETACH, ok=202, errors=(409,))
      for name in ("os-detach", "os-force_detach")),
    Op("POST", _PATH, _extend, policy=_RULE + ":os-extend", action="os-extend", errors=(409,), ok=202,
       body=Obj(Field("new_size", Int(1, 2**31 - 1), required=True)), flags={"in_use": "3.42"}),
    Op("POST", _PATH, _force_delete, policy="volume_extension:volume_admin_actions:force_delete",
       action="os-force_delete", ok=202),
)  # fmt: skip
