"""The PCI and disk bus addresses of a guest's devices, fetched from its agent as they can change at each start."""

from __future__ import annotations

import logging
import threading
from typing import Final

from kilonova.bus.calls import GetDiagnostics, guest_diagnostics
from kilonova.bus.guest import DeviceAddress
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import agent_rpc
from kilonova.core.concurrency import runtime
from kilonova.core.context import service_context
from kilonova.core.server import Server

LOG = logging.getLogger(__name__)

_TIMEOUT_S: Final = 3.0  # seconds; cloud-init gives up after ten
_call_slots = threading.BoundedSemaphore(32)


def fetch(api: ApiContext, server: Server) -> tuple[DeviceAddress, ...]:
    """Fetch the bus addresses of a server's devices from its host's agent.

    Returns no addresses if the agent or broker does not respond within a few seconds, since the guest needs the rest of
    its metadata.
    """
    addresses: list[DeviceAddress] = []

    def call() -> None:
        request, ctx = GetDiagnostics(server.host or "", server.uuid), service_context(overwrite=False)
        try:
            addresses.extend(agent_rpc.call_agent(api, ctx, server, guest_diagnostics, request).addresses)
        except Exception as error:
            LOG.warning("Failed to get the device bus addresses for the metadata of server %s: %s", server.uuid, error)
        finally:
            _call_slots.release()

    if _call_slots.acquire(blocking=False):
        runtime.start("bus-addresses", call).join(_TIMEOUT_S)
    return tuple(addresses)
