"""Pagination of lists: the `limit` and `marker` parameters, and the link to the next page."""

from __future__ import annotations

from typing import Any
from urllib.parse import parse_qsl, urlencode

from kilonova.http.fields import NONNEG, Param, Str
from kilonova.http.operation import AnyRequest

LIMIT = Param("limit", NONNEG)
MARKER = Param("marker", Str())


def get_page_size(request: AnyRequest, max_limit: int) -> int:
    """Return the page size: the request's `limit`, capped at `max_limit`."""
    limit = request.query.get("limit")
    return max_limit if limit is None else min(int(limit), max_limit)


def build_next_link(
    request: AnyRequest, collection: str, count: int, size: int, marker: str
) -> list[dict[str, str]] | None:
    """Return a list holding the link to the next page, or None if the current page is not full.

    collection: the list's path, such as `servers/detail`.
    """
    if size <= 0 or count != size:
        return None
    sent = parse_qsl(request.environ.get("QUERY_STRING", ""), keep_blank_values=True)
    query = [*(pair for pair in sent if pair[0] != "marker"), ("marker", marker)]
    query.sort(key=lambda pair: pair[0])  # the values of a repeated parameter, such as sort_key, keep their order
    url = f"{request.collection_url}/{collection}?{urlencode(query)}"
    return [{"rel": "next", "href": url}]


def add_links(document: dict[str, Any], key: str, links: list[dict[str, str]] | None) -> dict[str, Any]:
    """Add the links to a document under `key`, if there are any."""
    if links:
        document[key] = links
    return document
