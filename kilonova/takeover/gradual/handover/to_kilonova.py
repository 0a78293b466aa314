"""Hands a host of Nova over to Kilonova. Its owner and that of its servers change in one transaction."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from datetime import timedelta
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell
from kilonova.core import clock, owners, states
from kilonova.db import cell_schema
from kilonova.db.queries import compute_nodes, services
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.takeover import obstacle_kinds as kinds
from kilonova.takeover import records
from kilonova.takeover.gradual import conflicts, state
from kilonova.takeover.gradual.following import settings_copy
from kilonova.takeover.gradual.handover import arrival, settling
from kilonova.takeover.gradual.handover.arrival import Arrival
from kilonova.takeover.gradual.handover.command import Blocked, Command, require_none
from kilonova.takeover.gradual.side_names import KILONOVA
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.importing import host_reports
from kilonova.takeover.importing.host_import import CellHosts
from kilonova.takeover.importing.importer import Target
from kilonova.takeover.importing.server_repairs import STUCK_AFTER
from kilonova.takeover.next_step import list_names
from kilonova.takeover.problems import Obstacle, Report
from kilonova.takeover.rows import Row, insert
from kilonova.takeover.snapshot import Snapshot
from kilonova.virt.libvirt.nova.host_report import HostReport

_REASON: Final = "Handed over to Kilonova. Never enable it here."
_RECENT: Final = timedelta(minutes=2)  # after which an event without an end, or a build without a host, has failed
_DELETE = {
    name: cell_schema.metadata.tables[name].delete().where(sa.column("host") == sa.bindparam("b_host"))
    for name in ("services", "compute_nodes")
}


def hand_over(command: Command, host: str, cell: Cell) -> None:
    """Make a host of Nova Kilonova's, and leave the start of its agent to `settling`. Raises Blocked."""
    sides, checked = command.sides, _check_host(command, host, cell)
    found = _convert(command, host, cell, checked)
    require_none([row for row in found.report.obstacles if row.kind != kinds.TASK.name])
    if command.dry_run:
        command.report.warnings += [f"It would wait for {row.subject}: {row.problem}" for row in found.report.obstacles]
        arrival.add_to_report(command, found)
        return
    saved = settling.save(command, host, KILONOVA)
    command.await_requests(host)
    command.await_placed(host, unplaced := partial(find_unplaced, sides))  # they may have no other choice
    if "status" not in saved:
        service = settling.read_novas_service(sides, cell, host)
        saved = settling.save(command, host, KILONOVA, status=(bool(service["disabled"]), service["disabled_reason"]))
    command.begin(host, "disabling its service in Nova")
    settling.set_novas_status(sides, cell, host, True, _REASON)
    if not saved.get("stopped"):
        command.await_placed(host, unplaced)
        command.await_tasks(host, partial(_find_busy, sides, cell, host))
    settling.save(command, host, KILONOVA, stopped=True)
    command.run_on_host(host, "stop-nova")
    command.await_none(host, "the end of nova-compute", partial(_find_running, command, cell, host), "Stop it.")
    if (found := _convert(command, host, cell, checked)).report.outdated_hosts:
        found = _convert(command, host, cell, _check_host(command, host, cell))
    require_none(found.report.obstacles)
    _change_owner(command, host, cell, found, saved["status"])
    arrival.add_to_report(command, found)


def hand_over_hostless(command: Command) -> None:
    """Make the idle servers without a host Kilonova's. Raises Blocked, and then changes none."""
    if not command.dry_run:
        settling.save(command, state.HOSTLESS, KILONOVA)
    refusing = arrival.list_hostless(command.sides)
    if not command.dry_run:
        command.await_requests(state.HOSTLESS)
    take_hostless(command, refusing)


def take_hostless(command: Command, only: set[str] | None) -> None:
    """Convert and write the servers of `arrival.iter_hostless`, whose changes are refused. Raises Blocked."""
    command.begin(state.HOSTLESS, "checking them")
    found = list(arrival.iter_hostless(command, only))
    require_none([row for _, one in found for row in one.report.obstacles])
    for cell, one in found:
        if not command.dry_run and one.servers:
            command.begin(state.HOSTLESS, f"changing the owner of {len(one.servers)}")
            with command.sides.lock(cell.database) as connection:
                arrival.write(command, connection, one)
        arrival.add_to_report(command, one)


def _check_host(command: Command, host: str, cell: Cell) -> HostReport | None:
    """Run the check on a host, and return its report. That reaches Kilonova's broker only with the agent's file."""
    with cell.database.read() as connection:
        if not compute_nodes.list_for_hosts(connection, [host]):
            problem = "It has no compute node with a hypervisor for which Kilonova has a driver."
            raise Blocked(kinds.HYPERVISOR.of(f"host {host}", problem, "Leave it with Nova."))
    before = _fetch_reports(command, cell, [host], only_ours=True).get(host)
    command.run_on_host(host, "check")
    after = _fetch_reports(command, cell, [host], only_ours=True).get(host)
    return None if after == before else after


def _fetch_reports(command: Command, cell: Cell, hosts: list[str], *, only_ours: bool) -> dict[str, HostReport]:
    brokers = replace(command.brokers, copy=Target(command.sides.cells, command.sides.cell_uuids))
    with command.sides.open_cell(cell) as (_, original):
        reports = brokers.fetch(command.report.warnings, original, hosts, only_ours=only_ours)
        return host_reports.collect(original, lambda *_: reports, None, dry_run=True)


def _convert(command: Command, host: str, cell: Cell, checked: HostReport | None) -> Arrival:
    command.begin(host, "checking its servers")
    with command.sides.open_cell(cell) as (source, original):
        nova = original.database
        found = arrival.convert(command, source, original, nova.tables["instances"].c.host == host, checked)
        found.report.obstacles += _find_obstacles(nova, host, found)
    found.report.obstacles += _check_image_cache(command, cell, checked) if checked else ()
    return found


def _find_obstacles(nova: Snapshot, host: str, found: Arrival) -> Iterator[Obstacle]:
    subject, taken = f"host {host}", {server.instance["uuid"] for server in found.servers}
    if host in found.report.unchecked_hosts:
        remedy = "The step `check` must use the agent's file, and that must have Kilonova's transport_url."
        yield kinds.HOST_CHECK.of(subject, "Its check has sent no result to Kilonova's broker.", remedy)
    if found.hosts.services[host]["forced_down"]:
        yield kinds.HOST.of(subject, "Its service is forced down.", "End its evacuations, and unset that.")
    for row in (row for row in _list_migrations(nova, host) if row["instance_uuid"] not in taken):
        if row["status"] == "finished":
            yield kinds.RESIZE.of(f"server {row['instance_uuid']}", f"Its resize from {host} is not confirmed.")
        else:
            yield kinds.TASK.of(f"server {row['instance_uuid']}", f"It is moving from or to {host}.")


def _check_image_cache(command: Command, cell: Cell, checked: HostReport) -> Iterator[Obstacle]:
    """Yield an obstacle if a nova-compute with the same `instances_path` would delete the images of unknown guests."""
    known = command.sides.list_hosts()
    if sharing := sorted(known.keys() & set(checked.storage_users) - {checked.host}):
        novas = [host for host in sharing if known[host][0].owner == owners.NOVA]
        reports = _fetch_reports(command, cell, novas, only_ours=False) | {checked.host: checked}
        safe = {host for host, row in reports.items() if row.settings and not row.settings.remove_unused_base_images}
        if unsafe := sorted({checked.host, *novas} - safe):
            problem = f"It shares instances_path, and Nova may delete cached images on {list_names(unsafe)}."
            remedy = (
                "On these hosts, set [image_cache] remove_unused_base_images = false, restart nova-compute, and run"
                " `kilonova import host --dry-run`."
            )
            yield kinds.HOST.of(f"host {checked.host}", problem, remedy)


def _list_migrations(nova: Snapshot, host: str) -> list[Row]:
    """Return the migrations from and to a host whose servers have not ended them."""
    moves, servers = nova.tables["migrations"].c, nova.tables["instances"].c
    is_moving = _is_busy(servers, STUCK_AFTER) | (servers.vm_state == states.RESIZED) | _is_recent(moves, _RECENT)
    return nova.query(
        sa.select(moves.instance_uuid, moves.status)
        .where(
            moves.deleted == 0,
            moves.status.in_(UNDER_WAY),
            (moves.source_compute == host) | (moves.dest_compute == host),
        )
        .where(servers.uuid == moves.instance_uuid, servers.deleted == 0, is_moving)
    )


def _is_recent(columns: Any, age: timedelta) -> Any:
    return sa.func.coalesce(columns.updated_at, columns.created_at) > clock.utcnow() - age


def _is_busy(servers: Any, age: timedelta) -> Any:
    return (servers.task_state.is_not(None) | (servers.vm_state == states.BUILDING)) & _is_recent(servers, age)


def _find_busy(sides: Sides, cell: Cell, host: str) -> set[str]:
    """Return the servers that a host works on. Attaching a volume or a port shows only in an event."""
    with sides.open_cell(cell) as (_, original):
        nova = original.database
        servers, actions, events = (nova.tables[f"instance{name}"].c for name in ("s", "_actions", "_actions_events"))
        has_event = sa.exists().where(
            actions.instance_uuid == servers.uuid, events.action_id == actions.id, events.finish_time.is_(None)
        )
        is_busy = _is_busy(servers, STUCK_AFTER) | has_event.where(_is_recent(events, _RECENT))
        rows = nova.query(sa.select(servers.uuid).where(servers.host == host, servers.deleted == 0, is_busy))
        moving = {row["instance_uuid"] for row in _list_migrations(nova, host) if row["status"] != "finished"}
    return {row["uuid"] for row in rows} | moving


def find_unplaced(sides: Sides) -> set[str]:
    """Return the servers for which Nova is looking for a host."""
    with sides.databases.open() as source:
        requests = source.api.tables["build_requests"].c
        found = source.api.query(sa.select(requests.instance_uuid.label("uuid")).where(_is_recent(requests, _RECENT)))
        for cell in source.cells:
            servers = cell.database.tables["instances"].c
            found += cell.database.query(
                sa.select(servers.uuid).where(servers.host.is_(None), servers.deleted == 0, _is_busy(servers, _RECENT))
            )
            moves = cell.database.tables["migrations"].c
            is_open = moves.status.in_(UNDER_WAY) & moves.dest_compute.is_(None) & _is_recent(moves, _RECENT)
            found += cell.database.query(
                sa.select(moves.instance_uuid.label("uuid")).where(is_open, moves.deleted == 0)
            )
    return {row["uuid"] for row in found}


def _find_running(command: Command, cell: Cell, host: str) -> list[str]:
    failures: list[str] = []
    with command.sides.open_cell(cell) as (_, original):
        return [*command.brokers.list_running(failures, original, [host]), *failures]


def _change_owner(command: Command, host: str, cell: Cell, found: Arrival, status: tuple[bool, str | None]) -> None:
    settings_copy.refresh(command.sides, settings_copy.GROUPS)
    command.begin(host, "changing its owner")
    with command.sides.open_cell(cell) as (_, original), command.sides.lock(cell.database) as connection:
        hosts = CellHosts(original.database, (), {host: found.hosts.nodes[host]["uuid"]}, Report())
        rows = {name: [row for row in rows if row["host"] == host] for name, rows in hosts.convert().items()}
        rows["services"][0] |= {"owner": owners.ARRIVING, "last_seen_up": None}
        for name, statement in _DELETE.items():
            connection.execute(statement, {"b_host": host})
            insert(connection, cell_schema.metadata.tables[name], rows[name])
        services.set_disabled(connection, rows["services"][0]["id"], disabled=status[0], reason=status[1])
        hosts.keep(connection, host)
        records.write_fact(connection, conflicts.HEARTBEATS + host, [host, hosts.services[host]["report_count"]])
        arrival.write(command, connection, found)
