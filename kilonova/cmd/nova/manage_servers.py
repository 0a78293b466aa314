"""`nova-manage libvirt` and `image_property`: the stored settings of single servers."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support.config_options import print_notice
from kilonova.cmd.support.database_actions import Action, Option, build_flag, open_cells
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.sql.engine import Database

SERVER: Final[Option] = (("instance_uuid",), {"help": "the server's id"})
NOT_FOUND_CODES: Final = ("server_not_mapped", "server_without_cell", "server_not_archived", "server_not_in_cell")
_NOT_FOUND: Final = dict.fromkeys(NOT_FOUND_CODES, 2)


def _show_property(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import server_mappings

    name = getattr(arguments, "image_property", "hw_machine_type")
    with open_cells(conf, api) as cells:
        _, server = server_mappings.find_server(cells, arguments.instance_uuid)
    if (value := server.image_properties.get(name)) in (None, ""):
        print_notice(f"nova-manage: Instance {server.uuid} has no image property {to_printable(name)}.")
        return 3
    print(to_printable(str(value)))
    return 0


def _set_properties(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.operate import server_properties

    if not arguments.property or any("=" not in text for text in arguments.property):
        print_notice("nova-manage: Give each property as --property NAME=VALUE.")
        return 4
    properties = dict(text.split("=", 1) for text in arguments.property)
    with open_cells(conf, api) as cells:
        server_properties.set_properties(cells, arguments.instance_uuid, properties)
    return 0


def _update_machine_type(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.operate import server_properties

    uuid, name = arguments.instance_uuid, arguments.machine_type
    with open_cells(conf, api) as cells:
        previous = server_properties.set_machine_type(cells, uuid, name, force=arguments.force)
    print(to_printable(f"Instance {uuid} has the machine type {name}; it had {previous or 'none'}."))
    return 0


def _list_unset(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.operate import server_properties

    with open_cells(conf, api) as cells:
        chosen = [cells.cell(arguments.cell_uuid)] if arguments.cell_uuid else list(cells)
        uuids = [uuid for cell in chosen for uuid in server_properties.iter_without_machine_type(cell)]
    print(*uuids or ["All instances have a machine type."], sep="\n")
    return 3 if uuids else 0


LIBVIRT: Final[Mapping[str, Action]] = {
    "get_machine_type": Action("print the stored machine type of a server", _show_property, (SERVER,), _NOT_FOUND),
    "update_machine_type": Action("set the machine type of a stopped or shelved server", _update_machine_type, (
        SERVER, (("machine_type",), {"help": "the new machine type, such as pc-q35-8.2"}),
        build_flag("--force", "accept every state of the server and every machine type"),
    ), {**_NOT_FOUND, "server_not_stopped": 3, "machine_type_incompatible": 4, "machine_type_unknown": 5}),
    "list_unset_machine_type": Action("list the servers without a stored machine type", _list_unset, (
        (("--cell-uuid",), {"metavar": "UUID", "help": "list only the servers of this cell"}),
    ), {"cell_unknown": 2}),
}  # fmt: skip

IMAGE_PROPERTY: Final[Mapping[str, Action]] = {
    "show": Action("print an image property of a server", _show_property, (
        SERVER, (("image_property",), {"help": "name of the property"}),
    ), _NOT_FOUND),
    "set": Action("set image properties of a stopped or shelved server", _set_properties, (
        SERVER, (("--property",), {"action": "append", "metavar": "NAME=VALUE", "help": "a property; repeatable"}),
    ), {**_NOT_FOUND, "server_not_stopped": 3, "image_property_unknown": 5, "image_property_invalid": 6}),
}  # fmt: skip
