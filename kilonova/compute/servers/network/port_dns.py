"""Sets a port's `dns_name` to its server's host name, if Neutron has the DNS extension.

Only ports whose requested interface has the key `dns_domain` get a name. A name that the user gave a port is never
replaced.

If the domain is empty, Neutron's internal DNS is used, and the name is set when the port is bound. Otherwise Neutron
publishes the name in the user's Designate zone. The name is then set after the binding, with the user's token.
"""

from __future__ import annotations

import logging
import re
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.network.port_ownership import Port
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server

LOG = logging.getLogger(__name__)

DNS_NAME_PROFILE_KEY: Final = "kilonova_dns_name"
"""Binding profile key of a user-provided port: the DNS name taken from its server, to be cleared on unbinding."""

_LABEL: Final = r"(?!-)[a-z0-9-]{1,63}(?<!-)"
_RELATIVE_NAME: Final = re.compile(rf"{_LABEL}|({_LABEL}\.)+(?![0-9]+$){_LABEL}")
_MAX_NAME_LENGTH: Final = 190  # Neutron appends its domain, and accepts 255 characters


def get_dns_domain_entry(network: dict[str, Any], port: Port | None) -> dict[str, str]:
    """Return the `dns_domain` entry for a requested interface, or {} if its port is not to get a DNS name.

    port: the user-provided port, if any.
    """
    if "dns_domain" not in network or (port and port.get("dns_name")):
        return {}
    return {"dns_domain": (port or {}).get("dns_domain") or network["dns_domain"] or ""}


def _get_dns_name(server: Server, entry: dict[str, Any]) -> str:
    """Return the DNS name for the interface's port; empty if it gets none or Neutron would reject the name."""
    name = (server.hostname or "").lower() if "dns_domain" in entry else ""
    return name if len(name) <= _MAX_NAME_LENGTH and _RELATIVE_NAME.fullmatch(name) else ""


def get_profile_entry(server: Server, entry: dict[str, Any]) -> dict[str, str]:
    """Return the binding profile entry that records the DNS name given to a user-provided port."""
    return {DNS_NAME_PROFILE_KEY: name} if (name := _get_dns_name(server, entry)) else {}


def get_bind_attributes(server: Server, entry: dict[str, Any]) -> dict[str, str]:
    """Return the DNS attributes for the Neutron request that creates or binds a port."""
    return {"dns_name": name} if (name := _get_dns_name(server, entry)) and not entry["dns_domain"] else {}


def publish(api: ApiContext, ctx: Context | None, server: Server, port: Port, entry: dict[str, Any]) -> None:
    """Set the DNS name of a bound port that has a DNS domain. Failures are only logged, as in Neutron."""
    name = _get_dns_name(server, entry)
    if name and entry["dns_domain"] and port.get("dns_name") != name:
        try:
            api.network.as_user(ctx).update_port(port["id"], {"dns_name": name})
        except KilonovaError as error:
            LOG.warning("Failed to set the DNS name of port %s of server %s: %s", port["id"], server.uuid, error.text)


def get_unbind_attributes(port: Port) -> dict[str, Any]:
    """Return the DNS attributes for the Neutron request that unbinds a user-provided port."""
    given = (port.get("binding:profile") or {}).get(DNS_NAME_PROFILE_KEY)
    return {"dns_name": ""} if given and port.get("dns_name") == given else {}
