"""`nova-manage volume_attachment`: shows and renews the attachment of a volume, and prints a host's connector."""

from __future__ import annotations

import argparse
import json
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.nova.manage_servers import NOT_FOUND_CODES, SERVER
from kilonova.cmd.support import table_output
from kilonova.cmd.support.database_actions import Action, HostAction, Option, build_flag, open_cells
from kilonova.core import text_files
from kilonova.core.errors import Invalid, NotFound, Unavailable

if TYPE_CHECKING:
    from kilonova.sql.engine import Database

_VOLUME: Final[Option] = (("volume_id",), {"help": "the volume's id"})
_JSON: Final = build_flag("--json", "print JSON")


class ConnectorFileMissing(NotFound):
    code, message = "connector_file_missing", "The connector file {path} does not exist."


class ConnectorFileInvalid(Invalid):
    code = "connector_file_invalid"
    message = "{path} is not the output of `nova-manage volume_attachment get_connector --json`: {reason}."


class ConnectorUnavailable(Unavailable):
    code, message = "connector_unavailable", "The connector of this host could not be read: {reason}."


def _print(fields: Mapping[str, Any], *, as_json: bool) -> int:
    if as_json:
        print(json.dumps(fields))
    else:
        table_output.show(("Property", "Value"), sorted(fields.items()))
    return 0


def _show(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    import msgspec

    from kilonova.cells import server_mappings
    from kilonova.compute.servers.storage.attachment_refresh import get_device

    with open_cells(conf, api) as cells:
        cell, server = server_mappings.find_server(cells, arguments.instance_uuid)
        device = get_device(cell.database, server.uuid, arguments.volume_id)
    fields = msgspec.structs.asdict(device) | {"instance_uuid": server.uuid}
    if arguments.connection_info:
        fields = json.loads(device.connection_info or "null") or {}
    return _print(fields, as_json=arguments.json)


def _get_connector(arguments: argparse.Namespace, conf: Any) -> int:
    from kilonova.virt.libvirt.storage import volumes
    from kilonova.wiring import libvirt_host

    try:
        connector = volumes.get_connector(libvirt_host.create_host(conf, Path(conf.state_path)))
    except OSError as error:
        raise ConnectorUnavailable(reason=f"{error}: {error.__cause__}" if error.__cause__ else error) from error
    return _print(connector, as_json=arguments.json)


def _read_connector(path: Path) -> dict[str, Any]:
    """Read a connector from a file. Raises ConnectorFileMissing and ConnectorFileInvalid."""
    try:
        data = path.read_bytes()  # PowerShell's `>` writes UTF-16
        connector = text_files.parse_json(path, data.decode(json.detect_encoding(data)))
    except FileNotFoundError:
        raise ConnectorFileMissing(path=path) from None
    except OSError as error:
        raise ConnectorFileInvalid(path=path, reason=(error.strerror or str(error)).lower()) from None
    except UnicodeError:
        raise ConnectorFileInvalid(path=path, reason="it is neither UTF-8 nor UTF-16") from None
    except text_files.FileInvalid as error:
        reason = f"line {error.line}: {error.cause}" if error.line else error.cause
        raise ConnectorFileInvalid(path=path, reason=reason) from None
    if not (isinstance(connector, dict) and isinstance(connector.get("host"), str)):
        raise ConnectorFileInvalid(path=path, reason="it names no host")
    return connector


def _refresh(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    from kilonova.cells import server_mappings
    from kilonova.compute.servers.lookup import FoundServer
    from kilonova.compute.servers.storage import attachment_refresh
    from kilonova.core.context import service_context
    from kilonova.wiring.database_context import create_database_context

    connector = _read_connector(arguments.connector_path)
    with open_cells(conf, api) as cells:
        cell, server = server_mappings.find_server(cells, arguments.instance_uuid)
        context, found = create_database_context(conf, cells), FoundServer(server, cell.uuid)
        caller = service_context(overwrite=False)
        attachment_refresh.refresh_and_wait(context, caller, found, arguments.volume_id, connector)
    return 0


ACTIONS: Final[Mapping[str, Action | HostAction]] = {
    "show": Action("show the block device mapping of an attached volume", _show, (
        SERVER, _VOLUME, build_flag("--connection_info", "show only the connection information"), _JSON,
    ), {**dict.fromkeys(NOT_FOUND_CODES, 2), "no_such_attachment": 3}),
    "get_connector": HostAction("print the volume connector of this compute host", _get_connector, (_JSON,)),
    "refresh": Action("give a volume of a stopped server a new attachment and connection", _refresh, (
        SERVER, _VOLUME, (("connector_path",), {"type": Path, "help": "a file from get_connector --json"}),
    ), {
        "connector_file_missing": 2, "connector_file_invalid": 3, **dict.fromkeys(NOT_FOUND_CODES, 4),
        "wrong_state": 5, "server_has_no_host": 5, "no_such_attachment": 6, "connector_of_other_host": 7,
    }),
}  # fmt: skip
