"""Live migration requests: start, abort and force-complete."""

from __future__ import annotations

from collections.abc import Collection

from kilonova.bus.live_migration import Steering
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.migrations import MigrationNotFound
from kilonova.compute.servers import actions, migration_setup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import ids
from kilonova.core.concurrency import host_waits
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, Unavailable
from kilonova.db.queries import actions as records
from kilonova.db.queries import migrations, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.workflows import journal


class LiveMigrationRefused(Invalid):
    """The live migration cannot start: the requested host is unusable, or a pre-migration check failed."""

    code, message = "live_migration_refused", "Instance {server} cannot be live-migrated: {why}"


class LiveMigrationChecksTimeout(Unavailable):
    """The checks before a live migration took longer than `[DEFAULT] long_rpc_timeout`."""

    code = "live_migration_checks_timeout"
    message = (
        "The checks for the live migration of instance {server} have not ended within {seconds} seconds. The migration "
        "continues; the instance's list of migrations shows its status."
    )
    is_outage = True


class MigrationStateInvalid(Invalid):
    """The migration's status does not allow an abort or force-complete."""

    code = "migration_state_invalid"
    message = "Migration {migration} of instance {server} is {status}. Cannot {how} while it is in this state."


def start(
    api: ApiContext,
    ctx: Context,
    found: FoundServer,
    host: str | None = None,
    *,
    forced: bool = False,
    block: bool | None = None,
    synchronous: bool = False,
) -> str:
    """Start a live migration, and return its uuid. Raises LiveMigrationRefused and the errors of `start_action`.

    forced: skip the scheduler's filters for `host`.
    block: whether local disks are copied; None: if necessary.
    synchronous: the caller will wait for the checks, as before microversion 2.34. Nova names that event differently.
    """
    server, _ = require_cell(found)
    if forced and host is None:
        raise LiveMigrationRefused(server=server.uuid, why="force needs a host.")
    actions.check(api, actions.ROWS["os-migrateLive"], server, ctx)
    if host is not None:
        try:
            hosts.get_cell(api, host)
        except hosts.HostNotFound as error:
            raise LiveMigrationRefused(server=server.uuid, why=error.text) from None
    move = Move(ids.new_uuid(), host, forced, block=block)
    start_action(
        api,
        ctx,
        found,
        "os-migrateLive",
        lambda c: migration_setup.add_record(c, ctx, server, move, "live-migration", "accepted"),
        event="conductor_migrate_server" if synchronous else "",
    )
    return move.migration


def start_and_wait_for_checks(
    api: ApiContext, ctx: Context, found: FoundServer, host: str | None, *, forced: bool, block: bool | None
) -> str:
    """Start a live migration, wait for the checks on both hosts, and return its uuid.

    Raises LiveMigrationRefused if the checks fail, LiveMigrationChecksTimeout, TooManyWaiting, and the errors of
    `start`.
    """
    database, timeout = api.cells.database(require_cell(found)[1]), api.settings.long_rpc_timeout

    def read_status() -> str | None:
        with database.read() as connection:
            record = migrations.get(connection, migration)
        return "deleted" if record is None else None if record.status == "accepted" else record.status

    with host_waits.waiting_for(found.server.host):
        migration = start(api, ctx, found, host, forced=forced, block=block, synchronous=True)
        status = host_waits.poll(read_status, timeout)
    if status is None:
        raise LiveMigrationChecksTimeout(server=found.uuid, seconds=timeout)
    if status == "error":
        fault = servers.get_faults(database, [found.uuid]).get(found.uuid)
        raise LiveMigrationRefused(server=found.uuid, why=fault.message if fault else "a check has failed.")
    return migration


def abort(api: ApiContext, ctx: Context, found: FoundServer, number: str, *, also_waiting: bool = True) -> None:
    """Abort a live migration. A migration that is about to finish may still complete.

    also_waiting: also allow aborting a preparing or queued migration. Raises MigrationNotFound, MigrationStateInvalid
    and WrongState.
    """
    migration = _check_and_find_migration(api, ctx, found, "abort", number)
    if migration is None:
        raise MigrationNotFound(server=found.uuid, migration=number)
    _send_control_event(
        api, ctx, found, "abort", migration, ("preparing", "queued", "running") if also_waiting else ("running",)
    )


def force_complete(api: ApiContext, ctx: Context, found: FoundServer, number: str) -> None:
    """Force a running live migration to complete, by switching to post-copy or pausing the guest.

    Raises MigrationStateInvalid and WrongState.
    """
    migration = _check_and_find_migration(api, ctx, found, "force_complete", number)
    if migration is None:
        raise MigrationStateInvalid(migration=number, server=found.uuid, status="unknown", how="force_complete")
    _send_control_event(api, ctx, found, "force_complete", migration, ("running",))


def _check_and_find_migration(
    api: ApiContext, ctx: Context, found: FoundServer, how: Steering, number: str
) -> Migration | None:
    """Check the server's state, and find its migration with this numeric id."""
    (server, cell), row = require_cell(found), actions.ROWS[how]
    actions.check(api, row, server, ctx)
    if server.task_state is None:
        raise actions.WrongState(f"Instance {server.uuid} has no live migration in progress.")
    id_ = ids.parse_row_id(number)
    with api.cells.database(cell).read() as connection:
        rows = migrations.list_page(connection, {"id": id_, "instance_uuid": server.uuid}, None, 1) if id_ else []
    return rows[0] if rows else None


def _send_control_event(
    api: ApiContext, ctx: Context, found: FoundServer, how: Steering, migration: Migration, statuses: Collection[str]
) -> None:
    """Store an abort or force-complete event for the migration's workflow, which relays it to the source host."""
    if migration.status not in statuses:
        raise MigrationStateInvalid(migration=migration.id, server=found.uuid, status=migration.status, how=how)
    _, cell = require_cell(found)
    database, tables = api.database(cell)
    with database.write() as connection:
        servers.lock(connection, found.uuid)
        journal.add_event(connection, tables, found.uuid, how, migration.uuid, {})
        records.record_finished(connection, found.uuid, actions.ROWS[how].action, ctx)
        workflows = journal.list_live(connection, tables, found.uuid)
    for workflow in workflows:
        wake(api, cell, workflow.id, ctx)
