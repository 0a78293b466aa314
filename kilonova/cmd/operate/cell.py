"""`kilonova cell`: registers cells and maps hosts to them.

Names, options and exit codes are those of `nova-manage cell_v2`. URLs that are not given come from the configuration.
They may be templates (`conf.url_templates`). Passwords in URLs are shown only with --verbose.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support import database_actions, table_output
from kilonova.cmd.support.database_actions import Action, Option, build_flag
from kilonova.core.errors import KilonovaError
from kilonova.core.url_masking import mask_database_url, mask_transport_url

if TYPE_CHECKING:
    from kilonova.cells.cell_urls import ConfiguredUrls
    from kilonova.sql.engine import Database

NAME: Final[Option] = (("--name",), {"help": "name of the cell"})
TRANSPORT: Final[Option] = (
    ("--transport-url", "--transport_url"),
    {"dest": "transport_url", "metavar": "URL", "help": "the cell's message broker (default [DEFAULT] transport_url)"},
)
DATABASE: Final[Option] = (
    ("--database_connection", "--database-connection"),
    {"dest": "database_connection", "metavar": "URL", "help": "the cell's database (default [database] connection)"},
)
VERBOSE: Final[Option] = (
    ("--verbose",),
    {"action": "store_true", "help": "print each cell and its newly mapped hosts"},
)


def build_uuid_option(*, required: bool) -> Option:
    """Build the option --cell_uuid."""
    options = {"dest": "cell_uuid", "required": required, "metavar": "UUID", "help": "the cell's uuid"}
    return ("--cell_uuid", "--cell-uuid"), options


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options and actions."""
    database_actions.configure(parser, ACTIONS)


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action and return its exit code."""
    return database_actions.run(ACTIONS[arguments.action], arguments)


def _map_cell0(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry
    from kilonova.conf import database_urls

    address = arguments.database_connection or database_urls.get_cell0_url(conf)
    registered = registry.map_cell0(api, address, _read_template_values(conf))
    print(f"cell0 {'is registered' if registered else 'was registered already'}: {mask_database_url(address)}")
    _warn_if_unreachable(conf, address)
    return 0


def _warn_if_unreachable(conf: Any, address: str) -> None:
    """Warn of a cell's unusable database. It is no error: as with Nova, an installer may create it afterwards."""
    from kilonova.conf import database_urls
    from kilonova.sql import connectivity

    database = database_urls.build_opener(conf)(address)
    try:
        with connectivity.translate_errors(database):
            if database.dialect != "sqlite":  # connecting would create the file
                connectivity.wait(database)
    except KilonovaError as error:
        print(f"kilonova: warning: {error.text} Create it, or correct its URL with `update_cell`.", file=sys.stderr)
    finally:
        database.dispose()


def _create(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry

    uuid = registry.create(
        api,
        name=arguments.name,
        transport_url=get_transport_url(arguments, conf),
        disabled=arguments.disabled,
        database_connection=get_database_url(arguments, conf),
        configured=_read_template_values(conf),
    )
    _warn_if_unreachable(conf, get_database_url(arguments, conf))
    if arguments.verbose:
        print(uuid)
    return 0


def _list(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry

    configured = _read_template_values(conf)

    def display(mask: Callable[[str], str], address: str) -> str:
        return address if arguments.verbose else mask(address)

    rows = [
        (
            row.name,
            row.uuid,
            display(mask_transport_url, configured.show_transport_url(row.transport_url)),
            display(mask_database_url, configured.show_database_url(row.database_connection)),
            bool(row.disabled),
        )
        for row in registry.list_cells(api)
    ]
    table_output.show(("Name", "UUID", "Transport URL", "Database Connection", "Disabled"), rows, arguments.format)
    return 0


def _update(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry

    if arguments.enable and arguments.disable:
        print("kilonova: A cell cannot be enabled and disabled at once.", file=sys.stderr)
        return 4
    names = ("name", "transport_url", "database_connection")
    values = {name: getattr(arguments, name) for name in names if getattr(arguments, name) is not None}
    if not values and not arguments.enable and not arguments.disable:  # take the URLs from the configuration
        values = {
            "transport_url": get_transport_url(arguments, conf),
            "database_connection": get_database_url(arguments, conf),
        }
    disabled = True if arguments.disable else False if arguments.enable else None
    registry.update(api, arguments.cell_uuid, disabled=disabled, configured=_read_template_values(conf), **values)
    if "database_connection" in values:
        _warn_if_unreachable(conf, values["database_connection"])
    return 0


def _delete(arguments: argparse.Namespace, _conf: Any, api: Database) -> int:
    from kilonova.cells import registry

    registry.delete(api, arguments.cell_uuid, force=arguments.force)
    return 0


def _discover(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry
    from kilonova.conf import database_urls

    cells = registry.discover(
        api, database_urls.build_opener(conf), arguments.cell_uuid, by_service=arguments.by_service
    )
    for cell in cells:
        if arguments.verbose:
            print(f"Cell {cell.name or cell.uuid}: {cell.hosts} hosts report, {len(cell.mapped)} of them are new")
            print(*(f"  {host} mapped to {cell.uuid}" for host in cell.mapped), sep="\n", end="\n" * bool(cell.mapped))
        for host, other in cell.elsewhere.items():
            text = f"Host {host} reports in cell {cell.uuid} and is mapped to cell {other}: remove one of the two."
            print(f"kilonova: {text}", file=sys.stderr)
    if any(cell.elsewhere for cell in cells):
        return 2
    return 1 if arguments.strict and not any(cell.mapped for cell in cells) else 0


def _list_hosts(arguments: argparse.Namespace, _conf: Any, api: Database) -> int:
    from kilonova.cells import registry

    rows = registry.list_hosts(api, arguments.cell_uuid)
    table_output.show(("Cell Name", "Cell UUID", "Hostname"), rows, arguments.format)
    return 0


def _delete_host(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry
    from kilonova.conf import database_urls

    registry.delete_host(api, database_urls.build_opener(conf), arguments.cell_uuid, arguments.host)
    return 0


def _read_template_values(conf: Any) -> ConfiguredUrls:
    from kilonova.cells.cell_urls import ConfiguredUrls

    return ConfiguredUrls(conf.database.connection, conf.transport_url)


def get_transport_url(arguments: argparse.Namespace, conf: Any) -> str:
    """Return --transport-url, or else the configured URL. Raises AddressMissing."""
    from kilonova.cells.registry import AddressMissing

    address = arguments.transport_url or conf.transport_url
    if not address:
        raise AddressMissing(what="message broker", option="--transport-url", setting="transport_url in [DEFAULT]")
    return str(address)


def get_database_url(arguments: argparse.Namespace, conf: Any) -> str:
    """Return --database_connection, or else the configured URL. Raises AddressMissing."""
    from kilonova.cells.registry import AddressMissing
    from kilonova.conf import database_urls

    if not arguments.database_connection and not database_urls.is_configured(conf, "database"):
        raise AddressMissing(what="database", option="--database_connection", setting="connection in [database]")
    return str(arguments.database_connection or database_urls.get_url(conf, "database"))


ACTIONS: Final[Mapping[str, Action]] = {
    "map_cell0": Action("register cell0, which stores the servers that found no host", _map_cell0, (
        (DATABASE[0], {**DATABASE[1], "help": "cell0's database (default [database] connection, ending in _cell0)"}),
    )),
    "create_cell": Action("register a cell", _create, (
        NAME, TRANSPORT, DATABASE, build_flag("--disabled", "send no new servers to the cell"),
        build_flag("--verbose", "print the new cell's uuid"),
    ), {"cell_exists": 2}),
    "list_cells": Action(
        "show the cells", _list, (build_flag("--verbose", "show the passwords in URLs"),), table=True,
    ),
    "update_cell": Action(
        "update a cell; without options, set its URLs from the configuration", _update, (
            build_uuid_option(required=True), NAME, TRANSPORT, DATABASE,
            build_flag("--disable", "send no new servers to the cell"),
            build_flag("--enable", "send new servers to the cell again"),
        ), {"no_such_cell": 1, "cell_exists": 3, "cell0_stays": 5, "database_address_unusable": 2,
            "cell_transport_invalid": 2}),
    "delete_cell": Action("remove a cell from the registry", _delete, (
        build_uuid_option(required=True),
        build_flag("--force", "delete the cell even if it has hosts or deleted servers"),
    ), {"no_such_cell": 1, "cell_has_hosts": 2, "cell_has_servers": 3, "cell_has_deleted_servers": 4}),
    "discover_hosts": Action("map new compute hosts to their cells", _discover, (
        build_uuid_option(required=False), build_flag("--strict", "exit with 1 if no new host is found"),
        build_flag("--by-service", "discover hosts by their services, not compute nodes"), VERBOSE,
    )),
    "list_hosts": Action("list the mapped hosts", _list_hosts, (build_uuid_option(required=False),), table=True),
    "delete_host": Action("remove a host that has no servers from its cell", _delete_host, (
        build_uuid_option(required=True), (("--host",), {"required": True, "help": "name of the host"}),
    ), {"no_such_cell": 1, "no_such_host": 2, "host_elsewhere": 3, "host_has_servers": 4}),
}  # fmt: skip
