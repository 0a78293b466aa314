"""Driver conformance rules for remote consoles."""

from __future__ import annotations

import socket

from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAddress
from kilonova.core.errors import KilonovaError
from kilonova.virt.conformance.harness import DriverHarness
from kilonova.virt.driver import ConsoleUnavailable, GuestNotFound, GuestOff, RemoteConsoles, need

_CONNECT_TIMEOUT = 10.0


def a_running_guest_has_a_console_that_listens(harness: DriverHarness) -> None:
    """Check that a running guest has a console that accepts connections, and a stopped guest has none."""
    spec, consoles = harness.started(), need(harness.driver, RemoteConsoles)
    offered = 0
    for kind in sorted(set(CONSOLE_TYPES.values())):
        try:
            address = consoles.console_address(harness.host, spec.uuid, kind)
        except ConsoleUnavailable:
            continue
        offered += 1
        _connect(address).close()
        harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0)
        assert _get_error_type(consoles, harness.host, spec.uuid) is GuestOff
        harness.lifecycle.power(harness.host, spec.uuid, "running", 0)
    assert offered, "no kind of console is offered"
    harness.clean(spec)
    assert _get_error_type(consoles, harness.host, spec.uuid) is GuestNotFound


def _connect(address: ConsoleAddress) -> socket.socket:
    """Return a connection to a console. Raises OSError if it does not listen."""
    if not address.host.startswith("/"):
        return socket.create_connection((address.host, address.port or address.tls_port or 0), _CONNECT_TIMEOUT)
    sock = socket.socket(socket.AF_UNIX)
    sock.settimeout(_CONNECT_TIMEOUT)
    sock.connect(address.host)
    return sock


def _get_error_type(consoles: RemoteConsoles, host: str, server: str) -> type[KilonovaError] | None:
    """Return the class of the error that `console_address` raises for the first supported console type."""
    for kind in sorted(set(CONSOLE_TYPES.values())):
        try:
            consoles.console_address(host, server, kind)
        except ConsoleUnavailable:
            continue
        except KilonovaError as error:
            return type(error)
        return None
    return None
