"""The floating IPs of a project at the network service, and the pools (external networks) from which they come."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from kilonova.clients.network import FloatingIpNotFound, Network
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, NotFound

_SERVERS = "compute:"
"""The beginning of a port's `device_owner` if its device is a server."""


class PoolNotFound(NotFound):
    """No external network has this name or id."""

    code, message = "floating_ip_pool_not_found", "Floating IP pool {pool} not found. These exist: {known}."


class PoolAmbiguous(Invalid):
    """Several external networks have the name."""

    code, message = "floating_ip_pool_ambiguous", "Several floating IP pools are called {pool}. Use the id of one."


@dataclass(frozen=True, slots=True)
class FloatingIp:
    """A floating IP. pool: the name of its network. server: the id of the server to which it leads, if any."""

    id: str
    address: str
    fixed_address: str | None
    pool: str
    server: str | None


def pools(api: ApiContext, ctx: Context) -> list[str]:
    """Return the names of the pools."""
    return [_name(network) for network in _external(api.network.as_user(ctx))]


def listed(api: ApiContext, ctx: Context) -> list[FloatingIp]:
    """Return the floating IPs of the caller's project."""
    network = api.network.as_user(ctx)
    return _described(network, network.list_floatingips(tenant_id=ctx.project_id))


def find(api: ApiContext, ctx: Context, floating_ip: str) -> FloatingIp:
    """Return one floating IP. Raises FloatingIpNotFound."""
    network = api.network.as_user(ctx)
    found = network.list_floatingips(id=floating_ip)
    if not found:
        raise FloatingIpNotFound(floatingip=floating_ip)
    return _described(network, found)[0]


def allocate(api: ApiContext, ctx: Context, pool: str | None) -> FloatingIp:
    """Allocate a floating IP to the caller's project. pool: a name or an id; None for the configured default.

    Raises PoolNotFound, PoolAmbiguous, NoMoreFixedIps and QuotaExceeded.
    """
    network = api.network.as_user(ctx)
    wanted = pool or api.settings.default_floating_pool
    known = _external(network)
    chosen = [one for one in known if wanted in (one["id"], one["name"])]
    if not chosen:
        raise PoolNotFound(pool=wanted, known=", ".join(map(_name, known)) or "none")
    if len(chosen) > 1:
        raise PoolAmbiguous(pool=wanted)
    return _described(network, [network.create_floatingip({"floating_network_id": chosen[0]["id"]})])[0]


def release(api: ApiContext, ctx: Context, floating_ip: str) -> None:
    """Take a floating IP from its server, if it has one, and from the project. Raises FloatingIpNotFound."""
    if not api.network.as_user(ctx).delete_floatingip(floating_ip):
        raise FloatingIpNotFound(floatingip=floating_ip)


def _external(network: Network) -> list[dict[str, Any]]:
    external: dict[str, Any] = {"router:external": True}
    return network.list_networks(**external)


def _name(network: dict[str, Any]) -> str:
    return str(network["name"] or network["id"])


def _described(network: Network, rows: list[dict[str, Any]]) -> list[FloatingIp]:
    """Add the names of the networks, and the servers of the ports."""
    names = {one["id"]: _name(one) for one in network.list_networks(ids={row["floating_network_id"] for row in rows})}
    bound = sorted({row["port_id"] for row in rows if row["port_id"]})
    ports = network.list_ports(id=bound)
    servers = {port["id"]: port["device_id"] for port in ports if port["device_owner"].startswith(_SERVERS)}
    return [
        FloatingIp(
            id=row["id"],
            address=row["floating_ip_address"],
            fixed_address=row["fixed_ip_address"],
            pool=names.get(row["floating_network_id"], row["floating_network_id"]),
            server=servers.get(row["port_id"]) or None,
        )
        for row in rows
    ]
