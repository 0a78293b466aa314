"""Enforcement of unique server names, if `osapi_compute_unique_server_name_scope` is set.

A name is checked and stored under a lock in the API database, so that only one of several concurrent requests for a
name succeeds. If the option is not set, nothing is locked or read.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from kilonova.compute.api_context import ApiContext
from kilonova.core.errors import Conflict
from kilonova.db.queries.listing import server_names
from kilonova.sql.connection import Connection

PROJECT, GLOBAL = "project", "global"


class NameTaken(Conflict):
    """Another server has the name, and names must be unique."""

    code = "server_name_taken"
    message = "A server named {name} exists already in {where}, where the names of servers must be unique."


def lock(api: ApiContext, connection: Connection, project_id: str) -> None:
    """Lock the server name scope until the transaction ends. This must be the transaction's first lock."""
    if api.settings.unique_server_name_scope:
        server_names.lock(connection, _get_scope_project(api, project_id))


def check(api: ApiContext, connection: Connection, project_id: str, names: Sequence[str], own: str = "") -> None:
    """Raise NameTaken if a server other than `own` has one of these names. Call `lock` first, in this transaction."""
    if not api.settings.unique_server_name_scope:
        return
    within = _get_scope_project(api, project_id)
    conflicts = server_names.find_in_build_requests(
        connection, names, within
    )  # first, because servers move from here to the cells
    for cell in api.cells.list_all():
        with cell.database.read() as cell_connection:
            conflicts |= server_names.find_in_cell(cell_connection, names, within)
    conflicts.pop(own, None)
    if conflicts:
        where = "this cloud" if within is None else "this project"
        raise NameTaken(name=next(iter(conflicts.values())), where=where)


@contextmanager
def reserve_name(api: ApiContext, project_id: str, server: str, name: str | None) -> Iterator[None]:
    """Reserve a server's new name while the caller stores it in the cell. Raises NameTaken.

    name: None if the name does not change.
    """
    if name is None or not api.settings.unique_server_name_scope:
        yield
        return
    with api.cells.api.write() as connection:
        lock(api, connection, project_id)
        check(api, connection, project_id, [name], server)
        yield


def _get_scope_project(api: ApiContext, project_id: str) -> str | None:
    return None if api.settings.unique_server_name_scope == GLOBAL else project_id
