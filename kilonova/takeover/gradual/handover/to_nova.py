"""Hands a host of Kilonova back to Nova. Its owner and that of its servers change in one transaction."""

from __future__ import annotations

from functools import partial

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell
from kilonova.core import owners
from kilonova.db import cell_schema
from kilonova.db.queries import build_requests, host_recoveries, reconciliation, takeover
from kilonova.db.queries.migrations import UNDER_WAY
from kilonova.db.queries.workflows.journal_statements import HELD, LIVE
from kilonova.sql.connection import Connection
from kilonova.takeover import obstacle_kinds as kinds
from kilonova.takeover import ownership, records
from kilonova.takeover.exporting import shelved_images
from kilonova.takeover.gradual import conflicts, state
from kilonova.takeover.gradual.following import server_copy
from kilonova.takeover.gradual.handover import departure, settling
from kilonova.takeover.gradual.handover.command import Blocked, Command, require_none
from kilonova.takeover.gradual.handover.departure import Departure
from kilonova.takeover.gradual.side_names import KILONOVA
from kilonova.takeover.gradual.sides import Sides

_I, _M, _W, _S = (cell_schema.metadata.tables[name].c for name in ("instances", "migrations", "workflows", "services"))
_HOST: sa.BindParameter[str] = sa.bindparam("b_host")
_HAS_WORKFLOW = sa.exists().where(_W.subject == _I.uuid, _W.state.in_((*LIVE, HELD)))
_IS_BUSY = _HAS_WORKFLOW | (_I.task_state.is_not(None) & (_I.deleted == sa.false()))
_NOT_FROZEN = {
    has_host: sa.select(_I.uuid).where(_I.host == _HOST if has_host else _I.host.is_(None), _I.owner.is_(None))
    for has_host in (False, True)
}
_LOCK = {has_host: statement.with_for_update() for has_host, statement in _NOT_FROZEN.items()}
_BUSY = {has_host: statement.where(_IS_BUSY) for has_host, statement in _NOT_FROZEN.items()}
_MOVES = sa.select(_M.instance_uuid, _M.status).where(
    (_M.source_compute == _HOST) | (_M.dest_compute == _HOST),
    _M.status.in_(UNDER_WAY),
    sa.exists().where(_I.uuid == _M.instance_uuid, _I.deleted == sa.false(), _I.owner.is_(None)),
)
_DETACH = cell_schema.services.update().where(_S.host == _HOST, _S.agent.is_not(None)).values(agent=None, fault=None)
_AGENT = cell_schema.agents.c.id
_DELETE_AGENT = cell_schema.agents.delete().where(
    sa.bindparam("b_agent") == _AGENT, ~sa.exists().where(_S.agent == _AGENT)
)
_FORGET = records.servers.update().where(records.servers.c.instance_uuid.in_(sa.bindparam("b_uuids", expanding=True)))


def hand_back(command: Command, host: str, cell: Cell) -> None:
    """Make a host of Kilonova Nova's, and leave the start of nova-compute to `settling`. Raises Blocked."""
    sides = command.sides
    _check(command, host, cell)
    if command.dry_run:
        return
    settling.save(command, host, owners.NOVA)
    command.await_requests(host)
    command.await_placed(host, unplaced := partial(_find_unplaced, sides))  # they may have no other choice
    with sides.lock(cell.database) as connection:
        ownership.set_host(connection, host, owners.LEAVING)
    settling.await_schedulers()
    _require_no_recovery(cell, host)  # none begins any more
    command.await_placed(host, unplaced)
    command.await_tasks(host, partial(_freeze, sides, cell, host))
    service = settling.read_service(cell, host)
    settling.save(command, host, owners.NOVA, stopped=True, status=(service.disabled, service.disabled_reason))
    command.run_on_host(host, "stop-agent")
    _detach_agent(cell, host)
    command.run_on_host(host, "release")
    with sides.open_cell(cell) as (_, original):
        command.brokers.purge(original, host)  # requests that went to Nova's private API while it had outdated rows
    done = departure.run(command, host, cell, side=owners.NOVA)
    marks = _compute_marks(sides, cell, done)
    command.begin(host, "changing its owner")
    with sides.lock(cell.database) as connection:
        if late := connection.execute(_LOCK[True], {"b_host": host}).scalars():
            raise Blocked(
                kinds.TASK.of(f"server {late[0]}", "It has come to the host meanwhile.", "Repeat the command.")
            )
        ownership.set_host(connection, host, owners.NOVA)
        takeover.replace_set_aside(connection, host, {})
        _give(connection, done, marks)
    shelved_images.unprotect(command.connect_images, done.images, command.report)
    _add_to_report(command, done)


def hand_back_hostless(command: Command) -> None:
    """Make the idle servers without a host Nova's, cell by cell. Raises Blocked."""
    sides = command.sides
    if not command.dry_run:
        settling.save(command, state.HOSTLESS, owners.NOVA)
        command.await_requests(state.HOSTLESS)
    for cell in sides.list_cells():
        if command.dry_run:
            _check_servers(command, state.HOSTLESS, cell)
            continue
        _freeze(sides, cell, state.HOSTLESS)
        done = departure.run(command, state.HOSTLESS, cell, side=owners.NOVA)
        marks = _compute_marks(sides, cell, done)
        with sides.lock(cell.database) as connection:
            _give(connection, done, marks)
        shelved_images.unprotect(command.connect_images, done.images, command.report)
        server_copy.refresh(sides, done.given)
        _add_to_report(command, done)


def update_records(command: Command, host: str, cells: list[Cell]) -> None:
    """Replace Nova's outdated rows of the servers that were handed over with a host. Raises Blocked."""
    for cell in cells:
        done = departure.run(command, host, cell, side=None if command.dry_run else KILONOVA, records_only=True)
        require_none(done.report.obstacles)
        _add_to_report(command, done)


def _check(command: Command, host: str, cell: Cell) -> None:
    service, subject = settling.read_service(cell, host), f"host {host}"
    theirs = settling.read_novas_service(command.sides, cell, host)
    if theirs["uuid"] != service.uuid:
        raise Blocked(kinds.HOST.of(subject, "Nova has another service of this name.", "Delete that in Nova."))
    if service.forced_down:
        raise Blocked(kinds.HOST.of(subject, "Its service is forced down.", "End its evacuations, and unset that."))
    _require_no_recovery(cell, host)
    with cell.database.read() as connection:
        resized = [uuid for uuid, status in connection.execute(_MOVES, {"b_host": host}) if status == "finished"]
    require_none([kinds.RESIZE.of(f"server {uuid}", "Its resize is not confirmed.") for uuid in resized])
    _check_servers(command, host, cell)
    if service.owner is None:
        command.run_on_host(host, "check-release")


def _require_no_recovery(cell: Cell, host: str) -> None:
    """Raise Blocked if Kilonova may yet fence the host."""
    with cell.database.read() as connection:
        latest = host_recoveries.find_latest(connection, host)
    if latest and latest.status in host_recoveries.OPEN:
        remedy = "Let it end, or run `kilonova ha cancel`."
        raise Blocked(kinds.HOST.of(f"host {host}", f"It has a recovery that is {latest.status}.", remedy))


def _check_servers(command: Command, host: str, cell: Cell) -> None:
    command.begin(host, "checking its servers" if host else "checking them")
    found = departure.run(command, host, cell, side=None)
    require_none([row for row in found.report.obstacles if row.kind != kinds.TASK.name])
    if command.dry_run:
        command.report.warnings += [f"It would wait for {row.subject}: {row.problem}" for row in found.report.obstacles]
        _add_to_report(command, found)


def _freeze(sides: Sides, cell: Cell, host: str) -> set[str]:
    """Keep servers from changing, and return the busy ones. Those of a host are frozen only together."""
    with sides.lock(cell.database) as connection:
        servers, busy = (set(connection.execute(one[bool(host)], {"b_host": host}).scalars()) for one in (_LOCK, _BUSY))
        busy.update(connection.execute(_MOVES, {"b_host": host}).scalars())
        ownership.set_servers(connection, () if host and busy else servers - busy, owners.LEAVING)
    return busy


def _detach_agent(cell: Cell, host: str) -> None:
    """Forget a host's agent. After the release, its next one has another id, and would be refused."""
    agent = settling.read_service(cell, host).agent
    with cell.database.write() as connection:
        connection.execute(_DETACH, {"b_host": host})
        connection.execute(_DELETE_AGENT, {"b_agent": agent})


def _find_unplaced(sides: Sides) -> set[str]:
    found = {row.server.uuid for row in build_requests.list_pending(sides.cells.api, None) if not row.server.owner}
    for cell in sides.cells:
        with cell.database.read() as connection:
            found.update(connection.execute(_BUSY[False]).scalars())
    return found


def _compute_marks(sides: Sides, cell: Cell, done: Departure) -> dict[str, str]:
    with sides.open_cell(cell) as (_, original):
        return conflicts.compute_marks(original.database, done.written - done.given)


def _give(connection: Connection, done: Departure, marks: dict[str, str]) -> None:
    """Make servers Nova's, so that the copy follows them again. marks: of those that stay."""
    ownership.set_servers(connection, done.given, owners.NOVA)
    for chunk in reconciliation.split_chunks(sorted(done.given)):
        connection.execute(_FORGET, {"b_uuids": chunk, "fingerprint": ""})
    settling.store_marks(connection, marks)


def _add_to_report(command: Command, done: Departure) -> None:
    command.report.copied.update(+done.report.copied)
    command.report.repairs += dict.fromkeys(done.report.repairs)
