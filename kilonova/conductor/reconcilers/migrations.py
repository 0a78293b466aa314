"""Reconciler of migrations: finishes unfinished migration records that have no running workflow.

* A resize is confirmed after `[DEFAULT] resize_confirm_window` seconds, or when its server no longer waits for it
  because an administrator has reset the state. While the server is in ERROR, its original guest is kept.
* An evacuation is completed when the old host has returned and deleted its guest.
* Any other migration has lost its workflow or its server, and ends with "error". Other reconcilers then release its
  allocations and guests.
"""

from __future__ import annotations

import logging
from collections.abc import Iterator
from functools import cache, partial

from kilonova.bus.calls import RemoveGuests, remove_evacuated
from kilonova.cells.cell_databases import Cell
from kilonova.compute import host_evidence, hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import resize
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.action_timeouts import get_owner_context
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import find_idle_servers, is_gone
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, states
from kilonova.core.errors import Conflict, Invalid, KilonovaError
from kilonova.db.queries import migrations, servers
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.reconciliation import ServerStateRow
from kilonova.workflows.evidence import removals

LOG = logging.getLogger(__name__)


def find(api: ApiContext, _memory: ReconcilerState) -> Iterator[Finding]:
    """Yield a repair for each migration that is due for confirmation or completion, or has lost its workflow."""
    find_agent = cache(partial(hosts.get_agent_uncached, api))
    for cell in api.cells:
        with cell.database.read() as connection:
            unfinished = migrations.list_unfinished(connection)
        idle = find_idle_servers(api, {row.instance_uuid for row in unfinished if row.status != "done"})
        for row in unfinished:
            if row.status == "done":
                agent = find_agent(row.source_compute or "")
                if agent is not None and agent.alive:
                    text = f"Host {row.source_compute} is back; it deletes its guest of server {row.instance_uuid}"
                    yield Finding(row.uuid, text, partial(_complete, api, cell, row, agent.agent), 0, routine=True)
            elif row.instance_uuid in idle:
                yield from _check_migration(api, cell, row, idle[row.instance_uuid])


def _check_migration(
    api: ApiContext, cell: Cell, migration: Migration, server: ServerStateRow | None
) -> Iterator[Finding]:
    key, subject = (
        f"{migration.uuid} {migration.status}",
        f"Migration {migration.uuid} of server {migration.instance_uuid}",
    )
    window = api.settings.resize_confirm_window
    if server is None or is_gone(server) or migration.status not in migrations.UNCONFIRMED:
        yield Finding(
            key,
            f"{subject} is {migration.status} without a workflow; it ends",
            partial(_set_status, cell, migration, "error"),
        )
    elif migration.status != "finished":
        text = f"{subject} is {migration.status} without a workflow; it waits for a confirmation again"
        yield Finding(key, text, partial(_set_status, cell, migration, "finished"))
    elif server.vm_state not in (states.RESIZED, states.ERROR):
        text = f"{subject} no longer waits for its user; it is confirmed if its copy works"
        yield Finding(key, text, partial(_confirm, api, cell, migration, "confirm-after-reset"), 0, routine=True)
    elif server.vm_state == states.RESIZED and 0 < window <= clock.age(migration.updated_at or migration.created_at):
        text = f"{subject} has waited for {window} seconds; it is confirmed"
        yield Finding(key, text, partial(_confirm, api, cell, migration, "confirmResize"), 0, routine=True)


def _set_status(cell: Cell, migration: Migration, status: str) -> bool:
    with cell.database.write() as connection:
        return migrations.update(connection, migration.uuid, {"status": status}, statuses=(migration.status,))


def _confirm(api: ApiContext, cell: Cell, migration: Migration, action: str) -> bool:
    with cell.database.read() as connection:
        server = servers.read(connection, migration.instance_uuid)
        if server is None or migrations.find_unconfirmed(connection, server.uuid) != migration:
            return False
    try:
        resize.confirm_if_healthy(api, get_owner_context(server), FoundServer(server, cell.uuid), action)
    except (Conflict, Invalid):  # its user was faster, or one of the two hosts is down
        return False
    return True


def _complete(api: ApiContext, cell: Cell, migration: Migration, agent: str) -> bool:
    """Have the old host delete its guest of an evacuated server, and mark the evacuation as completed.

    Until then, the evacuation's status is "done", which prevents the server from being migrated back to that host.
    """
    ask = partial(host_evidence.ask, api, migration.source_compute or "", migration.instance_uuid)
    try:
        if (evidence := ask()).guest is not None:
            if removals.check_guest(api, evidence.guest) is not None:  # the reconciler `guests` reports it
                return False
            with cell.database.read() as connection:
                if migrations.get(connection, migration.uuid) != migration:  # another conductor was faster
                    return False
            api.bus.call(remove_evacuated, RemoveGuests((evidence.guest,)), to=agent)
            evidence = ask()
        return evidence.answered and evidence.guest is None and _set_status(cell, migration, "completed")
    except KilonovaError as error:
        LOG.warning(
            "Host %s could not delete its guest of server %s: %s",
            migration.source_compute,
            migration.instance_uuid,
            error.text,
        )
        return False
