"""The handlers of a resource's operations, made from its declaration.

Each answers a document with the resource under its name, as OpenStack's services do.
"""

from __future__ import annotations

from collections.abc import Callable

from kilonova.embedded.resource import changes, lists
from kilonova.embedded.resource.definition import Handler, Resource, caller_of
from kilonova.embedded.store import Row
from kilonova.http.op import AnyRequest
from kilonova.http.views import View


def fields_of(req: AnyRequest) -> frozenset[str]:
    """The attributes that the query asks for (`fields=id&fields=name`, or `fields=id,name`); none means all."""
    return frozenset(name for value in req.query.get("fields", ()) for name in value.split(",") if name)


def documents(req: AnyRequest, resource: Resource, rows: list[Row], shape: str = "show") -> list[Row]:
    """The resources as the caller may see them, with what their creators sent beyond the attributes (`extra`)."""
    shown = resource.view.many(rows, req, shape)
    return [row["extra"] | one for row, one in zip(rows, shown, strict=True)] if "extra" in resource.columns else shown


def shown(req: AnyRequest, resource: Resource, row: Row, shape: str = "show") -> Row:
    """`{name: resource}`, as the caller may see it."""
    return {resource.name: _only(documents(req, resource, [row], shape)[0], fields_of(req))}


def _only(document: Row, fields: frozenset[str]) -> Row:
    return {name: value for name, value in document.items() if name in fields} if fields else document


def listing(resource: Resource, brief: View | None = None, shape: str = "show") -> Handler:
    """Show a page of the resources that the caller sees. brief: another view, of stored attributes only."""

    def handler(req: AnyRequest) -> Row:
        caller, conventions = caller_of(req), resource.conventions
        search = conventions.search(req, caller, resource)
        with req.api.database.read() as c:
            found = lists.find(c, caller, resource, search)
            if brief is None and resource.computes(search.fields):
                resource.derive(c, found.rows)
        shown = brief.many(found.rows, req) if brief else documents(req, resource, found.rows, shape)
        return conventions.document(req, resource, [_only(one, search.fields) for one in shown], found)

    return handler


Given = Callable[[AnyRequest], Row]
"""Finds values that the service adds to a body, before the transaction begins."""


def nothing(req: AnyRequest) -> Row:
    """No values."""
    return {}


def showing(resource: Resource) -> Handler:
    """Show the resource of the path."""
    return lambda req: shown(req, resource, changes.show(caller_of(req), resource, req.path["id"]))


def creating(resource: Resource, given: Given = nothing) -> Handler:
    """Create the resource of the body; the shape of its view is `create`."""

    def handler(req: AnyRequest) -> Row:
        (row,) = changes.create(caller_of(req), resource, [req.body[resource.name]], given(req))
        return shown(req, resource, row, "create")

    return handler


def updating(resource: Resource, given: Given = nothing) -> Handler:
    """Changes the resource of the path."""

    def handler(req: AnyRequest) -> Row:
        row = changes.update(caller_of(req), resource, req.path["id"], req.body[resource.name], given(req))
        return shown(req, resource, row)

    return handler


def deleting(resource: Resource) -> Handler:
    """Delete the resource of the path."""
    return lambda req: changes.delete(caller_of(req), resource, req.path["id"])
