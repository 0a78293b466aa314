"""Asks the agent of a server's host for the bus addresses of its devices, which can change at each start."""

from __future__ import annotations

import logging
import threading
from typing import Final

from kilonova.bus.calls import DiagnosticsOf, guest_diagnostics
from kilonova.bus.guest import DeviceAddress
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import host_agent
from kilonova.core.concurrency import threads
from kilonova.core.context import service_context
from kilonova.core.server import Server

LOG = logging.getLogger(__name__)

_PATIENCE: Final = 3.0  # seconds; cloud-init gives up after ten
_open_calls = threading.BoundedSemaphore(32)


def ask(api: ApiContext, server: Server) -> tuple[DeviceAddress, ...]:
    """The addresses; none if the agent or the broker does not answer at once, since the guest needs its other data."""
    found: list[DeviceAddress] = []

    def call() -> None:
        question, ctx = DiagnosticsOf(server.host or "", server.uuid), service_context(overwrite=False)
        try:
            found.extend(host_agent.ask(api, ctx, server, guest_diagnostics, question).addresses)
        except Exception as error:
            LOG.warning("The metadata of server %s have no bus addresses: %s", server.uuid, error)
        finally:
            _open_calls.release()

    if _open_calls.acquire(blocking=False):
        threads.start("bus-addresses", call).join(_PATIENCE)
    return tuple(found)
