"""Factories for the list, show, create, update and delete handlers of a declared resource.

Responses wrap the resource in a key with its name, as in OpenStack's services.
"""

from __future__ import annotations

from collections.abc import Callable

from kilonova.embedded.database_access import Row
from kilonova.embedded.resource import crud, lists
from kilonova.embedded.resource.definition import Handler, Resource, get_caller
from kilonova.http.operation import AnyRequest
from kilonova.http.views import View


def parse_fields(req: AnyRequest, separator: str = "") -> frozenset[str]:
    """Return the attributes requested with `fields=id&fields=name`, or with a separator; empty means all."""
    values = req.query.get("fields", ())
    return frozenset(name for value in values for name in (value.split(separator) if separator else [value]) if name)


def render_many(
    req: AnyRequest, resource: Resource, rows: list[Row], shape: str = "show", fields: frozenset[str] = frozenset()
) -> list[Row]:
    """Render rows as API objects for the caller, including any client-supplied `extra` attributes.

    fields: the only declared attributes to render; the rows need not have the others.
    """
    rendered = resource.select_view(fields).render_list(rows, req, shape)
    return (
        [(row["extra"] or {}) | document for row, document in zip(rows, rendered, strict=True)]
        if "extra" in resource.columns
        else rendered
    )


def render_one(req: AnyRequest, resource: Resource, row: Row, shape: str = "show") -> Row:
    """Render one row as the response body `{name: resource}`, limited to the requested `fields`."""
    fields = parse_fields(req, resource.conventions.field_separator)
    return {resource.name: _select_fields(render_many(req, resource, [row], shape)[0], fields)}


def _select_fields(document: Row, fields: frozenset[str]) -> Row:
    return {name: value for name, value in document.items() if name in fields} if fields else document


def build_list_handler(resource: Resource, brief: View | None = None, shape: str = "show") -> Handler:
    """Return an API handler that lists one page of the resources visible to the caller.

    brief: if given, the view that renders each resource; it may show only stored attributes.
    shape: otherwise, the response variant (such as `show`) that selects the attributes.
    """

    def handler(req: AnyRequest) -> Row:
        caller, conventions = get_caller(req), resource.conventions
        search = conventions.search(req, caller, resource)
        with req.api.database.read() as c:
            page = lists.fetch_page(c, caller, resource, search)
            if brief is None and resource.needs_derive(search.fields):
                resource.derive(c, page.rows)
        rendered = (
            brief.render_list(page.rows, req) if brief else render_many(req, resource, page.rows, shape, search.fields)
        )
        return conventions.document(
            req, resource, [_select_fields(document, search.fields) for document in rendered], page
        )

    return handler


ExtraValues = Callable[[AnyRequest], Row]
"""A function that computes extra column values from a request, before the transaction begins."""


def get_no_values(req: AnyRequest) -> Row:
    """Return no extra column values; the default for the `given` parameter of the handler factories."""
    return {}


def build_show_handler(resource: Resource) -> Handler:
    """Return a handler that shows the resource whose id is in the URL path."""
    return lambda req: render_one(req, resource, crud.show(get_caller(req), resource, req.path["id"]))


def build_create_handler(resource: Resource, given: ExtraValues = get_no_values) -> Handler:
    """Return an API handler that creates a resource from the request body and responds with it.

    The response has the attributes declared for `create`. given: computes extra column values from the request.
    """

    def handler(req: AnyRequest) -> Row:
        (row,) = crud.create(get_caller(req), resource, [req.body[resource.name]], given(req))
        return render_one(req, resource, row, "create")

    return handler


def build_update_handler(resource: Resource, given: ExtraValues = get_no_values) -> Handler:
    """Return a handler that updates the resource whose id is in the URL path."""

    def handler(req: AnyRequest) -> Row:
        row = crud.update(get_caller(req), resource, req.path["id"], req.body[resource.name], given(req))
        return render_one(req, resource, row)

    return handler


def build_delete_handler(resource: Resource) -> Handler:
    """Return a handler that deletes the resource whose id is in the URL path."""
    return lambda req: crud.delete(get_caller(req), resource, req.path["id"])
