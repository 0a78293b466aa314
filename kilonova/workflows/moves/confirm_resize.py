"""Workflow `confirm_resize`, in the server's cell: deletes the original guest of a resized server.

The deletion of a resized server does the same, with the step `DROP_ORIGINAL`.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from kilonova.bus.guest import Version
from kilonova.bus.guest_commands import ActivateGuestVersion, DiscardGuestVersion, guest_activate, guest_discard
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import unconfirmed_resize
from kilonova.compute.servers.unconfirmed_resize import CopyMissing, DestinationDown
from kilonova.core import states
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries import group_hosts, migrations, servers
from kilonova.db.queries.migrations import Migration
from kilonova.sql.connection import Connection
from kilonova.workflows.engine.commands import RequestBuilder
from kilonova.workflows.engine.step import (
    HOOK_TRIES,
    NOTHING,
    TRIES,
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
from kilonova.workflows.steps.guest_spec import get_server

LOG = logging.getLogger(__name__)

_VM_STATES: Final = {states.RUNNING: states.ACTIVE, states.POWER_PAUSED: states.PAUSED}
_ACTIVATING, _CHECKED = "activating_copy", "copy_checked"  # notes


@declare
def confirm_resize() -> Workflow[NoParams, NoState]:
    """Delete the original guest of a resized server. The resize is confirmed even if the deletion is deferred."""
    check = Step(
        "check",
        check_copy,
        NOTHING,
        why="An agent that lists no marks must show in another way that its guest is the copy, and not the original.",
        tries=TRIES,
        at_once=lambda api, run: Done() if _find_on_one_host(api, run) is None else None,
    )
    return Workflow("confirm_resize", NoParams, NoState, (check, CONFIRM), on_failed=on_failed, irreversible=True)


def _find_unconfirmed(api: ApiContext, run: AnyRun) -> Migration | None:
    with api.cells.database(run.database).read() as connection:
        return migrations.find_unconfirmed(connection, run.subject)


def _make_discard_builder(migration: Migration, version: Version = "original") -> RequestBuilder:
    return lambda _api, _run, ticket: DiscardGuestVersion(ticket, migration.uuid, version)


def _discard(api: ApiContext, run: AnyRun, migration: Migration, version: Version) -> Outcome[Any]:
    """Have a host delete one of the two guests. Raises CopyMissing if the host keeps it, because it is in use."""

    def check(_api: ApiContext, _run: AnyRun, result: dict[str, Any]) -> Done[Any]:
        if result.get("in_use"):
            raise CopyMissing(server=run.subject)
        return Done()

    build, host = _make_discard_builder(migration, version), _get_host(migration, version)
    step = agent_commands.build_command_step(
        guest_discard, build, lambda _: host, agent_commands.leave_guest, done=check
    )
    return step(api, run)


def _get_host(migration: Migration, version: Version) -> str | None:
    return migration.source_compute if version == "original" else migration.dest_compute


def _find_on_one_host(api: ApiContext, run: AnyRun) -> Migration | None:
    """After a reset of its state the server may have been rebuilt, which leaves neither of the two versions."""
    migration = _find_unconfirmed(api, run) if run.order.row == "confirmResize" else None
    return migration if migration is not None and migration.source_compute == migration.dest_compute else None


def check_copy(api: ApiContext, run: AnyRun) -> Outcome[Any]:
    """Activate the copy of a resize on one host whose agent lists no marks. That fails if the host lacks the copy."""
    migration = _find_on_one_host(api, run)
    if migration is None:
        return None
    if _ACTIVATING not in run.notes:
        with suppress(DestinationDown):
            guest = unconfirmed_resize.ask(api, migration.dest_compute, run.subject)
            if guest is not None and guest.mark is not None:
                return None
        run.note(_ACTIVATING, True)
    return agent_commands.build_command_step(
        guest_activate,
        lambda _api, _run, ticket: ActivateGuestVersion(ticket, migration.uuid, "copy"),
        lambda _run: migration.dest_compute,
        agent_commands.fail,
    )(api, run)


def confirm(api: ApiContext, run: AnyRun) -> Outcome[Any]:
    """Delete the original guest and release its allocation, if the server has an unconfirmed resize."""
    migration = _find_unconfirmed(api, run)
    if migration is None:
        return None
    outcome = _discard(api, run, migration, "original")
    if isinstance(outcome, Parked):
        return outcome
    _release(api, run, migration)
    return Done(write=_mark_confirmed(migration))


def drop_original(api: ApiContext, run: AnyRun) -> Outcome[Any]:
    """Leave a server that is being deleted no second guest. One that can be restored keeps the original if it must."""
    migration = _find_unconfirmed(api, run)
    try:
        if migration is None:
            return _repeat_discard(api, run)
        if run.name == "soft_delete" and migration.status != "confirming" and _CHECKED not in run.notes:
            unconfirmed_resize.require_copy(api, get_server(api, run), migration)
            run.note(_CHECKED, True)
        return confirm(api, run)
    except (CopyMissing, DestinationDown) as error:
        LOG.warning("The deletion of server %s leaves the other guest of its resize: %s", run.subject, error.text)
        return None


def _repeat_discard(api: ApiContext, run: AnyRun) -> Outcome[Any]:
    """Finish a confirmation or revert that the deletion has cancelled: agents skip that workflow's last command."""
    with api.cells.database(run.database).read() as connection:
        migration = migrations.find_last_resize(connection, run.subject) if run.order.overrides else None
    if migration is None or migration.status not in ("confirmed", "reverted"):
        return None
    version: Version = "original" if migration.status == "confirmed" else "copy"
    agent = api.agent_of(_get_host(migration, version) or "")
    return _discard(api, run, migration, version) if agent is not None and agent.up else None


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


def _mark_unconfirmed(migration: Migration) -> Write:
    def write(connection: Connection) -> None:
        migrations.update(connection, migration.uuid, {"status": "finished"})

    return write


def on_failed(api: ApiContext, run: AnyRun, failure: Failure) -> Write | None:
    """Confirm the resize despite a failure, if the original guest may be partly deleted already."""
    migration = _find_unconfirmed(api, run)
    if migration is None:
        return None
    if failure.step == "check" or failure.code == CopyMissing.code:
        return _mark_unconfirmed(migration)
    agent_commands.send_once(api, run, guest_discard, _make_discard_builder(migration), migration.source_compute)
    try:
        _release(api, run, migration)
    except KilonovaError as error:
        if isinstance(error, Unavailable) and run.tries + 1 < HOOK_TRIES:
            raise  # the engine calls this handler again
        LOG.warning("The allocations of migration %s are left to a reconciler: %s", migration.uuid, error.text)
    return _mark_confirmed(migration)


CONFIRM: Final[AnyStep] = Step(
    "drop_original",
    confirm,
    NOTHING,
    why="Until a resize is confirmed, the source has the original guest, and the migration holds its room.",
    tries=10,
    at_once=lambda api, run: Done() if _find_unconfirmed(api, run) is None else None,
)
DROP_ORIGINAL: Final[AnyStep] = replace(
    CONFIRM,
    do=drop_original,
    at_once=lambda api, run: None if run.order.overrides or _find_unconfirmed(api, run) else Done(),
)
