"""`kilonova db archive_deleted_rows` and `kilonova db purge`: archive deleted servers and purge the archive.

Exit code 0 on success. With --exit-codes nova, the codes are those of the `nova-manage` commands of the same names: 1
if servers were archived and 0 if there were none; 0 if rows were purged and 3 if there were none.
"""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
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
_DATE_FORMATS: Final = (
    "%m/%d/%y", "%m/%d/%Y", "%Y/%m/%d", "%b %d %Y", "%B %d %Y", "%d %b %Y", "%a %b %d %H:%M:%S %Y",
    "%a %b %d %H:%M:%S %Z %Y", "%a %b %d %H:%M:%S %z %Y", "%a %b %d %I:%M:%S %p %Z %Y", "%a %d %b %Y %I:%M:%S %p %Z",
    "%a, %d %b %Y %H:%M:%S %z",
)  # fmt: skip


def configure(actions: Any, *, raw: bool = False) -> None:
    """Add the `archive_deleted_rows` and `purge` actions to `kilonova db`.

    raw: leave --before and --max_rows as text, for a caller that has exit codes of its own for invalid values.
    """
    parse_date, parse_rows = (str, str) if raw else (parse_datetime, _parse_positive_int)
    for name, text in _TEXTS.items():
        parser = actions.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
        config_options.add_options(parser, inner=True)
        add = parser.add_argument
        add("--before", type=parse_date, metavar="DATE", help="act only on servers deleted before this time (UTC)")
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
        add("--max_rows", "--max-rows", type=parse_rows, default="1000", metavar="N", help=text)
        add("--until-complete", action="store_true", help="repeat until all deleted servers are archived")
        text = "seconds between the batches of --until-complete (default %(default)g)"
        add("--sleep", type=config_options.parse_seconds, default=0.0, metavar="SECONDS", help=text)
        add("--task-log", action="store_true", help="accepted for compatibility; conductors delete old usage audits")
        add("--purge", action="store_true", help="purge the archive tables after archiving")


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action for all registered cells."""
    with _open_cells(arguments) as cells:
        return _archive(arguments, cells) if arguments.action == ARCHIVE else _purge(arguments, cells)


def _archive(arguments: argparse.Namespace, cells: Cells) -> int:
    from kilonova.compute import archive
    from kilonova.core import clock

    if arguments.task_log:
        config_options.print_notice("--task-log has nothing to do: conductors delete usage audits after 400 days.")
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

    conf = config_options.load_existing(arguments)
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


def parse_datetime(text: str) -> datetime:
    """Parse a time in ISO 8601 or as `date` prints it. It is in UTC, unless it names an offset or the local zone."""
    from kilonova.core import clock

    with suppress(ValueError):
        return clock.from_iso(text)
    for form in _DATE_FORMATS:
        with suppress(ValueError):
            parsed = datetime.strptime(text.strip(), form)
            is_local = "%Z" in form and not {"UTC", "GMT"} & set(text.upper().split())
            return parsed.astimezone(UTC).replace(tzinfo=None) if is_local or parsed.tzinfo else parsed
    raise argparse.ArgumentTypeError(f"{text} is not a date such as 2026-01-31 or 2026-01-31T12:00:00")


def _parse_positive_int(text: str) -> int:
    if not (text.isascii() and text.isdigit() and int(text)):
        raise argparse.ArgumentTypeError(f"{text} is not a number above 0")
    return int(text)
