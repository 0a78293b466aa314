"""`nova-manage cell_v2`: the actions of `kilonova cell` with the behaviour that installers rely on, and four more."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from kilonova.cells.cell_databases import CELL0
from kilonova.cmd.operate import cell
from kilonova.cmd.support.config_options import print_notice
from kilonova.cmd.support.database_actions import Action, build_flag, open_cells, parse_count
from kilonova.core.errors import NotFound
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.sql.engine import Database

_NO_URL: Final = {"cell_address_missing": 1, "cell_transport_invalid": 1, "database_address_unusable": 1}
_VERIFY_CODES: Final = {
    "server_not_mapped": 1, "server_without_cell": 2, "server_not_archived": 3, "server_not_in_cell": 4,
}  # fmt: skip


def _map_cell0(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    """Register cell0 unless it exists. Installers repeat this with an old URL, and look for Nova's words."""
    from kilonova.cells import registry

    is_new = all(row.uuid != CELL0 for row in registry.list_cells(api))
    if not is_new:
        print("Cell0 is already setup")
    try:
        return cell.ACTIONS["map_cell0"].run(arguments, conf, api)
    except registry.Cell0Exists as error:
        print_notice(f"{error.text} `cell_v2 update_cell` changes it.")
        return 0


def _create(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import registry

    try:
        return cell.ACTIONS["create_cell"].run(arguments, conf, api)
    except registry.CellExists as error:
        print(f"Such a cell already exists. {error.text}")  # installers look for these words on standard output
        return 2


def _update(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    """Update a cell. URLs that are not given come from the configuration, unless it is that of another cell."""
    from kilonova.cells import registry
    from kilonova.cells.cell_urls import find_configured_cell

    owner = find_configured_cell(registry.list_cells(api), conf.database.connection)
    is_own = owner.uuid == arguments.cell_uuid if owner else bool(conf.database.connection)
    if is_own and arguments.cell_uuid != CELL0 and not (arguments.enable or arguments.disable):
        arguments.transport_url = arguments.transport_url or conf.transport_url or None
        arguments.database_connection = arguments.database_connection or conf.database.connection
    return cell.ACTIONS["update_cell"].run(arguments, conf, api)


def _map_own_cell(arguments: argparse.Namespace, conf: Any, api: Database) -> tuple[str, bool]:
    """Register the cell of the configuration and its hosts. Return its uuid, and whether it has hosts.

    Nova creates no cell without hosts. Here a host can register only through a conductor, which needs the cell.
    """
    from kilonova.cells import registry, server_mappings
    from kilonova.cells.cell_urls import find_configured_cell
    from kilonova.conf import database_urls

    arguments.database_connection = None
    transport_url, database_url = cell.get_transport_url(arguments, conf), cell.get_database_url(arguments, conf)
    row = find_configured_cell(registry.list_cells(api), database_url)
    if row is None or row.uuid == CELL0:
        name = getattr(arguments, "name", None)
        uuid = registry.create(api, name=name, transport_url=transport_url, database_connection=database_url)
    else:
        uuid = row.uuid
    with open_cells(conf, api) as cells, server_mappings.use_cell(cells.cell(uuid)):
        (found,) = registry.discover(api, database_urls.build_opener(conf), uuid)
    if not found.hosts:
        print_notice("No host has registered yet. Run `cell_v2 discover_hosts` when the hosts are up.")
    elif not found.mapped:
        print_notice("There is nothing to do: all hosts are mapped.")
    return uuid, bool(found.hosts)


def _map_cell_and_hosts(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    uuid, _ = _map_own_cell(arguments, conf, api)
    if arguments.verbose:
        print(uuid)
    return 0


def _set_up(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import server_mappings
    from kilonova.db import schema_sync
    from kilonova.sql import connectivity

    arguments.database_connection = None
    cell.get_transport_url(arguments, conf)
    cell.get_database_url(arguments, conf)
    _map_cell0(arguments, conf, api)
    with open_cells(conf, api) as cells, connectivity.translate_errors(cells.database(CELL0)):
        schema_sync.prepare_cell(cells.database(CELL0))
    uuid, has_hosts = _map_own_cell(arguments, conf, api)
    with open_cells(conf, api) as cells:
        server_mappings.map_servers(cells, cells.cell(uuid))
    return 0 if has_hosts else 1


def _map_instances(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import server_mappings

    limit = None if arguments.max_count is None else parse_count(arguments.max_count)
    if arguments.max_count is not None and limit is None:
        print_notice("nova-manage: --max-count takes a number above 0.")
        return 127
    with open_cells(conf, api) as cells:
        count, remaining = server_mappings.map_servers(cells, cells.cell(arguments.cell_uuid), limit)
    print(f"{count} instances mapped" if count else "There is nothing to do: all instances are mapped.")
    return int(remaining)


def _verify_instance(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import server_mappings

    try:
        with open_cells(conf, api) as cells:
            found, _ = server_mappings.find_server(cells, arguments.uuid)
        code, text = 0, f"Instance {arguments.uuid} is in cell: {found.name} ({found.uuid})"
    except NotFound as error:
        code, text = _VERIFY_CODES[error.code], error.text
    if not arguments.quiet:
        print(to_printable(text))
    return code


ACTIONS: Final[Mapping[str, Action]] = {
    **cell.ACTIONS,
    "map_cell0": replace(cell.ACTIONS["map_cell0"], run=_map_cell0),
    "create_cell": replace(cell.ACTIONS["create_cell"], run=_create, codes=_NO_URL),
    "update_cell": replace(
        cell.ACTIONS["update_cell"], run=_update, text="update a cell; URLs default to those of its configuration"),
    "list_hosts": replace(cell.ACTIONS["list_hosts"], codes={"no_such_cell": 1}),
    "simple_cell_setup": Action(
        "register cell0, the configured cell, its hosts and its servers", _set_up, (cell.TRANSPORT,), _NO_URL),
    "map_cell_and_hosts": Action("register the cell of the configuration and its hosts", _map_cell_and_hosts, (
        cell.TRANSPORT, cell.NAME, build_flag("--verbose", "print the cell's uuid"),
    ), _NO_URL),
    "map_instances": Action("map the servers of a cell that have no mapping", _map_instances, (
        cell.build_uuid_option(required=True),
        (("--max-count",), {"metavar": "N", "help": "maximum number of servers to map; exit with 1 if more remain"}),
        build_flag("--reset", "start with the first server, as every run does"),
    )),
    "verify_instance": Action("show the cell of a server", _verify_instance, (
        (("--uuid",), {"required": True, "help": "the server's id"}), build_flag("--quiet", "print nothing"),
    )),
}  # fmt: skip
