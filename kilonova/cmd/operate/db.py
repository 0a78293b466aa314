"""`kilonova db`: creates and upgrades the tables of all configured databases, and archives deleted servers.

`--api`, `--cell` and `--placement` choose the databases. The default is every database with a `connection` option. If
no database has that option, the default is all databases, as SQLite files. The cell databases are those in the cell
registry, plus the one in `[database]`.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.operate import db_archive
from kilonova.cmd.support import config_options, table_output
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError

if TYPE_CHECKING:
    from kilonova.sql.denormalized_table_checks import TableCheck
    from kilonova.sql.engine import Database

GROUPS: Final = {"api": "api_database", "cell": "database", "placement": "placement_database"}
LOCAL: Final = "local"
ACTIONS: Final = {
    "sync": "create or upgrade the tables, and repair derived tables; safe to repeat",
    "version": "show the schema revision of each database",
}
_API_REVISION_OF_FIRST_RELEASE: Final = "0003"
_STOP_CONDUCTORS: Final = (
    "kilonova: In this upgrade, stop all old conductors before you start a new one:"
    " they cannot run the workflows that new conductors create."
)


@dataclass(frozen=True)
class DatabaseTarget:
    """A database that `kilonova db` acts on, with the functions that upgrade and check it.

    revisions: the package with its migrations.
    check: compares its derived tables with their sources, and repairs them if its second argument is true.
    """

    name: str
    database: Database
    prepare: Callable[[Database], None]
    revisions: str
    check: Callable[[Database, bool], list[TableCheck]]


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options and actions."""
    config_options.add_options(parser)
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    add_schema_actions(actions)
    db_archive.configure(actions)


def add_schema_actions(actions: Any) -> None:
    """Add the actions `sync` and `version` to the subparsers of a command."""
    for name, text in ACTIONS.items():
        child = actions.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
        config_options.add_options(child, inner=True)
        for kind, group in GROUPS.items():
            where = "every cell's database" if kind == "cell" else f"the database of [{group}]"
            child.add_argument(
                f"--{kind}", dest="kinds", action="append_const", const=kind, help=f"act only on {where}"
            )
        names, text = ("--local_cell", "--local-cell"), "act only on the cell database in [database]"
        child.add_argument(*names, dest="kinds", action="append_const", const=LOCAL, help=text)
        if name == "version":
            table_output.add_format_option(child)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action. A failing database gives exit code 1, but does not stop the others."""
    actions = {"sync": sync, "version": show_versions}
    return actions.get(arguments.action, db_archive.run)(arguments)


def sync(arguments: argparse.Namespace) -> int:
    """Upgrade each database and print the result."""
    failed = False
    for target in list_targets(arguments):
        try:
            print(f"{target.name}: {_upgrade(target, arguments.wait)}", flush=True)
            _repair_derived_tables(target)
        except KilonovaError as error:
            failed = True
            print(f"kilonova: {target.name}: {error.text}", file=sys.stderr, flush=True)
        finally:
            target.database.dispose()
    return 1 if failed else 0


def show_versions(arguments: argparse.Namespace) -> int:
    """Print the revision of each database. Raises BadConfiguration."""
    from kilonova.sql import connectivity, migrate
    from kilonova.sql.urls import mask_password

    config_options.load_existing(arguments)
    rows = []
    for target in list_targets(arguments):
        known = migrate.list_revisions(target.revisions)
        try:
            connectivity.wait(target.database, arguments.wait, report=config_options.print_notice)
            with connectivity.translate_errors(target.database):
                revision = migrate.get_revision(target.database)
            state = _describe_revision(revision, known)
            if revision == known[-1]:
                state = _describe_derived_tables(target) or state
        except KilonovaError as error:
            revision, state = None, error.text
        rows.append((target.name, mask_password(target.database.url), revision, known[-1], state))
        target.database.dispose()
    table_output.show(("Database", "Address", "Revision", "Newest", "State"), rows, arguments.format)
    return 0


def list_targets(arguments: argparse.Namespace) -> Iterator[DatabaseTarget]:
    """Yield the chosen databases. The API database comes first, because it contains the registry of cells."""
    from kilonova.conf import database_urls
    from kilonova.db import schema_sync
    from kilonova.placement.store import db_sync

    conf = config_options.load(arguments)
    placement_conf = config_options.load(arguments, "placement")
    conf_by_kind = {kind: placement_conf if kind == "placement" else conf for kind in GROUPS}
    configured = {kind for kind, group in GROUPS.items() if database_urls.is_configured(conf_by_kind[kind], group)}
    if not (configured or config_options.list_files(arguments)):
        config_options.print_notice(
            f"Warning: There is no configuration file, so the default SQLite files in {conf.state_path} are used."
            " Name the deployment's file with --config-file."
        )
    chosen = set(arguments.kinds or configured or GROUPS)
    cell = (schema_sync.prepare_cell, schema_sync.CELL_REVISIONS, _check_cell)
    if "api" in chosen:
        database = database_urls.open_database(conf, "api_database")
        yield DatabaseTarget(
            "api", database, schema_sync.prepare_api, schema_sync.API_REVISIONS, partial(_check_api, conf)
        )
    if "placement" in chosen:
        database = database_urls.open_database(placement_conf, "placement_database")
        yield DatabaseTarget("placement", database, db_sync.prepare, db_sync.REVISIONS, _check_placement)
    if LOCAL in chosen:
        yield DatabaseTarget("cell", database_urls.open_database(conf, "database"), *cell)
    elif "cell" in chosen:
        registry = "api" in chosen or "api" in configured or not configured
        for name, database in _list_cell_databases(conf, arguments.wait if registry else None):
            yield DatabaseTarget(name, database, *cell)


def _list_cell_databases(conf: Any, timeout: float | None) -> Iterator[tuple[str, Database]]:
    """Yield the name and database of each registered cell, then `[database]` if it is not registered.

    timeout: seconds to wait for the API database; None to skip the cell registry.
    """
    from kilonova.cells.cell_urls import find_configured_cell
    from kilonova.conf import database_urls

    cells = [] if timeout is None else _read_cell_registry(conf, timeout)
    open_database = database_urls.build_opener(conf)
    for cell in cells:
        yield cell.name or cell.uuid, open_database(cell.database_connection)
    if find_configured_cell(cells, database_urls.get_url(conf, "database")) is None:
        yield "cell", database_urls.open_database(conf, "database")


def _read_cell_registry(conf: Any, timeout: float) -> list[Any]:
    """Return the registered cells; none if the API database has no tables yet."""
    from kilonova.cells import registry
    from kilonova.conf import database_urls
    from kilonova.sql import connectivity, migrate

    api = database_urls.open_database(conf, "api_database")
    try:
        connectivity.wait(api, timeout, report=config_options.print_notice)
        with connectivity.translate_errors(api):
            if migrate.get_revision(api) is None:
                return []
            return registry.list_cells(api)
    finally:
        api.dispose()


def _upgrade(target: DatabaseTarget, timeout: float) -> str:
    from kilonova.db.schema_sync import API_REVISIONS
    from kilonova.sql import connectivity, migrate
    from kilonova.sql.urls import mask_password

    connectivity.wait(target.database, timeout, report=config_options.print_notice)
    with connectivity.translate_errors(target.database):
        before = migrate.get_revision(target.database)
        target.prepare(target.database)
        after = migrate.get_revision(target.database)
    where = mask_password(target.database.url)
    if before == after:
        return f"{where} is at revision {after} already"
    if before is None or before == migrate.INCOMPLETE:
        return f"{where} created at revision {after}"
    if target.revisions == API_REVISIONS and before <= _API_REVISION_OF_FIRST_RELEASE:
        print(_STOP_CONDUCTORS, file=sys.stderr, flush=True)
    return f"{where} upgraded from revision {before} to {after}"


def _repair_derived_tables(target: DatabaseTarget) -> None:
    """Check and repair a database's denormalized tables, and print the number of corrections.

    A table that cannot be checked only causes a warning, because its check may need another database.
    """
    for name, wrong, error in target.check(target.database, True):
        if error:
            print(f"kilonova: {target.name}: table {name} could not be checked: {error}", file=sys.stderr, flush=True)
        else:
            print(f"{target.name}: corrected {wrong} entries of table {name}", flush=True)


def _describe_derived_tables(target: DatabaseTarget) -> str:
    """Describe a database's denormalized tables that are out of date or cannot be checked; "" if none."""
    return "; ".join(
        f"{name} could not be checked: {error}" if error else f"{name} is out of date: run `kilonova db sync`"
        for name, _, error in target.check(target.database, False)
    )


def _check_api(conf: Any, api: Database, repair: bool) -> list[TableCheck]:
    from kilonova.cells import denormalized_tables
    from kilonova.cells.cell_databases import Cells
    from kilonova.conf import database_urls
    from kilonova.sql import connectivity, denormalized_table_checks

    with connectivity.translate_errors(api):
        cells = Cells(api, database_urls.build_opener(conf))
    try:
        return denormalized_table_checks.check(denormalized_tables.list_api_tables(cells), repair=repair)
    finally:
        for cell in cells.list_all():
            cell.database.dispose()


def _check_cell(database: Database, repair: bool) -> list[TableCheck]:
    from kilonova.cells import denormalized_tables
    from kilonova.sql import denormalized_table_checks as derived

    return derived.check(denormalized_tables.list_cell_tables(database), repair=repair)


def _check_placement(database: Database, repair: bool) -> list[TableCheck]:
    from kilonova.placement.store import project_usages
    from kilonova.sql import denormalized_table_checks

    return denormalized_table_checks.check(project_usages.derived_tables(database), repair=repair)


def _describe_revision(revision: str | None, known: list[str]) -> str:
    from kilonova.sql.migrate import INCOMPLETE, is_openstack_revision

    if revision == INCOMPLETE:
        return "incomplete: run `kilonova db sync`"
    if revision is None:
        return "no tables: run `kilonova db sync`"
    if revision == known[-1]:
        return "up to date"
    if is_openstack_revision(revision):
        return "belongs to Nova or another OpenStack service"
    return "older: run `kilonova db sync`" if revision in known else "newer than this program"
