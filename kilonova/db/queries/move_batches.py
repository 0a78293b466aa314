"""Queries of move batches: operations that migrate all servers of a host, such as a drain."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from typing import Any, Final, Literal

import msgspec
import sqlalchemy as sa

from kilonova.core import clock
from kilonova.db.cell_schema import move_batches, services
from kilonova.sql.connection import Connection

UNFINISHED: Final = ("running", "paused", "cancelling")
"""The statuses of a batch whose workflow has not ended. A batch ends as done, cancelled or failed."""
RECOVERY: Final = "recovery"
"""The kind of batch that evacuates a fenced host."""
NO_HOST: Final = ""
"""The host of a rebalancing's batch, which moves servers between any hosts of its cell."""


class Member(msgspec.Struct, frozen=True):
    """One server in a batch migration off a host, such as a drain.

    status: "gone" if the server was deleted or moved outside the batch.
    way: live or cold migration, or evacuation.
    destination: the target host, once known.
    reason: why the server is waiting or was not moved.
    busy_since: when the batch began to wait for another action on the server to finish.
    cross_cell: the server may move to another cell.
    source: the host that it leaves, once known.
    move_reason: why a plan moves it.
    priority, stopped, attempts: in a recovery, its priority, whether it stays off, and the evacuations started so far.
    blocked_by: the server that keeps its host from becoming empty, if it stays for that reason.
    awaits_room: in a recovery, no host accepts it at present, and it is evacuated as soon as one does.
    failed_on, refused_by: in a recovery, the hosts on which its evacuation has failed, and those that lack its files.
    failure: in a recovery, why its last evacuation has failed.
    group: in a recovery, its affinity group, once a plan has found it a host.
    loses_protection: its destination does not protect it against host failures, as its source did.
    host, vm_state: where it was, and in which state, when its migration ended.
    harmed_by: the destination of a migration after which it was in ERROR, or did not run.
    """

    server: str
    name: str
    status: Literal["waiting", "moving", "moved", "stays", "gone"] = "waiting"
    way: str | None = None
    migration: str | None = None
    destination: str | None = None
    reason: str | None = None
    busy_since: datetime | None = None
    cross_cell: bool = False
    source: str | None = None
    move_reason: str | None = None
    priority: int | None = None
    stopped: bool = False
    attempts: int = 0
    blocked_by: str | None = None
    awaits_room: bool = False
    failed_on: tuple[str, ...] = ()
    refused_by: tuple[str, ...] = ()
    failure: str | None = None
    group: str | None = None
    loses_protection: bool = False
    host: str | None = None
    vm_state: str | None = None
    harmed_by: str | None = None


class Batch(msgspec.Struct, frozen=True):
    """An operation that migrates the servers of one host, such as a drain.

    kind: RECOVERY, or a key of `compute.move_batches.KINDS`.
    parallel: the maximum number of concurrent migrations.
    """

    uuid: str
    kind: str
    host: str
    status: str
    parallel: int
    servers: tuple[Member, ...] = ()


_B = move_batches.c
_THIS, _OF_HOST = _B.uuid == sa.bindparam("b_uuid"), _B.host == sa.bindparam("b_host")
_COLUMNS = sa.select(*(_B[name] for name in Batch.__struct_fields__))
_BY_UUID, _BY_HOST = _COLUMNS.where(_THIS), _COLUMNS.where(_OF_HOST).order_by(_B.id)
_LOCKED = _BY_UUID.with_for_update()
_UNFINISHED = _COLUMNS.where(_B.status.in_(UNFINISHED))
_REBALANCING = _COLUMNS.add_columns(_B.created_at).where(_B.host == NO_HOST).order_by(_B.id)
_FIRST_SERVICE = sa.select(services.c.id).order_by(services.c.id).limit(1).with_for_update()
_INSERT, _DELETE = sa.insert(move_batches), sa.delete(move_batches).where(_OF_HOST)
_DELETE_ONE = sa.delete(move_batches).where(_THIS)
_SET_MEMBERS = sa.update(move_batches).where(_THIS).values(servers=sa.bindparam("v_servers"))
_SET_STATUS = (
    sa.update(move_batches)
    .where(_THIS, _B.status.in_(sa.bindparam("b_statuses", expanding=True)))
    .values(status=sa.bindparam("v_status"))
)
_decode = msgspec.json.Decoder(tuple[Member, ...]).decode


def _from_row(row: Any) -> Batch:
    return Batch(row.uuid, row.kind, row.host, row.status, row.parallel, _decode(row.servers))


def _encode(members: Sequence[Member]) -> str:
    return msgspec.json.encode(members).decode()


def insert(connection: Connection, batch: Batch, created_at: datetime | None = None) -> None:
    """Insert a move batch: the record of an operation that migrates all servers off a host."""
    values = {"servers": _encode(batch.servers), "created_at": created_at or clock.utcnow()}
    connection.execute(_INSERT, msgspec.structs.asdict(batch) | values)


def lock_cell(connection: Connection) -> None:
    """Wait for the other transactions of this cell that call this function, and hold later ones until the commit.

    The lock is that of the oldest service's row, because a cell may have no batch.
    """
    connection.execute(_FIRST_SERVICE).all()


def list_running(connection: Connection) -> list[Batch]:
    """Return the batches whose workflows have not ended, including paused ones."""
    return [_from_row(row) for row in connection.execute(_UNFINISHED)]


def list_rebalancing(connection: Connection) -> list[tuple[Batch, datetime]]:
    """Return the batch of the cell's latest rebalancing with the time of its start, if it has had one."""
    return [(_from_row(row), row.created_at) for row in connection.execute(_REBALANCING)]


def read(connection: Connection, uuid: str, *, lock: bool = False) -> Batch:
    """Return a move batch (such as a host drain), which must exist. lock: lock its row until the commit."""
    return _from_row(connection.execute(_LOCKED if lock else _BY_UUID, {"b_uuid": uuid}).first())


def list_members(connection: Connection, uuid: str | None) -> tuple[Member, ...]:
    """Return the servers of a batch; none if there is no such batch."""
    row = connection.execute(_BY_UUID, {"b_uuid": uuid}).first() if uuid else None
    return () if row is None else _from_row(row).servers


def list_for_host(connection: Connection, host: str) -> list[Batch]:
    """Return the move batches (such as drains) of a host, oldest first."""
    return [_from_row(row) for row in connection.execute(_BY_HOST, {"b_host": host})]


def delete(connection: Connection, uuid: str) -> None:
    """Delete the record of a batch that has ended."""
    connection.execute(_DELETE_ONE, {"b_uuid": uuid})


def delete_for_host(connection: Connection, host: str) -> None:
    """Delete the records of a host's move batches (such as drains)."""
    connection.execute(_DELETE, {"b_host": host})


def set_members(connection: Connection, uuid: str, members: Sequence[Member]) -> None:
    """Replace the list of servers that a move batch (such as a host drain) migrates."""
    connection.execute(_SET_MEMBERS, {"b_uuid": uuid, "v_servers": _encode(members)})


def set_status(connection: Connection, uuid: str, status: str, statuses: Sequence[str] = UNFINISHED) -> bool:
    """Change the status of a batch. Returns False if its current status is not in `statuses`."""
    values = {"b_uuid": uuid, "b_statuses": list(statuses), "v_status": status}
    return connection.execute(_SET_STATUS, values).rowcount == 1
