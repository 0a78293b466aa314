"""The state that an agent keeps across restarts, in one SQLite file in the state directory.

It holds the agent's epoch (which rises at each start), the newest ownership epoch of each workflow, command results,
the saved records of servers, and hashes of the host reports sent. This module knows neither driver nor bus; the
hypervisor stores the guests.
"""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from datetime import UTC
from pathlib import Path
from typing import Literal, NamedTuple

import msgspec

from kilonova.agent import saved_records
from kilonova.bus.calls import CommandReport
from kilonova.bus.guest_commands import CommandId
from kilonova.core import clock, ids
from kilonova.core.errors import KilonovaError
from kilonova.sql.local_store import LocalStore

KEPT_COMMANDS = 20_000  # results and fencing epochs to retain; far more than active workflows can need

FILE_NAME = "agent.db"
FORMAT = 1  # of agent.db; raise it with a change that earlier releases would misread
_SCHEMA = """
CREATE TABLE IF NOT EXISTS facts (name TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS fences (number INTEGER PRIMARY KEY AUTOINCREMENT, server TEXT NOT NULL,
    workflow TEXT NOT NULL, epoch INTEGER NOT NULL, UNIQUE (server, workflow));
CREATE TABLE IF NOT EXISTS verbs (number INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE,
    report BLOB NOT NULL);
CREATE TABLE IF NOT EXISTS prints (kind TEXT NOT NULL, host TEXT NOT NULL, print BLOB NOT NULL,
    PRIMARY KEY (kind, host)) WITHOUT ROWID;
"""
_FENCE = (
    "INSERT INTO fences (server, workflow, epoch) VALUES (?, ?, ?) "
    "ON CONFLICT (server, workflow) DO UPDATE SET epoch = excluded.epoch"
)
_RESERVED_BYTES = 12 << 20  # SQLite uses the first 4 MiB between its checkpoints
_OVERRIDDEN_EPOCH = 2**31 - 1
"""The epoch that marks an overridden workflow. It is higher than any real epoch."""
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(CommandReport).decode

Kind = Literal["report", "provider"]


class AgentState:
    """The agent's SQLite state file, `agent.db`. Methods raise the errors of `sql.local_store`."""

    def __init__(self, directory: str | Path, synchronous: str = "full") -> None:
        self._path = path = Path(directory) / FILE_NAME
        path.parent.mkdir(parents=True, exist_ok=True)
        self._file = LocalStore(path, _SCHEMA + saved_records.SCHEMA, synchronous, version=FORMAT)
        self.records = saved_records.SavedRecords(self._file)

    def start_epoch(self) -> int:
        """Store and return a number that identifies this start of the agent (its epoch).

        The number is higher than that of any earlier start, even if the state file was lost.
        """
        epoch = max(int(self.get_value("epoch") or 0) + 1, int(clock.utcnow().replace(tzinfo=UTC).timestamp()))
        self.set_value("epoch", str(epoch))
        return epoch

    def reserve_space(self) -> None:
        """Allocate room for some hundred commands, if there is any, so that they are recorded also on a full disk."""
        with suppress(OSError, AttributeError):  # macOS has no posix_fallocate
            self._file.reserve(_RESERVED_BYTES)

    def probe(self) -> None:
        """Return once the state file and its file system have responded, even with an error."""
        with suppress(OSError, KilonovaError):
            os.statvfs(self._path)  # no cache answers this on NFS
            self.get_value("epoch")

    def get_agent_id(self, prefix: str) -> str:
        """Return the agent's id, generating it on first use from `prefix` and eight random hex digits."""
        known = self.get_value("agent_id")
        if known is None:
            known = f"{prefix}-{ids.new_hex()[:8]}"
            self.set_value("agent_id", known)
        return known

    def get_value(self, name: str) -> str | None:
        """Return the value stored under a name in the key-value table, or None."""
        with self._file.connection() as db:
            row = db.execute("SELECT value FROM facts WHERE name = ?", (name,)).fetchone()
        return None if row is None else str(row[0])

    def set_value(self, name: str, value: str) -> None:
        """Store a value under a name in the key-value table."""
        with self._file.connection() as db:
            db.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))

    def get_stored_beat(self) -> int:
        """Return the number of the last heartbeat that a database is known to have stored."""
        return int(self.get_value("stored_beat") or 0)

    def set_stored_beat(self, number: int) -> None:
        """Store the number of the last heartbeat that a database has stored."""
        self.set_value("stored_beat", str(number))

    # -- fencing and finished commands

    def admit(self, ticket: CommandId) -> bool:
        """Return whether a command may run: it must come from the conductor that now owns its workflow.

        ticket: the command's id. It includes the workflow's epoch, which rises when another conductor takes over.

        A command is rejected if its epoch is lower than the highest seen for its workflow. A higher epoch is stored.
        The workflows in `ticket.overrides` are then recorded as cancelled, so their commands are rejected from now on.

        A command is also rejected if the rollback of its attempt has arrived first, because nothing would undo it. A
        later epoch may send it again: the database may have been restored.
        """
        with self._file.connection() as db:
            epochs = _read_epochs(db, ticket)
        if epochs.rejects(ticket):
            return False
        rows = []
        if ticket.epoch > epochs.newest:
            rows += [(ticket.server, workflow, _OVERRIDDEN_EPOCH) for workflow in ticket.overrides]
            rows.append((ticket.server, ticket.workflow, ticket.epoch))
        if ticket.undoing and ticket.epoch > epochs.rollback:
            rows.append((ticket.server, _get_rollback_key(ticket), ticket.epoch))
        if rows:
            with self._file.transaction() as db:
                db.executemany(_FENCE, rows)
        return True

    def is_stale(self, ticket: CommandId) -> bool:
        """Return whether the workflow that sent a command has a newer owner by now, or is rolling the command back.

        ticket: the command's id.
        """
        with self._file.connection() as db:
            return _read_epochs(db, ticket).rejects(ticket)

    def is_overridden(self, ticket: CommandId) -> bool:
        """Return whether a later workflow has cancelled the workflow that sent a command, so it must not run.

        ticket: the command's id.
        """
        with self._file.connection() as db:
            return _read_epochs(db, ticket).newest == _OVERRIDDEN_EPOCH

    def get_last_workflows(self, servers: Collection[str]) -> dict[str, int]:
        """Return, by server, the sequence number of the last workflow that sent this agent a command for it.

        Used for `Guest.last_workflow`. Omits servers that have had no command, or whose records were pruned.
        """
        with self._file.connection() as db:
            one, values = ("WHERE server = ?", tuple(servers)) if len(servers) == 1 else ("", ())
            known = dict(db.execute(f"SELECT server, max(number) FROM fences {one} GROUP BY server", values).fetchall())
        return {server: known[server] for server in servers if server in known}

    def get_result(self, command_id: str) -> CommandReport | None:
        """Return the stored result of a finished command, or None if the command is unknown or was pruned."""
        with self._file.connection() as db:
            row = db.execute("SELECT report FROM verbs WHERE id = ?", (command_id,)).fetchone()
        return None if row is None else _decode(row[0])

    def store_result(self, report: CommandReport) -> None:
        """Store a finished command's result (`report`), so that a duplicate of the command is not run again."""
        with self._file.connection() as db:
            sql = "INSERT OR REPLACE INTO verbs (id, report) VALUES (?, ?)"
            db.execute(sql, (report.ticket.id, _encode(report)))

    def prune(self, keep: int = KEPT_COMMANDS) -> None:
        """Delete all but the newest `keep` stored command results and workflow ownership epochs.

        The result of a saved record's command stays, because a restore sends that command again.
        """
        with self._file.connection() as db:
            for table, more in (("verbs", "AND id NOT IN (SELECT command FROM records)"), ("fences", "")):
                old = f"number <= (SELECT max(number) FROM {table}) - ?"
                db.execute(f"DELETE FROM {table} WHERE {old} {more}", (keep,))

    # -- fingerprints of host reports and resource providers

    def get_fingerprints(self, kind: Kind) -> dict[str, bytes]:
        """Return, by host, the hash of the data last sent successfully. kind: host reports or resource providers."""
        with self._file.connection() as db:
            return dict(db.execute("SELECT host, print FROM prints WHERE kind = ?", (kind,)).fetchall())

    def store_fingerprints(self, kind: Kind, prints: Mapping[str, bytes]) -> None:
        """Store, by host, the hash of the data just sent successfully. kind: host reports or resource providers."""
        with self._file.transaction() as db:
            rows = [(kind, host, value) for host, value in prints.items()]
            db.executemany("INSERT OR REPLACE INTO prints VALUES (?, ?, ?)", rows)

    def delete_fingerprints(self, kind: Kind, hosts: Iterable[str]) -> None:
        """Delete the stored hashes of the data last sent for these hosts, so that the data is sent again.

        kind: which hashes to delete, those of the reports to the conductor or those of the providers in Placement.
        """
        with self._file.transaction() as db:
            db.executemany("DELETE FROM prints WHERE kind = ? AND host = ?", [(kind, host) for host in hosts])

    def close(self) -> None:
        """Close the agent's SQLite state file."""
        self._file.close()


class _Epochs(NamedTuple):
    """The highest epoch seen of a command's workflow, and of the rollback of its attempt; -1 for none."""

    newest: int
    rollback: int

    def rejects(self, ticket: CommandId) -> bool:
        return ticket.epoch < self.newest or (not ticket.undoing and ticket.epoch <= self.rollback)


def _get_rollback_key(ticket: CommandId) -> str:
    return f"{ticket.workflow}/{ticket.attempt}"


def _read_epochs(db: sqlite3.Connection, ticket: CommandId) -> _Epochs:
    # epochs belong to workflows: a server's next workflow begins low again, so both are the key
    keys = ticket.workflow, _get_rollback_key(ticket)
    sql = "SELECT workflow, epoch FROM fences WHERE server = ? AND workflow IN (?, ?)"
    found = dict(db.execute(sql, (ticket.server, *keys)).fetchall())
    return _Epochs(*(found.get(key, -1) for key in keys))


def load_agent_id(directory: str | Path, prefix: str, synchronous: str = "full") -> str:
    """Return the persistent agent id of a state directory, generating it on first use."""
    state = AgentState(directory, synchronous)
    try:
        return state.get_agent_id(prefix)
    finally:
        state.close()
