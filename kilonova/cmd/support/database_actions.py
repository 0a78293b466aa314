"""Tables of actions that work on the API database, such as those of `kilonova cell` and `nova-manage`."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import field
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import config_options, table_output
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells
    from kilonova.sql.engine import Database

Option = tuple[tuple[str, ...], Mapping[str, Any]]


@dataclass(frozen=True)
class Action:
    """A subcommand, with its help text, handler and options.

    codes: exit codes by error code.
    table: whether it prints a table and takes --format.
    """

    text: str
    run: Callable[[argparse.Namespace, Any, Database], int]
    options: tuple[Option, ...] = ()
    codes: Mapping[str, int] = field(default_factory=dict)
    table: bool = False


@dataclass(frozen=True)
class HostAction:
    """A subcommand that needs only the configuration, and therefore also runs on a compute host."""

    text: str
    run: Callable[[argparse.Namespace, Any], int]
    options: tuple[Option, ...] = ()


def build_flag(name: str, text: str) -> Option:
    """Build an option that takes no value."""
    return (name,), {"action": "store_true", "help": text}


def configure(parser: argparse.ArgumentParser, actions: Mapping[str, Action | HostAction]) -> None:
    """Add the configuration options and the actions to a command's parser."""
    config_options.add_options(parser)
    children = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    for name, action in actions.items():
        add_action(children, name, action)


def add_action(children: Any, name: str, action: Action | HostAction) -> None:
    """Add one action to the subparsers of a command."""
    child = children.add_parser(name, help=action.text, description=action.text[0].upper() + action.text[1:] + ".")
    config_options.add_options(child, inner=True)
    for names, options in action.options:
        child.add_argument(*names, **options)
    if isinstance(action, Action) and action.table:
        table_output.add_format_option(child)


def run(action: Action, arguments: argparse.Namespace, *, program: str = "kilonova", failure: int = 1) -> int:
    """Run an action on the API database, whose tables must exist, and return the exit code.

    failure: the exit code of errors that `action.codes` does not list.
    """
    from kilonova.conf import database_urls
    from kilonova.db.schema_sync import require_api
    from kilonova.sql import connectivity

    conf = config_options.load_existing(arguments)
    api = database_urls.open_database(conf, "api_database")
    try:
        connectivity.wait(api, arguments.wait, report=config_options.print_notice)
        with connectivity.translate_errors(api):
            require_api(api)
            return action.run(arguments, conf, api)
    except KilonovaError as error:
        print(f"{program}: {to_printable(error.text)}", file=sys.stderr)
        return action.codes.get(error.code, failure)
    finally:
        api.dispose()


@contextmanager
def open_cells(conf: Any, api: Database) -> Iterator[Cells]:
    """Open the databases of the registered cells. Each connects when it is first used."""
    from kilonova.cells.cell_databases import Cells
    from kilonova.conf import database_urls

    cells = Cells(api, database_urls.build_opener(conf))
    try:
        yield cells
    finally:
        for cell in cells.list_all():
            cell.database.dispose()


def parse_count(text: str) -> int | None:
    """Parse a number above 0, or return None. Nova has exit codes of its own for other values."""
    return int(text) if text.isascii() and text.isdigit() and len(text) < 19 and int(text) else None
