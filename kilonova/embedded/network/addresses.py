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
from kilonova.embedded.network.device_owners import ROUTER_INTERFACE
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
    """Raise Neutron's error for pools that descend, lie outside the CIDR, overlap, or contain the gateway."""
    low, high = get_host_range(network)
    spans = _to_ranges(pools)
    for pool, (start, end) in zip(pools, spans, strict=True):
        if start > end or any(ipaddress.ip_address(side).version != network.version for side in pool.values()):
            raise errors.InvalidAllocationPool(**pool, cidr=network)
        if start < low or end > high:
            raise errors.OutOfBoundsAllocationPool(**pool, cidr=network)
    if any(start <= end for (_, end), (start, _) in itertools.pairwise(sorted(spans))):
        raise errors.OverlappingAllocationPools(cidr=network)
    if gateway and is_in_pools({"allocation_pools": pools}, gateway):
        raise errors.GatewayConflictWithAllocationPools(ip=gateway)


def is_in_pools(subnet: Row, address: str) -> bool:
    """Return whether an address lies in an allocation pool of a subnet."""
    number = int(ipaddress.ip_address(address))
    return any(start <= number <= end for start, end in _to_ranges(subnet["allocation_pools"]))


def is_automatic(subnet: Row) -> bool:
    """Return whether the addresses of a subnet are derived from MAC addresses, as with SLAAC."""
    return subnet["ipv6_address_mode"] in AUTOMATIC_MODES or subnet["ipv6_ra_mode"] in AUTOMATIC_MODES


def _to_ranges(pools: Iterable[dict[str, str]]) -> list[tuple[int, int]]:
    return [(int(ipaddress.ip_address(p["start"])), int(ipaddress.ip_address(p["end"]))) for p in pools]


def list_subnets(c: Connection, network_id: str, *, lock: bool = False) -> list[Row]:
    """Return the subnets of a network, oldest first."""
    result = c.execute(_LOCK_SUBNETS_OF if lock else _SUBNETS_OF, {"network": network_id})
    return [dict(row) for row in result.mappings()]


def choose(c: Connection, port: Row, held: Sequence[FixedIp] = (), versions: tuple[int, ...] = (4, 6)) -> list[FixedIp]:
    """Choose the addresses for a port's `fixed_ips`: the requested ones, or for None one per IP version in `versions`.

    Unless it is a router's interface, the port also gets an address in each automatic subnet.
    held: the port's current addresses, which may be requested again.
    Writes only the subnets' search cursors. Raises Neutron's error for an address that is invalid or not available.
    """
    network_id, owner = port["network_id"], port["device_owner"]
    network_subnets = _lock_candidates(c, port)
    usable = [row for row in network_subnets if owner in (row["service_types"] or ())]
    usable += [row for row in network_subnets if not row["service_types"]]
    if port["fixed_ips"] is not None:
        chosen = _choose_requested(c, port, network_subnets, held)
    elif network_subnets and not usable:
        raise errors.IpAddressGenerationFailureNoMatchingSubnet(network=network_id, owner=owner)
    else:
        families = ([row for row in usable if row["ip_version"] == one and not is_automatic(row)] for one in versions)
        chosen = [_choose_free_ip(c, network_id, family) for family in families if family]
    named = {fixed["subnet_id"] for fixed in chosen}
    wanted = ({fixed.get("subnet_id") for fixed in port["fixed_ips"] or ()} | {row["id"] for row in usable}) - named
    automatic = [row for row in network_subnets if is_automatic(row) and row["id"] in wanted]
    return chosen + [derive_address(row, port) for row in automatic if owner != ROUTER_INTERFACE]


def _lock_candidates(c: Connection, port: Row) -> list[Row]:
    """Lock and return the subnets in which a port may get addresses. A router's interface gets only those it names."""
    named = [fixed.get("subnet_id") for fixed in port["fixed_ips"] or ()]
    if port["device_owner"] == ROUTER_INTERFACE and named and all(named):
        return [row for row in subnets.find(c, {"id": named}, lock=True) if row["network_id"] == port["network_id"]]
    return list_subnets(c, port["network_id"], lock=True)


def subtract(fixed_ips: Iterable[FixedIp], removed: Iterable[FixedIp]) -> list[FixedIp]:
    """Return those of a port's addresses that `removed` does not name."""
    named = {fixed.get("ip_address") for fixed in removed}
    return [fixed for fixed in fixed_ips if fixed["ip_address"] not in named]


def _choose_requested(c: Connection, port: Row, network_subnets: list[Row], held: Sequence[FixedIp]) -> list[FixedIp]:
    by_id, chosen = {row["id"]: row for row in network_subnets}, []
    free, own = subtract(held, port["fixed_ips"]), {fixed["ip_address"] for fixed in held}
    for requested in port["fixed_ips"]:
        if (key := requested.get("subnet_id")) and key not in by_id:
            if subnets.get(c, key) is None:
                raise errors.SubnetNotFound(id=key)
            raise errors.InvalidInput(reason=f"subnet {key} is not on network {port['network_id']}")
        if "ip_address" in requested:
            chosen.append(_check_requested_ip(c, port, [by_id[key]] if key else network_subnets, requested, own))
        elif reused := next((fixed for fixed in free if fixed["subnet_id"] == key), None):
            free.remove(reused)
            chosen.append(reused)
        elif port["device_owner"] == ROUTER_INTERFACE or not is_automatic(by_id[key]):
            chosen.append(_choose_free_ip(c, port["network_id"], [by_id[key]]))
    if len({fixed["ip_address"] for fixed in chosen}) < len(chosen):  # a subnet has fewer free ones than requested
        raise errors.IpAddressGenerationFailure(network=port["network_id"])
    return chosen


def _is_host(address: Address, subnet: Row, owner: str) -> bool:
    """Return whether a port can have an address. A router can have the first in IPv6, which is the default gateway."""
    network = ipaddress.ip_network(subnet["cidr"])
    low, high = get_host_range(network)
    return address in network and ((network.version == 6 and owner == ROUTER_INTERFACE) or low <= int(address) <= high)


def _check_requested_ip(c: Connection, port: Row, candidates: list[Row], requested: FixedIp, held: set[str]) -> FixedIp:
    address = ipaddress.ip_address(requested["ip_address"])
    subnet = next((row for row in candidates if _is_host(address, row, port["device_owner"])), None)
    if subnet is None and "subnet_id" in requested:
        raise errors.InvalidIpForSubnet(ip=str(address), subnet=requested["subnet_id"])
    if subnet is None:
        raise errors.InvalidIpForNetwork(ip=str(address), network=port["network_id"])
    fixed_ip = {"subnet_id": subnet["id"], "ip_address": str(address)}
    if str(address) in held:
        return fixed_ip
    is_derived = is_automatic(subnet) and port["device_owner"] != ROUTER_INTERFACE
    if is_derived and fixed_ip != derive_address(subnet, port):
        raise errors.AllocationOnAutoAddressSubnet(ip=str(address), subnet=subnet["id"])
    # Neutron allocates a derived address by itself, and then finds it taken.
    if is_derived or allocations.any(c, {"subnet_id": subnet["id"], "key": to_sort_key(address)}):
        raise errors.IpAddressAlreadyAllocated(ip=str(address), subnet=subnet["id"])
    return fixed_ip


def _choose_free_ip(c: Connection, network_id: str, family: list[Row]) -> FixedIp:
    for subnet in family:
        number = _find_next_free(c, subnet)
        if number is not None:
            subnet["next_key"] = to_sort_key(number + 1)
            subnets.update(c, subnet["id"], {"next_key": subnet["next_key"]})
            kind: Any = ipaddress.IPv4Address if subnet["ip_version"] == 4 else ipaddress.IPv6Address
            return {"subnet_id": subnet["id"], "ip_address": str(kind(number))}
    raise errors.IpAddressGenerationFailure(network=network_id)


def derive_address(subnet: Row, port: Row) -> FixedIp:
    """Return the address of a port in an automatic subnet."""
    return {"subnet_id": subnet["id"], "ip_address": str(derive_eui64_address(subnet["cidr"], port["mac_address"]))}


def is_derived_from(fixed_ip: FixedIp, mac: str) -> bool:
    """Return whether a requested or held address is the one that SLAAC derives from a MAC address."""
    address = ipaddress.ip_address(fixed_ip.get("ip_address", "::"))
    return address.version == 6 and int(address) % 2**64 == int(derive_eui64_address("::/64", mac))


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
