"""Cinder's attachments API: reserve a volume for a server, connect it to a host, complete the attachment.

As in Cinder, each of these three steps sets the volume's status. After an attachment is deleted, the remaining
attachments determine the status.
"""

from __future__ import annotations

from typing import Any

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource import handlers
from kilonova.embedded.resource.crud import build_row, fetch
from kilonova.embedded.resource.definition import Attribute, Caller, Resource, get_caller
from kilonova.embedded.volumes.api_conventions import HIDDEN, TEXT, Op, Request
from kilonova.embedded.volumes.backend import CREATING, REIMAGING, UPLOADING, has_job
from kilonova.embedded.volumes.errors import (
    AttachmentConflict,
    AttachmentNotFound,
    InUseByCompute,
    InvalidStatus,
    TooManyAttachments,
)
from kilonova.embedded.volumes.listing import CONVENTIONS, LIST
from kilonova.embedded.volumes.tables import attachments, volumes
from kilonova.embedded.volumes.volumes import VOLUME, update_volume
from kilonova.http.fields import UUID, Enum, Field, Obj, wrap
from kilonova.http.views import Out, View, item
from kilonova.sql.connection import Connection

MAX_ATTACHMENTS = 256
"""Maximum attachments per volume, because a volume's response lists them all. Cinder has no such limit."""
MIGRATING = "migrating"
_NO_MODE = "null"
"""The mode of an attachment that was created without one, until it is updated."""
_PENDING = ("attaching", "reserved")


def sync_volume_status(c: Connection, volume: Row, *, keep_error: bool = True) -> None:
    """Set a volume's status from its attachments, unless it has a pending job.

    keep_error: a volume in error stays so. In Cinder, the end of an attachment also ends an error.
    """
    statuses = {row["status"] for row in attachments.find(c, {"volume_id": volume["id"]})}
    status = next(
        (
            after
            for name, after in (("attached", "in-use"), ("attaching", "attaching"), ("reserved", "reserved"))
            if name in statuses
        ),
        "available",
    )
    if (statuses or volume["migration_status"] != MIGRATING) and not (keep_error and volume["status"] == "error"):
        _set_status(c, volume, status)


def _set_status(c: Connection, volume: Row, status: str) -> None:
    if not has_job(c, volume, CREATING, REIMAGING, UPLOADING):
        update_volume(c, volume["id"], status=status)


def _create(req: Request) -> Row:
    caller, body = get_caller(req), req.body["attachment"]
    with req.api.database.write() as c:
        volume = fetch(c, caller, VOLUME, body["volume_uuid"], lock=True)
        server = body.get("instance_uuid")
        _check_free(volume, attachments.find(c, {"volume_id": volume["id"]}), server)
        mode = "ro" if volume["readonly"] else body.get("mode", _NO_MODE)
        row = build_attachment(volume, instance_uuid=server, status="reserved", attach_mode=mode)
        check_attachment_limit(c, volume)
        attachments.insert(c, row)
        if body.get("connector"):
            row |= _connect(c, volume, row, body["connector"], mode)
        elif volume["multiattach"] or volume["status"] != "in-use":
            _set_status(c, volume, "reserved")
    return handlers.render_one(req, ATTACHMENT, row)


def build_attachment(volume: Row, **values: Any) -> Row:
    """Build the row of a new attachment of the volume."""
    return build_row(ATTACHMENT, {"volume_id": volume["id"], "project_id": volume["project_id"]} | values)


def _check_free(volume: Row, existing: list[Row], server: str | None) -> None:
    """Raise InvalidStatus unless the volume can be reserved for the server.

    One server may hold several attachments, as it does during a migration; several servers require multiattach.
    """
    allowed = ("available", "downloading", "in-use") if volume["multiattach"] else ("available", "downloading")
    same_server = server is not None and any(row["instance_uuid"] == server for row in existing)
    if volume["status"] not in allowed and not (same_server and volume["status"] in ("in-use", "reserved")):
        raise InvalidStatus(
            what="volume", id=volume["id"], wanted=f"{' or '.join(allowed)} to be reserved", now=volume["status"]
        )


def check_attachment_limit(c: Connection, volume: Row) -> None:
    """Raise TooManyAttachments if the volume, which must be locked, is at its attachment limit."""
    if len(attachments.find(c, {"volume_id": volume["id"]})) >= MAX_ATTACHMENTS:
        raise TooManyAttachments(id=volume["id"], limit=MAX_ATTACHMENTS)


def _connect(c: Connection, volume: Row, row: Row, connector: dict[str, Any], mode: str) -> Row:
    """Connect an attachment, and return what the response shows of that: Cinder's has the earlier status."""
    if has_job(c, volume, REIMAGING):  # a guest would write to the file that is about to be replaced
        raise InvalidStatus(what="volume", id=volume["id"], wanted="ready to be connected", now=volume["status"])
    changes: Row = {
        "connector": connector,
        "attached_host": connector.get("host", ""),
        "mountpoint": connector.get("mountpoint", "na"),
        "attach_mode": mode,
        "attached_at": clock.utcnow(),
        "updated_at": clock.utcnow(),
        "status": "attaching",
    }
    attachments.update(c, row["id"], changes)
    _set_status(c, volume, "attaching")
    return {"connector": connector}


def _get_mode(mode: str, connector: Row) -> str:
    return mode if mode != _NO_MODE else connector.get("mode") or "rw"


def describe_access(mode: str, connector: Row) -> Row:
    """Return the members of a connection's data that are the same for all backends."""
    fixed = {"encrypted": False, "qos_specs": None, "cacheable": False}
    return fixed | {"access_mode": mode, "enforce_multipath": connector.get("enforce_multipath", False)}


def _lock_attachment(c: Connection, caller: Caller, key: str) -> tuple[Row, Row]:
    """Lock an attachment's volume until the transaction ends, and return (volume, attachment)."""
    volume = fetch(c, caller, VOLUME, fetch(c, caller, ATTACHMENT, key)["volume_id"], lock=True)
    return volume, fetch(c, caller, ATTACHMENT, key)


def _update(req: Request) -> Row:
    with req.api.database.write() as c:
        volume, row = _lock_attachment(c, get_caller(req), req.path["id"])
        existing = attachments.find(c, {"volume_id": volume["id"]})
        if "error" in volume["status"]:
            raise AttachmentConflict(id=row["id"], why=f"its volume is {volume['status']}")
        if len(existing) > 1 and not volume["multiattach"] and any(other["connector"] for other in existing):
            raise AttachmentConflict(id=row["id"], why="its volume has another attachment, and one is connected")
        connector = req.body["attachment"]["connector"]
        row |= _connect(c, volume, row, connector, _get_mode(row["attach_mode"], connector))
    return handlers.render_one(req, ATTACHMENT, row)


def _complete(req: Request) -> None:
    with req.api.database.write() as c:
        volume, row = _lock_attachment(c, get_caller(req), req.path["id"])
        if row["status"] not in (*_PENDING, "attached"):
            raise InvalidStatus(what="attachment", id=row["id"], wanted=" or ".join(_PENDING), now=row["status"])
        attachments.update(c, row["id"], {"status": "attached", "updated_at": clock.utcnow()})
        _set_status(c, volume, "in-use")


def _delete(req: Request) -> Row:
    caller = get_caller(req)
    with req.api.database.read() as c:
        row = fetch(c, caller, ATTACHMENT, req.path["id"])
    check_unused(req, row)
    with req.api.database.write() as c:
        remaining = remove_attachment(c, *_lock_attachment(c, caller, req.path["id"]))
    return {"attachments": _BRIEF.render_list(remaining, req)}


def has_service_token(req: Request) -> bool:
    """Return whether a service has added its token to the request."""
    return "service" in (req.ctx.service_roles or ())


def check_unused(req: Request, row: Row) -> None:
    """Raise InUseByCompute if compute reports that a server uses the attachment.

    Requests with a service token skip the check.
    """
    if has_service_token(req) or row["instance_uuid"] is None or row["connector"] is None:
        return
    if req.api.get_attachment_id(row["instance_uuid"], row["volume_id"]) == row["id"]:
        raise InUseByCompute(id=row["id"])


def remove_attachment(c: Connection, volume: Row, row: Row) -> list[Row]:
    """Delete an attachment, update the volume's status, and return the remaining attachments."""
    attachments.delete(c, row["id"])
    sync_volume_status(c, volume, keep_error=False)
    return attachments.find(c, {"volume_id": volume["id"]})


def _get_connection_info(row: Row, req: Request) -> Row | None:
    """Return an attachment's `connection_info`; empty until it has a connector, and None if `os-attach` made it."""
    if row["connector"] is None:
        return None if row["mountpoint"] else {}
    with req.api.database.read() as c:
        volume = volumes.get(c, row["volume_id"])
    if volume is None:  # it was deleted a moment ago
        return {}
    connection = req.api.backend.connection(volume)
    return {
        **connection["data"],
        "driver_volume_type": connection["driver_volume_type"],
        "volume_id": row["volume_id"],
        "attachment_id": row["id"],
        **describe_access(_get_mode(row["attach_mode"], row["connector"]), row["connector"]),
        "multiattach": volume["multiattach"],
    }


ATTACHMENT = Resource(
    "attachment", "attachments", attachments, AttachmentNotFound, CONVENTIONS,
    (
        Attribute("id"),
        Attribute("status"),
        Attribute("instance", column="instance_uuid"),
        Attribute("volume_id"),
        Attribute("attached_at", get=lambda row, req: clock.iso_micro(row["attached_at"]) or ""),
        Attribute("detached_at", default="", column=""),
        Attribute("attach_mode"),
        Attribute("connection_info", column="", get=_get_connection_info),
        *(Attribute(name, at=HIDDEN) for name in ("connector", "mountpoint", "attached_host")),
    ),
)  # fmt: skip
_COLUMNS = {"id": "id", "status": "status", "instance": "instance_uuid", "volume_id": "volume_id"}
_BRIEF = View("attachment", *(Out(name, item(column)) for name, column in _COLUMNS.items()))
_PLACE = (Field("mountpoint", TEXT), Field("mode", Enum("rw", "ro", None)))
_CONNECTOR = Obj(Field("host", TEXT), *_PLACE, open=True, null=True)
_NEW = Obj(
    Field("volume_uuid", UUID, required=True),
    Field("instance_uuid", UUID),
    Field("connector", _CONNECTOR),
    Field("mode", Enum("rw", "ro"), since="3.54"),
)
_CHANGE = Obj(Field("connector", Obj(Field("host", TEXT, required=True), *_PLACE, open=True), required=True))
_SINCE, _ONE, _RULE = "3.27", "/attachments/{id}", "volume:attachment"
OPS: tuple[Op, ...] = (
    Op("POST", "/attachments", _create, policy=f"{_RULE}_create", body=wrap("attachment", _NEW), since=_SINCE),
    Op("GET", "/attachments", handlers.build_list_handler(ATTACHMENT, _BRIEF), since=_SINCE, **LIST),
    Op("GET", "/attachments/detail", handlers.build_list_handler(ATTACHMENT), since=_SINCE, **LIST),
    Op("GET", _ONE, handlers.build_show_handler(ATTACHMENT), since=_SINCE),
    Op("PUT", _ONE, _update, policy=f"{_RULE}_update", body=wrap("attachment", _CHANGE), since=_SINCE, errors=(409,)),
    Op("DELETE", _ONE, _delete, policy=f"{_RULE}_delete", since=_SINCE, errors=(409,)),
    Op("POST", _ONE + "/action", _complete, policy=f"{_RULE}_complete", action="os-complete", ok=204, since="3.44"),
)
