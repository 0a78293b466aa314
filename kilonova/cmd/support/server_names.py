"""Lookup of a server's id by its name, for commands that accept either."""

from __future__ import annotations

import argparse
import re
from urllib.parse import urlencode

from kilonova.cmd.support import api_clients
from kilonova.core import ids
from kilonova.core.errors import Conflict, NotFound
from kilonova.core.humanize import format_list


class ServerNameAmbiguous(Conflict):
    code, message = "several_servers", "Several servers have the name {name}. Use one of their ids: {uuids}."


class ServerNameNotFound(NotFound):
    code, message = "no_such_server_name", "There is no server with the name {name}."


def resolve(arguments: argparse.Namespace, reference: str) -> str:
    """Return the id of a server that is given by its id or its name.

    Raises ServerNameNotFound or ServerNameAmbiguous.
    """
    if ids.is_uuid_like(reference):
        return reference
    if (server := find_id(arguments, reference)) is None:
        raise ServerNameNotFound(name=reference)
    return server


def find_id(arguments: argparse.Namespace, name: str) -> str | None:
    """Return the id of the server with this name, or None.

    Administrators search all projects. Raises ServerNameAmbiguous if several servers have the name.
    """
    compute, path = (
        api_clients.create_compute_client(arguments),
        "/servers?" + urlencode({"name": f"^{re.escape(name)}$"}),
    )
    try:
        servers = api_clients.call(compute, "GET", f"{path}&all_tenants=1")["servers"]
    except api_clients.AdminRequired:
        servers = api_clients.call(compute, "GET", path)["servers"]
    servers = [server for server in servers if server["name"] == name]  # the filter ignores case
    if len(servers) > 1:
        raise ServerNameAmbiguous(name=name, uuids=format_list([server["id"] for server in servers]))
    return str(servers[0]["id"]) if servers else None
