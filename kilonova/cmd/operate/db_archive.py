"""`kilonova db archive_deleted_rows` and `kilonova db purge`: archive deleted servers and purge the archive.

Exit code 0 on success. With --exit-codes nova, the codes are those of the `nova-manage` commands of the same names: 1
if servers were archived and 0 if there were none; 0 if rows were purged and 3 if there were none.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import config_options

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells

ARCHIVE: Final = "archive_deleted_rows"
PURGE: Final = "purge"
_TEXTS: Final = {
    ARCHIVE: "move deleted servers to the archive tables, which the API does not read",
    PURGE: "delete archived servers",
}


def configure(actions: Any) -> None:
    """Add the `archive_deleted_rows` and `purge` actions to `kilonova db`."""
    for name, text in _TEXTS.items():
        parser = actions.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
        config_options.add_options(parser, inner=True)
        add = parser.add_argument
        add("--before", type=_parse_datetime, metavar="DATE", help="act only on servers deleted before this time (UTC)")
        add(
            "--exit-codes",
            choices=("kilonova", "nova"),
            default="kilonova",
            help="use Kilonova's exit codes or those of `nova-manage` (default: %(default)s)",
        )
        add("--verbose", action="store_true", help="print the number of archived servers or purged rows")
        add("--all-cells", action="store_true", help="accepted for compatibility; all cells are always included")
        if name == PURGE:
            add("--all", action="store_true", help="purge all archived servers")
            continue
        text = "maximum number of servers to archive in one batch (default %(default)s)"
        add("--max_rows", "--max-rows", type=_parse_positive_int, default=1000, metavar="N", help=text)
        add("--until-complete", action="store_true", help="repeat until all deleted servers are archived")
        text = "seconds between the batches of --until-complete (default %(default)g)"
        add("--sleep", type=config_options.parse_seconds, default=0.0, metavar="SECONDS", help=text)
        add("--purge", action="store_true", help="purge the archive tables after archiving")


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action for all registered cells."""
    with _open_cells(arguments) as cells:
        return _archive(arguments, cells) if arguments.action == ARCHIVE else _purge(arguments, cells)


def _archive(arguments: argparse.Namespace, cells: Cells) -> int:
    from kilonova.compute import archive
    from kilonova.core import clock

    before = arguments.before or clock.utcnow()
    count = batch = archive.archive(cells, before, arguments.max_rows)
    while batch and arguments.until_complete:
        clock.sleep(arguments.sleep)
        batch = archive.archive(cells, before, arguments.max_rows)
        count += batch
    if arguments.verbose:
        print(f"{count} deleted servers archived")
    if arguments.purge:
        rows = archive.purge(cells, before)
        if arguments.verbose:
            print(f"{rows} archived rows deleted")
    return int(arguments.exit_codes == "nova" and count > 0)


def _purge(arguments: argparse.Namespace, cells: Cells) -> int:
    from kilonova.compute import archive
    from kilonova.core import clock

    if arguments.before is None and not arguments.all:
        config_options.print_notice("kilonova: Choose the archived servers to delete with --before DATE or --all.")
        return 1
    rows = archive.purge(cells, arguments.before or clock.utcnow())
    if arguments.verbose:
        print(f"{rows} archived rows deleted")
    return 3 if arguments.exit_codes == "nova" and not rows else 0


@contextmanager
def _open_cells(arguments: argparse.Namespace) -> Iterator[Cells]:
    """Open the databases of all registered cells. Their schemas must match this release."""
    from kilonova.cells.cell_databases import Cells
    from kilonova.conf import database_urls
    from kilonova.db.schema_sync import require_api, require_cell
    from kilonova.sql import connectivity

    conf = config_options.load(arguments)
    api = database_urls.open_database(conf, "api_database")
    try:
        connectivity.wait(api, arguments.wait, report=config_options.print_notice)
        with connectivity.translate_errors(api):
            require_api(api)
            cells = Cells(api, database_urls.build_opener(conf))
    except BaseException:
        api.dispose()
        raise
    try:
        for cell in cells.list_all():
            connectivity.wait(cell.database, arguments.wait, report=config_options.print_notice)
            with connectivity.translate_errors(cell.database):
                require_cell(cell.database)
        yield cells
    finally:
        cells.close()


def _parse_datetime(text: str) -> datetime:
    from kilonova.core import clock

    try:
        return clock.from_iso(text)
    except ValueError:
        raise argparse.ArgumentTypeError(f"{text} is not a date such as 2026-01-31 or 2026-01-31T12:00:00") from None


def _parse_positive_int(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text)):
        raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
    return int(text)
