"""Reading all pages of a list from another OpenStack service.

The link to the next page is not followed. Only its marker is used, and added to the original request. So tokens are
never sent to a host named in a link. Paging also works if a proxy or `public_endpoint` makes the links wrong.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from itertools import chain, islice
from typing import Any, Final
from urllib.parse import parse_qs, urlsplit

from kilonova.clients.rest import Doc, format_query
from kilonova.core.errors import Invalid, NotFound, Unavailable

Get = Callable[[str], Doc]
"""A function that sends a GET for a path with its query string, and returns the response body."""

_ATTEMPTS: Final = 3


class ListIncomplete(Unavailable):
    """Not all pages of a list could be read. The partial result must not be treated as complete."""

    code, message = "list_incomplete", "The list of {key} could not be read completely: {reason}"


class MarkerLost(ListIncomplete):
    """The service rejected a marker, because the last row of a page was deleted before the next page was read."""

    code = "marker_lost"


def read_all(
    get: Get, path: str, key: str, filters: Mapping[str, Any] | None = None, *, marker_key: str | None = None
) -> list[Doc]:
    """Return all items of a paginated list. Starts over if the item used as the page marker was deleted.

    The filter `limit` caps the total number of rows. The other arguments are those of `iter_pages`.
    """
    limit = (filters or {}).get("limit")

    def read() -> list[Doc]:
        rows = chain.from_iterable(iter_pages(get, path, key, filters, marker_key=marker_key))
        return list(islice(rows, None if limit is None else int(limit)))

    for _ in range(_ATTEMPTS - 1):
        with suppress(MarkerLost):
            return read()
    return read()


def iter_pages(
    get: Get, path: str, key: str, filters: Mapping[str, Any] | None = None, *, marker_key: str | None = None
) -> Iterator[list[Doc]]:
    """Yield the pages of a list from an OpenStack API. Raises ListIncomplete, and the errors of `get`.

    key: the key of the items in the response body.
    marker_key: the item field to use as the marker, for APIs that send no link to the next page, such as Cinder's
        attachments. Such a list ends with an empty page.
    """
    first = dict(filters or {})
    body = get(path + format_query(first))
    used: set[str] = set()
    while rows := body[key]:
        yield rows
        marker = _get_next_marker(body, key) or (str(rows[-1][marker_key]) if marker_key else None)
        if marker is None:
            return
        if marker in used:
            raise ListIncomplete(key=key, reason="the service sends the same page again.")
        used.add(marker)
        try:
            body = get(path + format_query(first | {"offset": None, "marker": marker}))
        except (Invalid, NotFound) as error:
            raise MarkerLost(key=key, reason=error.text) from error


def _get_next_marker(body: Doc, key: str) -> str | None:
    """Return the marker in the link to the next page; None on the last page. Raises ListIncomplete."""
    link = _get_next_link(body)
    if not link:
        if body.get("truncated"):  # Keystone's `list_limit`, in releases without pagination
            raise ListIncomplete(key=key, reason="the service has truncated it.")
        return None
    markers = parse_qs(urlsplit(link).query).get("marker")
    if not markers:
        raise ListIncomplete(key=key, reason="the link to its next page has no marker.")
    return markers[-1]


def _get_next_link(body: Doc) -> str | None:
    """Return the link to the next page, or None.

    Neutron, Cinder, Manila and Nova send it in `…_links`, Keystone in `links`, and Glance and Ironic in `next`.
    """
    for name, links in body.items():
        if name.endswith("_links"):  # not always the key of the rows: `volume_types` has `volume_type_links`
            return next((str(link["href"]) for link in links or () if link.get("rel") == "next"), None)
    links = body.get("links")
    next_link: str | None = links.get("next") if isinstance(links, dict) else body.get("next")
    return next_link
