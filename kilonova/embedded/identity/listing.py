"""Keystone's conventions for lists: exact and inexact filters, tag filters, `limit` and `marker`."""

from __future__ import annotations

import operator
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import parse_qsl, urlencode

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.identity.model import Request
from kilonova.embedded.list_queries import EVERYTHING, Conditions, condition, match_columns
from kilonova.embedded.resource import handlers, lists
from kilonova.embedded.resource.definition import Caller, Page, Resource, Search, get_caller
from kilonova.http.fields import Enum, Int, Param, Query, Str, Type

NOTHING = condition("test", sa.false())
"""A condition that no row matches."""
_FALSE = ("False", "FALSE", "false", "0", "n", "N", "off", "OFF", "no")
BOOLEAN = Enum("True", "TRUE", "true", "", "1", "y", "Y", "on", "ON", "yes", *_FALSE)
"""The type of a boolean filter."""
TAG_FILTERS: dict[str, Callable[[set[str], set[str]], bool]] = {
    "tags": lambda named, own: named <= own,
    "tags-any": lambda named, own: not named.isdisjoint(own),
    "not-tags": lambda named, own: not named <= own,
    "not-tags-any": lambda named, own: named.isdisjoint(own),
}
"""For each query parameter: whether a project matches, by the tags that the parameter names and its own."""
_COMPARATORS: dict[str, Callable[[str, str], bool]] = {
    "contains": operator.contains, "startswith": str.startswith, "endswith": str.endswith,
}  # fmt: skip


def build_query(*texts: str, **filters: Type) -> Query:
    """Return the query of a list: filters that take any text, and filters of other types. Others are ignored."""
    types = dict.fromkeys(texts, Str()) | filters
    return Query((*(Param(name, kind, many=True) for name, kind in types.items()), Param("limit", Int(0))), open=True)


def is_flag_set(req: Request, name: str) -> bool:
    """Return whether a query parameter is present and not `0`. As in Keystone, even `false` sets it."""
    return name in req.query and req.query[name][0] != "0"


def is_true(text: str) -> bool:
    """Return the meaning of a boolean filter's value."""
    return text not in _FALSE


def _list_filters(req: Request) -> set[str]:
    return {param.name for param in req.op.query.params} - {"limit", "marker"} if req.op.query else set()


def _has_marker(req: Request) -> bool:
    return req.op.query is not None and "marker" in req.op.query.get_params(None)


def build_search(req: Request, caller: Caller, resource: Resource) -> Search:
    """Build the search for the exact filters of a list request. Each value of a repeated filter must match."""
    conditions = EVERYTHING
    for name in sorted(_list_filters(req) & req.query.keys()):
        conditions &= _build_condition(resource, name, req.query[name])
    limit = None if any(_iter_inexact_tests(req)) else req.query.get("limit")
    marker = lists.get_query_value(req, "marker") if _has_marker(req) else ""
    return Search(conditions, size=min(limit, 2**31 - 2) if limit else None, marker=marker or None)


def _build_condition(resource: Resource, name: str, texts: Sequence[str]) -> Conditions:
    if name in resource.filters:
        return resource.filters[name](texts)
    if name in TAG_FILTERS or name not in resource.columns:
        return EVERYTHING
    values = {is_true(text) if name == "enabled" else text for text in texts}
    return match_columns({name: values.pop()}) if len(values) == 1 else NOTHING


def _iter_inexact_tests(req: Request) -> Iterator[Callable[[Row], bool]]:
    """Yield a test for each tag filter, and each such as `name__contains`. An `i`, as in `icontains`, ignores case."""

    def build_tag_test(name: str, named: set[str]) -> Callable[[Row], bool]:
        return lambda document: TAG_FILTERS[name](named, set(document["tags"]))

    def build_test(name: str, comparator: str, text: str) -> Callable[[Row], bool]:
        compare, fold = _COMPARATORS[comparator.removeprefix("i")], str.lower if comparator[0] == "i" else str
        return lambda document: isinstance(document.get(name), str) and compare(fold(document[name]), fold(text))

    filters = _list_filters(req)
    for key, texts in req.query.items():
        name, _, comparator = key.partition("__")
        if name in filters and comparator.removeprefix("i") in _COMPARATORS:
            yield from (build_test(name, comparator, text) for text in set(texts))
        elif key in filters and key in TAG_FILTERS:
            yield build_tag_test(key, set(texts[0].split(",")))


def render_page(req: Request, resource: Resource, documents: list[Row], page: Page) -> Row:
    """Return the response body for a list of resources, after applying the inexact filters."""
    for test in _iter_inexact_tests(req):
        documents = list(filter(test, documents))
    limit = req.query.get("limit") if _list_filters(req) else None
    shown = documents[: limit or None]
    body = render_list(req, resource.plural, shown)
    if _has_marker(req) and limit is not None and len(shown) >= max(limit, 1):  # Keystone does not look further
        pairs = [pair for pair in parse_qsl(req.environ["QUERY_STRING"], keep_blank_values=True) if pair[0] != "marker"]
        body["links"]["next"] = f"{req.url}?{urlencode([*pairs, ('marker', shown[-1]['id'])])}"
    is_truncated = body["links"]["next"] or page.more or len(shown) < len(documents)
    return body | {"truncated": True} if is_truncated else body


def render_list(req: Request, plural: str, objects: list[Any]) -> Row:
    """Return a Keystone list response body: the objects under the key `plural`, and the `links`."""
    here, query = req.url, req.environ.get("QUERY_STRING")
    return {plural: objects, "links": {"next": None, "self": f"{here}?{query}" if query else here, "previous": None}}


def list_resources(req: Request, resource: Resource, where: Row, *, by_name: bool = False) -> Row:
    """Return the response to a list request, with only the resources whose columns match `where`."""
    caller = get_caller(req)
    search = resource.conventions.search(req, caller, resource)
    conditions, order = search.conditions & match_columns(where, "own"), (("name", False),) if by_name else ()
    with req.api.database.read() as c:
        page = lists.fetch_page(c, caller, resource, replace(search, conditions=conditions, order=order))
        resource.derive(c, page.rows)
    return render_page(req, resource, handlers.render_many(req, resource, page.rows), page)
