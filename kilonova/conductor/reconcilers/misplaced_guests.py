"""The findings about a guest whose server is recorded on another host: its record follows it, or it is left over."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

from kilonova.bus.calls import Guest
from kilonova.bus.saved_records import HostStamp
from kilonova.cells.cell_databases import Cell
from kilonova.compute import host_evidence, hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.host_evidence import Evidence
from kilonova.compute.servers import second_guest
from kilonova.conductor.guest_power_events import VM_STATES
from kilonova.conductor.reconcilers.findings import Finding, apply_objection
from kilonova.conductor.restores import catch_up, reinstatement
from kilonova.core import states
from kilonova.core.server import Server
from kilonova.db.queries import console_tokens, migrations, servers, stray_guests
from kilonova.db.queries.migrations import Migration
from kilonova.db.queries.stray_guests import StrayGuest
from kilonova.workflows.evidence import history, removals
from kilonova.workflows.evidence.history import Standing


def find_newer(api: ApiContext, evidence: Evidence, key: str) -> Finding | None:
    """Return the repair for a guest whose last command the records lack, if no heartbeat has revealed that."""
    if (guest := evidence.guest) is None or guest.stamp is None:
        return None
    entry = HostStamp(guest.server, guest.host, guest.stamp)
    if history.classify(api, [entry])[entry] not in (Standing.NEWER, Standing.UNRECORDED) or guest.kept:
        return None
    text = f"Guest {guest.server} on host {guest.host} is newer than the records, which follow it"
    return Finding(f"newer {key}", text, lambda: bool(catch_up.follow(api, [guest.server])), grace=0)


def check(api: ApiContext, guest: Guest, key: str, remove: Callable[[], bool]) -> Finding | None:
    """Return the finding about a guest whose server exists, is idle, and is recorded on another host or on none."""
    evidence = host_evidence.ask(api, guest.host, guest.server)
    cell, server = history.find_servers(api, [guest.server])[guest.server]
    if (newer := find_newer(api, evidence, key)) is not None or evidence.guest is None:
        return newer
    subject = f"Guest {guest.server} on host {guest.host}"
    with cell.database.read() as connection:
        move = migrations.find_last_move(connection, server.uuid)
    own = host_evidence.ask(api, server.host, server.uuid) if server.host else None
    if evidence.is_on or (evidence.has_guest and own is not None and own.answered and not own.has_guest):
        _note(api, server, guest.host)
    if own is not None and _is_the_real_one(evidence, own, server, move):
        text = f"{subject} is the guest of its server, whose record follows it from host {server.host}"
        return Finding(f"follow {key}", text, partial(_move_record, api, cell, server, evidence.guest, move), grace=0)
    if (objection := removals.check_guest(api, guest)) is None:
        return Finding(key, f"{subject} has no server there and is removed", remove, grace=0)
    text = (
        f"{subject} may have the newest data of its server, whose recorded host is {server.host or 'none'}."
        " Repair, once you have saved what you need: remove it with its disks"
    )
    return apply_objection(Finding(key, text, remove, affects=server.uuid if evidence.is_on else None), objection)


def _is_the_real_one(evidence: Evidence, own: Evidence, server: Server, move: Migration | None) -> bool:
    """Return whether a guest has moved without a saved record that says so.

    Hypervisors complete a live migration by themselves, and agents of earlier releases save no records.
    """
    if own.is_on or own.silent or not evidence.has_guest or evidence.guest is None or evidence.guest.kept:
        return False
    if move is not None and move.dest_compute == evidence.host and second_guest.is_unresolved(move, server):
        return True
    is_evacuated = move is not None and move.migration_type == "evacuation" and move.source_compute == evidence.host
    is_running = evidence.guest.power_state == states.RUNNING
    return is_running and evidence.guest.stamp is None and own.answered and not (own.has_guest or is_evacuated)


def _note(api: ApiContext, server: Server, host: str) -> None:
    """Store that another host has a guest of the server, so that the API starts no second one."""
    database = reinstatement.find_host_cell(api, host).database
    with database.read() as connection:
        if any(stray.host == host for stray in stray_guests.list_for_server(connection, server.uuid)):
            return
    volumes = [entry["id"] for entry in server.attachments]
    with database.write() as connection:
        stray_guests.store(connection, StrayGuest(server.uuid, host, server.display_name, server.project_id, volumes))


def _move_record(api: ApiContext, cell: Cell, server: Server, guest: Guest, move: Migration | None) -> bool:
    """Give a server its guest's host. The other reconcilers then move its allocation, bindings and attachments."""
    if (node := hosts.get_node(api, guest.host)) is None:
        return False
    values: dict[str, Any] = {"host": node.host, "node": node.hypervisor_hostname, "compute_id": node.uuid}
    values |= {"availability_zone": get_host_zone(api, node.host), "power_state": guest.power_state}
    if server.vm_state in (states.ERROR, *VM_STATES.values()):
        values["vm_state"] = VM_STATES.get(guest.power_state, states.ERROR)
    with cell.database.write() as connection:
        if not servers.update(connection, server.uuid, values, tasks=(None,), version=server.version):
            return False
        if move is not None and second_guest.is_unresolved(move, server):
            migrations.update(connection, move.uuid, {"status": "completed"})
        console_tokens.delete_for_server(connection, server.uuid)
        stray_guests.delete(connection, server.uuid, guest.host)
        reinstatement.record_correction(connection, server.uuid, "The guest is on another host. Its record follows it.")
    return True
