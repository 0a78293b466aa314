"""Cinder's volume actions (`POST /volumes/{id}/action`), such as extend, retype and reset_status."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.embedded.volumes import quotas, volume_types
from kilonova.embedded.volumes.api_conventions import ENTRIES, FLAG, NAME, SIZE, TEXT, Op, Request, check_entry_limit
from kilonova.embedded.volumes.attachments import sync_volume_status
from kilonova.embedded.volumes.errors import ImageMetadataNotFound, InvalidInput, InvalidStatus, KeyNotFound
from kilonova.embedded.volumes.metadata import check_changeable
from kilonova.embedded.volumes.server_events import EXTENDING, build_events
from kilonova.embedded.volumes.tables import USAGE, attachments, types, volumes
from kilonova.embedded.volumes.volumes import (
    VOLUME,
    check_not_in_maintenance,
    delete_volume,
    is_migrating,
    update_volume,
)
from kilonova.http.fields import Any_, Converted, Enum, Field, Obj, Str, Type
from kilonova.sql.connection import Connection

Act = Callable[[Connection, Caller, Row, Any], Any]
Action = tuple[Act, Type, int]
"""An action's function, body and status."""
ANYTHING = Any_
"""The body of an action without arguments."""

_PATH, _RULE = "/volumes/{id}/action", "volume_extension:volume_actions"
_MAX_TEXT_BYTES = 65535
_RESETTABLE = {
    "status": ("available", "in-use", "creating", "detaching", "attaching", "reserved", "error", "error_deleting",
               "error_extending", "error_restoring", "error_managing", "error_backing-up", "extending", "downloading",
               "uploading", "maintenance", "managing", "retyping", "backing-up", "restoring-backup",
               "awaiting-transfer"),
    "attach_status": ("attached", "detached"),
    "migration_status": ("none", "starting", "migrating", "completing", "success", "error"),
}  # fmt: skip


def build_action_ops(actions: Mapping[str, Action]) -> tuple[Op, ...]:
    """Return the operations of actions that each run in one transaction."""
    return tuple(
        Op("POST", _PATH, _with_locked_volume(act), policy=f"{_RULE}:{name}", action=name, body=body, ok=ok,
           errors=(409,))
        for name, (act, body, ok) in actions.items()
    )  # fmt: skip


def _with_locked_volume(act: Act) -> Callable[[Request], Any]:
    """Return a handler that runs an action in one transaction, with the volume locked."""

    def handler(req: Request) -> Any:
        caller, key = get_caller(req), req.path["id"]
        return commit(caller, lambda c: act(c, caller, fetch(c, caller, VOLUME, key, lock=True), req.body))

    return handler


def transition(c: Connection, volume: Row, statuses: Sequence[str], **values: Any) -> None:
    """Update a volume's columns. Raises InvalidStatus unless its current status is one of `statuses`."""
    if volume["status"] not in statuses:
        raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(statuses), now=volume["status"])
    update_volume(c, volume["id"], **values)


def _set_bootable(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    check_not_in_maintenance(volume)
    update_volume(c, volume["id"], bootable=body["bootable"])


def _set_readonly(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    transition(c, volume, ("available",), readonly=body["readonly"])


def _extend(req: Request) -> None:
    """Extend a volume. If it is attached, compute is notified so that the guests see the new size."""
    caller, size = get_caller(req), req.body["new_size"]

    def work(c: Connection) -> None:
        volume = fetch(c, caller, VOLUME, req.path["id"], lock=True)
        if size <= volume["size"]:
            raise InvalidInput(f"New size for extend must be greater than the current size, {volume['size']} GB.")
        volume_types.check_size(types.get(c, volume["type_id"]) or {}, size)
        transition(c, volume, ("available", "in-use") if req.flag("in_use") else ("available",))
        quotas.check(c, volume["project_id"], volume["type_id"], size, gigabytes=size - volume["size"])
        events = build_events(c, volume | {"status": EXTENDING})
        update_volume(c, volume["id"], size=size, status=EXTENDING if events else volume["status"])
        USAGE.grow(c, volume["project_id"], "gigabytes", size - volume["size"])
        req.api.backend.allocate(volume | {"size": size})
        caller.events.extend(events)

    commit(caller, work)


def _retype(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    """Change a volume's type. All types share the backend, so no migration policy leads to a migration."""
    kind = volume_types.get_named_type(c, caller, body["new_type"])
    volume_types.check_usable(kind, volume["size"])
    if (zones := volume_types.list_zones(kind)) is not None and volume["availability_zone"] not in zones:
        raise InvalidInput(f"Volume type {kind['name']} does not allow the zone {volume['availability_zone']}.")
    if kind["id"] == volume["type_id"] or is_migrating(volume):
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is being migrated, or has the type already.")
    quotas.check_retype(c, volume, kind["id"])
    multiattach = volume_types.is_multiattach(kind)
    statuses = ("available", "in-use") if multiattach == volume["multiattach"] else ("available",)
    transition(c, volume, statuses, type_id=kind["id"], multiattach=multiattach)


def _reset_status(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    asked = {name: value for name, value in body.items() if value}
    if not asked:
        raise InvalidInput("os-reset_status needs status, attach_status or migration_status.")
    for name, value in asked.items():
        if value not in _RESETTABLE[name]:
            raise InvalidInput(
                f"The {name} of a volume can be reset to {', '.join(_RESETTABLE[name])}; not to {value}."
            )
    key, attach_status = volume["id"], asked.pop("attach_status", None)
    attached = attachments.any(c, {"volume_id": key})
    if not attached and (asked.get("status") == "in-use" or attach_status == "attached"):
        raise InvalidInput(f"Volume {key} has no attachment, so it can be neither in-use nor attached.")
    changes = {name: None if value == "none" else value for name, value in asked.items()}
    update_volume(c, key, **changes)
    if attached and attach_status == "detached":
        attachments.delete(c, {"volume_id": key})
        sync_volume_status(c, volume | changes, keep_error=False)


def _set_image_metadata(c: Connection, caller: Caller, volume: Row, body: Any) -> Row:
    check_changeable(volume)
    if any(len(value.encode(errors="replace")) > _MAX_TEXT_BYTES for value in body["metadata"].values()):
        raise InvalidInput(f"A value of image metadata may have {_MAX_TEXT_BYTES} bytes at most.")
    metadata = check_entry_limit((volume["image_metadata"] or {}) | body["metadata"], "Image metadata")
    update_volume(c, volume["id"], image_metadata=metadata)
    return {"metadata": metadata}


def _unset_image_metadata(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    metadata = dict(volume["image_metadata"] or {})
    if metadata.pop(body["key"], None) is None:
        raise KeyNotFound(id=body["key"], what=f"the image metadata of volume {volume['id']}")
    check_changeable(volume)
    volumes.update(c, volume["id"], {"image_metadata": metadata or None})


def _show_image_metadata(c: Connection, caller: Caller, volume: Row, body: Any) -> Row:
    if not volume["image_metadata"]:
        raise ImageMetadataNotFound(id=volume["id"])
    return {"metadata": volume["image_metadata"]}


def _force_delete(req: Request) -> None:
    delete_volume(get_caller(req), req.path["id"], forced=True)


_RETYPE = Obj(
    Field("new_type", replace(NAME, min=0), required=True), Field("migration_policy", Enum("never", "on-demand"))
)
_RESET = Obj(*(Field(name, Converted(TEXT, str.lower)) for name in _RESETTABLE))
_IMAGE_ENTRIES = replace(ENTRIES, value=Str(pattern=TEXT.pattern))
_ACTIONS: dict[str, Action] = {
    "os-set_bootable": (_set_bootable, Obj(Field("bootable", FLAG, required=True)), 200),
    "os-update_readonly_flag": (_set_readonly, Obj(Field("readonly", FLAG, required=True)), 202),
    "os-retype": (_retype, _RETYPE, 202),
    "os-reset_status": (_reset_status, _RESET, 202),
    "os-set_image_metadata": (_set_image_metadata, Obj(Field("metadata", _IMAGE_ENTRIES, required=True)), 200),
    "os-unset_image_metadata": (_unset_image_metadata, Obj(Field("key", Str(1, 255), required=True)), 200),
    "os-show_image_metadata": (_show_image_metadata, ANYTHING, 200),
}
OPS: tuple[Op, ...] = (
    *build_action_ops(_ACTIONS),
    Op("POST", _PATH, _extend, policy=_RULE + ":os-extend", action="os-extend", errors=(409,), ok=202,
       body=Obj(Field("new_size", SIZE, required=True)), flags={"in_use": "3.42"}),
    Op("POST", _PATH, _force_delete, policy="volume_extension:volume_admin_actions:force_delete",
       action="os-force_delete", ok=202),
)  # fmt: skip
