"""The collation setting that makes text compare exactly, by code point, on every database.

The default collations of MariaDB and MySQL treat `a`, `A` and `á` as equal, all emoji as equal, and ignore trailing
spaces.
"""

from __future__ import annotations

from sqlalchemy.engine import Connection


def set_exact_collation(connection: Connection) -> None:
    """Set the default collation for new tables of this database. SQLite and PostgreSQL compare exactly anyway."""
    if connection.dialect.name in ("mysql", "mariadb"):
        is_mariadb = getattr(connection.dialect, "is_mariadb", False)
        collation = "utf8mb4_nopad_bin" if is_mariadb else "utf8mb4_0900_bin"
        connection.exec_driver_sql(f"ALTER DATABASE CHARACTER SET utf8mb4 COLLATE {collation}")
