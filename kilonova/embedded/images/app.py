"""The WSGI application of the image service."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from kilonova.core import clock, ids
from kilonova.core.errors import Conflict, NotFound
from kilonova.embedded.database_access import Duplicate, Row, open_tables, transact
from kilonova.embedded.error_formats import IMAGES as ERROR_FORMAT
from kilonova.embedded.images import image_data, image_import, members, metadefs, quotas, schemas
from kilonova.embedded.images.file_store import ImageFiles
from kilonova.embedded.images.json_patch import VALIDATORS, apply
from kilonova.embedded.images.listing import list_images
from kilonova.embedded.images.policy import Policy, is_admin
from kilonova.embedded.images.records import (
    CREATE,
    DEFAULTS,
    READ_ONLY,
    SETTABLE,
    ImageContext,
    ImageNotFound,
    Limits,
    Op,
    OwnerChangeForbidden,
    Protected,
    ReadOnly,
    Request,
    add_updated_at,
    check_allowed,
    check_bounds,
    check_property,
    load_target_image,
    reload_image,
    render_image,
)
from kilonova.embedded.images.tables import DELETED_IMAGES, IMAGES, MEMBERS, metadata
from kilonova.embedded.resource.unimplemented import UnimplementedApi, build_empty_list_ops, build_rejected_create_ops
from kilonova.http.app import App, HttpService
from kilonova.http.fields import Query
from kilonova.http.operation import Response
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

_VERSIONS = ("v2.7", "v2.6", "v2.5", "v2.3", "v2.2", "v2.1", "v2.0")  # hidden images and SHA-512 came with 2.7


class ConcurrentUpdate(Conflict):
    code, message = "changed_meanwhile", "Image {id} was changed by another request; read it again."


class IdTaken(Conflict):
    code, message = "id_taken", "The id {id} is that of another image, or of one that was deleted."


class TagNotFound(NotFound):
    code, message = "no_such_tag", "The image has no tag {tag!r}."


def _list_versions(req: Request) -> dict[str, Any]:
    links = [{"rel": "self", "href": f"{req.base_url}/v2/"}]
    return {
        "versions": [
            {"id": name, "status": "CURRENT" if name == _VERSIONS[0] else "SUPPORTED", "links": links}
            for name in _VERSIONS
        ]
    }


def _show(req: Request) -> dict[str, Any]:
    return render_image(req, req.target)


def build_image_row(body: Row, owner: str | None) -> Row:
    """Build the row of a new, queued image from a create request body. Raises ReadOnly or BadProperty."""
    now = clock.utcnow()
    attributes = {name: value for name, value in body.items() if name in SETTABLE}
    properties = {name: value for name, value in body.items() if name not in attributes and name != "id"}
    for name, value in properties.items():
        if name in READ_ONLY:
            raise ReadOnly(name=name)
        check_property(name, value)
    image_id = ids.canonical_uuid(body["id"]) if "id" in body else ids.new_uuid()
    row = {
        **DEFAULTS,
        "owner": owner,
        **attributes,
        "id": image_id,
        "status": "queued",
        "properties": properties,
        "created_at": now,
        "updated_at": now,
    }
    row["tags"] = list(dict.fromkeys(row["tags"]))
    check_bounds(row)
    return row


def _create(req: Request) -> Response:
    check_allowed(req, req.body)
    row = build_image_row(req.body, req.ctx.project_id)
    quota = quotas.fetch_quota(req)

    def work(connection: Connection) -> None:
        quotas.check(connection, quota, {quotas.COUNT: 1})
        _insert(connection, row)

    transact(req.api.database, work)
    location = f"{req.base_url}/v2/images/{row['id']}"
    headers = (("Location", location), ("OpenStack-image-import-methods", image_import.METHOD))
    return Response(render_image(req, row), headers=headers)


def _insert(connection: Connection, row: Row) -> None:
    """Insert an image row. Raises IdTaken if an existing or deleted image has the id."""
    try:
        IMAGES.insert(connection, row)
    except Duplicate as error:
        raise IdTaken(id=row["id"]) from error
    if DELETED_IMAGES.get(connection, row["id"]):  # checked last: the insert waits for a concurrent delete
        raise IdTaken(id=row["id"])


def _store(connection: Connection, row: Row, changes: Row) -> Row:
    """Update an image's database row and return the new row.

    row: the row as the caller read it. Raises ConcurrentUpdate if another request has changed the image meanwhile.
    """
    check_bounds(changes)
    changes = add_updated_at(changes)
    if not IMAGES.update(connection, {"id": row["id"], "updated_at": row["updated_at"]}, changes):
        raise ConcurrentUpdate(id=row["id"])
    return {**row, **changes}


def _update(req: Request) -> dict[str, Any]:
    media_type = (req.header("Content-Type") or "").partition(";")[0].strip().lower()
    with req.api.database.write() as connection:
        row = reload_image(connection, req)
        changes = apply(row, media_type, req.body)
        if "owner" in changes and not is_admin(req.ctx):
            raise OwnerChangeForbidden(what="change the owner of")
        check_allowed(req, changes)
        return render_image(req, _store(connection, row, changes) if req.body else row)


def _delete(req: Request) -> None:
    image_id = req.target["id"]
    with req.api.database.write() as connection:
        if not IMAGES.delete(connection, {"id": image_id, "protected": False}):
            raise Protected(id=image_id) if IMAGES.get(connection, image_id) else ImageNotFound(id=image_id)
        MEMBERS.delete(connection, {"image_id": image_id})
        DELETED_IMAGES.insert(connection, {"id": image_id, "deleted_at": clock.utcnow()})
    req.api.files.remove(image_id)


def _list_tasks(req: Request) -> dict[str, Any]:
    """List an image's tasks. The list is always empty, because the service has no background tasks."""
    return {"tasks": []}


def _update_tag(req: Request) -> None:
    tag = req.path["tag"]
    with req.api.database.write() as connection:
        row = reload_image(connection, req)
        tags = [other for other in row["tags"] if other != tag]
        if req.op.method == "PUT":
            tags.append(tag)
        elif tags == row["tags"]:
            raise TagNotFound(tag=tag)
        _store(connection, row, {"tags": VALIDATORS["tags"].read(tags)})


NOT_SERVED: tuple[UnimplementedApi, ...] = (
    UnimplementedApi("/v2/tasks", "nothing is done in the background", "tasks", policy="tasks_api_access",
           more={"first": "/v2/tasks", "schema": "/v2/schemas/tasks"}),
    UnimplementedApi("/v2/info/stores, /v2/stores", "there is one store"),
    UnimplementedApi("/v2/images/{id}/locations", "the store is not shown"),
    UnimplementedApi("/v2/cache, /v2/cached_images, /v2/queued_images", "there is no cache to steer"),
)  # fmt: skip
"""Unimplemented parts of Glance's API. Some list requests return an empty list; all others return 404."""


class NotServed(NotFound):
    code, message = "not_served", "{path} is not served by the embedded image service: {why}."


_IMAGE = "/v2/images/{id}"
_TAG = f"{_IMAGE}/tags/{{tag}}"
OPS: tuple[Op, ...] = (
    Op("GET", "", _list_versions, ok=300, auth=False),
    Op("GET", "/", _list_versions, ok=300, auth=False),
    Op("GET", "/versions", _list_versions, auth=False),
    Op("GET", "/v2/images", list_images, policy="get_images", query=Query(open=True)),
    Op("POST", "/v2/images", _create, policy="add_image", also=("publicize_image",), body=CREATE, ok=201,
       errors=(409, 503)),
    Op("GET", _IMAGE, _show, target=load_target_image, policy="get_image"),
    Op(
        "PATCH", _IMAGE, _update, target=load_target_image, policy="modify_image", also=("publicize_image",),
        errors=(409,),
    ),
    Op("DELETE", _IMAGE, _delete, target=load_target_image, policy="delete_image", ok=204),
    Op("GET", f"{_IMAGE}/tasks", _list_tasks, target=load_target_image, policy="get_image"),
    Op("PUT", _TAG, _update_tag, target=load_target_image, policy="modify_image", ok=204, errors=(409,)),
    Op("DELETE", _TAG, _update_tag, target=load_target_image, policy="modify_image", ok=204, errors=(409,)),
    *image_data.OPS,
    *image_import.OPS,
    *metadefs.OPS,
    *members.OPS,
    *quotas.OPS,
    *schemas.OPS,
    *build_empty_list_ops(NOT_SERVED),
)  # fmt: skip
REFUSED = build_rejected_create_ops(NOT_SERVED, NotServed)


def make_context(database: Database, data_dir: Path, limits: Limits = lambda project: {}) -> ImageContext:
    """Create the image service's tables, reset uploads interrupted by a crash, and return its context.

    limits: returns a project's unified limits; called for every create and upload.
    """
    open_tables(database, metadata, "images")
    api = ImageContext(database, ImageFiles(data_dir), limits)
    with database.write() as connection:
        IMAGES.update(connection, {"status": "saving"}, {"status": "queued", "size": None})
    with database.read() as connection:
        api.files.sweep(lambda image_ids: _filter_deleted(connection, image_ids))
    return api


def _filter_deleted(connection: Connection, image_ids: Sequence[str]) -> list[str]:
    """Return the subset of the image ids that belong to deleted images."""
    return [
        row["id"]
        for start in range(0, len(image_ids), 1000)
        for row in DELETED_IMAGES.find(connection, {"id": image_ids[start : start + 1000]})
    ]


def make_app(api: ImageContext, auth_uri: str = "") -> App:
    """Return the image service's WSGI application, to be mounted behind the authentication middleware."""
    return App(HttpService("image", (*OPS, *REFUSED), api, ERROR_FORMAT, policy=Policy(), auth_uri=auth_uri))
