"""The list of images: the search that a query asks for, and the page with its links. `search` has the SQL."""

from __future__ import annotations

from typing import Any
from urllib.parse import urlencode

from kilonova.embedded.images.access import is_admin
from kilonova.embedded.images.filters import BadQuery, Query, conditions, whole
from kilonova.embedded.images.records import VISIBILITIES, ImageNotFound, Request, find, shown
from kilonova.embedded.images.search import Search, Source, Whose, page
from kilonova.embedded.store import MarkerNotFound, Row
from kilonova.sql.connection import Connection

_DEFAULT_LIMIT, _MAX_LIMIT = 25, 1000
_SORTABLE = (
    "name", "status", "visibility", "owner", "container_format", "disk_format", "size", "min_disk", "min_ram", "id",
    "created_at", "updated_at",
)  # fmt: skip
_STATUSES = ("accepted", "pending", "rejected")


def list_images(req: Request) -> dict[str, Any]:
    """One page of the images that the caller sees and the query asks for."""
    query = req.query
    limit, wanted = _limit(query), _one_of(query, "visibility", (*VISIBILITIES, "all"))
    status = _one_of(query, "member_status", (*_STATUSES, "all")) or "accepted"
    with req.api.database.read() as connection:
        rows = page(
            connection,
            Search(
                project=req.ctx.project_id,
                sources=_sources(req, wanted),
                conditions=conditions(query),
                order=_order(query),
                limit=limit + 1,
                member_statuses=_STATUSES if status == "all" else (status,),
                marker=_marker(connection, req),
            ),
        )
    rest = [(name, value) for name, values in query.items() if name != "marker" for value in values]
    answer = {"images": [shown(req, row) for row in rows[:limit]], "first": _link(rest), "schema": "/v2/schemas/images"}
    if limit and len(rows) > limit:
        answer["next"] = _link([*rest, ("marker", rows[limit - 1]["id"])])
    return answer


def _link(query: list[tuple[str, str]]) -> str:
    return "/v2/images" + (f"?{urlencode(query)}" if query else "")


def _one_of(query: Query, name: str, allowed: tuple[str, ...]) -> str | None:
    """Return the last value of a parameter, None where it is not given."""
    if name not in query:
        return None
    value = query[name][-1]
    if value not in allowed:
        raise BadQuery(name=name, value=value)
    return value


def _limit(query: Query) -> int:
    text = query.get("limit", [str(_DEFAULT_LIMIT)])[-1]
    return min(whole("limit", text), _MAX_LIMIT)


def _marker(connection: Connection, req: Request) -> Row | None:
    if "marker" not in req.query:
        return None
    marker = req.query["marker"][-1]
    try:
        return find(connection, req.ctx, marker)
    except ImageNotFound:
        raise MarkerNotFound(marker=marker) from None


def _order(query: Query) -> tuple[tuple[str, bool], ...]:
    """(column, descending): as asked, then by time and id in the direction of the first."""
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


def _sources(req: Request, wanted: str | None) -> tuple[Source, ...]:
    """Return the groups of images with the wanted visibility that the caller sees.

    Those of the community are shown to other projects only when they are asked for.
    """
    found: list[Source] = []
    for visibility in VISIBILITIES if wanted in (None, "all") else (wanted,):
        open_to_all = visibility == "public" or (visibility == "community" and wanted is not None)
        if open_to_all or (is_admin(req.ctx) and visibility != "community"):
            found.append((visibility, Whose.ALL))
        elif req.ctx.project_id is not None:
            found.append((visibility, Whose.OWN))
            if visibility == "shared":
                found.append((visibility, Whose.SHARED_WITH))
    return tuple(found)
