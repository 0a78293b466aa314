"""The image members API: sharing an image with other projects, which accept or reject it."""

from __future__ import annotations

from typing import Any

from kilonova.core import clock
from kilonova.core.errors import Forbidden, NotFound
from kilonova.embedded.database_access import Row, paginate
from kilonova.embedded.images.records import (
    MAX_MEMBERS,
    TEXT_PATTERN,
    LimitExceeded,
    Op,
    Request,
    add_updated_at,
    load_target_image,
    owns,
)
from kilonova.embedded.images.tables import IMAGES, MEMBERS
from kilonova.http.fields import Enum, Field, Obj, Str


class NotShared(Forbidden):
    code, message = "not_shared", "Only images with visibility 'shared' have members."


class MemberNotFound(NotFound):
    code, message = "member_not_found", "{member} is not a member of image {image}."


def _render(row: Row) -> dict[str, Any]:
    return {
        "image_id": row["image_id"],
        "member_id": row["member_id"],
        "status": row["status"],
        "created_at": clock.iso_z(row["created_at"]),
        "updated_at": clock.iso_z(row["updated_at"]),
        "schema": "/v2/schemas/member",
    }


def _build_key(req: Request) -> Row:
    return {"image_id": req.path["id"], "member_id": req.path["member"]}


def _get_member_target(req: Request) -> Row:
    """Return the policy target of a membership: the member project, which alone may accept or reject the image."""
    _check_member(req, image := load_target_image(req))
    return image | {"project_id": req.path["member"]}


def _load_image_of_member(req: Request) -> Row:
    _check_member(req, image := load_target_image(req))
    return image


def _check_member(req: Request, image: Row) -> None:
    """Raise NotShared, or MemberNotFound unless the request's member exists and the caller may see it."""
    if image["visibility"] != "shared":
        raise NotShared
    with req.api.database.read() as connection:
        exists = MEMBERS.any(connection, _build_key(req))
    if not exists or not (owns(req.ctx, image) or req.path["member"] == req.ctx.project_id):
        raise MemberNotFound(member=req.path["member"], image=req.path["id"])


def _list(req: Request) -> dict[str, Any]:
    image = req.target
    if image["visibility"] != "shared":
        raise NotShared
    with req.api.database.read() as connection:
        rows = MEMBERS.find(connection, {"image_id": image["id"]})
    if not owns(req.ctx, image):
        rows = [row for row in rows if row["member_id"] == req.ctx.project_id]
    rows = paginate(rows, sort=(("created_at", "asc"), ("member_id", "asc")), key="member_id")[0]
    return {"members": [_render(row) for row in rows], "schema": "/v2/schemas/members"}


def _show(req: Request) -> dict[str, Any]:
    listed = _list(req)["members"] if req.target["visibility"] == "shared" else ()
    members = [row for row in listed if row["member_id"] == req.path["member"]]
    if not members:
        raise MemberNotFound(member=req.path["member"], image=req.path["id"])
    member: dict[str, Any] = members[0]
    return member


def _add(req: Request) -> dict[str, Any]:
    now, image_id = clock.utcnow(), req.target["id"]
    row = {
        "image_id": image_id,
        "member_id": req.body["member"],
        "status": "pending",
        "created_at": now,
        "updated_at": now,
    }
    with req.api.database.write() as connection:
        # A no-op update that locks the image, so that concurrent requests cannot exceed the member limit.
        if not IMAGES.update(connection, {"id": image_id, "visibility": "shared"}, {"visibility": "shared"}):
            raise NotShared
        MEMBERS.insert(connection, row)
        count = len(MEMBERS.find(connection, {"image_id": image_id}))
        if count > MAX_MEMBERS:
            raise LimitExceeded(what="members", count=count, limit=MAX_MEMBERS)
    return _render(row)


def _update(req: Request) -> dict[str, Any]:
    with req.api.database.write() as connection:
        members = MEMBERS.find(connection, _build_key(req))
        if not members:
            raise MemberNotFound(member=req.path["member"], image=req.path["id"])
        changes = add_updated_at({"status": req.body["status"]})
        MEMBERS.update(connection, _build_key(req), changes)
    return _render({**members[0], **changes})


def _remove(req: Request) -> None:
    with req.api.database.write() as connection:
        if not MEMBERS.delete(connection, _build_key(req)):
            raise MemberNotFound(member=req.path["member"], image=req.path["id"])


_PATH = "/v2/images/{id}/members"
OPS = (
    Op("GET", _PATH, _list, target=load_target_image, policy="get_members"),
    Op("POST", _PATH, _add, target=load_target_image, policy="add_member",
       body=Obj(Field("member", Str(1, 255, pattern=TEXT_PATTERN), required=True), open=True), errors=(409,)),
    Op("GET", f"{_PATH}/{{member}}", _show, target=load_target_image, policy="get_member"),
    Op("PUT", f"{_PATH}/{{member}}", _update, target=_get_member_target, policy="modify_member", body=Obj(
        Field("status", Enum("pending", "accepted", "rejected"), required=True), open=True)),
    Op("DELETE", f"{_PATH}/{{member}}", _remove, target=_load_image_of_member, policy="delete_member", ok=204),
)  # fmt: skip
