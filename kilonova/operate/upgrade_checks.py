"""The checks of `nova-status upgrade check`. Installers run them before `db sync` of a new release, and after it."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from typing import Any, Final

from kilonova.cells import registry
from kilonova.cells.cell_databases import CELL0
from kilonova.clients import placement, volumes
from kilonova.clients.rest import RestClient
from kilonova.conf import database_urls
from kilonova.conf.review import review
from kilonova.core import releases
from kilonova.core.humanize import format_list
from kilonova.db.queries import cloud_status, hosts
from kilonova.db.schema_sync import API_REVISIONS, CELL_REVISIONS
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Finding, Report, format_error
from kilonova.sql import connectivity, migrate
from kilonova.sql.engine import Database
from kilonova.wiring.service_users import ServiceUsers

_TIMEOUT: Final = 120.0  # seconds for each check


def run_checks(conf: Any) -> list[Finding]:
    """Run all checks, and return their results."""
    report = Report(_TIMEOUT, lambda _finding: None)
    checks: dict[str, Callable[[Any], str]] = {
        "Cells v2": _check_cells,
        "Database schemas": _check_schemas,
        "Agent releases": _check_agents,
        "Placement API": _check_placement,
        "Cinder API": _check_cinder,
        "Configuration": _check_configuration,
    }
    for name, check in checks.items():
        report.check(name, "", partial(check, conf))
    return report.findings


def _open_api(conf: Any, closing: ExitStack) -> Database:
    if not database_urls.is_configured(conf, "api_database"):
        raise CheckFailed("[api_database] connection is not set.")
    api = database_urls.open_database(conf, "api_database")
    closing.callback(api.dispose)
    _is_current(api, API_REVISIONS)
    return api


def _open_cell(conf: Any, closing: ExitStack, cell: Any) -> Database:
    database = database_urls.build_opener(conf)(cell.database_connection)
    closing.callback(database.dispose)
    return database


def _is_current(database: Database, revisions: str) -> bool:
    """Return whether a database has this release's schema, or an older one. Raises an error for any other state."""
    try:
        with connectivity.translate_errors(database):
            migrate.require(database, revisions)
    except migrate.DatabaseOlder:
        return False
    return True


def _check_cells(conf: Any) -> str:
    with ExitStack() as closing:
        api = _open_api(conf, closing)
        cells = registry.list_cells(api)
        if all(cell.uuid != CELL0 for cell in cells):
            raise CheckFailed("cell0 is not registered: run `nova-manage cell_v2 map_cell0`.")
        if len(cells) < 2:
            raise CheckFailed("There is no cell for servers: run `nova-manage cell_v2 create_cell`.")
        if registry.list_hosts(api):
            return ""
        for cell in cells:
            with _open_cell(conf, closing, cell).read() as connection:
                if hosts.list_cell_hosts(connection):
                    raise CheckFailed("No host is mapped to its cell: run `nova-manage cell_v2 discover_hosts`.")
    return "No host has registered yet. Run `nova-manage cell_v2 discover_hosts` when the hosts are up."


def _check_schemas(conf: Any) -> str:
    with ExitStack() as closing:
        api = _open_api(conf, closing)
        older = [] if _is_current(api, API_REVISIONS) else ["api"]
        for cell in registry.list_cells(api):
            if not _is_current(_open_cell(conf, closing, cell), CELL_REVISIONS):
                older.append(cell.name or cell.uuid)
    if older:
        raise CheckWarning(f"Run `nova-manage api_db sync` and `db sync` to upgrade: {', '.join(older)}.")
    return ""


def _check_agents(conf: Any) -> str:
    """Fail for agents that this release does not support. It reads only columns that every earlier schema has."""
    oldest = releases.OLDEST_AGENT_RELEASE
    found: dict[str, str | None] = {}
    with ExitStack() as closing:
        for cell in registry.list_cells(_open_api(conf, closing)):
            database = _open_cell(conf, closing, cell)
            with connectivity.translate_errors(database), database.read() as connection:
                found |= cloud_status.get_releases(connection)
    if old := sorted(host for host, release in found.items() if releases.is_older(release, oldest)):
        raise CheckFailed(f"Upgrade the agents of these hosts first, to {oldest} or later: {format_list(old)}.")
    return ""


def _check_placement(conf: Any) -> str:
    _probe(ServiceUsers(conf).create_client("placement"), "/resource_providers?name=none", placement.DEFAULT_VERSION)
    return ""


def _check_cinder(conf: Any) -> str:
    """Check Cinder only if `[cinder]` has credentials, because a cloud need not have volumes."""
    users = ServiceUsers(conf)
    if users.find_credentials_group("cinder") != "cinder":
        return "Not checked, because [cinder] has no credentials."
    try:
        _probe(users.create_client("cinder"), "/volumes?limit=1", volumes.VERSION)
    except CheckFailed:
        raise
    except Exception as error:
        raise CheckWarning(format_error(error)) from error
    return ""


def _probe(rest: RestClient, path: str, version: str) -> None:
    response = rest.request("GET", path, version=version)
    if response.status == 406:
        raise CheckFailed(f"The {rest.service} service lacks the microversion {version}.")
    rest.expect(response)


def _check_configuration(conf: Any) -> str:
    review(conf, ("api", "conductor", "scheduler")).require_usable()
    return ""
