"""Cinder's API conventions, shared by all volume resources: request bodies, metadata and list filters."""

from __future__ import annotations

import ast
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any, Protocol

import sqlalchemy as sa

from kilonova.clients.images import Images as ImageService
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.escaping import to_url_segment
from kilonova.embedded.database_access import Row
from kilonova.embedded.external_events import Event, Notifier
from kilonova.embedded.list_queries import EVERYTHING, Conditions, Term, condition, match_columns
from kilonova.embedded.resource import lists
from kilonova.embedded.resource.definition import Attribute, Caller, Conventions, Page, Resource, Search, When
from kilonova.embedded.volumes.backend import Backend
from kilonova.embedded.volumes.errors import InvalidInput, TooManyEntries
from kilonova.http import operation
from kilonova.http.fields import Converted, Map, Query, Str
from kilonova.http.views import Getter
from kilonova.sql.engine import Database
from kilonova.sql.json_search import object_contains
from kilonova.sql.paging import Keys

TEXT = Str(0, 255, pattern=r"^[^\x00]*$", null=True)
_STRIPPED = Converted(TEXT, str.strip)
NAME = Str(1, 255, pattern=r"^[^\x00]*$")
ENTRIES = Map(r"^[a-zA-Z0-9_:. /-]{1,255}$", Str(0, 255, pattern=r"^[^\x00]*$"))
"""Metadata and extra specs: a map of strings."""
MAX_ENTRIES = 256
"""Maximum entries in a metadata map (Cinder has no limit). It must hold the 128 properties that an image may have."""


class Compute(Notifier, Protocol):
    """Interface of the compute API calls that the volume service makes."""

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """Ask compute to copy a server's attached volume to a new volume. Raises an error if compute refuses."""
        ...

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        """Return the id of the attachment that a server uses for a volume, or None if it is not attached."""
        ...

    def list_zones(self) -> list[str]:
        """Return the names of compute's availability zones."""
        ...


Images = Callable[[Context, str], Mapping[str, Any]]
"""A function that fetches an image from the Image API with the caller's token. Raises NotFound."""


@dataclass(frozen=True)
class VolumeContext:
    """The volume service's shared dependencies, available to every handler.

    emit: queues events for the compute service without blocking.
    swap: asks the compute service to copy a server's attached volume to a new volume.
    get_attachment_id: returns the id of the attachment that a server uses for a volume.
    list_zones: returns compute's availability zones, which the backend serves besides its own.
    image_service: the target of volume uploads; None if volumes are simulated and have no data.
    """

    database: Database
    images: Images
    emit: Callable[[Sequence[Event]], None]
    swap: Callable[[str, str, str], None]
    get_attachment_id: Callable[[str, str], str | None]
    list_zones: Callable[[], list[str]]
    backend: Backend
    image_service: ImageService | None


Op = operation.Op[VolumeContext, Any]
Request = operation.Request[VolumeContext, Any]
"""Operations of the volume service, and the requests that their handlers take."""


def check_entry_limit(entries: dict[str, str], what: str = "Metadata") -> dict[str, str]:
    """Return a metadata map unchanged, or raise TooManyEntries if it exceeds the entry limit."""
    if len(entries) > MAX_ENTRIES:
        raise TooManyEntries(what=what, limit=MAX_ENTRIES)
    return entries


def parse_body(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Convert an already validated request body to column values. Raises TooManyEntries for large metadata."""
    values = {resource.named[name].stored or name: value for name, value in body.items()}
    if "metadata" in values:
        if values["metadata"] is None and when == "update":
            raise InvalidInput("Invalid input for field/attribute metadata. Value: None. It must be a map.")
        values["metadata"] = check_entry_limit(values["metadata"] or {})
    return values


# -- lists -------------------------------------------------------------------------------------------------------

LIST: dict[str, Any] = {"query": Query(open=True), "flags": {"with_count": "3.45"}}
"""Query and flags of the operations that list resources."""
_NOT_FILTERS = frozenset(("metadata", "limit", "marker", "offset", "sort", "sort_key", "sort_dir", "all_tenants"))
_SORTABLE = frozenset(("id", "name", "size", "status", "created_at", "updated_at", "availability_zone", "bootable"))


def lists_all_projects(req: Request, caller: Caller) -> bool:
    """Return whether an administrator asks for the resources of all projects."""
    return caller.privileged and lists.get_query_value(req, "all_tenants", "0").lower() in ("1", "true", "yes", "on")


def build_search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for a list request: every column is a filter, and unknown parameters are ignored.

    With `all_tenants`, administrators list all projects. Raises InvalidInput or BadFilter.
    """
    everywhere = lists_all_projects(req, caller)
    ignored = _NOT_FILTERS | resource.filters.keys() | (set() if everywhere else {"project_id"})
    filters = {name: values for name, values in req.query.items() if name not in ignored}
    conditions = match_columns(resource.rows.parse_filters(filters))
    for name, parse in resource.filters.items():
        conditions &= parse(req.query[name]) if name in req.query else EVERYTHING
    if "metadata" in req.query.keys() & resource.columns:
        conditions &= _filter_by_metadata(req, resource)
    _refuse_unsupported_filters(req)
    return Search(conditions, everywhere=everywhere, counted=_is_counted(req), **parse_paging(req, resource))


def _refuse_unsupported_filters(req: Request) -> None:
    """Raise InvalidInput for filters that Cinder applies only for administrators, and refuses for others."""
    if names := sorted(name for name in req.query if name.endswith("~") or name == "glance_metadata"):
        raise InvalidInput(f"Invalid filters {','.join(names)} are found in query options.")


def parse_paging(req: Request, resource: Resource) -> dict[str, Any]:
    """Parse a list request's sort and pagination parameters into `Search` arguments. Raises InvalidInput."""
    size, skip = (lists.parse_query_int(req, name, InvalidInput) for name in ("limit", "offset"))
    return {
        "order": _parse_order(req, resource),
        "size": lists.MAX_PAGE if size is None else min(size, lists.MAX_PAGE),
        "skip": skip or 0,
        "marker": lists.get_query_value(req, "marker") or None,
    }


def _parse_order(req: Request, resource: Resource) -> Keys:
    words = [part.partition(":") for part in lists.get_query_value(req, "sort").split(",") if part]
    order = [(key.strip(), direction.strip() or "desc") for key, _, direction in words]
    if not order and lists.get_query_value(req, "sort_key"):
        order = [(lists.get_query_value(req, "sort_key"), lists.get_query_value(req, "sort_dir", "desc"))]
    renamed = [("name" if key == "display_name" else key, direction) for key, direction in order]
    for key, direction in renamed:
        if key not in _SORTABLE & resource.columns or direction not in ("asc", "desc"):
            raise InvalidInput(f"Lists cannot be sorted by {key}:{direction}.")
    return [(key, direction == "desc") for key, direction in renamed] or [("created_at", True)]


def _filter_by_metadata(req: Request, resource: Resource) -> Conditions:
    """Parse the `metadata` filter, a Python dict literal, into conditions that require all of its entries."""
    try:
        requested = ast.literal_eval(lists.get_query_value(req, "metadata"))
    except (ValueError, SyntaxError, MemoryError, RecursionError):
        requested = None
    if not isinstance(requested, dict):
        raise InvalidInput("The filter metadata must be a map, such as {'key': 'value'}.")
    if len(requested) > MAX_ENTRIES:
        return condition("test", sa.false())
    column = resource.rows.table.c.metadata
    terms = tuple(_has_entry(column, index) for index in range(len(requested)))
    keys = {f"key_{index}": str(key) for index, key in enumerate(requested)}
    return Conditions(terms, keys | {f"entry_{index}": str(value) for index, value in enumerate(requested.values())})


@lru_cache(2 * MAX_ENTRIES)
def _has_entry(column: sa.Column[Any], index: int) -> Term:
    key, value = (sa.bindparam(f"{name}_{index}", type_=sa.String) for name in ("key", "entry"))
    return Term("test", object_contains(column, key, value))


def _is_counted(req: Request) -> bool:
    return lists.get_query_value(req, "with_count").lower() == "true" and req.flag("with_count")


def render_page(req: Request, resource: Resource, documents: list[Row], result: Page) -> Row:
    """Return the response body for a list page, with the next link and, if requested, the total `count`."""
    return lists.render_page(req, resource, documents, result) | (
        {} if result.count is None else {"count": result.count}
    )


# -- the declarations' common parts ------------------------------------------------------------------------------


def build_time_getter(name: str) -> Getter:
    """Return a getter that formats a timestamp column as Cinder does, without a time zone."""
    return lambda row, req: clock.iso_micro(row[name])


def build_links_getter(kind: str) -> Getter:
    """Return a getter for a resource's `self` and `bookmark` links; `kind` is its collection in the URL."""

    def get(row: Row, req: Request) -> list[dict[str, str]]:
        path = f"{to_url_segment(row['project_id'])}/{kind}/{row['id']}"
        addresses = {"self": f"{req.base_url}/v3/{path}", "bookmark": f"{req.base_url}/{path}"}
        return [{"rel": rel, "href": address} for rel, address in addresses.items()]

    return get


CONVENTIONS = Conventions(parse_body, build_search, render_page)
HIDDEN: Mapping[str, str] = {}
"""The `at` value of a write-only attribute, which no response shows."""
NOT_IN_CREATE = {"show": "3.0"}
"""The `at` value of an attribute that is omitted from create responses."""
COMMON = (
    Attribute("id"),
    Attribute("name", _STRIPPED),
    Attribute("display_name", _STRIPPED, column="name", at=HIDDEN),
    Attribute("description", _STRIPPED),
    Attribute("display_description", _STRIPPED, column="description", at=HIDDEN),
    Attribute("created_at", get=build_time_getter("created_at")),
    Attribute("updated_at", get=build_time_getter("updated_at")),
)
"""Attributes of volumes and snapshots."""
