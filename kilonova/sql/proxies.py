"""Finds a load balancer or a pooler before a database server that is set up in a way that Kilonova cannot use."""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa
from sqlalchemy.engine import URL

from kilonova.sql.address import make_engine
from kilonova.sql.engine import Database

_CONNECTIONS: Final = 6
_GALERA: Final = sa.text("SHOW VARIABLES WHERE variable_name IN ('wsrep_on', 'wsrep_node_name')")
_BACKEND: Final = sa.text("SELECT pg_backend_pid()")


def galera_nodes(url: URL) -> list[str]:
    """Return the names of the nodes that several new connections reach; empty if the server is not Galera."""
    if url.get_backend_name() not in ("mysql", "mariadb"):
        return []
    engine, nodes = make_engine(url, poolclass=sa.NullPool), set()
    for _ in range(_CONNECTIONS):
        with engine.connect() as connection:
            found = {name: value for name, value in connection.execute(_GALERA)}  # noqa: C416 - a result has `keys`
        if found.get("wsrep_on") != "ON":
            return []
        nodes.add(str(found["wsrep_node_name"]))
    return sorted(nodes)


def prepares_through_pooler(database: Database) -> bool:
    """Return whether psycopg uses prepared statements although it does not talk to PostgreSQL itself."""
    if database.url.get_driver_name() != "psycopg" or "prepare_threshold" in database.url.query:
        return False
    with database.read() as connection:  # a pooler makes up the process id that it announces
        return bool(connection.execute(_BACKEND).scalar_one() != connection.driver.info.backend_pid)
