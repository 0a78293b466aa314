"""API handlers for resource classes."""

from __future__ import annotations

from typing import Any

from kilonova.http.fields import Field, Obj
from kilonova.http.op import Op
from kilonova.placement.api.custom import custom_class
from kilonova.placement.api.requests import PlacementRequest
from kilonova.placement.api.responses import CUSTOM_NAME, DatedAnswer, latest
from kilonova.placement.errors import NoSuch
from kilonova.placement.store import classes
from kilonova.placement.store.names import Names

BODY = Obj(Field("name", CUSTOM_NAME, required=True))


def _view(name: str, req: PlacementRequest) -> dict[str, Any]:
    href = f"{req.environ.get('SCRIPT_NAME', '')}/resource_classes/{name}"
    return {"name": name, "links": [{"rel": "self", "href": href}]}


def _location(name: str, req: PlacementRequest) -> tuple[tuple[str, str], ...]:
    return (("Location", f"{req.base_url}/resource_classes/{name}"),)


def list_classes(req: PlacementRequest) -> DatedAnswer:
    """List the resource classes."""
    names: Names = req.api.snapshots.current().names
    body = {"resource_classes": [_view(name, req) for name in names.class_ids]}
    return DatedAnswer(body, latest(names.class_updated_at.values()))


def create_class(req: PlacementRequest) -> DatedAnswer:
    """Create a custom resource class."""
    req.api.writer.run(lambda tx: classes.create(tx, req.body["name"]))
    return DatedAnswer(headers=_location(req.body["name"], req))


def show_class(req: PlacementRequest) -> DatedAnswer:
    """Show a resource class."""
    names: Names = req.api.snapshots.current().names
    name = req.path["name"]
    if name not in names.class_ids:
        raise NoSuch(f"No such resource class: {name}.")
    return DatedAnswer(_view(name, req), names.class_updated_at[name])


def rename_class(req: PlacementRequest) -> DatedAnswer:
    """Rename a custom resource class."""
    req.api.writer.run(lambda tx: classes.rename(tx, req.path["name"], req.body["name"]))
    return DatedAnswer(_view(req.body["name"], req))


def ensure_class(req: PlacementRequest) -> DatedAnswer:
    """Create a custom resource class. Responds with 201, or with 204 if it already exists."""
    name = custom_class(req)
    created = req.api.writer.run(lambda tx: classes.ensure(tx, name))
    return DatedAnswer(None, None, 201 if created else 204, _location(name, req))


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
