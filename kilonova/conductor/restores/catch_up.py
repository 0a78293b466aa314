"""Compares the records with the stamps that hosts keep, and makes each server's record follow its newest guest."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial
from typing import Final

from kilonova.bus import saved_records
from kilonova.bus.saved_records import HostStamp, ListStamps, RequestHeartbeat, ServerOnHost
from kilonova.cells.cell_databases import Cell
from kilonova.compute import host_evidence, hosts
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import transitions
from kilonova.conductor.restores import reinstatement
from kilonova.core import states
from kilonova.core.errors import KilonovaError, Unavailable
from kilonova.db.queries import build_requests, host_recoveries, move_batches, restores, servers, stamps, stray_guests
from kilonova.db.queries import saved_records as saved_rows
from kilonova.db.queries.restores import Doubt, UncheckedAgent
from kilonova.db.queries.saved_records import Rows
from kilonova.db.queries.stray_guests import StrayGuest
from kilonova.sql.transient_errors import to_try_again
from kilonova.workflows.evidence import history
from kilonova.workflows.evidence.history import Standing

LOG = logging.getLogger(__name__)

_BATCH: Final = 500  # hosts or servers in one call
_AT_ONCE: Final = 16  # calls to agents


def catch_up(api: ApiContext, cell: Cell, doubt: Doubt) -> bool:
    """Correct the records from the unchecked agents that respond. Returns whether there was such an agent."""
    if doubt.restored_at is not None and any(agent.restored_at for agent in doubt.pending):
        _disown_workflows(cell, doubt.restored_at)
    requests = {
        agent: [ListStamps(agent.hosts[start : start + _BATCH]) for start in range(0, len(agent.hosts), _BATCH)]
        for agent in doubt.pending
    }
    listed = _list_stamps(api, {agent.id: each if agent.saves_records else [] for agent, each in requests.items()})
    standings = history.classify(api, [entry for entries in listed.values() for entry in entries])
    unknown = sorted({entry.server for entry, standing in standings.items() if standing is not Standing.KNOWN})
    responding = [agent for agent in doubt.pending if agent.id in listed]
    if Standing.NEWER in standings.values() and not any(agent.restored_at for agent in responding):
        with cell.database.write() as connection:  # a host that is newer than the backup was the first to tell
            restores.flag_restore(connection)
        return True
    follow(api, unknown, known=standings, skipped={agent.id for agent in doubt.pending} - listed.keys())
    for agent in responding:
        _mark_checked(api, cell, agent)
    return bool(responding)


def follow(
    api: ApiContext,
    uuids: Sequence[str],
    *,
    known: Iterable[HostStamp] = (),
    skipped: Collection[str] = (),
    adopt: bool = False,
) -> list[str]:
    """Correct the records of servers from the hosts that know more, and return the servers that were corrected.

    known: stamps that were listed already. skipped: agents that do not respond.
    adopt: also insert the servers that no database knows.
    """
    if not uuids:
        return []
    requests = [ListStamps(servers=tuple(uuids[start : start + _BATCH])) for start in range(0, len(uuids), _BATCH)]
    agents = set[str]()
    for cell in api.cells:
        with cell.database.read() as connection:
            agents.update(restores.list_recording_agents(connection, api.settings.service_down_time))
    listed = _list_stamps(api, dict.fromkeys(sorted(agents.difference(skipped)), requests))
    wanted = set(uuids)
    entries = {(each.server, each.host): each for some in (known, *listed.values()) for each in some}
    by_server = defaultdict[str, dict[HostStamp, Standing]](dict)
    for entry, standing in history.classify(api, [each for each in entries.values() if each.server in wanted]).items():
        by_server[entry.server][entry] = standing
    return [uuid for uuid in uuids if _try_to_follow(api, by_server[uuid], adopt=adopt)]


def _list_stamps(api: ApiContext, requests: Mapping[str, Sequence[ListStamps]]) -> dict[str, list[HostStamp]]:
    """Return the stamps of each agent that responds."""

    def call(agent: str) -> list[HostStamp] | None:
        try:
            replies = [api.bus.call(saved_records.list_stamps, request, to=agent) for request in requests[agent]]
        except KilonovaError as error:
            LOG.warning("Agent %s could not be asked for its saved records: %s", agent, error.text)
            return None
        return [entry for reply in replies for entry in reply.stamps]

    agents, listed = list(requests), dict[str, list[HostStamp] | None]()
    for some in (agents[start : start + _AT_ONCE] for start in range(0, len(agents), _AT_ONCE)):
        listed |= dict(zip(some, api.call_all([partial(call, agent) for agent in some]), strict=True))
    return {agent: entries for agent, entries in listed.items() if entries is not None}


def _try_to_follow(api: ApiContext, standings: Mapping[HostStamp, Standing], *, adopt: bool) -> bool:
    """Follow one server. If its saved record is unusable, its guests are kept, and the other servers go on."""
    try:
        return _follow(api, standings, adopt=adopt)
    except Exception as error:
        if adopt or isinstance(error, Unavailable) or to_try_again(error) is not None:
            raise
        LOG.exception("The record of server %s cannot follow its guest", next(iter(standings)).server)
        return False


def _follow(api: ApiContext, standings: Mapping[HostStamp, Standing], *, adopt: bool) -> bool:
    lost = [entry for entry, standing in standings.items() if standing is not Standing.KNOWN]
    if not lost:
        return False
    newest = max(lost, key=lambda entry: (entry.stamp.version, entry.stamp.time))
    until = max(entry.stamp.time for entry in lost)
    later = [entry for entry in standings if entry.stamp.time > until and not _leads_to(entry, newest)]
    if (later or standings[newest] is Standing.DIVERGED) and not _is_still_best(api, newest, later):
        for entry in lost:
            _keep(api, entry)
        return False
    rows = _fetch(api, newest)
    if (
        standings[newest] is Standing.UNRECORDED
        and not adopt
        and not build_requests.get_mapping(api.cells.api, newest.server)
    ):
        _note_unrecorded(api, newest, rows, [entry.host for entry in lost])
        return False
    if is_corrected := reinstatement.reinstate(api, newest, rows, until):
        for entry in later:  # its guest may have run meanwhile
            _keep(api, entry)
    return is_corrected


def _leads_to(entry: HostStamp, newest: HostStamp) -> bool:
    """Return whether a command only repeats an earlier step of the workflow that has sent the newest one."""
    return entry.stamp.workflow == newest.stamp.workflow and entry.stamp.position < newest.stamp.position


def _is_still_best(api: ApiContext, entry: HostStamp, later: Sequence[HostStamp]) -> bool:
    """Return whether a guest is to be followed although the records have gone on without it.

    That holds if the recorded host has no guest, or if only resumed workflows have run, and have left its guest off.
    """
    cell, server = history.find_servers(api, [entry.server])[entry.server]
    if server.host not in (None, entry.host):
        own = host_evidence.ask(api, str(server.host), server.uuid)
        if not own.answered or own.is_on:
            return False
        if not own.has_guest and host_evidence.ask(api, entry.host, server.uuid).has_guest:
            return True
    with cell.database.read() as connection:
        if stamps.has_later_request(connection, server.uuid, entry.stamp.time):
            return False
    return all(history.is_restored(each.stamp.epoch) for each in later)


def _keep(api: ApiContext, entry: HostStamp) -> None:
    """Protect a guest that may have data which the server's present guest lacks."""
    _, server = history.find_servers(api, [entry.server])[entry.server]
    evidence = host_evidence.ask(api, entry.host, entry.server)
    if server.host != entry.host and (evidence.has_guest or not evidence.answered):
        LOG.warning("Guest %s on host %s is kept: the records have gone on without it", entry.server, entry.host)
        api.bus.call(saved_records.keep_guest, ServerOnHost(entry.server, entry.host), to=_get_agent(api, entry))
        _store_stray(api, entry.server, entry.host, _fetch(api, entry))


def _note_unrecorded(api: ApiContext, newest: HostStamp, rows: Rows, candidates: Sequence[str]) -> None:
    """Note the guests of a server that no database knows, or its saved record if it has left its host for an image."""
    uuid, (server,), names = newest.server, rows["instances"], {row["name"] for row in rows["workflows"]}
    evidence = [host_evidence.ask(api, host, uuid) for host in candidates]
    for host in (each.host for each in evidence if each.has_guest or not (each.answered or "delete" in names)):
        _store_stray(api, uuid, host, rows)
    if (
        server["host"] is None
        and server["vm_state"] in (states.SHELVED, states.SHELVED_OFFLOADED)
        and "delete" not in names
    ):
        _store_stray(api, uuid, newest.host, rows, offloaded=True)


def _store_stray(api: ApiContext, uuid: str, host: str, rows: Rows, *, offloaded: bool = False) -> None:
    (server,), volumes = (
        rows["instances"],
        [row["volume_id"] for row in rows["block_device_mapping"] if row["volume_id"]],
    )
    with reinstatement.find_host_cell(api, host).database.write() as connection:
        guest = StrayGuest(uuid, host, server["display_name"], server["project_id"], volumes, offloaded)
        stray_guests.store(connection, guest)


def _fetch(api: ApiContext, entry: HostStamp) -> Rows:
    request = ServerOnHost(entry.server, entry.host)
    saved = api.bus.call(saved_records.get_saved_record, request, to=_get_agent(api, entry))
    if saved.stamp != entry.stamp:
        raise Unavailable(f"Host {entry.host} has just run another command for server {entry.server}.")
    return saved_rows.decode(saved.rows)


def _get_agent(api: ApiContext, entry: HostStamp) -> str:
    if (agent := api.agent_of(entry.host)) is None:
        raise hosts.HostNotFound(host=entry.host)
    return str(agent.agent)


def _disown_workflows(cell: Cell, restored_at: datetime) -> None:
    """Give the unfinished workflows an epoch that their hosts accept, and note how far each had come."""
    epoch = history.get_epoch(restored_at)
    with cell.database.read() as connection:
        unfinished = stamps.list_before_epoch(connection, epoch, restored_at)
    for row in unfinished:
        with cell.database.write() as connection:
            if stamps.disown(connection, row.id, epoch) and row.name in reinstatement.PLACING:
                servers.lock(connection, row.subject)
                if (server := servers.read(connection, row.subject)) is not None:
                    note = {history.RESUMED: history.describe_resumption(row.id, epoch, row.step, row.log or "")}
                    values = {"system_metadata": server.system_metadata | note}
                    servers.update(connection, server.uuid, values, tasks=(server.task_state,))


def _mark_checked(api: ApiContext, cell: Cell, agent: UncheckedAgent) -> None:
    """Let an agent work again. A recovery of its hosts ends, because it would power off guests that have run since."""
    with cell.database.write() as connection:
        for host in sorted(host_recoveries.list_evacuating_hosts(connection).intersection(agent.hosts)):
            if (recovery := host_recoveries.find_latest(connection, host)) is not None and recovery.batch:
                move_batches.set_status(connection, recovery.batch, "cancelling", ("running", "paused"))
                reason = "The host has returned, and the database was restored."
                transitions.set_status(connection, api, recovery, "cancelled", reason)
        restores.mark_checked(connection, agent)
    LOG.info("The records have caught up with agent %s", agent.id)
    with suppress(KilonovaError):
        if agent.saves_records:
            api.bus.cast(saved_records.request_heartbeat, RequestHeartbeat(), to=agent.id)
