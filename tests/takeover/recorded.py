"""A recording of the databases of Nova 34 and its Placement, after `fake_servers` has filled the cloud.

To record again, run `python -m tests.takeover.recorded` on the controller of such a cloud.
"""

import json
import lzma
import os
from datetime import datetime
from functools import cache
from pathlib import Path

import sqlalchemy as sa
from sqlalchemy.dialects import mysql

FILE = Path(__file__).with_name("nova34.json.xz")
DATABASES = ("nova_api", "nova_cell0", "nova", "nova_cell2", "placement")
_TYPES = {
    "bool": sa.Boolean(),
    "int": sa.Integer().with_variant(sa.BigInteger(), "mysql", "mariadb", "postgresql"),
    "float": sa.Float(),
    "datetime": sa.DateTime(),
    "str": sa.Text().with_variant(mysql.MEDIUMTEXT(), "mysql", "mariadb"),
}


def record(url_of):
    """Write the file from MariaDB. url_of: returns the URL of a database by its name."""
    document = {}
    for name in DATABASES:
        engine, metadata = sa.create_engine(url_of(name), poolclass=sa.NullPool), sa.MetaData()
        with engine.connect() as connection:
            metadata.reflect(connection)
            document[name] = {table.name: _describe(connection, table) for table in metadata.tables.values()}
    FILE.write_bytes(lzma.compress(json.dumps(document, default=str).encode()))


def _describe(connection, table):
    def kind(column):
        is_flag = isinstance(column.type, mysql.TINYINT)
        return "bool" if is_flag else column.type.python_type.__name__

    return {
        "columns": [[c.name, kind(c), getattr(c.type, "length", None), c.nullable, c.primary_key] for c in table.c],
        "indexes": [[index.unique, *index.columns.keys()] for index in sorted(table.indexes, key=lambda one: one.name)],
        "rows": [list(row) for row in connection.execute(table.select().order_by(*table.primary_key))],
    }


@cache
def _load():
    return json.loads(lzma.decompress(FILE.read_bytes()))


def build_tables(database):
    """Return the definitions of a database's tables."""
    metadata = sa.MetaData()
    for name, entry in _load()[database].items():
        columns = [
            sa.Column(column, sa.String(length) if length else _TYPES[kind], nullable=nullable, primary_key=primary)
            for column, kind, length, nullable, primary in entry["columns"]
        ]
        texts = {column for column, kind, length, *_ in entry["columns"] if kind == "str" and not length}
        indexes = [
            sa.Index(f"{name}_{number}", *keys, unique=unique)
            for number, (unique, *keys) in enumerate(entry["indexes"])
            if not texts & set(keys) and len(keys) < 5  # MariaDB indexes only a prefix of the others
        ]
        sa.Table(name, metadata, *columns, *indexes, mysql_charset="utf8mb3")
    return metadata


def list_rows(database, table):
    entry = _load()[database][table]
    parsers = {"datetime": datetime.fromisoformat, "bool": bool}
    return [
        {
            name: parsers[kind](value) if kind in parsers and value is not None else value
            for (name, kind, *_), value in zip(entry["columns"], row, strict=True)
        }
        for row in entry["rows"]
    ]


def _list_plain_servers():
    rows = [row for name in DATABASES[1:4] for row in list_rows(name, "instances")]
    return [row["uuid"] for row in sorted(rows, key=lambda row: row["uuid"]) if row["display_name"].startswith("plain")]


def restore(url_of, *, tables_only=False, plain_servers=None):
    """Fill existing, empty databases. `cell_mappings` keeps the recorded cloud's URLs, as in any restored dump.

    tables_only: write only what `nova-manage` writes into new databases.
    plain_servers: keep only so many of the servers that differ only in their names. Placement keeps all.
    """
    dropped = set(_list_plain_servers()[plain_servers:] if plain_servers else ())
    for name in DATABASES:
        engine, metadata = sa.create_engine(url_of(name), poolclass=sa.NullPool), build_tables(name)
        with engine.begin() as connection:
            if engine.name == "sqlite":
                connection.exec_driver_sql("PRAGMA synchronous = OFF")
            elif engine.name in ("mysql", "mariadb"):
                connection.exec_driver_sql("SET sql_mode = 'NO_AUTO_VALUE_ON_ZERO'")  # the id of VCPU
            metadata.create_all(connection, checkfirst=False)
            for table in metadata.tables.values():
                wanted = not tables_only or table.name in ("alembic_version", "cell_mappings")
                rows = list_rows(name, table.name) if wanted else []
                if rows and table.name == "instance_actions_events":
                    actions = {row["id"]: row["instance_uuid"] for row in list_rows(name, "instance_actions")}
                    rows = [row for row in rows if actions[row["action_id"]] not in dropped]
                if rows := [row for row in rows if name == "placement" or dropped.isdisjoint(row.values())]:
                    connection.execute(table.insert(), rows)


if __name__ == "__main__":
    record(lambda name: f"mysql+pymysql://openstack:{os.environ['OS_PASSWORD']}@controller/{name}")
