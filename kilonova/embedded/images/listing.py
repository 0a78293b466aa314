"""The handler of `GET /v2/images`: query parsing and pagination links. The SQL is in `search`."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlencode

from kilonova.embedded.database_access import MarkerNotFound, Row
from kilonova.embedded.images.filters import BadQuery, Query, parse_conditions, parse_uint
from kilonova.embedded.images.policy import is_admin
from kilonova.embedded.images.records import VISIBILITIES, ImageNotFound, Request, find, render_image
from kilonova.embedded.images.search import OwnerFilter, Search, Source, fetch_page
from kilonova.sql.connection import Connection

_DEFAULT_LIMIT, _MAX_LIMIT = 25, 1000
_SORTABLE = ("name", "status", "container_format", "disk_format", "size", "id", "created_at", "updated_at")
_STATUSES = ("accepted", "pending", "rejected")


def list_images(req: Request) -> dict[str, Any]:
    """List one page of the images that are visible to the caller and match the query."""
    query = req.query
    limit, visibility = _parse_limit(query), _parse_choice(query, "visibility", (*VISIBILITIES, "all", ""))
    status = _parse_choice(query, "member_status", (*_STATUSES, "all")) or "accepted"
    with req.api.database.read() as connection:
        rows = fetch_page(
            connection,
            Search(
                project=req.ctx.project_id,
                sources=_select_sources(req, visibility),
                conditions=parse_conditions(query),
                order=_parse_order(query),
                limit=limit,
                member_statuses=_STATUSES if status == "all" else (status,),
                marker=_find_marker(connection, req),
            ),
        )
    link_params = [(name, value) for name, values in query.items() if name != "marker" for value in values]
    response = {
        "images": [render_image(req, row) for row in rows],
        "first": _build_link(link_params),
        "schema": "/v2/schemas/images",
    }
    if limit and len(rows) == limit:  # as in Glance, each full page has a link
        response["next"] = _build_link([*link_params, ("marker", rows[-1]["id"])])
    return response


def _build_link(query: list[tuple[str, str]]) -> str:
    return "/v2/images" + (f"?{urlencode(query)}" if query else "")


def _parse_choice(query: Query, name: str, allowed: tuple[str, ...]) -> str | None:
    """Return a query parameter's last value, or None if it is absent. Raises BadQuery if it is not allowed."""
    if name not in query:
        return None
    value = query[name][-1]
    if value not in allowed:
        raise BadQuery(name=name, value=value)
    return value


def _parse_limit(query: Query) -> int:
    text = query.get("limit", [str(_DEFAULT_LIMIT)])[-1]
    return min(parse_uint("limit", text), _MAX_LIMIT)


def _find_marker(connection: Connection, req: Request) -> Row | None:
    if "marker" not in req.query:
        return None
    marker = req.query["marker"][-1]
    try:
        return find(connection, req.ctx, marker)
    except ImageNotFound:
        raise MarkerNotFound(marker=marker) from None


def _parse_order(query: Query) -> tuple[tuple[str, bool], ...]:
    """Return the sort keys as (column, descending): the requested keys, then `created_at` and `id`.

    The two added keys take the direction of the first key.
    """
    if "sort" in query:
        if "sort_key" in query or "sort_dir" in query:
            raise BadQuery(name="sort", value="together with sort_key or sort_dir")
        parts = [part.partition(":") for part in query["sort"][-1].split(",")]
        pairs = [(name.strip(), direction.strip() or "desc") for name, _, direction in parts]
    else:
        keys, directions = query.get("sort_key", ["created_at"]), query.get("sort_dir", ["desc"])
        if len(directions) not in (1, len(keys)):
            raise BadQuery(name="sort_dir", value=",".join(directions))
        pairs = list(zip(keys, directions * len(keys) if len(directions) == 1 else directions, strict=True))
    for name, direction in pairs:
        if name not in _SORTABLE or direction not in ("asc", "desc"):
            raise BadQuery(name="sort", value=f"{name}:{direction}")
    first = pairs[0][1]
    order: dict[str, bool] = {}
    for name, direction in (*pairs, ("created_at", first), ("id", first)):
        order.setdefault(name, direction == "desc")
    return tuple(order.items())


def _select_sources(req: Request, requested: str | None) -> tuple[Source, ...]:
    """Return the sets of images that the caller may list, each as a (visibility, owner filter) pair.

    requested: the `visibility` query parameter. Community images of other projects are included only on explicit
    request.
    """
    sources: list[Source] = []
    for visibility in VISIBILITIES if requested in (None, "all") else (requested,):
        open_to_all = visibility == "public" or (visibility == "community" and requested is not None)
        if open_to_all or (is_admin(req.ctx) and visibility != "community"):
            sources.append((visibility, OwnerFilter.ALL))
        elif req.ctx.project_id is not None:
            sources.append((visibility, OwnerFilter.OWN))
            if visibility == "shared":
                sources.append((visibility, OwnerFilter.SHARED_WITH))
    return tuple(sources)
