"""The history of the servers that a failed chaos run names, because its databases are deleted afterwards."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

import sqlalchemy as sa

from kilonova.sql.engine import Database
from kilonova.workflows.engine import state_machine
from tests.deploy.deployment import Deployment

_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_LAST_WORKFLOWS: Final = 8
_MIGRATIONS: Final = "SELECT instance_uuid, uuid, migration_type, status, source_compute, dest_compute FROM migrations"
_SERVERS: Final = "SELECT uuid, vm_state, task_state, host FROM instances"
_WORKFLOWS: Final = "SELECT subject, created_at, name, state, log FROM workflows"


def describe(made: Deployment, problems: Iterable[str]) -> Iterator[str]:
    """Yield the row, migrations and last workflows of each server that the problems name, directly or by migration."""
    named = set(_UUID.findall(" ".join(problems)))
    migrations = _read(made, ("cell",), _MIGRATIONS)
    named |= {row.instance_uuid for row in migrations if row.uuid in named}
    servers = _read(made, ("cell",), _SERVERS)
    workflows = sorted(_read(made, ("api", "cell"), _WORKFLOWS))
    for uuid in sorted(named & {row.subject for row in workflows}):
        yield f"server {uuid}: {[tuple(row[1:]) for row in servers if row.uuid == uuid]}"
        yield from (f"  migration {tuple(row[1:])}" for row in migrations if row.instance_uuid == uuid)
        for row in [row for row in workflows if row.subject == uuid][-_LAST_WORKFLOWS:]:
            yield f"  {row.created_at} {row.name} {row.state}: {', '.join(_list_steps(row.log))}"


def _list_steps(log: str) -> Iterator[str]:
    for period in state_machine.decode(log).timeline:
        words = ("undo" if period.undo else "", period.step, period.result, period.failure and period.failure.code)
        yield " ".join(filter(None, words))


def _read(made: Deployment, prefixes: tuple[str, ...], query: str) -> list[Any]:
    rows: list[Any] = []
    for name in (one for one in made.databases if one.startswith(prefixes)):
        database = Database(made.url(name))
        with database.read() as connection:
            rows += connection.execute(sa.text(query)).all()
        database.dispose()
    return rows
