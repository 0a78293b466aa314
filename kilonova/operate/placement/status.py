"""Checks the state of Placement's database, for upgrades and support requests."""

from __future__ import annotations

import enum
from collections.abc import Callable, Sequence

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.placement.store import change_log, name_tables
from kilonova.placement.store.db_sync import REVISIONS
from kilonova.placement.store.schema import (
    allocations,
    change_heads,
    consumers,
    inventories,
    resource_classes,
    resource_providers,
    traits,
)
from kilonova.placement.store.schema import changes as change_rows
from kilonova.sql import connectivity, migrate
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database
from kilonova.sql.urls import mask_password


class Result(enum.IntEnum):
    """The severity of a Placement status check's result. The highest one is the command's exit code."""

    SUCCESS = 0
    WARNING = 1
    FAILURE = 2


@dataclass(frozen=True, slots=True)
class Check:
    """The result of one check of `kilonova placement status`."""

    name: str
    result: Result
    details: str


_count = sa.func.count
_PROVIDERS = sa.select(_count(), _count(resource_providers.c.root_id.distinct())).select_from(resource_providers)
_WITHOUT_ROOT = sa.select(_count()).where(resource_providers.c.root_id.is_(None))
_ROWS = {
    "Inventories": sa.select(_count()).select_from(inventories),
    "Allocations": sa.select(_count()).select_from(allocations),
    "Consumers": sa.select(_count()).select_from(consumers),
}
_INCOMPLETE = sa.select(_count()).where(consumers.c.project_id == sa.bindparam("project"))
_LOG = sa.select(_count()).select_from(change_rows)
_SLOTS = sa.select(_count(), sa.func.sum(change_heads.c.revision)).select_from(change_heads)


def run_checks(database: Database, incomplete_project: str) -> list[Check]:
    """Run the status checks on the Placement database and return their results. Stops if it is unusable.

    incomplete_project: the placeholder project id of consumers that were created without a project.
    """
    results: list[Check] = []
    for name, check in (("Database", _check_connection), ("Revision", _check_revision)):
        try:
            with connectivity.translate_errors(database):
                results.append(Check(name, Result.SUCCESS, check(database)))
        except KilonovaError as error:
            return [*results, Check(name, Result.FAILURE, error.text)]
    steps: Sequence[Callable[[Connection, str], list[Check]]] = (
        _check_standard_names,
        _count_rows,
        _check_roots,
        _check_incomplete_consumers,
        _check_change_log,
    )
    try:
        with connectivity.translate_errors(database), database.read() as connection:
            for step in steps:
                results += step(connection, incomplete_project)
    except KilonovaError as error:
        results.append(Check("Database", Result.FAILURE, error.text))
    return results


def _check_connection(database: Database) -> str:
    connectivity.wait(database)
    return mask_password(database.url)


def _check_revision(database: Database) -> str:
    migrate.require(database, REVISIONS)
    return f"{migrate.get_revision(database)}, the newest"


def _check_standard_names(connection: Connection, _project: str) -> list[Check]:
    missing = []
    for table, standard in (
        (resource_classes, name_tables.list_standard_classes()),
        (traits, name_tables.list_standard_traits()),
    ):
        present = set(connection.execute(sa.select(table.c.name)).scalars())
        missing += [name for name in standard if name not in present]
    if not missing:
        return [Check("Standard names", Result.SUCCESS, "complete")]
    text = f"{len(missing)} are missing ({missing[0]} and so on): run `kilonova placement db sync`"
    return [Check("Standard names", Result.WARNING, text)]


def _count_rows(connection: Connection, _project: str) -> list[Check]:
    providers, roots = connection.execute(_PROVIDERS).one()
    results = [Check("Providers", Result.SUCCESS, f"{providers} in {roots} trees")]
    for name, statement in _ROWS.items():
        results.append(Check(name, Result.SUCCESS, str(connection.execute(statement).scalar_one())))
    return results


def _check_roots(connection: Connection, _project: str) -> list[Check]:
    count = connection.execute(_WITHOUT_ROOT).scalar_one()
    text = f"{count} providers have none: run `kilonova placement heal`" if count else "every provider has one"
    return [Check("Roots", Result.FAILURE if count else Result.SUCCESS, text)]


def _check_incomplete_consumers(connection: Connection, incomplete_project: str) -> list[Check]:
    count = connection.execute(_INCOMPLETE, {"project": incomplete_project}).scalar_one()
    text = (
        f"{count} have no project but {incomplete_project}: usage of projects does not count them" if count else "none"
    )
    return [Check("Incomplete consumers", Result.WARNING if count else Result.SUCCESS, text)]


def _check_change_log(connection: Connection, _project: str) -> list[Check]:
    rows = connection.execute(_LOG).scalar_one()
    slots, transactions = connection.execute(_SLOTS).one()
    text = f"{int(transactions or 0)} transactions so far, {rows} changes kept, {slots} heads"
    if slots == change_log.SLOTS:
        return [Check("Change log", Result.SUCCESS, text)]
    return [
        Check("Change log", Result.FAILURE, f"{text} of {change_log.SLOTS}: writes fail until the others are there")
    ]
