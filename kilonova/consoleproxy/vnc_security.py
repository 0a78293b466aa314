"""The security handshake of VNC (RFB 3.8), which the proxy ends on both sides if it may use VeNCrypt.

The proxy authenticates to QEMU with TLS. The browser, which the token has authenticated, is offered no security.
"""

from __future__ import annotations

import ssl
import struct
from asyncio import StreamReader, StreamWriter
from collections.abc import Awaitable, Callable
from typing import Final

from kilonova.core.data_classes import dataclass

_VERSION: Final = b"RFB 003.008\n"
_TYPES: Final = {"none": 1, "vencrypt": 19}
_VENCRYPT_VERSION: Final = b"\x00\x02"
_X509_NONE: Final = struct.pack("!I", 260)
_SUCCESS: Final = bytes(4)


@dataclass(frozen=True, slots=True)
class VncSecurity:
    """How the proxy authenticates to VNC servers.

    schemes: the accepted values of `[vnc] auth_schemes`, the preferred one first.
    tls: the context for VeNCrypt.
    """

    schemes: tuple[str, ...]
    tls: ssl.SSLContext


async def authenticate(security: VncSecurity, reader: StreamReader, writer: StreamWriter) -> None:
    """Complete the handshake with a guest's VNC server, up to its result. Raises OSError and EOFError."""
    _require(await reader.readexactly(len(_VERSION)) == _VERSION, "it does not speak RFB 3.8")
    writer.write(_VERSION)
    offered = await reader.readexactly((await reader.readexactly(1))[0])
    scheme = next((scheme for scheme in security.schemes if _TYPES[scheme] in offered), "")
    _require(bool(scheme), "it offers none of [vnc] auth_schemes")
    writer.write(bytes([_TYPES[scheme]]))
    if scheme == "vencrypt":
        await _start_vencrypt(security.tls, reader, writer)
    _require(await reader.readexactly(len(_SUCCESS)) == _SUCCESS, "it has refused the proxy")


async def greet_client(read: Callable[[], Awaitable[bytes]], write: Callable[[bytes], Awaitable[None]]) -> bytes:
    """Complete the handshake with the user's client, and return what it has sent beyond it.

    read: returns the client's next message. Raises OSError if the client asks for another version or security type.
    """
    received = b""
    for offer, answer in ((_VERSION, _VERSION), (bytes([1, _TYPES["none"]]), bytes([_TYPES["none"]]))):
        await write(offer)
        while len(received) < len(answer):
            received += await read()
        _require(received.startswith(answer), "the client does not speak RFB 3.8 without security")
        received = received[len(answer) :]
    await write(_SUCCESS)
    return received


async def _start_vencrypt(tls: ssl.SSLContext, reader: StreamReader, writer: StreamWriter) -> None:
    _require(await reader.readexactly(2) == _VENCRYPT_VERSION, "it does not speak VeNCrypt 0.2")
    writer.write(_VENCRYPT_VERSION)
    _require(await reader.readexactly(1) == b"\x00", "it has refused VeNCrypt 0.2")
    subtypes = [await reader.readexactly(4) for _ in range((await reader.readexactly(1))[0])]
    _require(_X509_NONE in subtypes, "it does not offer VeNCrypt with certificates and without a password")
    writer.write(_X509_NONE)
    _require(await reader.readexactly(1) == b"\x01", "it has refused VeNCrypt with certificates")
    await writer.start_tls(tls)


def _require(condition: bool, reason: str) -> None:
    if not condition:
        raise ConnectionRefusedError(reason)
