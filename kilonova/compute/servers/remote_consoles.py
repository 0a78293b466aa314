"""Remote consoles: a user gets a URL with a token, which the console proxy resolves to the console.

The cell's database stores the token's SHA-256 and expiry. The proxy queries the host for each connection, so a token
never leads to the console of another server that later got the same port.
"""

from __future__ import annotations

import hashlib
from datetime import UTC
from urllib.parse import parse_qsl, urlencode, urlsplit, urlunsplit

from kilonova.bus.calls import console_address
from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAddress, GetConsoleAddress
from kilonova.cells.cell_databases import Cell
from kilonova.compute.api_context import ApiContext
from kilonova.compute.cell_fanout import search_cells
from kilonova.compute.servers import actions, agent_rpc
from kilonova.compute.servers.lookup import FoundServer, require_cell
from kilonova.core import clock, ids, states
from kilonova.core.context import Context, service_context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound
from kilonova.db.queries import console_tokens, servers
from kilonova.db.queries.console_tokens import ConsoleToken


class ConsoleTypeInvalid(Invalid):
    """The console type does not belong to the requested protocol."""

    code, message = "console_type_invalid", "Invalid console type {type}"


class ConsoleTokenNotFound(NotFound):
    """The console token does not exist or has expired, or its server is deleted."""

    code, message = "console_token_unknown", "Token not found"


@dataclass(frozen=True, slots=True)
class FoundConsole:
    """A console token, its server's project, and the console's current address."""

    token: ConsoleToken
    project_id: str
    address: ConsoleAddress


def open_console(api: ApiContext, ctx: Context, found: FoundServer, protocol: str, console_type: str) -> str:
    """Create a console token for a server and return the console URL, valid until the token expires.

    Raises ConsoleTypeInvalid, WrongState, and the errors of `actions.check`, `host_agent.call_agent` and the driver.
    """
    if CONSOLE_TYPES.get(console_type) != protocol:
        raise ConsoleTypeInvalid(type=console_type)
    server, cell = require_cell(found)
    row = actions.ROWS["console"]
    actions.check(api, row, server, ctx)
    request = GetConsoleAddress(server.host or "", server.uuid, console_type)
    try:
        console = agent_rpc.call_agent(api, ctx, server, console_address, request)
    except NotFound:
        if server.vm_state != states.BUILDING:
            raise
        raise actions.WrongState(
            action=row.action, server=server.uuid, what="vm_state", value=server.vm_state
        ) from None
    token = ids.new_secret_uuid()
    record = ConsoleToken(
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
        console_tokens.insert(connection, record)
    return build_console_url(console.proxy_url, console_type, token)


def build_console_url(proxy_url: str, console_type: str, token: str) -> str:
    """Build the console URL from the proxy's URL and a token.

    noVNC gets the token in the argument `path`, which is relative to the root of the proxy's host. Other types get
    `token`.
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
    """Return the stored record of a console token. Raises ConsoleTokenNotFound."""
    return _find(api, token)[1]


def find_console(api: ApiContext, token: str) -> FoundConsole:
    """Resolve a token to the console's current address, for the console proxy.

    Raises ConsoleTokenNotFound, and the errors of `host_agent.call_agent` and the driver.
    """
    cell, record = _find(api, token)
    server = servers.get(cell.database, record.instance_uuid)
    if server is None:
        raise ConsoleTokenNotFound
    request = GetConsoleAddress(server.host or "", server.uuid, record.console_type)
    ctx = service_context(overwrite=False)
    return FoundConsole(
        record, server.project_id, agent_rpc.call_agent(api, ctx, server, console_address, request).address
    )


def has_expired_tokens(api: ApiContext) -> bool:
    """Return whether any cell has an expired console token."""
    for cell in api.cells:
        with cell.database.read() as connection:
            if console_tokens.has_expired(connection, _now()):
                return True
    return False


def delete_expired(api: ApiContext) -> bool:
    """Delete the expired console tokens in all cells, and return whether there were any."""
    deleted = 0
    for cell in api.cells:
        with cell.database.write() as connection:
            deleted += console_tokens.delete_expired(connection, _now())
    return deleted > 0


def _find(api: ApiContext, token: str) -> tuple[Cell, ConsoleToken]:
    for cell, record in search_cells(api, lambda connection: console_tokens.find(connection, _hash(token), _now())):
        if record is not None:
            return cell, record
    raise ConsoleTokenNotFound


def _hash(token: str) -> str:
    return hashlib.sha256(token.encode()).hexdigest()


def _now() -> int:
    return int(clock.utcnow().replace(tzinfo=UTC).timestamp())
