"""Refreshes the network information in servers' rows when the network service reports a change.

The events `network-changed` (addresses, floating IPs) and `network-vif-deleted` (a deleted port) name a server. Events
may come late, twice or out of order. This does no harm, because each refresh reads the current state, and
the id of a deleted port is not used again.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from kilonova.bus.calls import Event
from kilonova.compute.api_context import ApiContext
from kilonova.core import lazy_imports
from kilonova.core.errors import KilonovaError

with lazy_imports.postpone():
    from kilonova.compute.servers.network import network_info

LOG = logging.getLogger(__name__)

_DELETED = "network-vif-deleted"
EVENTS = frozenset(("network-changed", _DELETED))


class NetworkCache:
    """The handler that refreshes servers' cached network information after events from the network service."""

    def __init__(self, api: ApiContext) -> None:
        self._api = api

    def handle_events(self, events: Sequence[Event]) -> None:
        """Remove the interfaces of deleted ports, and refresh the servers that the events name. Failures are logged."""
        for database, uuid in dict.fromkeys((event.database, event.server) for event in events if event.name in EVENTS):
            deleted = {event.key for event in events if (event.name, event.server) == (_DELETED, uuid)}
            try:
                if deleted:
                    network_info.remove_interfaces(self._api, database, uuid, deleted)
                network_info.refresh(self._api, database, uuid)
            except KilonovaError as error:
                LOG.warning("The network information of server %s could not be refreshed: %s", uuid, error)
