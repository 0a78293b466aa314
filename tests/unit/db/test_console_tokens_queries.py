"""The tokens with which consoles are opened."""

from __future__ import annotations

from dataclasses import replace

import pytest

from kilonova.core import clock
from kilonova.core.server import ServerExtra
from kilonova.db.queries import console_tokens, servers
from kilonova.db.queries.console_tokens import MAX_PER_SERVER, ConsoleToken
from kilonova.sql.engine import Database
from tests.unit.db.sample_rows import server

ONE, OTHER = server("one"), server("other")
TOKEN = ConsoleToken("0", "serial", "127.0.0.1", 5900, None, None, ONE.uuid, "http://127.0.0.1:6080/", 1000)


@pytest.fixture(autouse=True)
def _servers(cell: Database) -> None:
    with cell.write() as connection:
        for one in (ONE, OTHER):
            servers.insert(connection, one, ServerExtra())


def known(cell: Database, *hashes: str, now: int = 0) -> list[bool]:
    """Which of the tokens are there."""
    with cell.read() as connection:
        return [console_tokens.find(connection, text, now) is not None for text in hashes]


def test_a_server_keeps_its_newest_tokens(cell: Database) -> None:
    with cell.write() as connection:
        console_tokens.insert(connection, replace(TOKEN, token_hash="other", instance_uuid=OTHER.uuid))
        for number in range(MAX_PER_SERVER + 1):
            console_tokens.insert(connection, replace(TOKEN, token_hash=str(number)))
    assert known(cell, "other", "0", "1", str(MAX_PER_SERVER)) == [True, False, True, True]


def test_tokens_end_when_they_expire_or_with_their_server(cell: Database) -> None:
    with cell.write() as connection:
        console_tokens.insert(connection, TOKEN)
        console_tokens.insert(connection, replace(TOKEN, token_hash="1", expires=2000))
        console_tokens.insert(connection, replace(TOKEN, token_hash="2", expires=2000, instance_uuid=OTHER.uuid))
    assert known(cell, "0", "1", now=1000) == [False, True]
    with cell.write() as connection:
        assert console_tokens.delete_expired(connection, 1000) == 1
        servers.mark_deleted(connection, OTHER.uuid, clock.utcnow())
    assert known(cell, "0", "1", "2") == [False, True, False]
