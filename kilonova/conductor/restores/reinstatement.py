"""Replaces a server's record by the one that a host has saved with its last command.

The server is then as it would be if the conductors had been killed at that command. Its workflow resumes there, gets
the command's stored result, and ends without touching the guest. Reconcilers then repair what the other services lack.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from datetime import datetime
from typing import Any, Final

import msgspec

from kilonova.bus.saved_records import HostStamp
from kilonova.cells.cell_databases import Cell
from kilonova.compute import hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.servers import delete
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor.reconcilers.action_timeouts import get_owner_context
from kilonova.core import clock, json, states
from kilonova.core.context import from_message, service_context
from kilonova.core.errors import KilonovaError
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import Server
from kilonova.db.queries import actions, block_devices, build_requests, saved_records, servers, stamps, stray_guests
from kilonova.db.queries import hosts as host_rows
from kilonova.db.queries.saved_records import Rows
from kilonova.db.queries.workflows import journal
from kilonova.sql.connection import Connection
from kilonova.workflows.engine import state_machine, stored_steps
from kilonova.workflows.evidence import history

LOG = logging.getLogger(__name__)

PLACING: Final = ("build", "resize", "revert_resize", "live_migration", "evacuate", "unshelve", "offload")
"""The workflows that send commands to other hosts than the server's own."""
_REASON: Final = "The server's record was older than its guest, and has been corrected. Repeat the request."
_BEFORE_TRANSFER: Final = ("describe", "offer", "check")
_GOING: Final = ("deleting", "soft-deleting")


def reinstate(api: ApiContext, entry: HostStamp, rows: Rows, until: datetime) -> bool:
    """Write a saved record into the server's cell, unless another conductor has just done so.

    until: the time of the last command that it stands for.
    """
    uuid, found = entry.server, history.find_servers(api, [entry.server]).get(entry.server)
    cell = found[0] if found and found[0] in api.cells else find_host_cell(api, entry.host)
    with cell.database.write() as connection:
        servers.lock(connection, uuid)
        before = servers.read(connection, uuid)
        if before is not None and before.system_metadata.get(history.FOLLOWED_UNTIL, "") >= _format(until):
            return False
        resumed = _prepare(rows, entry, until)
        _close_actions(connection, uuid, resumed, until)
        saved_records.replace(connection, uuid, resumed, _REASON)
        record_correction(connection, uuid, text := _describe(before, servers.read(connection, uuid)))
        for row in resumed["workflows"]:
            _resume(connection, uuid, row)
    LOG.warning("Server %s: %s", uuid, text)
    _update_api_database(api, cell, uuid, until)
    for other in api.cells:
        with other.database.write() as connection:
            for stray in stray_guests.list_for_server(connection, uuid):
                stray_guests.delete(connection, uuid, stray.host)
    for row in resumed["workflows"]:
        wake(api, cell.uuid, row["id"], service_context(overwrite=False))
    return True


def record_correction(connection: Connection, uuid: str, text: str) -> None:
    """Add the instance action that tells how a server's record was corrected."""
    actions.record_note(connection, uuid, actions.FOLLOW_GUEST, text)


def find_host_cell(api: ApiContext, host: str) -> Cell:
    """Return the cell in which a host is registered, even if the API database does not know it. Raises HostNotFound."""
    for cell in api.cells:
        with cell.database.read() as connection:
            if host_rows.find_agent(connection, host, api.settings.service_down_time) is not None:
                return cell
    raise hosts.HostNotFound(host=host)


def _format(time: datetime) -> str:
    return time.isoformat(timespec="microseconds")


def _prepare(rows: Rows, entry: HostStamp, until: datetime) -> Rows:
    """Return the rows with workflows that have no owner, and with the notes that `history` reads."""
    epoch = max(history.get_epoch(clock.utcnow()), entry.stamp.epoch + 1)
    notes = {history.FOLLOWED_UNTIL: _format(until)}
    for row in rows["workflows"]:
        if row["name"] in PLACING:
            notes[history.RESUMED] = history.describe_resumption(row["id"], epoch, row["step"], row["log"])
    return rows | {
        "instances": [row | {"system_metadata": row["system_metadata"] | notes} for row in rows["instances"]],
        "workflows": [row | {"owner": None, "epoch": epoch, "updated_at": clock.utcnow()} for row in rows["workflows"]],
    }


def _get_action(workflow: dict[str, Any]) -> tuple[str, str]:
    return json.loads(workflow["params"]).get("action", ""), json.loads(workflow["context"]).get("request_id", "")


def _close_actions(connection: Connection, uuid: str, rows: Rows, until: datetime) -> None:
    """End the actions whose workflows are replaced. Those that were accepted after the restore have failed."""
    resumed = set(map(_get_action, rows["workflows"]))
    for action in stamps.list_open_actions(connection, uuid):
        if (action.action, action.request_id) not in resumed:
            if has_failed := action.start_time > until:
                actions.open_event(connection, uuid, action.action, action.request_id, actions.FOLLOW_GUEST, None)
                actions.close_events(connection, uuid, action.action, action.request_id, traceback="", details=_REASON)
            stamps.close_action(connection, action.id, failed=has_failed)


def _resume(connection: Connection, uuid: str, workflow: dict[str, Any]) -> None:
    """Give a reinstated workflow its instance action. A live migration that has sent nothing yet is not continued."""
    name, request = _get_action(workflow)
    if name and not stamps.find_actions(connection, [(uuid, name, request)]):
        ctx = from_message(json.loads(workflow["context"]), overwrite=False)
        actions.start(connection, uuid, name, ctx, at=workflow["created_at"])
    step = stored_steps.get_step_name(workflow["name"], workflow["step"], state_machine.decode(workflow["log"]))
    if workflow["name"] == "live_migration" and step in _BEFORE_TRANSFER:
        journal.cancel(connection, journal.CELL, uuid, workflow["id"])
        servers.update(connection, uuid, {"task_state": None}, tasks=("migrating",))


def _describe(before: Server | None, after: Server | None) -> str:
    """Return what has changed, for the server's owner, who may not know the names of hosts."""
    if before is None or after is None:
        return "The server was created after the backup, and has been recorded again from its host."
    volumes, ports = (
        [{each["id"] for each in getattr(server, name)} for server in (before, after)]
        for name in ("attachments", "network_info")
    )
    changes = {
        "another host" if after.host else "left its host": before.host != after.host,
        f"the flavor {after.flavor['name']}": before.flavor["flavorid"] != after.flavor["flavorid"],
        "other volumes": volumes[0] != volumes[1],
        "other ports": ports[0] != ports[1],
    }
    differences = ", ".join(text for text, differs in changes.items() if differs)
    return f"The record was older than the guest{f', which has {differences}' if differences else ''}. It is corrected."


def _update_api_database(api: ApiContext, cell: Cell, uuid: str, until: datetime) -> None:
    """Make the instance mapping agree with the corrected server, unless it holds a later request to delete it."""
    if (server := servers.get(cell.database, uuid)) is None:
        return
    mapping, devices = (
        build_requests.get_mapping(api.cells.api, uuid),
        block_devices.list_for_server(cell.database, uuid),
    )
    is_going = server.task_state in _GOING or (server.vm_state == states.SOFT_DELETED and not server.task_state)
    is_deleted_later = bool(mapping and mapping.queued_for_delete and (mapping.updated_at or until) > until)
    with api.cells.api.write() as connection:
        if mapping is None:
            build_requests.restore_mapping(connection, server, devices, cell.uuid)
        elif mapping.cell_uuid is None:
            build_requests.delete_request(connection, uuid)
            build_requests.set_cell(connection, uuid, cell.uuid)
        build_requests.queue_delete(connection, uuid, queued=is_going or is_deleted_later)
        build_requests.set_size(connection, uuid, server.vcpus, server.memory_mb)
        build_requests.update_spec(connection, uuid, flavor=msgspec.convert(server.flavor, FlavorSpec))
    if is_deleted_later and not is_going:
        with suppress(KilonovaError):  # the reconciler `mappings` tries again
            delete.delete(api, get_owner_context(server), FoundServer(server, cell.uuid))
