"""IP address management (IPAM): allocation pools of subnets, and the allocation of addresses to ports.

The cost does not grow with the network: each subnet stores a cursor where its last search ended, and the next search
starts there. The subnet rows are locked during the search, and (subnet, address) is unique.
"""

from __future__ import annotations

import ipaddress
import itertools
from collections.abc import Iterable, Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors
from kilonova.embedded.network.tables import ALLOCATIONS, SUBNETS, allocations, subnets
from kilonova.sql.connection import Connection

Address = ipaddress.IPv4Address | ipaddress.IPv6Address
Network = ipaddress.IPv4Network | ipaddress.IPv6Network
FixedIp = dict[str, str]  # {"subnet_id", "ip_address"}
AUTOMATIC_MODES = ("slaac", "dhcpv6-stateless")

_WINDOW = 256
_SUBNETS_OF = (
    sa.select(SUBNETS)
    .where(SUBNETS.c.network_id == sa.bindparam("network", type_=sa.String))
    .order_by(SUBNETS.c.created_at, SUBNETS.c.id)
)
_TAKEN = (
    sa.select(ALLOCATIONS.c.key)
    .where(ALLOCATIONS.c.subnet_id == sa.bindparam("subnet", type_=sa.String))
    .where(ALLOCATIONS.c.key.between(sa.bindparam("low", type_=sa.String), sa.bindparam("high", type_=sa.String)))
    .order_by(ALLOCATIONS.c.key)
    .limit(_WINDOW)
)
_LOCK_SUBNETS_OF = _SUBNETS_OF.with_for_update()


def to_sort_key(address: str | Address | int) -> str:
    """Return the address as 32 hex digits, so that text order is numeric order for both families."""
    number = address if isinstance(address, int) else int(ipaddress.ip_address(address))
    return f"{number:032x}"


def get_host_range(network: Network) -> tuple[int, int]:
    """Return a CIDR's first and last host address as integers.

    This excludes the network address and, for IPv4, the broadcast address.
    """
    first, last = int(network.network_address), int(network.broadcast_address)
    if network.prefixlen >= network.max_prefixlen - 1:
        return first, last
    return first + 1, last - (1 if network.version == 4 else 0)


def build_default_pools(network: Network, gateway: str | None) -> list[dict[str, str]]:
    """Return a subnet's default allocation pools: its whole host range except the gateway."""
    kind = ipaddress.ip_address
    low, high = get_host_range(network)
    cut = int(kind(gateway)) if gateway else None
    parts = [(low, high)] if cut is None or not low <= cut <= high else [(low, cut - 1), (cut + 1, high)]
    whole = type(network.network_address)
    return [{"start": str(whole(a)), "end": str(whole(b))} for a, b in parts if a <= b]


def check_pools(network: Network, pools: Sequence[dict[str, str]], gateway: str | None) -> None:
    """Raise InvalidAllocationPool for pools that overlap or lie outside the CIDR.

    Raises GatewayConflictWithAllocationPools if a pool contains the gateway.
    """
    low, high = get_host_range(network)
    spans = sorted(_to_ranges(pools))
    for pool, (start, end) in zip(pools, _to_ranges(pools), strict=True):
        same = all(ipaddress.ip_address(pool[side]).version == network.version for side in ("start", "end"))
        if not same or not low <= start <= end <= high:
            raise errors.InvalidAllocationPool(**pool, reason=f"it must lie in {network}, start before end")
        if gateway and start <= int(ipaddress.ip_address(gateway)) <= end:
            raise errors.GatewayConflictWithAllocationPools(ip=gateway)
    for (_, end), (start, _) in itertools.pairwise(spans):
        if start <= end:
            raise errors.InvalidAllocationPool(start=pools[0]["start"], end=pools[-1]["end"], reason="pools overlap")


def _to_ranges(pools: Iterable[dict[str, str]]) -> list[tuple[int, int]]:
    return [(int(ipaddress.ip_address(p["start"])), int(ipaddress.ip_address(p["end"]))) for p in pools]


def list_subnets(c: Connection, network_id: str, *, lock: bool = False) -> list[Row]:
    """Return the subnets of a network, oldest first."""
    result = c.execute(_LOCK_SUBNETS_OF if lock else _SUBNETS_OF, {"network": network_id})
    return [dict(row) for row in result.mappings()]


def choose(
    c: Connection,
    network_id: str,
    mac: str,
    requested: Sequence[FixedIp] | None,
    held: Sequence[FixedIp] = (),
    versions: tuple[int, ...] = (4, 6),
    owner: str = "",
) -> list[FixedIp]:
    """Choose a port's fixed IPs: the requested ones, or by default one per IP version in `versions`.

    held: the port's current addresses, which may be requested again.
    owner: the port's `device_owner`, which the service types of a subnet must allow unless the subnet is requested.
    Writes only the subnets' search cursors. Raises IpAddressInUse, IpAddressGenerationFailure, InvalidIpForNetwork,
    InvalidIpForSubnet or SubnetNotFound.
    """
    network_subnets = list_subnets(c, network_id, lock=True)
    if requested is None:
        candidates = [row for row in network_subnets if row["ip_version"] in versions]
        return _choose_per_version(c, network_id, _select_by_service_type(network_id, candidates, owner), mac)
    chosen: list[FixedIp] = []
    free = [fixed for fixed in held if fixed not in requested]
    for requested_ip in requested:
        if "ip_address" in requested_ip:
            chosen.append(_check_requested_ip(c, network_id, network_subnets, requested_ip, held))
            continue
        subnet = next((row for row in network_subnets if row["id"] == requested_ip.get("subnet_id")), None)
        if subnet is None:
            raise errors.SubnetNotFound(id=requested_ip.get("subnet_id"))
        reused = next((fixed for fixed in free if fixed["subnet_id"] == subnet["id"]), None)
        if reused is not None:
            free.remove(reused)
        chosen.append(reused or _choose_free_ip(c, network_id, [subnet], mac))
    if len({fixed["ip_address"] for fixed in chosen}) < len(chosen):  # a subnet has fewer free ones than requested
        raise errors.IpAddressGenerationFailure(network=network_id)
    return chosen


def _select_by_service_type(network_id: str, candidates: list[Row], owner: str) -> list[Row]:
    """Return the subnets that are reserved for this device owner, and then those without service types."""
    reserved = [row for row in candidates if owner in (row["service_types"] or ())]
    usable = reserved + [row for row in candidates if not row["service_types"]]
    if candidates and not usable:
        raise errors.IpAddressGenerationFailure(
            f"No subnet of network {network_id} has a service type for the device owner '{owner}'."
        )
    return usable


def _choose_per_version(c: Connection, network_id: str, network_subnets: list[Row], mac: str) -> list[FixedIp]:
    managed = [row for row in network_subnets if row["ipv6_address_mode"] not in AUTOMATIC_MODES]
    chosen = []
    for version in (4, 6):
        family = [row for row in managed if row["ip_version"] == version]
        if family:
            chosen.append(_choose_free_ip(c, network_id, family, mac))
    return chosen + [_choose_free_ip(c, network_id, [row], mac) for row in network_subnets if row not in managed]


def _check_requested_ip(
    c: Connection, network_id: str, network_subnets: list[Row], requested_ip: FixedIp, held: Sequence[FixedIp]
) -> FixedIp:
    address = ipaddress.ip_address(requested_ip["ip_address"])
    named = [row for row in network_subnets if requested_ip.get("subnet_id") in (None, row["id"])]
    subnet = next((row for row in named if address in ipaddress.ip_network(row["cidr"])), None)
    if subnet is None:
        if "subnet_id" not in requested_ip:
            raise errors.InvalidIpForNetwork(ip=str(address), network=network_id)
        if not named:
            raise errors.SubnetNotFound(id=requested_ip["subnet_id"])
        raise errors.InvalidIpForSubnet(ip=str(address), subnet=requested_ip["subnet_id"])
    low, high = get_host_range(ipaddress.ip_network(subnet["cidr"]))
    if not low <= int(address) <= high:
        raise errors.InvalidIpForSubnet(ip=str(address), subnet=subnet["id"])
    fixed_ip = {"subnet_id": subnet["id"], "ip_address": str(address)}
    if fixed_ip not in held and allocations.find(c, {"subnet_id": subnet["id"], "key": to_sort_key(address)}):
        raise errors.IpAddressInUse(ip=str(address), network=network_id)
    return fixed_ip


def _choose_free_ip(c: Connection, network_id: str, family: list[Row], mac: str) -> FixedIp:
    for subnet in family:
        if subnet["ipv6_address_mode"] in AUTOMATIC_MODES:
            return {"subnet_id": subnet["id"], "ip_address": str(derive_eui64_address(subnet["cidr"], mac))}
        number = _find_next_free(c, subnet)
        if number is not None:
            subnet["next_key"] = to_sort_key(number + 1)
            subnets.update(c, subnet["id"], {"next_key": subnet["next_key"]})
            kind: Any = ipaddress.IPv4Address if subnet["ip_version"] == 4 else ipaddress.IPv6Address
            return {"subnet_id": subnet["id"], "ip_address": str(kind(number))}
    raise errors.IpAddressGenerationFailure(network=network_id)


def _find_next_free(c: Connection, subnet: Row) -> int | None:
    spans = _to_ranges(subnet["allocation_pools"])
    cursor = int(subnet["next_key"], 16) if subnet["next_key"] else 0
    ahead = [(max(low, cursor), high) for low, high in spans if high >= cursor]
    behind = [(low, min(high, cursor - 1)) for low, high in spans if low < cursor]
    for low, high in ahead + behind:
        free = _find_gap(c, subnet["id"], low, high)
        if free is not None:
            return free
    return None


def _find_gap(c: Connection, subnet_id: str, low: int, high: int) -> int | None:
    while low <= high:
        taken = c.execute(_TAKEN, {"subnet": subnet_id, "low": to_sort_key(low), "high": to_sort_key(high)}).scalars()
        for key in taken:
            if int(key, 16) > low:
                return low
            low += 1
        if len(taken) < _WINDOW:
            return low if low <= high else None
    return None


def derive_eui64_address(cidr: str, mac: str) -> ipaddress.IPv6Address:
    """Return the SLAAC address for a MAC address in an IPv6 prefix (modified EUI-64, RFC 4291 appendix A)."""
    octets = [int(part, 16) for part in mac.split(":")]
    octets[0] ^= 2
    host = int.from_bytes(bytes([*octets[:3], 0xFF, 0xFE, *octets[3:]]))
    return ipaddress.IPv6Address(int(ipaddress.ip_network(cidr).network_address) | host)


def assign(c: Connection, port_id: str, fixed: Sequence[FixedIp]) -> None:
    """Store a port's IP allocations. Raises Duplicate if a concurrent request took one of the addresses."""
    for fixed_ip in fixed:
        allocations.insert(
            c,
            {
                "subnet_id": fixed_ip["subnet_id"],
                "key": to_sort_key(fixed_ip["ip_address"]),
                "ip_address": fixed_ip["ip_address"],
                "port_id": port_id,
            },
        )


def release(c: Connection, port_id: str, fixed: Sequence[FixedIp]) -> None:
    """Delete the given IP allocations of a port."""
    for fixed_ip in fixed:
        allocations.delete(
            c, {"subnet_id": fixed_ip["subnet_id"], "key": to_sort_key(fixed_ip["ip_address"]), "port_id": port_id}
        )
