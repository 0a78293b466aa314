"""Reconciler of guests: compares the guests on each host with the servers in the database.

A host may have orphaned guests, because neither a delete nor the rollback of a build waits for an agent that is down.

Each agent that is up is asked for its guests every `[DEFAULT] sync_power_state_interval` seconds. It is also asked
after a restart of the agent or the conductor, after an outage, and after a run that found differences. The guests are
listed before the servers are read, and a server's row is deleted after its guest. So no guest is mistaken for an
orphan.

A guest is removed if its server is deleted. `[DEFAULT] running_deleted_instance_action` can power off or only log it
instead. `misplaced_guests` decides on one whose server is on another host.

A guest whose server is in no database is kept, because the databases may be older than the guest. With its saved
record, `newer_guests` can make it a server again. An operator can have any other removed that the agent has created.

`guest_power` repairs servers whose guest is missing or in another power state. After a restart, or a run with
differences, the machine type and device models of guests are stored if their servers lack them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from kilonova.bus.calls import (
    Guest,
    Guests,
    ListGuests,
    RemoveGuests,
    StopGuests,
    list_guests,
    remove_guests,
    stop_guests,
)
from kilonova.cells.cell_databases import Cell
from kilonova.compute import host_evidence
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import lookup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.migration_setup import ChangeCell
from kilonova.conductor.reconcilers import guest_power, misplaced_guests
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import GRACE_S, find_idle_servers
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, liveness
from kilonova.core.context import service_context
from kilonova.core.errors import Conflict, KilonovaError, NotFound
from kilonova.core.server import Server
from kilonova.db.queries import host_recoveries, reconciliation, servers, stray_guests
from kilonova.db.queries.reconciliation import Agent, ServerStateRow

_BATCH = 500  # hosts in one call


class _Check(NamedTuple):
    """An agent's last check without findings. busy: the servers that no check has found idle since its start."""

    epoch: int
    time: float
    busy: set[str]


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each guest without a server, and each server in another state than its guest."""
    for cell in api.cells:
        with cell.database.read() as connection:
            agents = reconciliation.list_agents(connection)
        for agent in agents:
            up = liveness.is_up(agent.last_seen_up, clock.utcnow(), api.settings.service_down_time)
            key = f"{cell.uuid} {agent.id}"  # the agent of a twin serves all cells
            if up and not _is_check_due(api, agent, state.facts.get(key)):
                continue
            last = state.facts.pop(key, None)
            if not up:
                continue
            is_first, skipped = last is None or last.epoch != agent.epoch, set[str]()
            try:
                findings = list(_compare(api, cell, agent, skipped, choices=is_first))
            except KilonovaError as error:
                text = f"Agent {agent.id} could not be asked for its guests: {error.text}"
                yield Finding(f"silent {agent.id}", text, None, grace=0, routine=True)
                continue
            yield from findings
            if not findings:
                state.facts[key] = _Check(agent.epoch, clock.monotonic(), skipped if is_first else skipped & last.busy)


def _is_check_due(api: ApiContext, agent: Agent, last: _Check | None) -> bool:
    if last is None or last.busy or last.epoch != agent.epoch:
        return True
    return bool(0 <= api.settings.sync_power_state_interval <= clock.monotonic() - last.time)


def _compare(api: ApiContext, cell: Cell, agent: Agent, skipped: set[str], *, choices: bool) -> Iterator[Finding]:
    """Compare an agent's guests with the servers in the cell's database, and add the busy servers to `skipped`."""
    for hosts in _batch_hosts(cell, agent):
        response = api.bus.call(list_guests, ListGuests(hosts, choices), to=agent.id)
        with cell.database.read() as connection:
            fenced = host_recoveries.list_evacuating_hosts(connection).intersection(response.hosts)
            idle = reconciliation.list_idle_on_hosts(
                connection, [host for host in response.hosts if host not in fenced]
            )
        expected = {(server.uuid, server.host) for server in idle}
        unexpected = [guest for guest in response.guests if (guest.server, guest.host) not in expected]
        with cell.database.read() as connection:
            rows = reconciliation.get_server_states(connection, sorted({guest.server for guest in unexpected}))
        skipped.update(uuid for uuid, row in rows.items() if row.attended or (row.host in hosts and not row.deleted))
        _forget_strays(cell, response.hosts, unexpected)
        yield from _find_orphans(api, cell, agent, unexpected, rows)
        for host in sorted(fenced):  # a finding, so that the next run compares its guests again
            text = f"The guests of host {host} stay off until its recovery ends"
            yield Finding(f"fenced {host}", text, None, routine=True)
        yield from guest_power.find_differences(api, cell, idle, response.guests, partial(_stop, api, agent))
        yield from _find_missing_choices(cell, response)


def _batch_hosts(cell: Cell, agent: Agent) -> Iterator[tuple[str, ...]]:
    with cell.database.read() as connection:
        hosts = reconciliation.list_agent_hosts(connection, agent.id)
    for start in range(0, len(hosts), _BATCH):
        yield tuple(hosts[start : start + _BATCH])


def _find_orphans(
    api: ApiContext, cell: Cell, agent: Agent, guests: Sequence[Guest], known: Mapping[str, ServerStateRow]
) -> Iterator[Finding]:
    uuids = sorted({guest.server for guest in guests})
    with cell.database.read() as connection:
        moving = reconciliation.find_migrating_servers(connection, uuids)
    outside_cell = find_idle_servers(api, set(uuids) - known.keys())
    for other in api.cells if outside_cell else ():  # a server that was resized to another cell has its original here
        with other.database.read() as connection:
            moving |= reconciliation.find_migrating_servers(connection, sorted(outside_cell))
    for guest in guests:
        server = known.get(guest.server)
        key, subject = f"guest {guest.server} {guest.host}", f"Guest {guest.server} on host {guest.host}"
        if server is not None:
            if not (server.attended or guest.server in moving):
                yield from _check_guest(api, agent, guest, server, key, subject)
        elif (row := outside_cell.get(guest.server)) and not row.deleted and row.host == guest.host:
            text = f"{subject} has its server in another cell; the server changes to cell {cell.name}"
            yield Finding(key, text, partial(_move_server_to_cell, api, cell, guest))
        elif guest.server in moving or guest.server not in outside_cell:
            continue
        elif row is not None:
            yield from (
                replace(finding, grace=GRACE_S) for finding in _check_guest(api, agent, guest, row, key, subject)
            )
        elif newer := misplaced_guests.find_newer(api, host_evidence.ask(api, guest.host, guest.server), key):
            yield newer
        elif guest.made:
            text = f"{subject} has no server in any cell. Repair: remove it with its disks"
            running = guest.server if guest_power.is_on(guest) else None
            yield Finding(key, text, partial(_remove, api, agent, guest), unproven=True, affects=running)
        else:
            yield Finding(key, f"{subject} is of no server in cell {cell.name}", None, grace=0)


def _check_guest(
    api: ApiContext, agent: Agent, guest: Guest, server: ServerStateRow, key: str, subject: str
) -> Iterable[Finding]:
    """Yield the problem to repair, if any, for a guest whose server is deleted or recorded on another host.

    key: identifies the problem.
    subject: the words that name the guest in its description.
    """
    remove = partial(_remove, api, agent, guest)
    if not server.deleted:
        if server.host != guest.host and (finding := misplaced_guests.check(api, guest, key, remove)):
            yield finding
        return
    action, timeout = api.settings.running_deleted_instance_action, api.settings.running_deleted_instance_timeout
    if action == "noop" or (server.deleted_at is not None and clock.age(server.deleted_at) < timeout):
        return
    if action == "reap":
        yield Finding(key, f"{subject} has no server there and is removed", remove, grace=0)
    elif action == "log":
        yield Finding(key, f"{subject} has no server there", None, grace=0)
    elif guest_power.is_on(guest):
        yield Finding(key, f"{subject} has no server there and is switched off", partial(_stop, api, agent, guest), 0)


def _forget_strays(cell: Cell, hosts: Sequence[str], unexpected: Sequence[Guest]) -> None:
    """Delete the notes of stray guests that are gone from these hosts, or that their records explain by now."""
    present = {(guest.server, guest.host) for guest in unexpected}
    with cell.database.read() as connection:
        noted = [stray for stray in stray_guests.list_all(connection) if stray.host in hosts and not stray.offloaded]
    for stray in (stray for stray in noted if (stray.guest_uuid, stray.host) not in present):
        with cell.database.write() as connection:
            stray_guests.delete(connection, stray.guest_uuid, stray.host)


def _move_server_to_cell(api: ApiContext, cell: Cell, guest: Guest) -> bool:
    ctx = service_context(overwrite=False)
    try:
        found = lookup.find(api, ctx, guest.server)
        if found.cell == cell.uuid or found.server.host != guest.host:
            return False
        start_action(api, ctx, found, "change-cell", ChangeCell(cell.uuid))
    except (Conflict, NotFound):
        return False
    return True


def _remove(api: ApiContext, agent: Agent, guest: Guest) -> bool:
    api.bus.cast(remove_guests, RemoveGuests((guest,)), to=agent.id)
    return True


def _stop(api: ApiContext, agent: Agent, guest: Guest) -> bool:
    api.bus.cast(stop_guests, StopGuests((guest,)), to=agent.id)
    return True


def _find_missing_choices(cell: Cell, response: Guests) -> Iterator[Finding]:
    """Yield a repair for each server that lacks one of its host's choices. Stored values are never replaced."""
    guests = {(guest.server, guest.host): guest.choices for guest in response.guests if guest.choices}
    for server in servers.get_many(cell.database, [uuid for uuid, _ in guests]) if guests else ():
        choices = guests.get((server.uuid, server.host or ""), {})
        if missing := {key: value for key, value in choices.items() if key not in server.system_metadata}:
            text = f"Server {server.uuid} keeps the hardware that host {server.host} has given its guest"
            yield Finding(
                f"choices {server.uuid}", text, partial(_store_choices, cell, server, missing), 0, routine=True
            )


def _store_choices(cell: Cell, server: Server, choices: Mapping[str, str]) -> bool:
    values = {"system_metadata": server.system_metadata | dict(choices)}
    with cell.database.write() as connection:
        return servers.update(connection, server.uuid, values, tasks=(None,), version=server.version)
