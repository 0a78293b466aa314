"""The kinds of ports by their `device_owner`, and the events that compute gets about the ports of servers."""

from __future__ import annotations

from typing import Final

from kilonova.core import ids
from kilonova.embedded.database_access import Row
from kilonova.embedded.external_events import Event
from kilonova.embedded.resource.definition import Caller

NETWORK_OWNED: Final = "network:"
ROUTER_INTERFACE: Final = "network:router_interface"
ROUTER_GATEWAY: Final = "network:router_gateway"
FLOATING: Final = "network:floatingip"
DHCP: Final = "network:dhcp"
OF_ROUTING: Final = (ROUTER_INTERFACE, ROUTER_GATEWAY, FLOATING)
"""The owners of ports that are created and deleted with a router's interface or gateway, or with a floating IP."""
DELETED_WITH_NETWORK: Final = (DHCP, "network:distributed", "network:floatingip_agent_gateway")
"""The owners of ports that keep neither their network nor a subnet from being deleted."""


def build_event(name: str, port: Row, server: str | None = None) -> Event:
    """Build a server external event about a port, addressed to `server` or else to the port's device."""
    return {"name": name, "server_uuid": server or port["device_id"], "tag": port["id"], "status": "completed"}


def belongs_to_server(port: Row) -> bool:
    """Return whether the port belongs to a server, so that compute must get events about it."""
    return (
        bool(port["device_id"])
        and not port["device_owner"].startswith(NETWORK_OWNED)
        and ids.is_uuid_like(port["device_id"])
    )


def announce_change(caller: Caller, port: Row | None) -> None:
    """Queue the event network-changed, if the port belongs to a server."""
    if port is not None and belongs_to_server(port):
        caller.events.append(build_event("network-changed", port))
