"""The metadata of a server: key-value pairs that its owner sets."""

from __future__ import annotations

from kilonova.compute import extra_spec_rules, quotas
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import actions
from kilonova.compute.servers.create import MetadataOverQuota
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core.context import Context
from kilonova.core.errors import NotFound
from kilonova.db.queries import servers

_MAX_ATTEMPTS = 5


class MetadataItemNotFound(NotFound):
    """The server has no metadata with this key."""

    code, message = "metadata_item_not_found", "Metadata item was not found"


def change_metadata(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    *,
    replace: bool = False,
    add: dict[str, str] | None = None,
    remove: str | None = None,
) -> dict[str, str]:
    """Replace or merge metadata, or remove a key. Returns all metadata.

    Raises MetadataOverQuota, MetadataItemNotFound and ExtraSpecInvalid.
    """
    extra_spec_rules.validate_own(add or {})
    for _ in range(_MAX_ATTEMPTS):
        server, cell = require_cell(found)
        actions.check(api, actions.ROWS["metadata"], server, ctx)
        if remove is not None and remove not in server.metadata:
            raise MetadataItemNotFound
        changed = {} if replace else {key: value for key, value in server.metadata.items() if key != remove}
        changed |= add or {}
        check_quota(api, ctx, changed)
        with api.cells.database(cell).write() as connection:
            if servers.update(connection, server.uuid, {"metadata": changed}, version=server.version):
                return changed
        reloaded = servers.get(api.cells.database(cell), server.uuid)
        if reloaded is None:
            break
        found = FoundServer(reloaded, cell)
    raise actions.WrongState(
        action=actions.ROWS["metadata"].action, server=found.server.uuid, what="task_state", value="changing"
    )


def check_quota(api: ApiContext, ctx: Context, metadata: dict[str, str]) -> None:
    """Raise MetadataOverQuota if the caller may not give one server or image so many metadata items."""
    limit = quotas.get_caller_limits(api, ctx)["metadata_items"]
    if 0 <= limit < len(metadata):
        raise MetadataOverQuota(limit=limit)
