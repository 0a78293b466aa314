"""RPC messages with which the API and the console proxy ask an agent for the address of a guest's console."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from kilonova.core import aliases

ConsoleKind = Literal["vnc", "spice", "serial", "mks"]
"""The protocol of a console (`protocol` in the API)."""


CONSOLE_TYPES: Final[dict[str, ConsoleKind]] = {
    "novnc": "vnc",
    "spice-html5": "spice",
    "spice-direct": "spice",
    "serial": "serial",
    "webmks": "mks",
}
"""The types of consoles that the API offers, each with its protocol."""


class GetConsoleAddress(msgspec.Struct, frozen=True):
    """A request for the address of a guest's console. type: a key of CONSOLE_TYPES."""

    host: str
    server: str
    type: str


class ConsoleAddress(msgspec.Struct, frozen=True, omit_defaults=True):
    """The address at which a guest's console listens.

    host, port: the TCP address. A host that starts with a slash is a Unix socket, for proxies on the same machine.
    tls_port: the TLS port, if any.
    path: selects the guest if several guests share the port. The client then first sends the HTTP request `CONNECT
        path`, and gets a 200 response.
    """

    host: str
    port: int = 0
    tls_port: int | None = None
    path: str | None = None


class ConsoleAccess(msgspec.Struct, frozen=True):
    """A console's address, and the URL of the proxy through which users reach it."""

    address: ConsoleAddress
    proxy_url: str


aliases.install(globals())
