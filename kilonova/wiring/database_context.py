"""Assembly of a context that reaches only the databases, for a command that journals a workflow for the conductors."""

from __future__ import annotations

from typing import Any

from kilonova.bus.in_process import LocalBus
from kilonova.bus.notifications import Notifications
from kilonova.cells.cell_databases import Cells
from kilonova.clients.rest import EndpointNotFound, FixedToken, RestClient
from kilonova.compute import settings as compute_settings
from kilonova.compute.api_context import ApiContext
from kilonova.http.transport import SocketTransport
from kilonova.wiring.api_context import create_api_context
from kilonova.wiring.process_components import build_clients


def create_database_context(conf: Any, cells: Cells) -> ApiContext:
    """Create the context. Its bus has no receivers, and its clients no endpoints, so it needs no credentials."""

    def create_client(group: str) -> RestClient:
        def endpoint() -> str:
            raise EndpointNotFound(service=group)

        return RestClient(group, endpoint, SocketTransport(), FixedToken(""))

    settings, clients = compute_settings.from_conf(conf), build_clients(create_client)
    return create_api_context(settings, cells, LocalBus(), clients, Notifications(None), ())[0]
