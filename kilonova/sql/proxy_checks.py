"""Checks for a database load balancer or connection pooler whose configuration Kilonova cannot work with."""

from __future__ import annotations

from typing import Final

import sqlalchemy as sa
from sqlalchemy.engine import URL

from kilonova.sql.engine import Database
from kilonova.sql.urls import create_engine
from kilonova.sql.watchdog import watch_engine

_CONNECTIONS: Final = 6
_GALERA: Final = sa.text("SHOW VARIABLES WHERE variable_name IN ('wsrep_on', 'wsrep_node_name')")
_BACKEND: Final = sa.text("SELECT pg_backend_pid()")


def list_galera_nodes(url: URL) -> list[str]:
    """Open several connections and return the names of the Galera nodes they reach; empty if it is not Galera."""
    if url.get_backend_name() not in ("mysql", "mariadb"):
        return []
    nodes = set()
    with watch_engine(create_engine(url, poolclass=sa.NullPool)) as engine:
        for _ in range(_CONNECTIONS):
            with engine.connect() as connection:
                variables = {row[0]: row[1] for row in connection.execute(_GALERA)}
            if variables.get("wsrep_on") != "ON":
                return []
            nodes.add(str(variables["wsrep_node_name"]))
    return sorted(nodes)


def prepares_through_pooler(database: Database) -> bool:
    """Return whether psycopg would use prepared statements through a connection pooler such as PgBouncer."""
    if database.url.get_driver_name() != "psycopg" or "prepare_threshold" in database.url.query:
        return False
    with database.read() as connection:  # a pooler reports a fake backend process id
        return bool(connection.execute(_BACKEND).scalar_one() != connection.driver.info.backend_pid)
