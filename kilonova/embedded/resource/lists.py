"""Generic pagination for resource lists: page queries, query parameter parsing and `next` links."""

from __future__ import annotations

import re
from urllib.parse import parse_qsl, urlencode

from kilonova.core.errors import Invalid
from kilonova.embedded import list_queries
from kilonova.embedded.database_access import Row
from kilonova.embedded.resource.definition import Caller, Page, Resource, Search
from kilonova.http.operation import AnyRequest
from kilonova.sql.connection import Connection

MAX_PAGE = 1000
_COUNT = re.compile(r"^[0-9]{1,9}$", re.ASCII)


def fetch_page(c: Connection, caller: Caller, resource: Resource, search: Search) -> Page:
    """Return one page of the rows that match a search and are visible to the caller. Raises MarkerNotFound."""
    table, conditions = (
        resource.rows.table,
        search.conditions & caller.build_visibility(resource, everywhere=search.everywhere),
    )
    end = None if search.size is None else search.skip + search.size
    rows = list_queries.fetch_page(c, table, conditions, search.order, None if end is None else end + 1, search.marker)
    total = list_queries.count(c, table, conditions) if search.counted else None
    return Page(rows[search.skip : end], end is not None and len(rows) > end, total)


def get_query_value(req: AnyRequest, name: str, default: str = "") -> str:
    """Return the last value of a query parameter, or `default` if it is absent."""
    values = req.query.get(name)
    return str(values[-1]) if values else default


def parse_query_int(req: AnyRequest, name: str, refusal: type[Invalid]) -> int | None:
    """Parse a query parameter as a non-negative integer; return None if it is absent or empty.

    refusal: the error class to raise for an invalid value.
    """
    text = get_query_value(req, name)
    if text and not _COUNT.match(text):
        raise refusal(f"{name} must be a whole number of at most nine digits.")
    return int(text) if text else None


def render_page(req: AnyRequest, resource: Resource, documents: list[Row], page: Page) -> Row:
    """Return the response body for one page of a list, with a link to the next page if there is one."""
    body: Row = {resource.plural: documents}
    if page.more and page.rows:
        body[f"{resource.plural}_links"] = _build_next_links(req, page.rows[-1]["id"])
    return body


def _build_next_links(req: AnyRequest, marker: str) -> list[dict[str, str]]:
    pairs = parse_qsl(req.environ.get("QUERY_STRING", ""), keep_blank_values=True)
    query = [pair for pair in pairs if pair[0] not in ("marker", "offset")]
    return [{"rel": "next", "href": f"{req.url}?{urlencode([*query, ('marker', marker)])}"}]
