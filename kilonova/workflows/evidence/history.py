"""Tells whether the records know the last command that a host has run for a server."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from datetime import UTC, datetime
from enum import Enum
from typing import Final

from kilonova.bus.saved_records import CLOCK_TOLERANCE, HostStamp
from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.core import json
from kilonova.core.server import Server
from kilonova.db.queries import leak_evidence, servers, stamps
from kilonova.db.queries.reconciliation import split_chunks
from kilonova.db.queries.stamps import WorkflowProgress
from kilonova.workflows.engine import state_machine

FOLLOWED_UNTIL: Final = "kilonova_followed_until"
"""The key of `system_metadata` with the time of the newest command that a correction of the record has covered."""
RESUMED: Final = "kilonova_resumed"
"""The key of `system_metadata` that says where a workflow stood after a restore: its id, new epoch and position."""

_FIRST_SECOND: Final = datetime(2020, 1, 1, tzinfo=UTC).timestamp()
_RESTORED_EPOCHS: Final = 1_000_000


class Standing(Enum):
    """The relation of a host's last command to the records."""

    KNOWN = "the records include it"
    NEWER = "the records have lost it"
    DIVERGED = "the records have lost it, and have gone on without it"
    UNRECORDED = "its server is in no database"


def get_epoch(restored_at: datetime) -> int:
    """Return the epoch of the workflows that resume after a restore. It exceeds all that a host can have seen."""
    return max(_RESTORED_EPOCHS, int(restored_at.replace(tzinfo=UTC).timestamp() - _FIRST_SECOND))


def is_restored(epoch: int) -> bool:
    """Return whether a workflow with this epoch has resumed after a restore."""
    return epoch >= _RESTORED_EPOCHS


def get_position(step: int, log: str) -> tuple[int, ...]:
    """Return the position of a journal entry. That of a newer release counts as the last possible one."""
    try:
        return state_machine.get_position(step, state_machine.decode(log))
    except state_machine.JournalNewer:
        return (_RESTORED_EPOCHS,)


def describe_resumption(workflow: str, epoch: int, step: int, log: str) -> str:
    """Return the value of RESUMED."""
    return json.dump_str([workflow, epoch, get_position(step, log)])


def reveals_loss(api: ApiContext, entries: Sequence[HostStamp]) -> bool:
    """Return whether the records lack one of these commands. It takes one statement if the journal has them all."""
    journal = _read_journal(api, entries)
    others = [each for each in entries if not _is_journaled(each, journal)]
    return bool(others) and not {Standing.NEWER, Standing.UNRECORDED}.isdisjoint(classify(api, others).values())


def classify(api: ApiContext, entries: Sequence[HostStamp]) -> dict[HostStamp, Standing]:
    """Return the standing of each command."""
    journal, found = _read_journal(api, entries), find_servers(api, {each.server for each in entries})
    standings: dict[HostStamp, Standing] = {}
    for cell in api.cells.list_all():
        own = [each for each in entries if each.server in found and found[each.server][0] is cell]
        recorded = _find_recorded(cell, own, journal)
        standings |= {each: _judge(cell, found[each.server][1], each, journal, recorded[each]) for each in own}
    unknown = sorted({each.server for each in entries} - found.keys())
    deleted = find_deleted(api, unknown)
    return {each: Standing.KNOWN if each.server in deleted else Standing.UNRECORDED for each in entries} | standings


def find_servers(api: ApiContext, uuids: Iterable[str]) -> dict[str, tuple[Cell, Server]]:
    """Return servers with their cells, including deleted ones. Of two copies, the one that is not deleted counts."""
    found: dict[str, tuple[Cell, Server]] = {}
    for chunk in split_chunks(sorted(uuids)):
        for cell in api.cells.list_all():
            for server in servers.get_many(cell.database, chunk):
                _, other = found.get(server.uuid, (cell, server))
                if (not server.deleted, server.version) >= (not other.deleted, other.version):
                    found[server.uuid] = cell, server
    return found


def find_deleted(api: ApiContext, uuids: Sequence[str]) -> set[str]:
    """Return those servers without a row that the archive or their instance mapping shows as deleted."""
    if not uuids:
        return set()
    with api.cells.api.read() as connection:
        deleted = leak_evidence.find_queued_for_delete(connection, uuids)
    for cell in api.cells.list_all():
        with cell.database.read() as connection:
            deleted |= leak_evidence.find_archived(connection, uuids)
    return deleted


def _read_journal(api: ApiContext, entries: Sequence[HostStamp]) -> dict[str, WorkflowProgress]:
    journal: dict[str, WorkflowProgress] = {}
    for cell in api.cells:
        if ids := sorted({each.stamp.workflow for each in entries if each.stamp.database == cell.uuid}):
            with cell.database.read() as connection:
                journal |= stamps.get_workflows(connection, ids)
    return journal


def _is_journaled(entry: HostStamp, journal: Mapping[str, WorkflowProgress]) -> bool:
    row = journal.get(entry.stamp.workflow)
    return row is not None and (row.log is None or get_position(row.step, row.log) >= entry.stamp.position)


def _find_recorded(
    cell: Cell, entries: Sequence[HostStamp], journal: Mapping[str, WorkflowProgress]
) -> dict[HostStamp, Standing | None]:
    """Return the standing of each command by the journal and the instance actions; None if they lack it."""
    if not entries:
        return {}
    keys = {each: (each.server, each.stamp.action, each.stamp.request) for each in entries}
    with cell.database.read() as connection:
        starts = stamps.find_actions(connection, list(keys.values()))
        unfinished = stamps.list_unfinished(connection, sorted({each.server for each in entries}))
    running = {(row.subject, json.loads(row.context).get("request_id")) for row in unfinished}

    def get_standing(entry: HostStamp) -> Standing | None:
        stamp, start = entry.stamp, starts.get(keys[entry])
        if stamp.action == "create" and start and start > stamp.time + CLOCK_TOLERANCE:
            return Standing.DIVERGED  # a restored request has built the server again, with the same ids
        has_ended = start is not None and (entry.server, stamp.request) not in running  # it can have several workflows
        is_known = _is_journaled(entry, journal) if stamp.workflow in journal else has_ended
        return Standing.KNOWN if is_known else None

    return {each: get_standing(each) for each in entries}


def _judge(
    cell: Cell, server: Server, entry: HostStamp, journal: Mapping[str, WorkflowProgress], recorded: Standing | None
) -> Standing:
    stamp, until = entry.stamp, server.system_metadata.get(FOLLOWED_UNTIL)
    if server.deleted or server.owner or not stamp.action or (until and stamp.time <= datetime.fromisoformat(until)):
        return Standing.KNOWN
    workflow, epoch, position = json.loads(server.system_metadata.get(RESUMED, "[null, 0, []]"))
    if stamp.workflow == workflow and stamp.epoch < epoch:  # its progress since the restore proves nothing
        if stamp.position <= tuple(position):
            return Standing.KNOWN
        row = journal.get(workflow)
        now = None if row is None or row.log is None else get_position(row.step, row.log)
        is_behind = now is not None and now[0] == position[0] and now <= stamp.position  # in the same attempt
        return Standing.NEWER if is_behind else Standing.DIVERGED
    if recorded is not None:
        return recorded
    with cell.database.read() as connection:
        return Standing.DIVERGED if stamps.has_moved_on(connection, server.uuid, stamp.time) else Standing.NEWER
