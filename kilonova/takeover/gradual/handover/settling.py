"""Ends a handover with the side that owns the host now: after the change of its owner, or in place of that.

Each step can be repeated. `Handover.saved` has:

status: whether the service was disabled and why, while Nova's row says otherwise.
stopped: the service of one side may have been stopped.
written: by cell, the servers whose rows in Nova may have been replaced.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any, Final

import sqlalchemy as sa

from kilonova.cells.cell_databases import Cell
from kilonova.clients.placement import Placement
from kilonova.core import clock, owners
from kilonova.core.concurrency import host_waits
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.cell_schema import instances
from kilonova.db.queries import compute_nodes, reconciliation, services
from kilonova.db.queries.hosts import COMPUTE
from kilonova.db.queries.services import Service
from kilonova.scheduler.host_cache import CHECK_EVERY
from kilonova.scheduler.request_filters.compute_status_filter import DISABLED
from kilonova.sql.connection import Connection
from kilonova.takeover import ownership, records
from kilonova.takeover.gradual import conflicts, state
from kilonova.takeover.gradual.following import host_copy, server_copy
from kilonova.takeover.gradual.handover.command import Command
from kilonova.takeover.gradual.sides import Sides
from kilonova.takeover.problems import TakeoverRefused
from kilonova.takeover.rows import Row, insert, is_current

_TRAIT_SECONDS: Final = 30.0
_I, _R = instances.c, records.servers.c
_FROZEN = sa.select(_I.uuid).where(_I.owner == owners.LEAVING, sa.func.coalesce(_I.host, "") == sa.bindparam("b_host"))
_IDS = sa.select(_I.uuid, _I.id).where(_I.uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_MARK = records.servers.update().where(_R.instance_uuid == sa.bindparam("b_uuid"))


def save(command: Command, host: str, side: str, **values: Any) -> dict[str, Any]:
    """Begin a handover or turn it around, add to what it has saved, and return all of that."""
    old = state.list_handovers(api := command.sides.cells.api).get(host.lower())
    state.store_handover(api, state.Handover(host, side, saved := (old.saved if old else {}) | values))
    return saved


def list_written(command: Command, host: str, cell: Cell) -> set[str]:
    """Return the servers whose rows in Nova an unfinished handover may have replaced."""
    handover = state.list_handovers(command.sides.cells.api).get(host.lower())
    return set(handover.saved.get("written", {}).get(cell.uuid, ()) if handover else ())


def add_written(command: Command, host: str, cell: Cell, side: str, servers: set[str]) -> None:
    """Add to the servers of `list_written`."""
    written = save(command, host, side).get("written", {})
    save(command, host, side, written=written | {cell.uuid: sorted(servers.union(written.get(cell.uuid, ())))})


def read_service(cell: Cell, host: str) -> Service:
    """Return a host's service as Kilonova has it. Raises ServiceNotFound."""
    with cell.database.read() as connection:
        return services.find_service(connection, host, COMPUTE)


def read_novas_service(sides: Sides, cell: Cell, host: str) -> Row:
    """Return a host's service as Nova has it. Raises TakeoverRefused."""
    with sides.open_cell(cell) as (_, original):
        rows = [row for row in original.database.read("services", "host", [host]) if row["binary"] == COMPUTE]
    if (row := next(filter(is_current, rows), None)) is None:
        raise TakeoverRefused(reason=f"Nova has no compute service on {host}. Only a host that it has run can go back.")
    return row


def set_novas_status(sides: Sides, cell: Cell, host: str, disabled: bool, reason: str | None) -> None:
    """Disable or enable a service in Nova. Its API stores that first, and then waits also for a stopped service."""

    def is_set() -> bool:
        row = read_novas_service(sides, cell, host)
        return bool(row["disabled"]) == disabled and (
            not disabled or (reason or None) == (row["disabled_reason"] or None)
        )

    try:
        if not is_set():
            sides.nova.set_status(read_novas_service(sides, cell, host)["uuid"], disabled=disabled, reason=reason)
    except Unavailable:
        if not is_set():
            raise


def settle(command: Command, host: str, cell: Cell | None) -> None:
    """End the handover of a host, if it has one. cell: None for the servers without a host. Raises Blocked."""
    if (handover := state.list_handovers(command.sides.cells.api).get(host.lower())) is None:
        return
    command.begin(host, "ending the handover")
    if cell and read_service(cell, host).owner == owners.NOVA:
        _settle_with_nova(command, host, cell, handover.saved)
    else:
        _keep_servers(
            command.sides, host, handover.saved.get("written", {}), [cell] if cell else command.sides.list_cells()
        )
        if cell:
            _settle_with_kilonova(command, host, cell, handover.saved)
    state.delete_handover(command.sides.cells.api, handover.host)


def _settle_with_nova(command: Command, host: str, cell: Cell, saved: dict[str, Any]) -> None:
    """Nova would delete a server without its guest while it takes the host for down, so wait for a heartbeat."""
    sides = command.sides
    service = read_novas_service(sides, cell, host)
    if saved.get("stopped"):
        command.run_on_host(host, "start-nova")
        command.await_none(
            host,
            "the heartbeat of nova-compute",
            lambda: [host] if read_novas_service(sides, cell, host)["report_count"] == service["report_count"] else [],
            "Read the log of nova-compute.",
        )
        save(command, host, owners.NOVA, stopped=False)  # it may get tasks again
    if "status" in saved:
        command.begin(host, "restoring the status of its service in Nova")
        set_novas_status(sides, cell, host, *saved["status"])
    host_copy.refresh(sides)
    server_copy.refresh(sides, saved.get("written", {}).get(cell.uuid, ()))


def _settle_with_kilonova(command: Command, host: str, cell: Cell, saved: dict[str, Any]) -> None:
    if saved.get("stopped") and (before := read_service(cell, host)).owner:
        with command.sides.lock(cell.database) as connection:
            ownership.set_host(connection, host, owners.ARRIVING)
        command.run_on_host(host, "start-agent")

        def find() -> list[str]:
            now = read_service(cell, host)
            return [] if now.agent and now.last_seen_up != before.last_seen_up else [host]

        command.await_none(host, "the heartbeat of the agent", find, "Read the logs of the agent and the conductor.")
    with command.sides.lock(cell.database) as connection:
        ownership.set_host(connection, host, None)
    await_schedulers()
    if placement := command.connect().placement:
        with suppress(KilonovaError):  # the host works all the same
            _await_enabled(placement, cell, host)


def await_schedulers() -> None:
    """Wait until each of Kilonova's schedulers would notice the change of a host."""
    clock.sleep(CHECK_EVERY)


def _await_enabled(placement: Placement, cell: Cell, host: str) -> None:
    """Wait until a server that needs this host can get it. Nova has marked its provider as disabled."""
    with cell.database.read() as connection:
        nodes = compute_nodes.list_for_hosts(connection, [host])
    if nodes and not read_service(cell, host).disabled:
        host_waits.poll(lambda: DISABLED not in placement.get_traits(nodes[0].uuid)[0] or None, _TRAIT_SECONDS)


def _keep_servers(sides: Sides, host: str, written: dict[str, list[str]], cells: list[Cell]) -> None:
    """Let frozen servers change again, and accept the rows that Nova has got of those that stay."""
    for cell in cells:
        with sides.open_cell(cell) as (_, original):
            marks = conflicts.compute_marks(original.database, written.get(cell.uuid, ()))
        with sides.lock(cell.database) as connection:
            ownership.set_servers(connection, connection.execute(_FROZEN, {"b_host": host}).scalars(), None)
            store_marks(connection, marks)


def store_marks(connection: Connection, marks: dict[str, str]) -> None:
    """Store the marks of those servers that are Kilonova's."""
    for chunk in reconciliation.split_chunks(sorted(marks)):
        keys = dict(connection.execute(_IDS, {"b_uuids": chunk}).all())
        for uuid, text in server_copy.read_fingerprints(connection, chunk).items():
            values = {"b_uuid": uuid, "fingerprint": marks[uuid]}
            if text.startswith(server_copy.MARK) and not connection.execute(_MARK, values).rowcount:
                row = {"id": keys[uuid], "instance_uuid": uuid, "fingerprint": marks[uuid], "kept": "{}"}
                insert(connection, records.servers, [row])
