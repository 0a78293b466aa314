"""Ends a shared cloud: Kilonova takes what Nova still owns, and its API stops forwarding."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime

from kilonova.cells.cell_databases import Cells
from kilonova.core import clock
from kilonova.core.humanize import format_count
from kilonova.core.owners import NOVA
from kilonova.db import api_schema
from kilonova.db.queries import build_requests, takeover
from kilonova.takeover import obstacle_kinds as kinds
from kilonova.takeover import ownership, records
from kilonova.takeover.gradual import state
from kilonova.takeover.gradual.following import follower, host_copy, server_copy, settings_copy
from kilonova.takeover.gradual.handover import to_kilonova
from kilonova.takeover.gradual.handover.command import Blocked, Command, describe_host, require_none
from kilonova.takeover.gradual.side_names import KILONOVA
from kilonova.takeover.gradual.sides import LOCK_CELL, Sides
from kilonova.takeover.problems import Obstacle
from kilonova.takeover.rows import advance_sequences


def finish(command: Command, *, without_hosts: bool) -> None:
    """End the takeover, unless the command's report gets obstacles. Raises the errors of the databases and clients.

    without_hosts: also take the hosts of Nova that have no servers.
    """
    api = command.sides.cells.api
    with command.hold_lease():
        try:
            _take_rest(command, without_hosts)
        except Blocked as error:
            command.report.obstacles += error.obstacles
        finally:
            if takeover.get_phase(api) == takeover.SHARED:
                state.delete_handover(api, state.EVERYTHING)
    complete(command.sides.cells)


def _take_rest(command: Command, without_hosts: bool) -> None:
    sides, api = command.sides, command.sides.cells.api
    host_copy.refresh(sides)
    require_none(list(_find_obstacles(sides, without_hosts)))
    command.say("bringing the copy up to date")
    started = clock.utcnow()
    for batch in follower.iter_batches(sides):
        server_copy.refresh(sides, batch)
    state.store_handover(api, state.Handover(state.EVERYTHING, KILONOVA, {}))
    command.await_requests(state.HOSTLESS)
    command.await_placed(state.HOSTLESS, lambda: to_kilonova.find_unplaced(sides))
    _copy_rest(sides, started)
    require_none([*_find_obstacles(sides, without_hosts), *_find_build_requests(sides)])
    to_kilonova.take_hostless(command, None)
    with api.write() as connection:
        advance_sequences(
            connection, [api_schema.metadata.tables[name] for names in settings_copy.ALL for name in names]
        )
        takeover.set_phase(connection, takeover.FINISHED)


def _copy_rest(sides: Sides, since: datetime) -> None:
    for names in settings_copy.ALL:
        settings_copy.refresh(sides, names)
    host_copy.refresh(sides)
    follower.copy_changes(sides, since)
    with sides.databases.open() as source:
        for cell in source.cells:
            host_copy.refresh_audits(sides, cell)


def _find_obstacles(sides: Sides, without_hosts: bool) -> Iterator[Obstacle]:
    for host in (row.host for row in state.list_handovers(sides.cells.api).values() if row.host != state.EVERYTHING):
        yield kinds.HOST.of(describe_host(host), "Its handover has not ended.", "Repeat its command.")
    for host, (service, cell) in sorted(sides.list_hosts().items()):
        if service.owner == NOVA:
            with sides.open_cell(cell) as (_, original):
                servers = original.database.tables["instances"].c
                count = original.database.count("instances", servers.host == host, servers.deleted == 0)
            if count:
                remedy = "Hand it over with `kilonova handover to-kilonova`, or move or delete its servers."
                yield kinds.HOST.of(f"host {host}", f"It is Nova's, and has {format_count(count, 'server')}.", remedy)
            elif not without_hosts:
                remedy = "Hand it over, delete its service, or stop its nova-compute and add --without-hosts."
                yield kinds.HOST.of(f"host {host}", "It is Nova's, and has no server.", remedy)


def _find_build_requests(sides: Sides) -> Iterator[Obstacle]:
    for row in build_requests.list_pending(sides.cells.api, None):
        if row.server.owner:
            yield kinds.BUILD.of(f"server {row.server.uuid}", "It has a build request in Nova, and no cell yet.")


def complete(cells: Cells) -> None:
    """Make the deleted servers and the empty hosts Kilonova's, once the follower can no longer write."""
    for cell in cells.list_all() if takeover.get_phase(cells.api) == takeover.FINISHED else ():
        if records.read_fact(cell.database, records.LOCK):
            with cell.database.write() as connection:
                connection.execute(LOCK_CELL)
                ownership.set_all(connection, None)
                records.write_fact(connection, records.LOCK, False)
