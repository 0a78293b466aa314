"""Looks up Kilonova's own records, which tell a leftover of a workflow from something that a database has lost.

A database that was restored from a backup lacks all that happened later. So a port, an attachment or a guest that a
server's row does not name is a leftover only if a workflow or a migration of that server names it.
"""

from __future__ import annotations

from collections.abc import Collection

from kilonova.cells.cells import API
from kilonova.compute.api_context import ApiContext
from kilonova.db.queries import journal_history, repair_evidence, requests, servers
from kilonova.db.queries.repair_evidence import JournalEntry
from kilonova.workflows.steps import unreleased


def workflows_of(api: ApiContext, server: str) -> list[JournalEntry]:
    """Return the server's workflows that the journals of the cells still have, oldest first."""
    found: list[JournalEntry] = []
    for cell in api.cells:
        with cell.database.read() as connection:
            found += repair_evidence.workflows_of(connection, server)
    return found


def is_in_journal(api: ApiContext, server: str, value: str) -> bool:
    """Return whether a step of one of the server's workflows has recorded this id or host name."""
    return any(f'"{value}"' in one.log for one in workflows_of(api, server))


def was_never_built(api: ApiContext, server: str) -> bool:
    """Return whether a workflow of the API database was to give back the volumes of this server."""
    return any(one.name == "delete_volumes" for one in journal_history.latest(*api.database(API), server, 10))


def is_unreleased(api: ApiContext, server: str, resource: str) -> bool:
    """Return whether the server has given up this port or attachment, and could not release it."""
    found = (servers.get(cell.database, server) for cell in api.cells)
    return any(one is not None and unreleased.is_recorded(one, resource) for one in found)


def forget_unreleased(api: ApiContext, server: str, resource: str) -> None:
    """Delete the record that `is_unreleased` finds."""
    for cell in api.cells:
        with cell.database.write() as connection:
            unreleased.forget(connection, server, resource)


def last_move_involved(api: ApiContext, server: str, host: str) -> bool:
    """Return whether the host was the source or the destination of the server's last migration, however that ended."""
    for cell in api.cells:
        with cell.database.read() as connection:
            if host in repair_evidence.hosts_of_last_migration(connection, server):
                return True
    return False


def mapped(api: ApiContext, servers: Collection[str]) -> set[str]:
    """Return those of the servers that the API database knows."""
    if not servers:
        return set()
    with api.cells.api.read() as connection:
        return set(requests.mappings(connection, sorted(servers)))
