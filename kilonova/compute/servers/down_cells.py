"""Partial records of servers in unreachable cells, built from the API database."""

from __future__ import annotations

import logging
from collections.abc import Sequence

import msgspec

from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import is_down
from kilonova.compute.servers import lookup
from kilonova.compute.servers.lookup import FoundServer, ServerNotFound
from kilonova.core.context import Context
from kilonova.core.errors import Unavailable
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.core.server import Server
from kilonova.db.queries import build_requests
from kilonova.db.queries.build_requests import Mapping
from kilonova.sql.error_kinds import format_error

LOG = logging.getLogger(__name__)


class CellsDown(Unavailable):
    """A cell is unreachable, and the deployment is configured to reject incomplete server lists."""

    code = "cells_down"
    message = "Some servers cannot be listed, because their part of the cloud does not answer."
    is_outage = True


def find(api: ApiContext, ctx: Context, uuid: str) -> FoundServer:
    """Return a server, or a partial record if its cell is unreachable. Raises ServerNotFound."""
    try:
        return lookup.find(api, ctx, uuid)
    except Exception as error:
        if not is_down(error):
            raise
        LOG.warning("The cell of server %s cannot be read: %s", uuid, format_error(error))
    mapping = build_requests.get_mapping(api.cells.api, uuid)
    may_see = mapping is not None and (ctx.is_admin or mapping.project_id == ctx.project_id)
    if mapping is None or mapping.queued_for_delete or not may_see:
        raise ServerNotFound(server=uuid)
    return _to_partial_servers(api, [mapping])[0]


def list_partial_servers(api: ApiContext, cells: Sequence[Cell], project: str | None, limit: int) -> list[FoundServer]:
    """Return up to `limit` partial server records from these cells, newest first. project: None for all."""
    mappings = [
        mapping
        for cell in cells
        for mapping in build_requests.list_cell_mappings(api.cells.api, cell.uuid, project, limit)
    ]
    return _to_partial_servers(api, sorted(mappings, key=lambda mapping: mapping.created_at, reverse=True)[:limit])


def _to_partial_servers(api: ApiContext, mappings: Sequence[Mapping]) -> list[FoundServer]:
    specs = build_requests.get_specs(api.cells.api, [mapping.uuid for mapping in mappings]) if mappings else {}
    return [
        FoundServer(_build_partial_server(mapping, specs.get(mapping.uuid)), mapping.cell_uuid, partial=True)
        for mapping in mappings
    ]


def _build_partial_server(mapping: Mapping, spec: RequestSpec | None) -> Server:
    """Build a partial Server from its mapping and request spec, with a vm_state that shows as UNKNOWN."""
    flavor = {} if spec is None else msgspec.to_builtins(spec.flavor)
    return Server(
        uuid=mapping.uuid,
        project_id=mapping.project_id,
        user_id=mapping.user_id,
        display_name="",
        hostname="",
        vm_state="unknown",
        task_state=None,
        availability_zone=None if spec is None else spec.availability_zone,
        image_ref="" if spec is None or spec.is_bfv else spec.image.id or "",
        instance_type_id=flavor.get("id", 0),
        memory_mb=mapping.memory_mb,
        vcpus=mapping.vcpus,
        root_gb=flavor.get("root_gb", 0),
        reservation_id="",
        flavor=flavor,
        created_at=mapping.created_at,
    )
