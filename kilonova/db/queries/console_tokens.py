"""Queries of console auth tokens. A token grants access to one console of a server for a few minutes."""

from __future__ import annotations

from dataclasses import asdict, fields
from typing import Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.db.cell_schema import console_auth_tokens, instances
from kilonova.sql.connection import Connection

MAX_PER_SERVER: Final = 50
"""The maximum number of tokens stored for one server."""


@dataclass(frozen=True, slots=True)
class ConsoleToken:
    """A stored console auth token.

    token_hash: SHA-256 in hex; the token itself is not stored.
    host, port, tls_port, internal_access_path: the console's address when the token was created.
    access_url_base: the URL of the proxy.
    expires: Unix time.
    """

    token_hash: str
    console_type: str
    host: str
    port: int
    tls_port: int | None
    internal_access_path: str | None
    instance_uuid: str
    access_url_base: str
    expires: int


_C = console_auth_tokens.c
_NAMES: Final = tuple(field.name for field in fields(ConsoleToken))
_INSERT = sa.insert(console_auth_tokens)
_FIND = (
    sa.select(*(_C[name] for name in _NAMES))
    .join(instances, sa.and_(instances.c.uuid == _C.instance_uuid, instances.c.deleted == sa.false()))
    .where(_C.token_hash == sa.bindparam("b_hash"), _C.expires > sa.bindparam("b_now"))
)
_OF_SERVER = _C.instance_uuid == sa.bindparam("b_server")
_DELETE_OF = sa.delete(console_auth_tokens).where(_OF_SERVER)
_TOO_OLD = sa.select(_C.id).where(_OF_SERVER).order_by(_C.id.desc()).offset(MAX_PER_SERVER).limit(1)
_DELETE_OLD = sa.delete(console_auth_tokens).where(_OF_SERVER, _C.id <= sa.bindparam("b_id"))
_EXPIRED = _C.expires <= sa.bindparam("b_now")
_ANY_EXPIRED = sa.select(_C.id).where(_EXPIRED).limit(1)
_DELETE_EXPIRED = sa.delete(console_auth_tokens).where(_EXPIRED)


def insert(connection: Connection, token: ConsoleToken) -> None:
    """Insert a token, and delete the server's oldest tokens beyond MAX_PER_SERVER."""
    connection.execute(_INSERT, asdict(token) | {"created_at": clock.utcnow()})
    oldest = connection.execute(_TOO_OLD, {"b_server": token.instance_uuid}).scalar()
    if oldest is not None:
        connection.execute(_DELETE_OLD, {"b_server": token.instance_uuid, "b_id": oldest})


def find(connection: Connection, token_hash: str, now: int) -> ConsoleToken | None:
    """Return the token with this hash, unless it has expired or its server is deleted."""
    row = connection.execute(_FIND, {"b_hash": token_hash, "b_now": now}).first()
    return None if row is None else ConsoleToken(*row)


def has_expired(connection: Connection, now: int) -> bool:
    """Return whether any stored token has expired."""
    return connection.execute(_ANY_EXPIRED, {"b_now": now}).first() is not None


def delete_expired(connection: Connection, now: int) -> int:
    """Delete the tokens that have expired. Returns their number."""
    return connection.execute(_DELETE_EXPIRED, {"b_now": now}).rowcount


def delete_for_server(connection: Connection, server: str) -> None:
    """Delete the tokens of a server that leaves its host."""
    connection.execute(_DELETE_OF, {"b_server": server})
