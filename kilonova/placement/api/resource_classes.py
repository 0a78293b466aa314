"""API handlers for resource classes."""

from __future__ import annotations

from typing import Any

from kilonova.http.fields import Field, Obj
from kilonova.http.operation import Op
from kilonova.placement.api.custom_names import parse_custom_class
from kilonova.placement.api.headers_and_schemas import CUSTOM_NAME, DatedResponse, find_latest
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.errors import ObjectNotFound
from kilonova.placement.store import classes
from kilonova.placement.store.name_tables import NameTables

BODY = Obj(Field("name", CUSTOM_NAME, required=True))


def _build_view(name: str, req: PlacementRequest) -> dict[str, Any]:
    href = f"{req.environ.get('SCRIPT_NAME', '')}/resource_classes/{name}"
    return {"name": name, "links": [{"rel": "self", "href": href}]}


def _build_location_header(name: str, req: PlacementRequest) -> tuple[tuple[str, str], ...]:
    return (("Location", f"{req.base_url}/resource_classes/{name}"),)


def list_classes(req: PlacementRequest) -> DatedResponse:
    """List the resource classes."""
    names: NameTables = req.api.snapshots.get_current().names
    body = {"resource_classes": [_build_view(name, req) for name in names.class_ids]}
    return DatedResponse(body, find_latest(names.class_updated_at.values()))


def create_class(req: PlacementRequest) -> DatedResponse:
    """Create a custom resource class."""
    req.api.writer.run(lambda tx: classes.create(tx, req.body["name"]))
    return DatedResponse(headers=_build_location_header(req.body["name"], req))


def show_class(req: PlacementRequest) -> DatedResponse:
    """Show a resource class."""
    names: NameTables = req.api.snapshots.get_current().names
    name = req.path["name"]
    if name not in names.class_ids:
        raise ObjectNotFound(f"No such resource class: {name}.")
    return DatedResponse(_build_view(name, req), names.class_updated_at[name])


def rename_class(req: PlacementRequest) -> DatedResponse:
    """Rename a custom resource class."""
    req.api.writer.run(lambda tx: classes.rename(tx, req.path["name"], req.body["name"]))
    return DatedResponse(_build_view(req.body["name"], req))


def ensure_class(req: PlacementRequest) -> DatedResponse:
    """Create a custom resource class. Responds with 201, or with 204 if it already exists."""
    name = parse_custom_class(req)
    created = req.api.writer.run(lambda tx: classes.ensure(tx, name))
    return DatedResponse(None, None, 201 if created else 204, _build_location_header(name, req))


def delete_class(req: PlacementRequest) -> None:
    """Delete a custom resource class; no inventory may use it."""
    req.api.writer.run(lambda tx: classes.delete(tx, req.path["name"]))


_ONE = "/resource_classes/{name}"
_RULE = "placement:resource_classes:"

OPS = (
    Op("GET", "/resource_classes", list_classes, _RULE + "list", since="1.2"),
    Op("POST", "/resource_classes", create_class, _RULE + "create", body=BODY, ok=201, errors=(409,), since="1.2"),
    Op("GET", _ONE, show_class, _RULE + "show", since="1.2"),
    Op("PUT", _ONE, rename_class, _RULE + "update", body=BODY, errors=(409,), since="1.2", until="1.6"),
    Op("PUT", _ONE, ensure_class, _RULE + "update", ok=201, errors=(204,), since="1.7"),
    Op("DELETE", _ONE, delete_class, _RULE + "delete", ok=204, errors=(409,), since="1.2"),
)
