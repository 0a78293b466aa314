"""`nova-manage db` and `api_db`: the actions of `kilonova db` with Nova's output and exit codes."""

from __future__ import annotations

import argparse
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.nova.global_options import EXIT_FAILED
from kilonova.cmd.operate import db, db_archive
from kilonova.cmd.support import config_options, database_actions
from kilonova.cmd.support.config_options import print_notice
from kilonova.cmd.support.database_actions import Action, parse_count

if TYPE_CHECKING:
    from kilonova.sql.engine import Database

_ONLINE: Final = "online_data_migrations"
_MAX_ROWS: Final = 2**31 - 1


def configure(parser: argparse.ArgumentParser, kind: str) -> None:
    """Add the actions of a category. kind: `api` or `cell`."""
    config_options.add_options(parser)
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    db.add_schema_actions(actions)
    actions.choices["sync"].add_argument("revision", nargs="?", help=argparse.SUPPRESS)
    actions.choices["version"].set_defaults(format=None)
    db_archive.configure(actions, raw=True)
    if kind == "cell":
        database_actions.add_action(actions, _ONLINE, _ONLINE_ACTION)


def run(arguments: argparse.Namespace, kind: str) -> int:
    """Run the chosen action and return Nova's exit code. Raises KilonovaError and ConfigError."""
    if arguments.action == _ONLINE:
        return database_actions.run(_ONLINE_ACTION, arguments, program="nova-manage", failure=EXIT_FAILED)
    if arguments.action not in db.ACTIONS:
        return _archive_or_purge(arguments)
    if arguments.action == "version" and arguments.format is None:
        return _print_revision(arguments, db.GROUPS[kind])
    arguments.kinds = [*(arguments.kinds or ()), kind]
    if arguments.action == "version":
        return db.show_versions(arguments)
    if arguments.revision is not None:
        print_notice("nova-manage: `sync` takes no revision: it always upgrades to the newest one.")
        return EXIT_FAILED
    return EXIT_FAILED if db.sync(arguments) else 0


def _print_revision(arguments: argparse.Namespace, group: str) -> int:
    from kilonova.conf import database_urls
    from kilonova.sql import connectivity, migrate

    database = database_urls.open_database(config_options.load_existing(arguments), group)
    try:
        connectivity.wait(database, arguments.wait, report=print_notice)
        with connectivity.translate_errors(database):
            print(migrate.get_revision(database))
    finally:
        database.dispose()
    return 0


def _archive_or_purge(arguments: argparse.Namespace) -> int:
    is_archive = arguments.action == db_archive.ARCHIVE
    if is_archive:
        arguments.max_rows = parse_count(arguments.max_rows)
        if arguments.max_rows is None or arguments.max_rows > _MAX_ROWS:
            print_notice(f"nova-manage: --max_rows takes a number from 1 to {_MAX_ROWS}.")
            return 2
    try:
        arguments.before = None if arguments.before is None else db_archive.parse_datetime(arguments.before)
    except argparse.ArgumentTypeError as error:
        print_notice(f"nova-manage: --before: {error}.")
        return 4 if is_archive else 2
    arguments.exit_codes = "nova"
    return db_archive.run(arguments)


def _check_migrated(arguments: argparse.Namespace, conf: Any, _api: Database) -> int:
    """Check that `sync` has run, which migrates the data together with the tables."""
    from kilonova.conf import database_urls
    from kilonova.db.schema_sync import require_cell
    from kilonova.sql import connectivity

    if arguments.max_count is not None and parse_count(arguments.max_count) is None:
        print_notice("nova-manage: --max-count takes a number above 0.")
        return 127
    if database_urls.is_configured(conf, "database"):
        database = database_urls.open_database(conf, "database")
        try:
            with connectivity.translate_errors(database):
                require_cell(database)
        finally:
            database.dispose()
    print("There is nothing to do: `db sync` and `api_db sync` migrate the data too.")
    return 0


_ONLINE_ACTION: Final = Action("check that the data is migrated, which `sync` does", _check_migrated, (
    (("--max-count",), {"metavar": "N", "help": "maximum number of rows to migrate"}),
))  # fmt: skip
