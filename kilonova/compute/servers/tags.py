"""Operations on a server's tags, for the Compute API's `/servers/{id}/tags`."""

from __future__ import annotations

from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import server_changes
from kilonova.compute.servers import actions
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, NotFound
from kilonova.core.server import Server
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection

MAX_TAGS = 50


class TagNotFound(NotFound):
    """The server has no such tag."""

    code, message = "tag_not_found", "Server {server} has no tag '{tag}'"


class TagInvalid(Invalid):
    """The tag in the URL path is empty, too long, or contains ',' or '/'."""

    code, message = "tag_invalid", "Tag '{tag}' is invalid: 1 to 60 characters, without ',' and '/'."


class TooManyTags(Invalid):
    """The server has the maximum number of tags."""

    code, message = "too_many_tags", "The number of tags exceeded the per-server limit {limit}"


def list_tags(api: ApiContext, found: FoundServer) -> list[str]:
    """Return a server's tags, sorted."""
    if found.request is not None:
        return sorted(found.request.tags)
    assert found.cell is not None
    return servers.get_tags(api.cells.database(found.cell), [found.server.uuid]).get(found.server.uuid, [])


def set_tags(api: ApiContext, ctx: Context, found: FoundServer, tags: list[str]) -> list[str]:
    """Replace the tags. Returns them sorted."""
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS["tags"], server, ctx)
    with api.cells.database(cell).write() as connection:
        servers.read_tags_for_update(connection, server.uuid)
        _replace(api, connection, server, tags)
    return sorted(set(tags))


def add_tag(api: ApiContext, ctx: Context, found: FoundServer, tag: str) -> bool:
    """Add a tag and return whether it is new. Validates the server's state, then the tag, then the tag count."""
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS["tags"], server, ctx)
    if not 1 <= len(tag) <= 60 or "," in tag or "/" in tag:
        raise TagInvalid(tag=tag)
    with api.cells.database(cell).write() as connection:
        current_tags = servers.read_tags_for_update(connection, server.uuid)
        if len(current_tags) >= MAX_TAGS:
            raise TooManyTags(limit=MAX_TAGS)
        if tag not in current_tags:
            _replace(api, connection, server, [*current_tags, tag])
    return tag not in current_tags


def remove_tag(api: ApiContext, ctx: Context, found: FoundServer, tag: str) -> None:
    """Remove a tag. Raises TagNotFound."""
    server, cell = require_cell(found)
    actions.check(api, actions.ROWS["tags"], server, ctx)
    with api.cells.database(cell).write() as connection:
        current_tags = servers.read_tags_for_update(connection, server.uuid)
        if tag not in current_tags:
            raise TagNotFound(server=server.uuid, tag=tag)
        _replace(api, connection, server, [other for other in current_tags if other != tag])


def _replace(api: ApiContext, connection: Connection, server: Server, tags: list[str]) -> None:
    servers.replace_tags(connection, server.uuid, tags)
    server_changes.send_update(api, connection, server, server, source="api")
