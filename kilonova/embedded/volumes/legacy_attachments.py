"""The volume actions that attach and detach a volume without the attachments API, such as `os-attach`."""

from __future__ import annotations

import re
from typing import Any

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.embedded.volumes.actions import ANYTHING, Action, build_action_ops, transition
from kilonova.embedded.volumes.api_conventions import NAME, TEXT, Op, Request
from kilonova.embedded.volumes.attachments import (
    build_attachment,
    check_attachment_limit,
    check_unused,
    describe_access,
    has_service_token,
    remove_attachment,
    sync_volume_status,
)
from kilonova.embedded.volumes.backend import CREATING, REIMAGING, UPLOADING, has_job
from kilonova.embedded.volumes.errors import AttachmentUnnamed, InvalidInput, InvalidStatus
from kilonova.embedded.volumes.tables import attachments
from kilonova.embedded.volumes.volumes import VOLUME, check_not_in_maintenance, is_migrating, update_volume
from kilonova.http.fields import UUID, Enum, Field, Obj, Raw, Str, nullable
from kilonova.sql.connection import Connection


def _check_connectable(c: Connection, volume: Row) -> None:
    """Raise InvalidStatus while a volume is in maintenance, or its data are being copied."""
    check_not_in_maintenance(volume)
    if has_job(c, volume, CREATING, REIMAGING, UPLOADING):
        raise InvalidStatus(what="volume", id=volume["id"], wanted="ready to be connected", now=volume["status"])


def _initialize_connection(c: Connection, caller: Caller, volume: Row, body: Any) -> Row:
    _check_connectable(c, volume)
    connection = caller.api.backend.connection(volume)
    access = describe_access("ro" if volume["readonly"] else "rw", body["connector"])
    data = {"data": connection["data"] | access, "enforce_multipath": access["enforce_multipath"]}
    return {"connection_info": connection | data}


def _terminate_connection(req: Request) -> None:
    """End a volume's reservation. A connection has no state."""
    _check_detachable(req, None)
    caller = get_caller(req)
    commit(caller, lambda c: _unreserve(c, caller, fetch(c, caller, VOLUME, req.path["id"], lock=True), None))


def _reserve(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    transition(c, volume, ("available", "in-use") if volume["multiattach"] else ("available",), status="attaching")


def _unreserve(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    if volume["status"] == "attaching":
        update_volume(
            c, volume["id"], status="in-use" if attachments.any(c, {"volume_id": volume["id"]}) else "available"
        )


def _begin_detaching(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    if is_migrating(volume):  # as in Cinder, which accepts the request and keeps the status
        return
    if not attachments.any(c, {"volume_id": volume["id"], "status": "attached"}):
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is not attached.")
    transition(c, volume, ("in-use",), status="detaching")


def _roll_detaching(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    if volume["status"] == "detaching":
        update_volume(c, volume["id"], status="in-use")


def _attach(c: Connection, caller: Caller, volume: Row, body: Any) -> None:
    if not body.keys() & {"instance_uuid", "host_name"}:
        raise InvalidInput("os-attach needs instance_uuid or host_name.")
    _check_connectable(c, volume)
    mode, existing = body.get("mode", "rw"), attachments.find(c, {"volume_id": volume["id"]})
    if volume["readonly"] and mode == "rw":
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is read-only and cannot be attached as 'rw'.")
    if volume["status"] == "attaching" and any(row["attach_mode"] != mode for row in existing if not row["connector"]):
        raise InvalidInput(f"Invalid volume: volume {volume['id']} is attached in another mode.")
    user = {"instance_uuid": body.get("instance_uuid"), "attached_host": _to_host_name(body.get("host_name"))}
    key = "instance_uuid" if user["instance_uuid"] else "attached_host"
    if not any(row[key] == user[key] for row in existing):
        if volume["status"] == "in-use" and not volume["multiattach"] and not volume["migration_status"]:
            raise InvalidInput(f"Invalid volume: volume {volume['id']} is attached, and is not multiattach.")
        check_attachment_limit(c, volume)
        values = {"status": "attached", "attach_mode": mode, "mountpoint": body["mountpoint"]}
        attachments.insert(c, build_attachment(volume, **user, **values, attached_at=clock.utcnow()))
    update_volume(c, volume["id"], status="in-use", readonly=bool(volume["readonly"]))


def _to_host_name(text: str | None) -> str | None:
    """Reduce a text to the characters of a host name, as Cinder does."""
    if not text:
        return None
    return (
        re.sub(r"[^\w.-]", "", re.sub("[ _]", "-", text.encode("latin-1", "ignore").decode("latin-1")))
        .lower()
        .strip(".-")
    )


def _detach(req: Request) -> None:
    caller, key = get_caller(req), (req.body or {}).get("attachment_id")
    if req.op.action == "os-force_detach":
        _check_detachable(req, None)
    _check_detachable(req, key)

    def work(c: Connection) -> None:
        volume = fetch(c, caller, VOLUME, req.path["id"], lock=True)
        check_not_in_maintenance(volume)
        chosen = attachments.find(c, {"volume_id": volume["id"]} | ({"id": key} if key else {}))
        if len(chosen) > 1:
            raise InvalidInput("The volume has several attachments: name one as attachment_id.")
        if chosen:
            remove_attachment(c, volume, chosen[0])
        else:
            sync_volume_status(c, volume, keep_error=False)

    commit(caller, work)


def _check_detachable(req: Request, key: str | None) -> None:
    """Raise a conflict unless an attachment, or the volume's only one, is known not to belong to a server."""
    with req.api.database.read() as c:
        volume = fetch(c, get_caller(req), VOLUME, req.path["id"])
        rows = attachments.find(c, {"id": key} if key else {"volume_id": volume["id"]})
    if has_service_token(req) or not (key or rows):
        return
    if len(rows) != 1 or rows[0]["project_id"] != volume["project_id"]:
        raise AttachmentUnnamed(id=volume["id"])
    if rows[0]["volume_id"] != volume["id"]:
        raise InvalidInput(f"Attachment {key} belongs to another volume.")
    check_unused(req, rows[0])


_ATTACH = Obj(
    Field("instance_uuid", UUID),
    Field("host_name", Str(0, 255, pattern=TEXT.pattern)),
    Field("mountpoint", NAME, required=True),
    Field("mode", Enum("rw", "ro")),
)
_ANY_CONNECTOR = Raw({"type": ["object", "string", "null"]})
_ATTACHMENT = Field("attachment_id", nullable(UUID))
_ACTIONS: dict[str, Action] = {
    "os-initialize_connection": (_initialize_connection, Obj(Field("connector", Obj(open=True), required=True)), 200),
    "os-reserve": (_reserve, ANYTHING, 202),
    "os-unreserve": (_unreserve, ANYTHING, 202),
    "os-begin_detaching": (_begin_detaching, ANYTHING, 202),
    "os-roll_detaching": (_roll_detaching, ANYTHING, 202),
    "os-attach": (_attach, _ATTACH, 202),
}
OPS: tuple[Op, ...] = (
    *build_action_ops(_ACTIONS),
    *(
        Op("POST", "/volumes/{id}/action", handler, policy=f"volume_extension:volume_actions:{name}", action=name,
           body=body, ok=202, errors=(409,))
        for name, handler, body in (
            ("os-terminate_connection", _terminate_connection, Obj(Field("connector", _ANY_CONNECTOR, required=True))),
            ("os-detach", _detach, Obj(_ATTACHMENT, null=True)),
            ("os-force_detach", _detach, Obj(_ATTACHMENT, Field("connector", _ANY_CONNECTOR))),
        )
    ),
)  # fmt: skip
