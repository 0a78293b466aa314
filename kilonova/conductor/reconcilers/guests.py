"""Reconciler of guests: compares the guests on each host with the servers in the database.

A host may have orphaned guests, because neither a delete nor the rollback of a build waits for an agent that is down.

Each agent that is up is asked for its guests every `[DEFAULT] sync_power_state_interval` seconds. It is also asked
after a restart of the agent or the conductor, after an outage, and after a run that found differences. The guests are
listed before the servers are read, and a server's row is deleted after its guest. So no guest is mistaken for an
orphan.

A guest is removed if its server is deleted, or if it is a stale copy on another host. The source
host of a resize keeps its guest until the confirmation. `[DEFAULT] running_deleted_instance_action` can power off or
only log the guests of deleted servers instead.

A guest whose server is in no database is kept, because the databases may be older than the guest. An operator can have
it removed if the agent created it.

`guest_power` repairs servers whose guest is missing or in another power state. After a restart or a run with
differences. The machine type and device models of guests are stored if their servers lack them.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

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
from kilonova.compute.api_context import ApiContext
from kilonova.compute.hosts import get_agent_uncached
from kilonova.compute.servers import lookup
from kilonova.compute.servers.action_start import start_action
from kilonova.compute.servers.migration_setup import ChangeCell
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.conductor.reconcilers import guest_power, leak_evidence
from kilonova.conductor.reconcilers.findings import Finding
from kilonova.conductor.reconcilers.idle_servers import GRACE_S, find_idle_servers
from kilonova.conductor.reconcilers.state_between_runs import ReconcilerState
from kilonova.core import clock, liveness, states
from kilonova.core.context import service_context
from kilonova.core.errors import Conflict, KilonovaError, NotFound
from kilonova.core.server import Server
from kilonova.db.queries import host_recoveries, reconciliation, servers
from kilonova.db.queries.reconciliation import Agent, ServerStateRow

_BATCH = 500  # hosts in one call


def find(api: ApiContext, state: ReconcilerState) -> Iterator[Finding]:
    """Yield a problem to repair for each guest without a server, and each server in another state than its guest."""
    for cell in api.cells:
        with cell.database.read() as connection:
            agents = reconciliation.list_agents(connection)
        for agent in agents:
            up = liveness.is_up(agent.last_seen_up, clock.utcnow(), api.settings.service_down_time)
            key = f"{cell.uuid} {agent.id}"  # the agent of a twin serves all cells
            if up and not _is_check_due(api, agent, *state.facts.get(key, (None, 0.0))):
                continue
            checked_epoch, _ = state.facts.pop(key, (None, 0.0))
            if not up:
                continue
            try:
                findings = list(_compare(api, cell, agent, choices=checked_epoch != agent.epoch))
            except KilonovaError as error:
                text = f"Agent {agent.id} could not be asked for its guests: {error.text}"
                yield Finding(f"silent {agent.id}", text, None, grace=0, routine=True)
                continue
            yield from findings
            if not findings:
                state.facts[key] = (agent.epoch, clock.monotonic())


def _is_check_due(api: ApiContext, agent: Agent, epoch: int | None, checked_at: float) -> bool:
    interval = api.settings.sync_power_state_interval
    return bool(epoch != agent.epoch or (interval >= 0 and clock.monotonic() - checked_at >= interval))


def _compare(api: ApiContext, cell: Cell, agent: Agent, *, choices: bool) -> Iterator[Finding]:
    """Compare the guests that an agent runs with the servers in the cell's database."""
    for hosts in _batch_hosts(cell, agent):
        response = api.bus.call(list_guests, ListGuests(hosts, choices), to=agent.id)
        with cell.database.read() as connection:
            fenced = host_recoveries.list_evacuating_hosts(connection).intersection(response.hosts)
            idle = reconciliation.list_idle_on_hosts(
                connection, [host for host in response.hosts if host not in fenced]
            )
        expected = {(server.uuid, server.host) for server in idle}
        unexpected = [guest for guest in response.guests if (guest.server, guest.host) not in expected]
        yield from _find_orphans(api, cell, agent, unexpected)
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


def _find_orphans(api: ApiContext, cell: Cell, agent: Agent, guests: Sequence[Guest]) -> Iterator[Finding]:
    uuids = sorted({guest.server for guest in guests})
    with cell.database.read() as connection:
        moving = reconciliation.find_migrating_servers(connection, uuids)
        known = reconciliation.get_server_states(connection, uuids)
    outside_cell = find_idle_servers(api, set(uuids) - known.keys())
    for other in api.cells if outside_cell else ():  # a server that was resized to another cell has its original here
        with other.database.read() as connection:
            moving |= reconciliation.find_migrating_servers(connection, sorted(outside_cell))
    for guest in guests:
        server = known.get(guest.server)
        key, subject = f"guest {guest.server} {guest.host}", f"Guest {guest.server} on host {guest.host}"
        if server is not None:
            if server.attended or guest.server in moving:
                continue
            if _may_have_migrated(api, cell, guest, server):
                text = f"{subject} is there since a failed live migration; it is kept while its server is in ERROR"
                yield Finding(key, text, None, grace=0)
            else:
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
        elif guest.made:
            yield _build_unproven_removal(api, agent, guest, key, f"{subject} has no server in any cell")
        else:
            yield Finding(key, f"{subject} is of no server in cell {cell.name}", None, grace=0)


def _may_have_migrated(api: ApiContext, cell: Cell, guest: Guest, server: ServerStateRow) -> bool:
    """Return whether the hypervisors may have completed a live migration while their agents were unreachable."""
    if server.deleted or server.vm_state != states.ERROR or server.host == guest.host:
        return False
    with cell.database.read() as connection:
        if not reconciliation.was_live_migrated_to(connection, guest.server, guest.host):
            return False
    return guest.power_state == states.RUNNING or not is_running_on(api, server.host, guest.server)


def _check_guest(
    api: ApiContext, agent: Agent, guest: Guest, server: ServerStateRow, key: str, subject: str
) -> Iterable[Finding]:
    """Yield the problem to repair, if any, for a guest whose server is deleted or recorded on another host.

    key: identifies the problem.
    subject: the words that name the guest in its description.
    """
    remove = partial(_remove, api, agent, guest)
    if not server.deleted:
        if server.host == guest.host:
            return
        if is_safe_to_remove(api, guest):
            yield Finding(key, f"{subject} has no server there and is removed", remove, grace=0)
        else:
            subject += f" may have the newest data of its server, whose recorded host is {server.host or 'none'}"
            yield _build_unproven_removal(api, agent, guest, key, subject)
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


def _build_unproven_removal(api: ApiContext, agent: Agent, guest: Guest, key: str, subject: str) -> Finding:
    text, running = f"{subject}. Repair: remove it with its disks", guest.server if guest_power.is_on(guest) else None
    return Finding(key, text, partial(_remove, api, agent, guest), unproven=True, affects=running)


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


def is_safe_to_remove(api: ApiContext, guest: Guest) -> bool:
    """Return whether a guest on the wrong host can be removed without an operator's approval.

    The server must have its data elsewhere, or never have been launched. For a running guest, a migration or a workflow
    must also refer to the host, because a restored database does not know about later moves.
    """
    server = next(filter(None, (servers.get(cell.database, guest.server) for cell in api.cells.list_all())), None)
    if server is None:
        return False
    if server.launched_at is None:
        return True
    explained = (
        guest.power_state != states.RUNNING
        or leak_evidence.was_in_last_migration(api, guest.server, guest.host)
        or leak_evidence.is_in_journal(api, guest.server, guest.host)
    )
    try:
        return explained and _has_data_elsewhere(api, server)
    except KilonovaError:
        return False


def _has_data_elsewhere(api: ApiContext, server: Server) -> bool:
    """Return whether the server's own host has its guest, or the image service has the disk of an offloaded server."""
    if server.vm_state == states.SHELVED_OFFLOADED:
        image = server.system_metadata.get(SHELVED_IMAGE)
        return not image or api.images.show(image)["status"] == "active"
    return _get_power_state(api, server.host, server.uuid) != states.NOSTATE


def is_running_on(api: ApiContext, host: str | None, server: str) -> bool:
    """Return whether the agent of a host confirms that the server's guest runs there."""
    try:
        return _get_power_state(api, host, server) == states.RUNNING
    except KilonovaError:
        return False


def has_volume(api: ApiContext, host: str | None, server: str, volume: str) -> bool | None:
    """Return whether a server's guest has a volume as a disk; None if there is no guest, or its agent does not say."""
    if host is None or (agent := get_agent_uncached(api, host)) is None or not agent.alive:
        return None
    try:
        host_guests = api.bus.call(list_guests, ListGuests((host,), volumes_of=server), to=agent.agent).guests
    except KilonovaError:
        return None
    volumes = next((guest.volumes for guest in host_guests if guest.server == server), None)
    return None if volumes is None else volume in volumes


def _get_power_state(api: ApiContext, host: str | None, server: str) -> int:
    """Return the power state of a server's guest on a host, or NOSTATE if it has none there or the agent is down."""
    if host is None or (agent := get_agent_uncached(api, host)) is None or not agent.alive:
        return states.NOSTATE
    host_guests = api.bus.call(list_guests, ListGuests((host,)), to=agent.agent).guests
    return next((guest.power_state for guest in host_guests if guest.server == server), states.NOSTATE)
