"""Lists of any resource: one page of the rows that a query asks for and the caller sees. Knows no resource by name."""

from __future__ import annotations

import re
from urllib.parse import parse_qsl, urlencode

from kilonova.core.errors import Invalid
from kilonova.embedded import list_queries
from kilonova.embedded.resource.definition import Caller, Page, Resource, Search
from kilonova.embedded.store import Row
from kilonova.http.op import AnyRequest
from kilonova.sql.connection import Connection

MAX_PAGE = 1000
_COUNT = re.compile(r"^[0-9]{1,9}$", re.ASCII)


def find(c: Connection, caller: Caller, resource: Resource, search: Search) -> Page:
    """Return the page that a search asks for. Raises MarkerNotFound."""
    table, wanted = resource.rows.table, search.conditions & caller.sees(resource, everywhere=search.everywhere)
    end = None if search.size is None else search.skip + search.size
    rows = list_queries.page(c, table, wanted, search.order, None if end is None else end + 1, search.marker)
    number = list_queries.count(c, table, wanted) if search.counted else None
    return Page(rows[search.skip : end], end is not None and len(rows) > end, number)


def last(req: AnyRequest, name: str, default: str = "") -> str:
    """The last value of a query argument."""
    values = req.query.get(name)
    return str(values[-1]) if values else default


def number(req: AnyRequest, name: str, refusal: type[Invalid]) -> int | None:
    """A query argument as a number; None where it is missing or empty."""
    text = last(req, name)
    if text and not _COUNT.match(text):
        raise refusal(f"{name} must be a whole number of at most nine digits.")
    return int(text) if text else None


def document(req: AnyRequest, resource: Resource, shown: list[Row], found: Page) -> Row:
    """The body of an answer with a page, and the link to the next page where there is one."""
    answer: Row = {resource.plural: shown}
    if found.more and found.rows:
        answer[f"{resource.plural}_links"] = _next(req, found.rows[-1]["id"])
    return answer


def _next(req: AnyRequest, marker: str) -> list[dict[str, str]]:
    pairs = parse_qsl(req.environ.get("QUERY_STRING", ""), keep_blank_values=True)
    query = [pair for pair in pairs if pair[0] not in ("marker", "offset")]
    return [{"rel": "next", "href": f"{req.base_url}{req.path_info}?{urlencode([*query, ('marker', marker)])}"}]
