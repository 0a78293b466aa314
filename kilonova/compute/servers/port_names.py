"""Gives ports the host name of their server as `dns_name`, if Neutron has its DNS extension.

A requested interface has the key `dns_domain` if its port is to be named. An empty domain means Neutron's internal DNS,
and the name is set with the binding. Otherwise Neutron publishes the name in Designate with the caller's token. The
zone is the user's, so the name is set afterwards, as the user. A name that the user has given a port stays.
"""

from __future__ import annotations

import logging
import re
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers.ports import Port
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError
from kilonova.core.server import Server

LOG = logging.getLogger(__name__)

NAMED: Final = "kilonova_dns_name"
"""Key in the binding profile of a user's port: the name that it has from its server, and loses when it is unbound."""

_LABEL: Final = r"(?!-)[a-z0-9-]{1,63}(?<!-)"
_RELATIVE_NAME: Final = re.compile(rf"{_LABEL}|({_LABEL}\.)+(?![0-9]+$){_LABEL}")
_LONGEST: Final = 190  # Neutron appends its domain, and accepts 255 characters


def asked(network: dict[str, Any], port: Port | None) -> dict[str, str]:
    """Return the keys of a requested interface on this network. port: the user's, if there is one."""
    if "dns_domain" not in network or (port and port.get("dns_name")):
        return {}
    return {"dns_domain": (port or {}).get("dns_domain") or network["dns_domain"] or ""}


def _name(server: Server, entry: dict[str, Any]) -> str:
    """Return the name for the interface's port. Empty if it gets none, also if Neutron would refuse the host name."""
    name = (server.hostname or "").lower() if "dns_domain" in entry else ""
    return name if len(name) <= _LONGEST and _RELATIVE_NAME.fullmatch(name) else ""


def mark(server: Server, entry: dict[str, Any]) -> dict[str, str]:
    """What the binding profile of a user's port gets."""
    return {NAMED: name} if (name := _name(server, entry)) else {}


def at_binding(server: Server, entry: dict[str, Any]) -> dict[str, str]:
    """Return the attributes for the request that creates or binds the port."""
    return {"dns_name": name} if (name := _name(server, entry)) and not entry["dns_domain"] else {}


def publish(api: ApiContext, ctx: Context | None, server: Server, port: Port, entry: dict[str, Any]) -> None:
    """Name a bound port that has a DNS domain. A failure is only logged, as Neutron does with those of Designate."""
    name = _name(server, entry)
    if name and entry["dns_domain"] and port.get("dns_name") != name:
        try:
            api.network.as_user(ctx).update_port(port["id"], {"dns_name": name})
        except KilonovaError as error:
            LOG.warning("Port %s of server %s has not got its DNS name: %s", port["id"], server.uuid, error.text)


def at_unbinding(port: Port) -> dict[str, Any]:
    """Return the attributes for the request that unbinds a user's port."""
    given = (port.get("binding:profile") or {}).get(NAMED)
    return {"dns_name": ""} if given and port.get("dns_name") == given else {}
