"""The records of the changes that fronts are serving, or have just served.

A front stores one before it looks for a handover, and a command stores its handover before it looks for these. So one
of them sees the other. A record also holds quota until the copy has the new servers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Final

import sqlalchemy as sa

from kilonova.compute.unified_limits import QuotaCheck
from kilonova.core import clock, ids
from kilonova.core.concurrency import host_waits
from kilonova.core.errors import OverQuota, TryAgain
from kilonova.core.owners import NOVA
from kilonova.db.queries import quota_usage, quotas
from kilonova.db.queries.quota_usage import Usage
from kilonova.sql import deadlocks
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.takeover.gradual.state import requests

_WATCH_SECONDS: Final = 60.0  # for which the follower reads a server after a request: not all changes mark its row
_MARGIN_SECONDS: Final = 30.0

_R = requests.c
_IS_OPEN = (_R.is_open == sa.true(), _R.expires_at > sa.bindparam("b_now"))
_OPEN = sa.select(_R.id, _R.server).where(*_IS_OPEN)
_WITH_TURN = _OPEN.where(_R.turn == sa.bindparam("b_turn"))
_HELD = sa.select(_R.user_id, _R.instances, _R.cores, _R.ram).where(
    *_IS_OPEN, _R.project_id == sa.bindparam("b_project")
)
_SERVERS = sa.select(_R.server).distinct().where(_R.server.is_not(None))
_INSERT, _UPDATE = requests.insert(), requests.update().where(_R.id == sa.bindparam("b_id"))
_DELETE_EXPIRED = requests.delete().where(_R.expires_at < sa.bindparam("b_now"))


class OpenRequest:
    """The record of one request. is_uncertain: Nova may still work on it, or the copy lacks its result."""

    def __init__(self, api: Database, timeout: float) -> None:
        self._api, self._timeout, self._id = api, timeout, ids.new_uuid()
        self.is_uncertain = False

    @classmethod
    @contextmanager
    def record(cls, api: Database, server: str | None, timeout: float) -> Iterator[OpenRequest]:
        """Keep a record open during the block. timeout: seconds for which Nova's response is awaited."""
        own = cls(api, timeout)
        row = {"id": own._id, "server": server, "is_open": True, "expires_at": own._get_expiry()}
        own._write(lambda connection: connection.execute(_INSERT, row))
        try:
            yield own
        finally:
            if not own.is_uncertain:
                own._write(
                    lambda connection: own._set(connection, is_open=False, expires_at=clock.after(_WATCH_SECONDS))
                )

    def await_turn(self, turn: str) -> None:
        """Wait until no other request has this turn, such as that of creating one user's key pairs. Raises TryAgain."""

        def take(connection: Connection) -> bool | None:
            quotas.lock(connection, turn[:255])
            if connection.execute(_WITH_TURN, {"b_now": clock.utcnow(), "b_turn": turn}).first():
                return None
            self._set(connection, turn=turn)
            return True

        self._await(take)

    def hold_quota(self, project: str, user: str, fit: QuotaCheck, each: Usage, least: int, most: int) -> int:
        """Hold quota for as many servers as fit, and return their number. Raises OverQuota and TryAgain.

        The servers of another open request may count twice, so a refusal waits until those have ended.
        """

        def hold(connection: Connection) -> int | None:
            quota_usage.lock(connection, project)
            held = connection.execute(_HELD, {"b_now": clock.utcnow(), "b_project": project}).all()
            for owner, *amounts in held:
                quota_usage.add(connection, project, owner, Usage(*amounts))
            try:
                count: int | None = fit(connection, least, most)
            except OverQuota:
                if not held:
                    raise
                count = None
            for owner, *amounts in held:
                quota_usage.add(connection, project, owner, Usage(*(-amount for amount in amounts)))
            if count is None or (held and count < most):
                return None
            self._set(connection, project_id=project, user_id=user, **Usage(*(n * count for n in each))._asdict())
            return count

        return int(self._await(hold))

    def _await(self, attempt: Callable[[Connection], Any]) -> Any:
        if (result := self._write(attempt)) is None:
            with host_waits.waiting_for(NOVA):
                result = host_waits.poll(lambda: self._write(attempt), min(self._timeout, _MARGIN_SECONDS))
        if result is None:
            raise TryAgain
        return result

    def _write(self, work: Callable[[Connection], Any]) -> Any:
        def run() -> Any:
            with self._api.write() as connection:
                return work(connection)

        return deadlocks.retry(run)

    def _get_expiry(self) -> Any:
        return clock.after(self._timeout + _MARGIN_SECONDS)

    def _set(self, connection: Connection, **values: Any) -> None:
        connection.execute(_UPDATE, {"b_id": self._id, "expires_at": self._get_expiry()} | values)


def list_open(api: Database) -> dict[str, str | None]:
    """Return the server of each open request, by the record's id."""
    with api.read() as connection:
        return {row.id: row.server for row in connection.execute(_OPEN, {"b_now": clock.utcnow()})}


def list_recent_servers(api: Database) -> set[str]:
    """Return the servers of recent requests, and then delete the expired records."""
    with api.write() as connection:
        servers = set(connection.execute(_SERVERS).scalars())
        connection.execute(_DELETE_EXPIRED, {"b_now": clock.utcnow()})
    return servers
