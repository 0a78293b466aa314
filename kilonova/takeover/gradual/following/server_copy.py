"""Copies single servers of Nova again. Any number of processes may do that at once.

A server is written only if its stored fingerprint is still the one from before Nova was read, so an older state never
replaces a newer one. A server that Kilonova owns has a mark in place of a fingerprint, which outlasts its other rows.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

import sqlalchemy as sa

from kilonova.cells.cell_databases import CELL0
from kilonova.core import states
from kilonova.core.errors import TryAgain
from kilonova.core.owners import NOVA
from kilonova.db import cell_schema
from kilonova.db.queries import build_requests, reconciliation
from kilonova.sql import deadlocks
from kilonova.sql.connection import Connection
from kilonova.sql.upsert import is_duplicate
from kilonova.takeover import records
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.gradual.following import api_rows, pending_servers
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.importing import server_import, server_reading, server_repairs, server_writing
from kilonova.takeover.importing.repairs import ServerRepairs
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.importing.server_reading import NovaServer
from kilonova.takeover.problems import RowDamaged
from kilonova.takeover.rows import Row
from kilonova.takeover.source import NovaCell, NovaSource

LOG = logging.getLogger(__name__)

MARK: Final = "k"
"""The first character of a mark. That of a fingerprint is a hexadecimal digit."""

_ATTEMPTS: Final = 8
_UUIDS: Final[sa.BindParameter[str]] = sa.bindparam("b_uuids", expanding=True)
_R, _I = records.servers.c, cell_schema.instances.c
_FINGERPRINTS = sa.select(_R.instance_uuid, _R.fingerprint).where(_R.instance_uuid.in_(_UUIDS))
_OWN = sa.select(_I.uuid).where(_I.uuid.in_(_UUIDS), sa.func.coalesce(_I.owner, "") != NOVA)
_NO_SETTINGS: Final = server_repairs.Settings({}, {})

_reported: Counter[str] = Counter()  # damaged servers


def read_fingerprints(connection: Connection, uuids: Collection[str]) -> dict[str, str]:
    """Return the fingerprint of each server that a cell has copied. That of Kilonova's own begins with MARK."""
    stored = dict(connection.execute(_FINGERPRINTS, {"b_uuids": list(uuids)}).all())
    own = connection.execute(_OWN, {"b_uuids": list(uuids)}).scalars()
    return stored | {uuid: MARK for uuid in own if not stored.get(uuid, "").startswith(MARK)}


def refresh(sides: Sides, uuids: Collection[str]) -> None:
    """Bring servers up to date, unless Kilonova owns them. Raises TryAgain, and the errors of the databases."""
    for chunk in reconciliation.split_chunks(sorted(set(uuids) - {CELL0})):
        cells: set[str] = set()
        for attempt in range(1, _ATTEMPTS + 2):
            if attempt > _ATTEMPTS:
                raise TryAgain
            try:
                if not (chunk := _refresh(sides, chunk, cells)):
                    break
            except sa.exc.DBAPIError as error:
                if attempt == _ATTEMPTS or not (is_duplicate(error) or deadlocks.is_deadlock(error)):
                    raise


def _refresh(sides: Sides, uuids: list[str], cells: set[str]) -> list[str]:
    """Return the servers that another process has written meanwhile. cells: gets those that may have a copy."""
    with sides.cells.api.read() as connection:
        mappings = build_requests.get_mappings(connection, uuids)
    cells |= {row.cell_uuid for row in mappings.values() if row.cell_uuid}
    before = {}
    for cell in cells:
        with sides.cells.database(cell).read() as connection:
            before[cell] = read_fingerprints(connection, uuids)
    own = {uuid for stored in before.values() for uuid, text in stored.items() if text.startswith(MARK)}
    if not (uuids := [uuid for uuid in uuids if uuid not in own]):
        return []
    with sides.databases.open() as source:
        pending = pending_servers.read(source.api, uuids)  # first, because Nova deletes it after a cell has the server
        found = {sides.get_cell(cell).uuid: servers for cell, servers in _find(source, uuids) if servers}
    placed = {server.uuid for servers in found.values() for server in servers}
    overtaken = []
    for cell in (*found, *(cells - found.keys())):  # a server that changes its cell is never in none
        stored, here = before.get(cell, {}), {server.uuid for server in found.get(cell, ())}
        changed = [
            (converted, server)
            for server in found.get(cell, ())
            if stored.get(server.uuid) != _fingerprint(server) and (converted := _convert(server, cell))
        ]
        if (gone := stored.keys() & set(uuids) - here) or changed:
            overtaken += _write(sides, cell, stored, changed, gone, placed)
    cells |= found.keys()
    waiting = [uuid for uuid in uuids if uuid not in placed]
    pending_servers.store(sides.cells.api, waiting, pending, mappings)
    return overtaken


def _find(source: NovaSource, uuids: list[str]) -> list[tuple[NovaCell, list[NovaServer]]]:
    """Return the servers of each cell: those that are mapped to it, and those that no other cell has."""
    mapped = {
        row["instance_uuid"]: row["cell_id"] for row in source.api.read("instance_mappings", "instance_uuid", uuids)
    }
    missing, found = set(uuids), {cell.uuid: list[NovaServer]() for cell in source.cells}
    for only_mapped in (True, False):
        for cell in sorted(source.cells, key=lambda cell: cell.uuid == CELL0):
            if wanted := [uuid for uuid in missing if not only_mapped or mapped.get(uuid) == cell.mapping["id"]]:
                found[cell.uuid] += _read(source, cell, wanted)
                missing -= {server.uuid for server in found[cell.uuid]}
    return [(cell, found[cell.uuid]) for cell in source.cells]


def _read(source: NovaSource, cell: NovaCell, uuids: list[str]) -> list[NovaServer]:
    return server_reading.read(source.api, cell.database, uuids, lambda host: None)


def _fingerprint(server: NovaServer) -> str:
    return server_reading.fingerprint_settled(server_reading.summarize(server.instance)) or server.fingerprint(NOVA)


def _convert(server: NovaServer, cell: str) -> ConvertedServer | None:
    """Convert a server as Nova shows it. Repairs and Neutron's data are left to the handover."""
    try:
        completed = server_repairs.complete(server, _NO_SETTINGS, ServerRepairs(server.uuid, ""))
        converted = server_import.convert(completed, cell, NeutronCache(None))
    except RowDamaged as error:
        _reported[server.uuid] += 1
        if _reported[server.uuid] == 1 and server.instance["vm_state"] != states.BUILDING:
            LOG.error("Server %s of Nova cannot be copied: %s", server.uuid, error)
        return None
    return replace(converted, cell_rows=converted.cell_rows | {"instances": [converted.instance | {"owner": NOVA}]})


def _write(
    sides: Sides,
    cell: str,
    before: dict[str, str],
    changed: Sequence[tuple[ConvertedServer, NovaServer]],
    gone: set[str],
    placed: set[str],
) -> list[str]:
    """Write and delete servers. The API database commits first, so that an interrupted write is repeated."""
    uuids = gone | {server.uuid for _, server in changed}
    with sides.lock(sides.cells.database(cell)) as connection:
        now = read_fingerprints(connection, uuids)
        overtaken = {uuid for uuid in uuids if now.get(uuid) != before.get(uuid)}
        written = [entry for entry in changed if entry[1].uuid not in overtaken]
        server_writing.delete_in_cell(connection, sorted(gone - overtaken))
        server_writing.replace_in_cell(connection, [(row, _fingerprint(server)) for row, server in written])
        members: list[Row] = [row for _, server in written for row in server.rows["instance_group_member"]]
        with sides.cells.api.write() as api:
            api_rows.replace(api, [row for row, _ in written], members, sorted(gone - overtaken - placed))
    return sorted(overtaken)
