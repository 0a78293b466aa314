"""The messages with which hosts keep copies of their servers' records, and return them after a restore.

Each command carries its server's rows as they are when it is sent. The agent keeps the last ones of each server and
host, without reading them, also after the guest has left. A `Stamp` says which moment they are of.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from typing import Final

import msgspec

from kilonova.bus.rpc_method import Call

CLOCK_TOLERANCE: Final = timedelta(seconds=2)
"""By how much the clocks of two conductors may differ, where their times are compared."""


class Stamp(msgspec.Struct, frozen=True):
    """The place of a command in the history of its server.

    database, workflow, epoch: as in `CommandId`.
    position: the workflow's progress; see `state_machine.get_position`.
    action, request: the instance action and its request id, which outlast the workflow in the database.
    version: that of the server's row.
    """

    database: str
    workflow: str
    epoch: int
    position: tuple[int, ...]
    action: str
    request: str
    version: int
    time: datetime


class HostStamp(msgspec.Struct, frozen=True):
    """The stamp of the last command that a host has run for a server."""

    server: str
    host: str
    stamp: Stamp


class ListStamps(msgspec.Struct, frozen=True):
    """A request for the stamps of these hosts, or else for those of these servers on all hosts of the agent."""

    hosts: tuple[str, ...] = ()
    servers: tuple[str, ...] = ()


class Stamps(msgspec.Struct, frozen=True):
    """An agent's reply to `ListStamps`."""

    stamps: tuple[HostStamp, ...]


class ServerOnHost(msgspec.Struct, frozen=True):
    """The subject of a request about one server on one host."""

    server: str
    host: str


class SavedRecord(msgspec.Struct, frozen=True):
    """A server's rows, as `db.queries.saved_records` encodes them. stamp: None if the host has none."""

    stamp: Stamp | None = None
    rows: bytes = b""


class RequestHeartbeat(msgspec.Struct, frozen=True):
    """A request that an agent send its next heartbeat now."""


list_stamps = Call("list_stamps", "agent", ListStamps, Stamps, kind="call")
get_saved_record = Call("get_saved_record", "agent", ServerOnHost, SavedRecord, kind="call")
keep_guest: Call[ServerOnHost, None] = Call("keep_guest", "agent", ServerOnHost, kind="call")
"""Makes the agent protect a guest from all workflows, until a request to remove it arrives."""
request_heartbeat: Call[RequestHeartbeat, None] = Call("request_heartbeat", "agent", RequestHeartbeat)
