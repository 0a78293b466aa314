"""Changes the owners of a cell's hosts and servers. Their times of change stay, because users see them."""

from __future__ import annotations

from collections.abc import Collection

import sqlalchemy as sa

from kilonova.core.owners import NOVA
from kilonova.db.cell_schema import instances, services
from kilonova.db.queries import reconciliation
from kilonova.db.queries.hosts import COMPUTE
from kilonova.sql.connection import Connection

_I, _S = instances.c, services.c
_OWNER: sa.BindParameter[str] = sa.bindparam("b_owner", type_=sa.String)
_SET = instances.update().values(owner=_OWNER, updated_at=_I.updated_at)
_SET_SERVERS = _SET.where(_I.uuid.in_(sa.bindparam("b_uuids", expanding=True)))
_SET_HOSTS = services.update().values(owner=_OWNER).where(_S.binary == COMPUTE, _S.deleted == sa.false())
_SET_HOST = _SET_HOSTS.where(_S.host == sa.bindparam("b_host"))
_GIVE_ALL = (_SET.where(_I.owner.is_(None)), _SET_HOSTS.values(updated_at=_S.updated_at))
_TAKE_ALL = (_SET.where(_I.owner == NOVA), _SET_HOSTS.where(_S.owner == NOVA))


def set_all(connection: Connection, owner: str | None) -> None:
    """Give all hosts and servers to Nova, or with None to Kilonova."""
    for statement in _GIVE_ALL if owner else _TAKE_ALL:
        connection.execute(statement, {"b_owner": owner})


def set_host(connection: Connection, host: str, owner: str | None) -> None:
    """Set the owner of a host, but not of its servers."""
    connection.execute(_SET_HOST, {"b_owner": owner, "b_host": host})


def set_servers(connection: Connection, uuids: Collection[str], owner: str | None) -> None:
    """Set the owner of servers."""
    for chunk in reconciliation.split_chunks(sorted(uuids)):
        connection.execute(_SET_SERVERS, {"b_owner": owner, "b_uuids": chunk})
