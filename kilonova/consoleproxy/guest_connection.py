"""The connection from the console proxy to the console of a guest."""

from __future__ import annotations

import asyncio
from asyncio import StreamReader, StreamWriter
from typing import Final

from kilonova.bus.consoles import ConsoleAddress
from kilonova.consoleproxy.vnc_security import VncSecurity, authenticate
from kilonova.core import tcp
from kilonova.core.errors import Unavailable

_CONNECT_SECONDS: Final = 10.0
_PEER_TIMEOUT: Final = 60  # seconds without an acknowledgement from the guest's host


class ConsoleUnreachable(Unavailable):
    """The guest's console does not accept the connection."""

    code, message = "console_silent", "The console at {address} cannot be reached: {reason}."


async def connect(address: ConsoleAddress, security: VncSecurity | None = None) -> tuple[StreamReader, StreamWriter]:
    """Open a TCP or Unix socket connection to a guest's console. Raises ConsoleUnreachable if that fails.

    security: if given, the connection is returned after the security handshake of VNC.
    """
    writer = None
    try:
        async with asyncio.timeout(_CONNECT_SECONDS):
            if address.host.startswith("/"):
                reader, writer = await asyncio.open_unix_connection(address.host)
            else:
                reader, writer = await asyncio.open_connection(address.host, address.port)
                tcp.enable_keepalive(writer.get_extra_info("socket"), _PEER_TIMEOUT)
            if address.path is not None:
                await _send_http_connect(address.path, reader, writer)
            if security is not None:
                await authenticate(security, reader, writer)
    except (OSError, EOFError, asyncio.LimitOverrunError) as error:  # a TimeoutError is an OSError
        if writer is not None:
            writer.close()
        where = address.host if address.host.startswith("/") else f"{address.host}:{address.port}"
        raise ConsoleUnreachable(address=where, reason=str(error) or type(error).__name__) from error
    return reader, writer


async def _send_http_connect(path: str, reader: StreamReader, writer: StreamWriter) -> None:
    writer.write(f"CONNECT {path} HTTP/1.1\r\n\r\n".encode())
    head = await reader.readuntil(b"\r\n\r\n")
    status = head.split(b" ", 2)[1:2]
    if status != [b"200"]:
        raise ConnectionRefusedError("it is not there any more")
