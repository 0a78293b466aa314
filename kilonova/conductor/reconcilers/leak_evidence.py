"""Lookups that show whether a resource was leaked by a workflow, or is only unknown after a database restore.

A database that was restored from a backup lacks all later changes. So a port, an attachment or a guest that is not in
its server's row counts as leaked only if a workflow or a migration of that server refers to it.
"""

from __future__ import annotations

from collections.abc import Collection

from kilonova.cells.cell_databases import API
from kilonova.compute.api_context import ApiContext
from kilonova.db.queries import build_requests, leak_evidence, servers
from kilonova.db.queries.leak_evidence import JournalEntry
from kilonova.db.queries.workflows import journal_history
from kilonova.workflows.engine import state_machine
from kilonova.workflows.moves.scheduling import SCHEDULE
from kilonova.workflows.steps import unreleased_resources


def list_workflows(api: ApiContext, server: str) -> list[JournalEntry]:
    """Return the server's workflows that are still stored in the cell databases, oldest first."""
    workflows: list[JournalEntry] = []
    for cell in api.cells:
        with cell.database.read() as connection:
            workflows += leak_evidence.list_workflows(connection, server)
    return workflows


def is_in_journal(api: ApiContext, server: str, value: str) -> bool:
    """Return whether a step of one of the server's stored workflows mentions `value`, an id or a host name."""
    return any(f'"{value}"' in workflow.log for workflow in list_workflows(api, server))


def was_never_built(api: ApiContext, server: str) -> bool:
    """Return whether the server has a `delete_volumes` workflow, which shows that it was never built."""
    return any(
        workflow.name == "delete_volumes" for workflow in journal_history.list_latest(*api.database(API), server, 10)
    )


def is_unreleased(api: ApiContext, server: str, resource: str) -> bool:
    """Return whether this port or attachment was detached from the server but could not be released."""
    rows = (servers.get(cell.database, server) for cell in api.cells)
    return any(row is not None and unreleased_resources.is_recorded(row, resource) for row in rows)


def forget_unreleased(api: ApiContext, server: str, resource: str) -> None:
    """Delete the record that a port or attachment was detached from the server but could not be released."""
    for cell in api.cells:
        with cell.database.write() as connection:
            unreleased_resources.forget(connection, server, resource)


def was_in_last_migration(api: ApiContext, server: str, host: str) -> bool:
    """Return whether the host was the source or destination of the server's last migration, whatever its result."""
    for cell in api.cells:
        with cell.database.read() as connection:
            if host in leak_evidence.get_last_migration_hosts(connection, server):
                return True
    return False


def was_tried_by_last_move(api: ApiContext, server: str, host: str) -> bool:
    """Return whether the server's last move that is in the journal has tried this host, and then an alternate."""
    for workflow in reversed(list_workflows(api, server)):
        log = state_machine.decode(workflow.log)
        if selections := log.outputs.get(SCHEDULE.name, {}).get("selections"):
            return any(selection["host"] == host for selection in selections[: log.attempt - 1])
    return False


def filter_mapped(api: ApiContext, servers: Collection[str]) -> set[str]:
    """Return the given servers that have an instance mapping in the API database."""
    if not servers:
        return set()
    with api.cells.api.read() as connection:
        return set(build_requests.get_mappings(connection, sorted(servers)))
