"""Power state synchronization: repairs servers whose guest is missing or has another power state than recorded.

A server takes on the state of a guest that was paused, suspended or stopped outside the API. A server that its user has
stopped or soft-deleted stays so, and its guest is powered off. After a host was powered off, `[DEFAULT]
resume_guests_state_on_host_boot` restarts the guests that were running on it, as high availability does the protected
ones. `guest_crashes` handles a guest that has crashed.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import Final

from kilonova.bus.calls import Guest
from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import protection
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.lookup import FoundServer
from kilonova.conductor import guest_crashes, guest_power_events
from kilonova.conductor.guest_power_events import VM_STATES
from kilonova.conductor.reconcilers.findings import Finding, apply_objection
from kilonova.core import states
from kilonova.core.context import Context
from kilonova.core.errors import Conflict
from kilonova.db.queries import actions, reconciliation, servers
from kilonova.db.queries.reconciliation import IdleServerRow
from kilonova.workflows.evidence import removals

_OFF: Final = (states.NOSTATE, states.SHUTDOWN, states.CRASHED)
_STAY_OFF: Final = (states.STOPPED, states.SOFT_DELETED)
"""The vm_states in which the user has requested that the guest be off."""
_RESUME_ATTEMPTS: Final = 3

StopGuest = Callable[[Guest], bool]


def is_on(guest: Guest) -> bool:
    """Return whether the guest uses CPU or memory."""
    return guest.power_state not in _OFF


def find_differences(
    api: ApiContext, cell: Cell, idle: Sequence[IdleServerRow], guests: Iterable[Guest], stop: StopGuest
) -> Iterator[Finding]:
    """Yield a problem to repair for each server whose recorded power state differs from its guest's.

    idle: the idle servers of some hosts, read after `guests`.
    guests: an agent's list of the guests on these hosts.
    stop: a function that powers a guest off.
    """
    by_server = {(guest.server, guest.host): guest for guest in guests}
    with cell.database.read() as connection:
        moving = reconciliation.find_migrating_servers(connection, [server.uuid for server in idle])
    for server in idle:
        guest = by_server.get((server.uuid, server.host))
        if server.uuid in moving and not (server.vm_state == states.RESIZED and guest and guest.power_state):
            continue
        if guest is None or guest.power_state == states.NOSTATE:  # at most its files are there
            if server.vm_state in VM_STATES.values():
                text = f"Server {server.uuid} is in ERROR: its guest is not on host {server.host} any more"
                running = None if server.power_state in _OFF else server.uuid
                yield Finding(f"lost {server.uuid}", text, partial(_mark_lost, cell, server), affects=running)
        elif server.vm_state in _STAY_OFF and is_on(guest):
            subject = f"Server {server.uuid} is {server.vm_state} and its guest runs on host {server.host}"
            text = f"{subject}; it is switched off"
            repair = partial(_stop, cell, server, guest, stop)
            finding = Finding(f"runs {server.uuid}", text, repair, affects=server.uuid)
            yield apply_objection(finding, removals.check_power_off(api, guest))
        elif (state := guest_crashes.get_new_state(server.power_state, guest.power_state)) == states.CRASHED:
            yield from _find_crash(api, cell, server)
        elif state != server.power_state:
            yield from _find_state_change(api, cell, server, state)


def _find_crash(api: ApiContext, cell: Cell, server: IdleServerRow) -> Iterator[Finding]:
    if server.power_state != states.CRASHED:
        text = f"The guest of server {server.uuid} has crashed"
        yield Finding(f"crash {server.uuid}", text, partial(_store_crash, api, cell, server))
    elif (current := servers.get(cell.database, server.uuid)) and guest_crashes.awaits_restart(cell.database, current):
        text = f"Server {server.uuid} is started again after its crash"
        restart = partial(guest_crashes.restart, api, cell.uuid, server.uuid)
        yield Finding(f"restart {server.uuid}", text, restart, grace=0, routine=True)


def _store_crash(api: ApiContext, cell: Cell, server: IdleServerRow) -> bool:
    current = servers.get(cell.database, server.uuid)
    if current is None or current.version != server.version:
        return False
    if not guest_power_events.store(
        cell.database, current, states.CRASHED, protected=protection.is_resumed(api, current)
    ):
        return False
    guest_crashes.restart(api, cell.uuid, server.uuid)
    return True


def _find_state_change(api: ApiContext, cell: Cell, server: IdleServerRow, power_state: int) -> Iterator[Finding]:
    key = f"state {server.uuid} {power_state}"
    if server.vm_state not in VM_STATES.values() or power_state not in VM_STATES:
        text = f"The guest of server {server.uuid} is {states.POWER_NAMES.get(power_state, power_state)}"
        yield Finding(key, text, partial(_store_state, cell, server, {"power_state": power_state}), routine=True)
    elif server.vm_state == states.ACTIVE and power_state in _OFF and _is_resumed(api, cell, server):
        text = f"Server {server.uuid} ran before its host {server.host} was off; it is started again"
        yield Finding(f"resume {server.uuid}", text, partial(_start, api, cell, server), routine=True)
    else:
        values = {"vm_state": VM_STATES[power_state], "power_state": power_state}
        text = f"Server {server.uuid} is {values['vm_state']}, for its guest is"
        yield Finding(key, text, partial(_store_state, cell, server, values))


def _is_resumed(api: ApiContext, cell: Cell, server: IdleServerRow) -> bool:
    """Return whether a guest is started again. If its host keeps refusing, its server must not stay ACTIVE for ever."""
    current = servers.get(cell.database, server.uuid)
    if current is None or not protection.is_resumed(api, current):
        return False
    latest = actions.list_for_server(cell.database, server.uuid)[:_RESUME_ATTEMPTS]
    return len([row for row in latest if row.action == "reboot" and row.message]) < _RESUME_ATTEMPTS


def _store_state(cell: Cell, server: IdleServerRow, values: dict[str, object]) -> bool:
    with cell.database.write() as connection:
        return servers.update(connection, server.uuid, values, version=server.version)


def _stop(cell: Cell, server: IdleServerRow, guest: Guest, stop: StopGuest) -> bool:
    """Power the guest off, unless the server has changed meanwhile, for example by a start request."""
    current = servers.get(cell.database, server.uuid)
    return current is not None and current.version == server.version and stop(guest)


def _start(api: ApiContext, cell: Cell, server: IdleServerRow) -> bool:
    current = servers.get(cell.database, server.uuid)
    if current is None or current.version != server.version:
        return False
    owner = Context(user_id=current.user_id, project_id=current.project_id, is_admin=True, overwrite=False)
    try:
        start_action(api, owner, FoundServer(current, cell.uuid), "reboot-hard")
    except Conflict:
        return False
    return True


def _mark_lost(cell: Cell, server: IdleServerRow) -> bool:
    text = "The hypervisor has lost the guest."
    with cell.database.write() as connection:
        values = {"vm_state": states.ERROR, "power_state": states.NOSTATE}
        if not servers.update(connection, server.uuid, values, version=server.version):
            return False
        servers.add_fault(connection, server.uuid, 500, text, f"Host: {server.host}", server.host)
    return True
