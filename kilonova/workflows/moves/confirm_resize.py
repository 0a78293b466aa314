"""Workflow `confirm_resize`, in the server's cell: deletes the original guest of a resized server.

The deletion of a resized server does the same, with the step `DROP_ORIGINAL`.
"""

from __future__ import annotations

import logging
from typing import Any, Final

from kilonova.bus.guest_commands import DiscardGuestVersion, guest_discard
from kilonova.compute.api_context import ApiContext
from kilonova.core import states
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries import group_hosts, migrations, servers
from kilonova.db.queries.migrations import Migration
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import RequestBuilder
from kilonova.workflows.engine.step import (
    HOOK_TRIES,
    NOTHING,
    AnyRun,
    AnyStep,
    Done,
    Failure,
    NoParams,
    NoState,
    Outcome,
    Parked,
    Step,
    Workflow,
    Write,
    declare,
)
from kilonova.workflows.steps import agent_commands

LOG = logging.getLogger(__name__)

_VM_STATES: Final = {states.RUNNING: states.ACTIVE, states.POWER_PAUSED: states.PAUSED}


@declare
def confirm_resize() -> Workflow[NoParams, NoState]:
    """Delete the original guest of a resized server. The resize is confirmed even if the deletion is deferred."""
    return Workflow("confirm_resize", NoParams, NoState, (DROP_ORIGINAL,), on_failed=on_failed, irreversible=True)


def _find_unconfirmed(api: ApiContext, run: AnyRun) -> Migration | None:
    with api.cells.database(run.database).read() as connection:
        return migrations.find_unconfirmed(connection, run.subject)


def _make_discard_builder(migration: Migration) -> RequestBuilder:
    return lambda _api, _run, ticket: DiscardGuestVersion(ticket, migration.uuid, "original")


def drop_original(api: ApiContext, run: AnyRun) -> Outcome[Any]:
    """Delete the original guest and release its allocation, if the server has an unconfirmed resize."""
    migration = _find_unconfirmed(api, run)
    if migration is None:
        return None
    source = migration.source_compute
    outcome = agent_commands.build_command_step(
        guest_discard, _make_discard_builder(migration), lambda _run: source, agent_commands.leave_guest
    )(api, run)
    if isinstance(outcome, Parked):
        return outcome
    _release(api, run, migration)
    return Done(write=_mark_confirmed(migration))


def _release(api: ApiContext, run: AnyRun, migration: Migration) -> None:
    api.placement.delete_allocations(migration.uuid)
    server = servers.get(api.cells.database(run.database), run.subject)
    reservation = (run.subject, migration.source_compute or "")
    with api.cells.api.read() as connection:
        held = reservation in group_hosts.list_for_servers(connection, [run.subject])
    if held and server is not None and server.host != migration.source_compute:
        with api.cells.api.write() as connection:
            group_hosts.release_one(connection, reservation)


def _mark_confirmed(migration: Migration) -> Write:
    def write(connection: Connection) -> None:
        servers.lock(connection, migration.instance_uuid)
        server = servers.read(connection, migration.instance_uuid)
        if server is not None and server.vm_state == states.RESIZED:
            servers.update(connection, server.uuid, {"vm_state": _VM_STATES.get(server.power_state, states.STOPPED)})
            connection.announce(server.uuid)
        migrations.update(connection, migration.uuid, {"status": "confirmed"})

    return write


def on_failed(api: ApiContext, run: AnyRun, _failure: Failure) -> Write | None:
    """Confirm the resize despite a failure, because the original guest may be partly deleted already."""
    migration = _find_unconfirmed(api, run)
    if migration is None:
        return None
    agent_commands.send_once(api, run, guest_discard, _make_discard_builder(migration), migration.source_compute)
    try:
        _release(api, run, migration)
    except KilonovaError as error:
        if isinstance(error, Unavailable) and run.tries + 1 < HOOK_TRIES:
            raise  # the engine calls this handler again
        LOG.warning("The allocations of migration %s are left to a reconciler: %s", migration.uuid, error.text)
    return _mark_confirmed(migration)


DROP_ORIGINAL: Final[AnyStep] = Step(
    "drop_original",
    drop_original,
    NOTHING,
    why="Until a resize is confirmed, the source has the original guest, and the migration holds its room.",
    tries=10,
    at_once=lambda api, run: Done() if _find_unconfirmed(api, run) is None else None,
)
