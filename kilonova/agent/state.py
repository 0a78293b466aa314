"""What an agent must know after a restart: its epoch, the fencing epochs, finished commands, what it has told others.

One SQLite file in the state directory. It knows no driver and no bus; guests are the hypervisor's own business.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Collection, Iterable, Mapping
from datetime import UTC
from pathlib import Path
from typing import Literal

import msgspec

from kilonova.bus.calls import CommandReport
from kilonova.bus.guest_commands import Ticket
from kilonova.core import clock, ids
from kilonova.sql.local_store import OwnFile

KEPT_COMMANDS = 20_000  # results and fencing epochs kept; a workflow that may still ask is far younger than the oldest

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
_OVER = 2**31 - 1
"""In the place of an epoch: above every one that a workflow can reach."""
_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(CommandReport).decode

Kind = Literal["report", "provider"]


class AgentState:
    """The file `agent.db` in a directory. Raises what `sql.local_store.OwnFile` raises."""

    def __init__(self, directory: str | Path, synchronous: str = "normal") -> None:
        path = Path(directory) / "agent.db"
        path.parent.mkdir(parents=True, exist_ok=True)
        self._file = OwnFile(path, _SCHEMA, synchronous, version=FORMAT)

    def begin(self) -> int:
        """Return the epoch of this start: higher than that of every start before, also when the file was lost."""
        epoch = max(int(self.fact("epoch") or 0) + 1, int(clock.utcnow().replace(tzinfo=UTC).timestamp()))
        self.keep_fact("epoch", str(epoch))
        return epoch

    def identity(self, prefix: str) -> str:
        """Return the agent's id, made once: the prefix and eight random hex digits."""
        known = self.fact("agent_id")
        if known is None:
            known = f"{prefix}-{ids.new_hex()[:8]}"
            self.keep_fact("agent_id", known)
        return known

    def fact(self, name: str) -> str | None:
        """Return a remembered value."""
        with self._file.connection() as db:
            row = db.execute("SELECT value FROM facts WHERE name = ?", (name,)).fetchone()
        return None if row is None else str(row[0])

    def keep_fact(self, name: str, value: str) -> None:
        """Remember a value."""
        with self._file.connection() as db:
            db.execute("INSERT OR REPLACE INTO facts VALUES (?, ?)", (name, value))

    # -- fencing and finished commands

    def admit(self, ticket: Ticket) -> bool:
        """Return whether the ticket is as new as any seen for its server and workflow.

        A newer epoch is remembered; with the first one, that the workflows which this one overrides are over.
        """
        with self._file.connection() as db:
            newest = _newest(db, ticket)
        if ticket.epoch > newest:
            over = [(ticket.server, workflow, _OVER) for workflow in ticket.overrides]
            with self._file.transaction() as db:
                db.executemany(_FENCE, [*over, (ticket.server, ticket.workflow, ticket.epoch)])
        return ticket.epoch >= newest

    def stale(self, ticket: Ticket) -> bool:
        """Return whether a newer epoch has been seen since the ticket was admitted."""
        with self._file.connection() as db:
            return ticket.epoch < _newest(db, ticket)

    def overridden(self, ticket: Ticket) -> bool:
        """Return whether a later workflow has ended the ticket's, so that no epoch of it is admitted."""
        with self._file.connection() as db:
            return _newest(db, ticket) == _OVER

    def handled(self, servers: Collection[str]) -> dict[str, int]:
        """Those of the servers for which a ticket was admitted and is not forgotten, with `Guest.last_workflow`."""
        with self._file.connection() as db:
            known = dict(db.execute("SELECT server, max(number) FROM fences GROUP BY server").fetchall())
        return {server: known[server] for server in servers if server in known}

    def result(self, command_id: str) -> CommandReport | None:
        """How a command ended, if it did and is not forgotten."""
        with self._file.connection() as db:
            row = db.execute("SELECT report FROM verbs WHERE id = ?", (command_id,)).fetchone()
        return None if row is None else _decode(row[0])

    def keep_result(self, report: CommandReport) -> None:
        """Remember how a command ended."""
        with self._file.connection() as db:
            sql = "INSERT OR REPLACE INTO verbs (id, report) VALUES (?, ?)"
            db.execute(sql, (report.ticket.id, _encode(report)))

    def prune(self, keep: int = KEPT_COMMANDS) -> None:
        """Forget all but the newest `keep` results and fencing epochs."""
        with self._file.connection() as db:
            for table in ("verbs", "fences"):
                db.execute(f"DELETE FROM {table} WHERE number <= (SELECT max(number) FROM {table}) - ?", (keep,))

    # -- what others have been told

    def prints(self, kind: Kind) -> dict[str, bytes]:
        """Per host the fingerprint of what was last told and taken."""
        with self._file.connection() as db:
            return dict(db.execute("SELECT host, print FROM prints WHERE kind = ?", (kind,)).fetchall())

    def keep_prints(self, kind: Kind, prints: Mapping[str, bytes]) -> None:
        """Remember fingerprints."""
        with self._file.transaction() as db:
            rows = [(kind, host, value) for host, value in prints.items()]
            db.executemany("INSERT OR REPLACE INTO prints VALUES (?, ?, ?)", rows)

    def forget_prints(self, kind: Kind, hosts: Iterable[str]) -> None:
        """Forget fingerprints, so that these hosts are told again."""
        with self._file.transaction() as db:
            db.executemany("DELETE FROM prints WHERE kind = ? AND host = ?", [(kind, host) for host in hosts])

    def close(self) -> None:
        """Close the file."""
        self._file.close()


def _newest(db: sqlite3.Connection, ticket: Ticket) -> int:
    # epochs belong to workflows: a server's next workflow begins low again, so both are the key
    sql = "SELECT epoch FROM fences WHERE server = ? AND workflow = ?"
    row = db.execute(sql, (ticket.server, ticket.workflow)).fetchone()
    return -1 if row is None else int(row[0])


def agent_identity(directory: str | Path, prefix: str, synchronous: str = "normal") -> str:
    """Return the id of the agent of a state directory, the same at every start; give it to `service.Agent`."""
    state = AgentState(directory, synchronous)
    try:
        return state.identity(prefix)
    finally:
        state.close()
