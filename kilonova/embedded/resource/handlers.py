"""Factories for the list, show, create, update and delete handlers of a declared resource.

Responses wrap the resource in a key with its name, as in OpenStack's services.
"""

from __future__ import annotations

from collections.abc import Callable

from kilonova.embedded.resource import changes, lists
from kilonova.embedded.resource.definition import Handler, Resource, caller_of
from kilonova.embedded.store import Row
from kilonova.http.op import AnyRequest
from kilonova.http.views import View


def fields_of(req: AnyRequest) -> frozenset[str]:
    """Return the attributes requested with `fields=id&fields=name` or `fields=id,name`; empty means all."""
    return frozenset(name for value in req.query.get("fields", ()) for name in value.split(",") if name)


def documents(req: AnyRequest, resource: Resource, rows: list[Row], shape: str = "show") -> list[Row]:
    """Render rows as API objects for the caller, including any client-supplied `extra` attributes."""
    rendered = resource.view.many(rows, req, shape)
    return (
        [row["extra"] | document for row, document in zip(rows, rendered, strict=True)]
        if "extra" in resource.columns
        else rendered
    )


def shown(req: AnyRequest, resource: Resource, row: Row, shape: str = "show") -> Row:
    """Render one row as the response body `{name: resource}`, limited to the requested `fields`."""
    return {resource.name: _only(documents(req, resource, [row], shape)[0], fields_of(req))}


def _only(document: Row, fields: frozenset[str]) -> Row:
    return {name: value for name, value in document.items() if name in fields} if fields else document


def listing(resource: Resource, brief: View | None = None, shape: str = "show") -> Handler:
    """Return a handler that lists one page of the resources visible to the caller.

    brief: an alternative view that uses stored attributes only.
    """

    def handler(req: AnyRequest) -> Row:
        caller, conventions = caller_of(req), resource.conventions
        search = conventions.search(req, caller, resource)
        with req.api.database.read() as c:
            page = lists.find(c, caller, resource, search)
            if brief is None and resource.computes(search.fields):
                resource.derive(c, page.rows)
        rendered = brief.many(page.rows, req) if brief else documents(req, resource, page.rows, shape)
        return conventions.document(req, resource, [_only(document, search.fields) for document in rendered], page)

    return handler


Given = Callable[[AnyRequest], Row]
"""A function that computes extra column values from a request, before the transaction begins."""


def nothing(req: AnyRequest) -> Row:
    """Return no extra column values; the default for the `given` parameter of the handler factories."""
    return {}


def showing(resource: Resource) -> Handler:
    """Return a handler that shows the resource whose id is in the URL path."""
    return lambda req: shown(req, resource, changes.show(caller_of(req), resource, req.path["id"]))


def creating(resource: Resource, given: Given = nothing) -> Handler:
    """Return a handler that creates a resource from the request body and renders it in the `create` shape."""

    def handler(req: AnyRequest) -> Row:
        (row,) = changes.create(caller_of(req), resource, [req.body[resource.name]], given(req))
        return shown(req, resource, row, "create")

    return handler


def updating(resource: Resource, given: Given = nothing) -> Handler:
    """Return a handler that updates the resource whose id is in the URL path."""

    def handler(req: AnyRequest) -> Row:
        row = changes.update(caller_of(req), resource, req.path["id"], req.body[resource.name], given(req))
        return shown(req, resource, row)

    return handler


def deleting(resource: Resource) -> Handler:
    """Return a handler that deletes the resource whose id is in the URL path."""
    return lambda req: changes.delete(caller_of(req), resource, req.path["id"])
