"""Neutron's conventions for lists: filters, sort keys, and links to the next and the previous page."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any
from urllib.parse import parse_qsl, urlencode

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import Conditions, condition, match_columns
from kilonova.embedded.network import errors
from kilonova.embedded.network.field_types import FLAG
from kilonova.embedded.network.tag_filters import TAG_FILTERS, filter_by_tags
from kilonova.embedded.resource import lists
from kilonova.embedded.resource.definition import Attribute, Caller, Page, Resource, Search
from kilonova.embedded.resource.handlers import parse_fields
from kilonova.http.operation import AnyRequest
from kilonova.http.validate import BodyInvalid
from kilonova.sql.paging import Keys

_LIST_PARAMETERS = frozenset(("fields", "limit", "marker", "sort_key", "sort_dir", "page_reverse"))
# Stored attributes by which Neutron does not filter or sort.
_NOT_FILTERS = frozenset((
    "port_security_enabled", "qos_policy_id", "qos_network_policy_id", "dns_name", "dns_domain", "dns_publish_fixed_ip",
    "binding:vnic_type", "distributed", "ha", "flavor_id",
))  # fmt: skip
_NOT_FILTERS_OF = {"router": ("status",), "address_group": ("shared",)}
_NOT_SORT_KEYS = _NOT_FILTERS | {
    "created_at", "updated_at", "revision_number", "shared", "router:external", "vlan_transparent", "stateful",
    "provider:network_type", "provider:physical_network", "provider:segmentation_id", "binding:host_id", "port_id",
}  # fmt: skip
_SORT_KEYS_OF = {"description": ("address_group",), "is_default": ("subnetpool",)}
"""Attributes that are sort keys of only these resources."""
_CONVERTED_FILTERS = frozenset(("cidr", "remote_ip_prefix", "ethertype", "object_type"))


def build_search(req: AnyRequest, caller: Caller, resource: Resource) -> Search:
    """Build the search for a list request; most stored attributes are filters.

    Raises HTTPBadRequest for an unknown query parameter.
    """
    where: Row = {}
    conditions = Conditions(values={"me": caller.project_id})
    for name, values in req.query.items():
        attribute = resource.named.get(name)
        if name in _NOT_FILTERS or name in _NOT_FILTERS_OF.get(resource.name, ()):
            raise errors.HTTPBadRequest(f"['{name}'] is invalid attribute for filtering")
        if name in resource.filters:
            conditions &= resource.filters[name](values)
        elif name in TAG_FILTERS and "tags" in resource.named:
            conditions &= filter_by_tags(resource.rows.table, name, values)
        elif (
            attribute is not None
            and attribute.stored
            and not _has_column_type(resource, attribute, sa.JSON, sa.DateTime)
        ):
            where |= resource.rows.parse_filters({attribute.stored: _convert(resource, name, values)})
        elif name not in _LIST_PARAMETERS:
            raise errors.HTTPBadRequest(f"['{name}'] is invalid attribute for filtering")
    order, size = _parse_order(req, resource), _parse_limit(req)
    if _is_reversed(req):
        order = [(name, not descending) for name, descending in order or [("created_at", False)]]
    marker = req.query.get("marker", (None,))[0] if size else None
    return Search(match_columns(where) & conditions, order, size=size, marker=marker, fields=parse_fields(req))


def _convert(resource: Resource, name: str, values: Sequence[str]) -> Sequence[str]:
    """Return a filter's values in their stored form."""
    try:
        return [resource.read(name, value) for value in values] if name in _CONVERTED_FILTERS else values
    except BodyInvalid as error:
        raise errors.InvalidInput(error.text) from error


def _parse_limit(req: AnyRequest) -> int | None:
    return min(lists.parse_query_int(req, "limit", errors.BadRequest) or 0, lists.MAX_PAGE) or None


def _is_reversed(req: AnyRequest) -> bool:
    return parse_flag(lists.get_query_value(req, "page_reverse", "false"))


def parse_flag(text: str) -> bool:
    """Return the value of a boolean query parameter. Raises InvalidInput."""
    try:
        return bool(FLAG.read(text))
    except ValueError as error:
        raise errors.InvalidInput(reason=f"'{text}' is neither true nor false") from error


def filter_by_default(values: Sequence[str]) -> Conditions:
    """Parse the list filter of an `is_default` column that holds true or null."""
    return match_columns({"is_default": parse_flag(values[-1]) or None})


def match_nothing(values: Sequence[str]) -> Conditions:
    """Return the list filter for an attribute that is null in every resource."""
    return _NOTHING


_NOTHING = condition("test", sa.false())


def _has_column_type(resource: Resource, attribute: Attribute, *types: type[sa.types.TypeEngine[Any]]) -> bool:
    return isinstance(resource.rows.table.c[attribute.stored].type, types)


def _is_sort_key(resource: Resource, attribute: Attribute) -> bool:
    if attribute.name in _NOT_SORT_KEYS or resource.name == "rbac_policy" or not attribute.stored:
        return False
    allowed = _SORT_KEYS_OF.get(attribute.name, (resource.name,))
    return resource.name in allowed and not _has_column_type(resource, attribute, sa.JSON)


def _parse_order(req: AnyRequest, resource: Resource) -> Keys:
    keys, directions = req.query.get("sort_key", ()), req.query.get("sort_dir", ())
    if len(directions) != len(keys):
        raise errors.HTTPBadRequest("As many sort_dir as sort_key are needed.")
    order = []
    for key, direction in zip(keys, directions, strict=True):
        attribute = resource.named.get(key)
        if attribute is None or not _is_sort_key(resource, attribute):
            raise errors.HTTPBadRequest(f"['{key}'] is invalid attribute for sorting")
        if direction not in ("asc", "desc"):
            raise errors.HTTPBadRequest("sort_dir is asc or desc.")
        order.append((attribute.stored, direction == "desc"))
    return order


def render_page(req: AnyRequest, resource: Resource, documents: list[Row], page: Page) -> Row:
    """Return the body of a list. With a limit, it links to each neighbouring page that may have items."""
    is_reversed, limit = _is_reversed(req), _parse_limit(req)
    step = -1 if is_reversed else 1
    keys, body = [row["id"] for row in page.rows[::step]], {resource.plural: documents[::step]}
    if limit is None:
        return body
    pairs = parse_qsl(req.environ.get("QUERY_STRING", ""), keep_blank_values=True)
    query, links = [pair for pair in pairs if pair[0] not in ("marker", "page_reverse")], []
    if len(keys) == limit or is_reversed:
        links.append(("next", [*query, *(("marker", key) for key in keys[-1:])]))
    if len(keys) == limit or not is_reversed:
        links.append(("previous", [*query, *(("marker", key) for key in keys[:1]), ("page_reverse", "True")]))
    return body | {
        f"{resource.plural}_links": [{"rel": rel, "href": f"{req.url}?{urlencode(to)}"} for rel, to in links]
    }
