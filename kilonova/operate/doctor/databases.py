"""Checks of one database: connection, schema revision, clock, and any proxy or pooler in front of it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from kilonova.conf import database_urls
from kilonova.core import clock, clock_skew
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Finding, Report
from kilonova.operate.placement import status
from kilonova.placement.store.db_sync import REVISIONS
from kilonova.sql import connectivity, migrate, proxy_checks
from kilonova.sql.database_clock import read_database_time
from kilonova.sql.engine import Database
from kilonova.sql.urls import mask_password


def check(
    report: Report, closing: ExitStack, name: str, setting: str, revisions: str, opener: Callable[[], Database]
) -> Database | None:
    """Run the health checks of one database, and return it opened; None if it is unusable.

    report: collects the results.
    closing: closes the database later.
    setting: the option or command that sets its URL.
    revisions: the package of its migrations.
    opener: a function that opens it.
    """
    opened: list[Database] = []

    def probe() -> str:
        database = opener()
        closing.callback(database.dispose)
        _connect(database, revisions)
        opened.append(database)
        _check_proxies(database)
        return f"{mask_password(database.url)} at revision {migrate.get_revision(database)}"

    if not report.check(f"database {name}", setting, probe):
        return None
    if opened[0].dialect != "sqlite":
        report.check(f"clock of {name}", "NTP on this host and on the database server", lambda: _check_clock(opened[0]))
    return opened[0]


def build_opener(conf: Any, group: str) -> Callable[[], Database]:
    """Return a function that opens the database of an option group, without creating any directory."""
    return lambda: database_urls.build_opener(conf, group)(database_urls.get_url(conf, group))


def check_placement(report: Report, closing: ExitStack, conf: Any) -> None:
    """Check Placement's database, and report what `kilonova placement status` finds wrong in it."""
    opener = build_opener(conf, "placement_database")
    if database := check(report, closing, "placement", "[placement_database] connection", REVISIONS, opener):
        for status_check in status.run_checks(database, conf.placement.incomplete_consumer_project_id):
            if status_check.result:
                name = f"placement {status_check.name.lower()}"
                report.add(Finding(name, status_check.result, status_check.details, "See `kilonova placement status`"))


def _connect(database: Database, revisions: str) -> None:
    if database.dialect == "sqlite" and not Path(database.url.database or "").is_file():
        raise CheckFailed(f"There is no file {database.url.database}.")
    connectivity.wait(database)
    try:
        migrate.require(database, revisions)
    except (migrate.DatabaseEmpty, migrate.DatabaseOlder) as error:
        raise CheckFailed(error.text, "kilonova db sync") from error
    except migrate.DatabaseNewer as error:
        raise CheckFailed(error.text, "Upgrade Kilonova on this host") from error


def _check_proxies(database: Database) -> None:
    if len(nodes := proxy_checks.list_galera_nodes(database.url)) > 1:
        raise CheckWarning(f"Connections reach several nodes of Galera ({', '.join(nodes)}). It must have one writer.")
    if proxy_checks.prepares_through_pooler(database):
        raise CheckWarning(
            "A pooler such as PgBouncer answers. In transaction mode it may need ?prepare_threshold=none."
        )


def _check_clock(database: Database) -> str:
    before = clock.utcnow()
    database_time = read_database_time(database)
    skew = max(before - database_time, database_time - clock.utcnow())
    if skew > clock_skew.MAX_SKEW:
        raise CheckWarning(f"It differs from that of this host by {skew.total_seconds():.0f} seconds.")
    return "agrees with this host"
