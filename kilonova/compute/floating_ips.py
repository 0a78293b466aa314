"""Floating IPs and their pools (external networks), for the Compute API's Neutron proxy."""

from __future__ import annotations

from typing import Any

from kilonova.clients.network import FloatingIpNotFound, Network
from kilonova.compute.api_context import ApiContext
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, NotFound

_COMPUTE_OWNER_PREFIX = "compute:"
"""The `device_owner` prefix of ports that belong to servers."""


class PoolNotFound(NotFound):
    """No external network has this name or id."""

    code, message = "floating_ip_pool_not_found", "Floating IP pool {pool} not found. These exist: {known}."


class PoolAmbiguous(Invalid):
    """Several external networks have the name."""

    code, message = "floating_ip_pool_ambiguous", "Several floating IP pools are called {pool}. Use the id of one."


@dataclass(frozen=True, slots=True)
class FloatingIp:
    """A floating IP. pool: the name of its network. server: the id of the associated server, if any."""

    id: str
    address: str
    fixed_address: str | None
    pool: str
    server: str | None


def list_pools(api: ApiContext, ctx: Context) -> list[str]:
    """Return the names of the floating IP pools."""
    return [_get_pool_name(network) for network in _list_external_networks(api.network.as_user(ctx))]


def list_all(api: ApiContext, ctx: Context) -> list[FloatingIp]:
    """Return the floating IPs of the caller's project."""
    network = api.network.as_user(ctx)
    return _to_floating_ips(network, network.list_floatingips(tenant_id=ctx.project_id))


def find(api: ApiContext, ctx: Context, floating_ip: str) -> FloatingIp:
    """Return one floating IP. Raises FloatingIpNotFound."""
    network = api.network.as_user(ctx)
    rows = network.list_floatingips(id=floating_ip)
    if not rows:
        raise FloatingIpNotFound(floatingip=floating_ip)
    return _to_floating_ips(network, rows)[0]


def allocate(api: ApiContext, ctx: Context, pool: str | None) -> FloatingIp:
    """Allocate a floating IP to the caller's project. pool: a name or an id; None for the configured default.

    Raises PoolNotFound, PoolAmbiguous, NoMoreFixedIps and QuotaExceeded.
    """
    network = api.network.as_user(ctx)
    reference = pool or api.settings.default_floating_pool
    networks = _list_external_networks(network)
    matches = [candidate for candidate in networks if reference in (candidate["id"], candidate["name"])]
    if not matches:
        raise PoolNotFound(pool=reference, known=", ".join(map(_get_pool_name, networks)) or "none")
    if len(matches) > 1:
        raise PoolAmbiguous(pool=reference)
    return _to_floating_ips(network, [network.create_floatingip({"floating_network_id": matches[0]["id"]})])[0]


def release(api: ApiContext, ctx: Context, floating_ip: str) -> None:
    """Disassociate a floating IP from its server, if any, and delete it. Raises FloatingIpNotFound."""
    if not api.network.as_user(ctx).delete_floatingip(floating_ip):
        raise FloatingIpNotFound(floatingip=floating_ip)


def _list_external_networks(network: Network) -> list[dict[str, Any]]:
    external: dict[str, Any] = {"router:external": True}
    return network.list_networks(**external)


def _get_pool_name(network: dict[str, Any]) -> str:
    return str(network["name"] or network["id"])


def _to_floating_ips(network: Network, rows: list[dict[str, Any]]) -> list[FloatingIp]:
    """Convert Neutron's floating IPs to FloatingIp objects, looking up network names and servers."""
    names = {
        pool["id"]: _get_pool_name(pool)
        for pool in network.list_networks(ids={row["floating_network_id"] for row in rows})
    }
    port_ids = sorted({row["port_id"] for row in rows if row["port_id"]})
    ports = network.list_ports(id=port_ids)
    servers = {
        port["id"]: port["device_id"] for port in ports if port["device_owner"].startswith(_COMPUTE_OWNER_PREFIX)
    }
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
