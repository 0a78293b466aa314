"""Rules of the conformance suite about consoles that users open. `conformance` lists them."""

from __future__ import annotations

import socket

from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAddress
from kilonova.core.errors import KilonovaError
from kilonova.virt.conformance.harness import Bench
from kilonova.virt.driver import ConsoleUnavailable, GuestNotFound, GuestOff, RemoteConsoles, need

_SECONDS = 10.0


def a_running_guest_has_a_console_that_listens(bench: Bench) -> None:
    """At least one kind; one that is off has none."""
    spec, consoles = bench.started(), need(bench.driver, RemoteConsoles)
    offered = 0
    for kind in sorted(set(CONSOLE_TYPES.values())):
        try:
            address = consoles.console_address(bench.host, spec.uuid, kind)
        except ConsoleUnavailable:
            continue
        offered += 1
        _connect(address).close()
        bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0)
        assert _error(consoles, bench.host, spec.uuid) is GuestOff
        bench.lifecycle.power(bench.host, spec.uuid, "running", 0)
    assert offered, "no kind of console is offered"
    bench.clean(spec)
    assert _error(consoles, bench.host, spec.uuid) is GuestNotFound


def _connect(address: ConsoleAddress) -> socket.socket:
    """Return a connection to a console. Raises OSError if it does not listen."""
    if not address.host.startswith("/"):
        return socket.create_connection((address.host, address.port or address.tls_port or 0), _SECONDS)
    made = socket.socket(socket.AF_UNIX)
    made.settimeout(_SECONDS)
    made.connect(address.host)
    return made


def _error(consoles: RemoteConsoles, host: str, server: str) -> type[KilonovaError] | None:
    """Return the error of the first kind that the driver offers."""
    for kind in sorted(set(CONSOLE_TYPES.values())):
        try:
            consoles.console_address(host, server, kind)
        except ConsoleUnavailable:
            continue
        except KilonovaError as error:
            return type(error)
        return None
    return None
