"""`kilonova placement import`: copies the database of OpenStack's Placement; later runs copy only changes.

Exit code 0 if both databases are equal, 1 if they would differ, in which case nothing was written, and 2 after a
failure.
"""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import Any

from kilonova.cmd.support import config_options, table_output
from kilonova.cmd.support.progress import ProgressPrinter
from kilonova.cmd.support.service_process import BadConfiguration


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova placement import` to its argument parser."""
    add = parser.add_argument
    where = parser.add_mutually_exclusive_group(required=True)
    where.add_argument("--from", dest="source", metavar="URL", help="URL of the database to copy")
    text = "read the source database's URL from a placement.conf or nova.conf, to keep it off the command line"
    where.add_argument("--from-config", dest="source_config", type=Path, metavar="FILE", help=text)
    add("--merge", action="store_true", help="keep providers that exist only in the target database")
    add("--overwrite", action="store_true", help="discard local changes and copy the source exactly")
    add("--dry-run", action="store_true", help="show what would change, and write nothing")


def run(arguments: argparse.Namespace, conf: Any) -> int:
    """Import the source database, and print a comparison of both databases."""
    from kilonova.conf import database_urls
    from kilonova.operate.placement import importer
    from kilonova.placement.store.claims import IncompleteConsumer
    from kilonova.sql import connectivity

    incomplete_consumer = IncompleteConsumer(
        conf.placement.incomplete_consumer_project_id, conf.placement.incomplete_consumer_user_id
    )
    how = importer.ImportOptions(
        merge=arguments.merge and not arguments.overwrite,
        overwrite=arguments.overwrite,
        dry_run=arguments.dry_run,
        incomplete=incomplete_consumer,
    )
    database = database_urls.open_database(conf, "placement_database")
    try:
        connectivity.wait(database, arguments.wait, report=config_options.print_notice)
        outcome = importer.run(database, _get_source_url(arguments), how, ProgressPrinter())
    finally:
        database.dispose()
    rows = [(row.what, row.source, row.here, row.here - row.source) for row in outcome.compared]
    table_output.show(("What", "Source", "Here", "Difference"), rows, arguments.format)
    _print_outcome(outcome, dry_run=how.dry_run)
    return 0 if outcome.equal else 1


def _print_outcome(outcome: Any, *, dry_run: bool) -> None:
    for note in outcome.notes:
        config_options.print_notice(f"At the source: {note}.")
    done = ", ".join(f"{count} {what} {how}" for (what, how), count in sorted(outcome.done.items())) or "nothing to do"
    if not outcome.equal:
        config_options.print_notice(
            "The copy would differ from the source, so nothing was written. Please report this bug with the table."
        )
    elif dry_run:
        config_options.print_notice(f"Would be done: {done}. Nothing was written.")
    else:
        config_options.print_notice(f"Done: {done}. Both sides are equal.")


def _get_source_url(arguments: argparse.Namespace) -> str:
    """Return the URL of the source database. Raises BadConfiguration."""
    if arguments.source:
        return str(arguments.source)
    from kilonova.conf.load import ConfigError, load

    path = arguments.source_config
    try:
        conf = load([path], application="placement", warn=False)
    except ConfigError as error:
        raise BadConfiguration(str(error)) from error
    if not conf.placement_database.connection:
        raise BadConfiguration(f"{path} has no connection in [placement_database].")
    return str(conf.placement_database.connection)
