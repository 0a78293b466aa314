"""A database server that keeps its connections open but never responds blocks no thread for long."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import contextmanager

import pytest
import sqlalchemy as sa
from sqlalchemy.engine import make_url

from kilonova.core import clock
from kilonova.sql import watchdog
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable
from tests.deploy.temporary_databases import DRIVERS, database_with_driver
from tests.support.relay import Relay

pytestmark = pytest.mark.full


@pytest.fixture(autouse=True)
def impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    """Servers are found to hang earlier than usual."""
    monkeypatch.setattr(watchdog, "PROBE_AFTER", 0.2)
    monkeypatch.setattr(watchdog, "CONNECT_TIMEOUT", 2)  # the least that PostgreSQL's driver accepts
    monkeypatch.setattr(watchdog, "_INTERVAL", 0.1)


@pytest.fixture(params=DRIVERS, ids="-".join)
def relayed(request: pytest.FixtureRequest) -> Iterator[tuple[Relay, Database]]:
    """A database behind a relay."""
    with database_with_driver(*request.param) as text:
        url = make_url(text)
        relay = Relay(url.host or "", url.port or 0)
        database = Database(url.set(host="127.0.0.1", port=relay.port).render_as_string(hide_password=False))
        yield relay, database
        relay.close()
        database.dispose()


@contextmanager
def refused_within(seconds: float) -> Iterator[None]:
    began = clock.monotonic()
    with pytest.raises(sa.exc.SQLAlchemyError) as caught:
        yield
    assert is_unreachable(caught.value), caught.value
    assert clock.monotonic() - began < seconds


def read(database: Database) -> int:
    with database.read() as connection:
        return int(connection.execute(sa.text("SELECT 1")).scalar_one())


def refused_at_once(database: Database) -> None:
    """Twenty reads take less time than ten that wait for a connection."""
    began = clock.monotonic()
    for _ in range(20):
        with pytest.raises(sa.exc.SQLAlchemyError):
            read(database)
    assert clock.monotonic() - began < 10 * watchdog.CONNECT_TIMEOUT


def test_statements_are_refused_while_the_server_hangs_and_work_again_after(relayed: tuple[Relay, Database]) -> None:
    relay, database = relayed
    assert read(database) == 1
    relay.freeze()
    with refused_within(20):  # the watch has to find out first
        read(database)
    refused_at_once(database)
    with pytest.raises(sa.exc.SQLAlchemyError), database.write():
        pass
    relay.thaw()
    end = clock.monotonic() + 20
    while True:
        try:
            assert read(database) == 1
            break
        except sa.exc.SQLAlchemyError:
            assert clock.monotonic() < end
            clock.sleep(0.05)


@pytest.mark.parametrize("kind", ["postgresql", "mysql", "mysql+mysqldb"])
def test_only_the_first_waits_for_a_server_that_never_answered(kind: str) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        database = Database(f"{kind}://nobody:secret@127.0.0.1:{silent.getsockname()[1]}/none")
        with refused_within(10):
            read(database)
        refused_at_once(database)
        database.dispose()
