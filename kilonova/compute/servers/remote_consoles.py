"""Opens consoles of servers: a user gets an address with a token, and the console proxy finds the console by the token.

The cell's database has the SHA-256 of the token and its expiry. The proxy asks the host again for each connection, so a
token never leads to the console of another server that got the same port later.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from datetime import UTC
from urllib.parse import parse_qsl, urlencode, urlsplit, urlunsplit

from kilonova.bus.calls import console_address
from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAddress, ConsoleOf
from kilonova.cells.cells import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import read_each
from kilonova.compute.servers import actions, host_agent
from kilonova.compute.servers.lookup import FoundServer, in_cell
from kilonova.core import clock, ids, states
from kilonova.core.context import Context, service_context
from kilonova.core.errors import Invalid, NotFound
from kilonova.db.queries import console_tokens, servers
from kilonova.db.queries.console_tokens import ConsoleToken


class ConsoleTypeInvalid(Invalid):
    """The protocol does not have this type."""

    code, message = "console_type_invalid", "Invalid console type {type}"


class TokenUnknown(NotFound):
    """The token never was one, has expired, or its server is deleted."""

    code, message = "console_token_unknown", "Token not found"


@dataclass(frozen=True, slots=True)
class FoundConsole:
    """A token, the project of its server, and where the console listens now."""

    token: ConsoleToken
    project_id: str
    address: ConsoleAddress


def open_console(api: ApiContext, ctx: Context, found: FoundServer, protocol: str, console_type: str) -> str:
    """Return the address at which the user can open a console of the server until the token expires.

    Raises ConsoleTypeInvalid, WrongState, the errors of `actions.check` and `host_agent.ask`, and those of the driver.
    """
    if CONSOLE_TYPES.get(console_type) != protocol:
        raise ConsoleTypeInvalid(type=console_type)
    server, cell = in_cell(found)
    row = actions.ROWS["console"]
    actions.check(api, row, server, ctx)
    question = ConsoleOf(server.host or "", server.uuid, console_type)
    try:
        console = host_agent.ask(api, ctx, server, console_address, question)
    except NotFound:
        if server.vm_state != states.BUILDING:
            raise
        raise actions.WrongState(
            action=row.action, server=server.uuid, what="vm_state", value=server.vm_state
        ) from None
    token = ids.new_secret_uuid()
    made = ConsoleToken(
        token_hash=_hash(token),
        console_type=console_type,
        host=console.address.host,
        port=console.address.port,
        tls_port=console.address.tls_port,
        internal_access_path=console.address.path,
        instance_uuid=server.uuid,
        access_url_base=console.proxy_url,
        expires=_now() + api.settings.console_token_ttl,
    )
    with api.cells.database(cell).write() as connection:
        console_tokens.insert(connection, made)
    return address_with(console.proxy_url, console_type, token)


def address_with(proxy_url: str, console_type: str, token: str) -> str:
    """Return the address of a proxy with a token.

    noVNC connects to the argument `path`, which is relative to the root of the proxy's host. Others get `token`.
    """
    parts = urlsplit(proxy_url)
    arguments = dict(parse_qsl(parts.query))
    if console_type == "novnc":
        folder = parts.path.rpartition("/")[0].removeprefix("/")
        arguments["path"] = f"{folder}/?token={token}" if folder else f"?token={token}"
    else:
        arguments["token"] = token
    return urlunsplit(parts._replace(query=urlencode(arguments)))


def find_token(api: ApiContext, token: str) -> ConsoleToken:
    """What a token is for. Raises TokenUnknown."""
    return _find(api, token)[1]


def find_console(api: ApiContext, token: str) -> FoundConsole:
    """Return the console of a token. For the console proxy.

    Raises TokenUnknown, and the errors of `host_agent.ask` and of the driver.
    """
    cell, found = _find(api, token)
    server = servers.get(cell.database, found.instance_uuid)
    if server is None:
        raise TokenUnknown
    question = ConsoleOf(server.host or "", server.uuid, found.console_type)
    ctx = service_context(overwrite=False)
    return FoundConsole(found, server.project_id, host_agent.ask(api, ctx, server, console_address, question).address)


def any_expired(api: ApiContext) -> bool:
    """Return whether a cell has a token that has expired."""
    for cell in api.cells:
        with cell.database.read() as connection:
            if console_tokens.any_expired(connection, _now()):
                return True
    return False


def delete_expired(api: ApiContext) -> bool:
    """Delete the tokens of all cells that have expired; returns whether there were any."""
    deleted = 0
    for cell in api.cells:
        with cell.database.write() as connection:
            deleted += console_tokens.delete_expired(connection, _now())
    return deleted > 0


def _find(api: ApiContext, token: str) -> tuple[Cell, ConsoleToken]:
    for cell, found in read_each(api, lambda connection: console_tokens.find(connection, _hash(token), _now())):
        if found is not None:
            return cell, found
    raise TokenUnknown


def _hash(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()


def _now() -> int:
    return int(clock.utcnow().replace(tzinfo=UTC).timestamp())
