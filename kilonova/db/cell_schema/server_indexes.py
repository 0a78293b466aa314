"""Indexes of the `instances` table: one for each column by which the API sorts or looks up servers.

Within an index, servers with equal values are ordered by creation time. So a list query reads about as many rows as it
returns, whether it sorts or filters by the column. Every index includes the project, so that servers of other projects
are skipped without reading their rows.

Partial indexes exclude deleted servers. MariaDB and MySQL have no partial indexes, so there each index starts with the
column `deleted` instead. SQLite does not get such indexes: it has no statistics on values, and would prefer them to
better ones.
"""

from __future__ import annotations

from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.db.cell_schema.servers import instances
from kilonova.sql.types import restrict_to_dialects

INDEXED: Final = (
    "access_ip_v4", "access_ip_v6", "auto_disk_config", "availability_zone", "config_drive", "created_at",
    "display_description", "display_name", "host", "hostname", "image_ref", "instance_type_id", "kernel_id", "key_name",
    "launch_index", "launched_at", "locked_by", "node", "power_state", "progress", "project_id", "ramdisk_id",
    "reservation_id", "root_device_name", "task_state", "terminated_at", "updated_at", "user_id", "uuid", "vm_state",
)  # fmt: skip
"""Columns that are indexed for non-deleted servers."""

INDEXED_FOR_DELETED: Final = ("created_at", "project_id", "updated_at")
"""Columns that are also indexed for deleted servers. On MariaDB and MySQL, all of INDEXED are."""

_WITH_PARTIAL: Final = ("sqlite", "postgresql")
_WITHOUT_PARTIAL: Final = ("mysql", "mariadb")


def _set_postgresql_condition(where: Any, index: sa.Index, connection: Any, **_: Any) -> None:
    if connection.dialect.name == "postgresql":
        index.dialect_options["postgresql"]["where"] = where


def _add_index(name: str, column: str, where: sa.ColumnElement[bool] | None) -> None:
    """Add a partial index (SQLite, PostgreSQL) or, if `where` is None, a full index (MySQL, MariaDB)."""
    key_columns = (column, "created_at", "id", "project_id")
    columns = dict.fromkeys(("deleted", *key_columns) if where is None else (*key_columns, "deleted"))
    index = sa.Index(name, *[instances.c[key] for key in columns], sqlite_where=where)
    # As an argument of the index, the option would make every process import SQLAlchemy's PostgreSQL dialect.
    sa.event.listen(index, "before_create", partial(_set_postgresql_condition, where))
    restrict_to_dialects(index, _WITHOUT_PARTIAL if where is None else _WITH_PARTIAL)


for _name in INDEXED:
    _add_index(f"instances_{_name}", _name, instances.c.deleted == sa.false())
    _add_index(f"instances_deleted_{_name}", _name, None)
for _name in INDEXED_FOR_DELETED:
    _add_index(f"instances_of_deleted_{_name}", _name, instances.c.deleted == sa.true())
