"""Detects whether the services of a deployment still write to its databases, which may be Nova's or Kilonova's."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import sqlalchemy as sa

from kilonova.core import clock
from kilonova.sql import external_database
from kilonova.takeover import obstacle_kinds, snapshot
from kilonova.takeover.problems import Obstacle

_HEARTBEATS: Final = {"services": "{binary} on {host} (id {id})", "agents": "agent {id}"}
_WATCHED: Final = (
    "aggregate_hosts", "aggregate_metadata", "aggregates", "block_device_mapping", "build_requests",
    "flavor_extra_specs", "flavor_projects", "flavors", "instance_actions", "instance_groups", "instance_info_caches",
    "instance_mappings", "instance_metadata", "instance_system_metadata", "instances", "key_pairs", "migrations",
    "project_user_quotas", "quota_classes", "quotas", "tags",
)  # fmt: skip
_MARGIN: Final = 2.0  # seconds by which a heartbeat may be late
_MAX_NAMES: Final = 5


class ActivityWatch:
    """Compares the databases at its creation with those at `finish`. No clocks are compared: they may disagree.

    report_interval: seconds between the heartbeats of a service.
    Methods raise DatabaseUnreachable and DatabaseRejected.
    """

    def __init__(self, product: str, urls: Sequence[str], report_interval: float) -> None:
        self._product, self._urls = product, urls
        self._before = self._read()
        self._until = clock.monotonic() + report_interval + _MARGIN

    def finish(self) -> list[Obstacle]:
        """Wait until each running service must have sent a heartbeat, and return an obstacle if a row has changed."""
        clock.sleep(max(0.0, self._until - clock.monotonic()))
        after = self._read()
        changed = sorted(
            {key[1] for key in after.keys() | self._before.keys() if after.get(key) != self._before.get(key)}
        )
        if not changed:
            return []
        names = ", ".join(changed[:_MAX_NAMES]) + (
            f" and {len(changed) - _MAX_NAMES} more" if changed[_MAX_NAMES:] else ""
        )
        remedy = f"Stop all services of {self._product}, and whatever else writes to its databases."
        return [obstacle_kinds.RUNNING.of(self._product, f"It still writes: {names}.", remedy)]

    def finish_again(self) -> list[Obstacle]:
        """Return the result of `finish` after the APIs have had time to notice a new phase."""
        self._until = clock.monotonic() + _MARGIN
        return self.finish()

    def _read(self) -> dict[tuple[int, str], Any]:
        marks: dict[tuple[int, str], Any] = {}
        for number, url in enumerate(self._urls):
            with external_database.open_snapshot(url) as connection:
                names = set(sa.inspect(connection).get_table_names()) & {*_WATCHED, *_HEARTBEATS}
                tables = snapshot.describe_columns(connection, names)
                for name, table in tables.items():
                    found = _read_marks(connection, name, table, tables.get("instances"))
                    marks |= {(number, label): mark for label, mark in found.items()}
        return marks


def _read_marks(connection: sa.Connection, name: str, table: sa.Table, instances: sa.Table | None) -> dict[str, Any]:
    """Return values that change when a table is written. Deleted servers are left out, because they may be millions."""
    if name in _HEARTBEATS:
        rows = connection.execute(table.select()).mappings()
        return {_HEARTBEATS[name].format_map(row): dict(row) for row in rows}
    newest = (sa.func.max(table.c[column]) for column in ("id", "updated_at", "deleted_at") if column in table.c)
    statement = sa.select(sa.func.count(), *newest).select_from(table)
    if instances is not None and (table is instances or "instance_uuid" in table.c):
        if table is not instances:
            statement = statement.join(instances, instances.c.uuid == table.c.instance_uuid)
        is_flag = isinstance(instances.c.deleted.type, sa.Boolean)
        statement = statement.where(instances.c.deleted == (sa.false() if is_flag else 0))
    return {f"table {name}": tuple(connection.execute(statement).one())}
