"""Subnet pools, which allocate the CIDRs of subnets, and address scopes, in which the pools do not overlap."""

from __future__ import annotations

import ipaddress
from bisect import bisect_left, insort
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, sharing
from kilonova.embedded.network.api_conventions import (
    ADMINS,
    CONVENTIONS,
    NAME,
    OWNED,
    STANDARD,
    TAGS,
    Op,
    Request,
    change_resource,
)
from kilonova.embedded.network.field_types import FLAG, IP_VERSION, SUBNET_CIDR, UUID_OR_NONE, List
from kilonova.embedded.network.listing import filter_by_default
from kilonova.embedded.network.tables import SUBNETS, address_scopes, subnet_pools, subnets
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Field, Int, Obj, Str
from kilonova.sql.connection import Connection


class _Family(NamedTuple):
    """The prefix lengths of an IP version: a pool's default minimum, the maximum, and the unit of a pool's quota."""

    default_min: int
    max: int
    quota_unit: int


_FAMILIES: Final = {4: _Family(8, 32, 32), 6: _Family(64, 128, 64)}
_MAX_PREFIXES: Final = 100
_OTHER = SUBNETS.alias()
_NEIGHBOURS = (
    sa.select(_OTHER.c.id)
    .join(SUBNETS, sa.and_(SUBNETS.c.network_id == _OTHER.c.network_id, SUBNETS.c.ip_version == _OTHER.c.ip_version))
    .where(SUBNETS.c.subnetpool_id == sa.bindparam("pool", type_=sa.String))
    .where(_OTHER.c.subnetpool_id != SUBNETS.c.subnetpool_id)
    .limit(1)
)
"""A subnet of another pool on a network that has a subnet of this pool."""


# -- address scopes ----------------------------------------------------------------------------------------------


def _update_scope(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if row["shared"] and changes.get("shared") is False:
        raise errors.AddressScopeUpdateError(id=row["id"])


def _delete_scope(c: Connection, caller: Caller, row: Row) -> None:
    if subnet_pools.any(c, {"address_scope_id": row["id"]}):
        raise errors.AddressScopeInUse(id=row["id"])
    sharing.delete_with_policies(c, ADDRESS_SCOPE, row)


ADDRESS_SCOPE = sharing.make_shareable("address_scope", Resource(
    "address_scope", "address_scopes", address_scopes, errors.AddressScopeNotFound, CONVENTIONS,
    (
        *OWNED,
        NAME,
        Attribute("ip_version", IP_VERSION, REQUIRED, set="create"),
        Attribute("shared", FLAG, False, set_by=ADMINS),
    ),
    update=_update_scope,
    delete=_delete_scope,
))  # fmt: skip


# -- pools -------------------------------------------------------------------------------------------------------


def _create(c: Connection, caller: Caller, row: Row) -> None:
    row["ip_version"] = _get_version(row["prefixes"])
    family = _FAMILIES[row["ip_version"]]
    row["prefixes"] = merge_prefixes(row["prefixes"])
    for name, default in (("min_prefixlen", family.default_min), ("max_prefixlen", family.max)):
        row[name] = default if row[name] is None else row[name]
    if row["default_prefixlen"] is None:
        row["default_prefixlen"] = row["min_prefixlen"]
    row["is_default"] = row["is_default"] or None
    _check_pool(c, row)
    _check_scope(c, caller, row)
    SUBNET_POOL.insert(c, row)


def _get_version(cidrs: Sequence[str]) -> int:
    versions = {ipaddress.ip_network(cidr).version for cidr in cidrs}
    if len(versions) != 1:
        raise errors.HTTPBadRequest("A subnet pool needs at least one prefix, and all of one IP version.")
    return versions.pop()


def _check_pool(c: Connection, row: Row) -> None:
    low, default, high = (row[f"{name}_prefixlen"] for name in ("min", "default", "max"))
    limit = _FAMILIES[row["ip_version"]].max
    if not low <= default <= high <= limit:
        raise errors.IllegalSubnetPoolPrefixBounds(min=low, default=default, max=high, limit=limit)
    if row["is_default"] and _find_default_id(c, row["ip_version"]) not in (None, row["id"]):
        raise errors.InvalidInput(reason=f"there is a default subnet pool for IPv{row['ip_version']} already")


def _find_default_id(c: Connection, version: int) -> str | None:
    return next((pool["id"] for pool in subnet_pools.find(c, {"ip_version": version, "is_default": True})), None)


def _check_scope(c: Connection, caller: Caller, row: Row) -> None:
    if row["address_scope_id"] is None:
        return
    scope = fetch(c, caller, ADDRESS_SCOPE, row["address_scope_id"], lock=True)
    if scope["ip_version"] != row["ip_version"]:
        raise errors.HTTPBadRequest(f"Address scope {scope['id']} is for IPv{scope['ip_version']}, unlike the pool.")
    for other in subnet_pools.find(c, {"address_scope_id": scope["id"]}):
        if other["id"] != row["id"] and prefixes_overlap(row["prefixes"], other["prefixes"]):
            raise errors.AddressScopePrefixConflict(id=scope["id"])


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    scope = address_scopes.get(c, row["address_scope_id"]) if row["address_scope_id"] else None
    if scope and scope["project_id"] != caller.project_id and not caller.privileged:
        raise errors.HTTPBadRequest(
            f"The pool is in address scope {scope['id']} of another project, and cannot change."
        )
    if "prefixes" in changes:
        _get_version([*row["prefixes"], *changes["prefixes"]])
        if subtract_prefixes(row["prefixes"], changes["prefixes"]):
            raise errors.IllegalSubnetPoolPrefixUpdate(reason="an update must keep the existing prefixes")
        changes["prefixes"] = _check_count(merge_prefixes(changes["prefixes"]))
    if "is_default" in changes:
        changes["is_default"] = changes["is_default"] or None
    new = row | changes
    _check_pool(c, new)
    moves = new["address_scope_id"] != row["address_scope_id"]
    if moves and new["address_scope_id"] and c.execute(_NEIGHBOURS, {"pool": row["id"]}).first():
        raise errors.NetworkAddressScopeAffinityError
    if moves or "prefixes" in changes:
        _check_scope(c, caller, new)


def _check_count(cidrs: list[str]) -> list[str]:
    if len(cidrs) > _MAX_PREFIXES:
        raise errors.IllegalSubnetPoolPrefixUpdate(reason=f"a pool has at most {_MAX_PREFIXES} prefixes")
    return cidrs


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    if subnets.any(c, {"subnetpool_id": row["id"]}):
        raise errors.SubnetPoolDeleteError(id=row["id"])
    sharing.delete_with_policies(c, SUBNET_POOL, row)


def _prefix_length(name: str) -> Attribute:
    """Return the attribute for a prefix length, which Neutron shows as a string."""
    return Attribute(name, Int(0, 128), get=lambda row, req: str(row[name]))


_PREFIXES = List(SUBNET_CIDR, _MAX_PREFIXES)
SUBNET_POOL = sharing.make_shareable("subnetpool", Resource(
    "subnetpool", "subnetpools", subnet_pools, errors.SubnetPoolNotFound, CONVENTIONS,
    (
        *STANDARD,
        Attribute("name", Str(1, 255, format="network-name"), REQUIRED),
        TAGS,
        Attribute("prefixes", _PREFIXES, REQUIRED),
        Attribute("ip_version"),
        *map(_prefix_length, ("default_prefixlen", "min_prefixlen", "max_prefixlen")),
        Attribute("default_quota", Int(0, 2**31 - 1)),
        Attribute("address_scope_id", UUID_OR_NONE),
        Attribute("is_default", FLAG, False, set_by=ADMINS, get=lambda row, req: bool(row["is_default"])),
        Attribute("shared", FLAG, False, set="create", set_by=ADMINS),
    ),
    filters={"is_default": filter_by_default},
    create=_create,
    update=_update,
    delete=_delete,
))  # fmt: skip


# -- adding and removing prefixes --------------------------------------------------------------------------------


def _add_prefixes(added: list[str], c: Connection, caller: Caller, row: Row) -> Row:
    changes = {"prefixes": [*row["prefixes"], *added]}
    _update(c, caller, row, changes)
    return changes


def _remove_prefixes(removed: list[str], c: Connection, caller: Caller, row: Row) -> Row:
    removed = [cidr for cidr in removed if ipaddress.ip_network(cidr).version == row["ip_version"]]
    if prefixes_overlap(removed, (subnet["cidr"] for subnet in subnets.find(c, {"subnetpool_id": row["id"]}))):
        raise errors.IllegalSubnetPoolPrefixUpdate(reason="a subnet uses one of these prefixes")
    return {"prefixes": _check_count(subtract_prefixes(row["prefixes"], removed))}


_CHANGES: Final = {"add_prefixes": _add_prefixes, "remove_prefixes": _remove_prefixes}


def _change_prefixes(action: str, req: Request) -> Row:
    row = change_resource(req, SUBNET_POOL, partial(_CHANGES[action], req.body["prefixes"]))
    return {"prefixes": row["prefixes"]}


_BODY = Obj(Field("prefixes", _PREFIXES, required=True))
OPS: Final = tuple(
    Op("PUT", f"/v2.0/subnetpools/{{id}}/{action}", partial(_change_prefixes, action), body=_BODY, errors=(409, 412))
    for action in _CHANGES
)


# -- allocation --------------------------------------------------------------------------------------------------


def find_for_subnet(c: Connection, caller: Caller, subnet: Row) -> Row | None:
    """Lock and return the pool that a new subnet requests, or None if it requests none.

    Raises SubnetPoolNotFound, or HTTPBadRequest if the request contradicts itself or there is no default pool.
    """
    pool_id, version = subnet["subnetpool_id"], subnet["ip_version"]
    if subnet.get("use_default_subnetpool"):
        if pool_id:
            raise errors.HTTPBadRequest("Only one of subnetpool_id and use_default_subnetpool may be given.")
        pool_id = _find_default_id(c, version)
        if pool_id is None:
            raise errors.HTTPBadRequest(f"No default subnetpool found for IPv{version}.")
    if pool_id is None:
        return None
    pool = fetch(c, caller, SUBNET_POOL, pool_id, lock=True)
    if pool["ip_version"] != version:
        raise errors.HTTPBadRequest(f"Subnet pool {pool_id} is for IPv{pool['ip_version']}, not for IPv{version}.")
    return pool


def check_affinity(c: Connection, pool: Row | None, pool_ids: set[str | None]) -> None:
    """Raise an error unless a new subnet's pool fits those of the network's subnets of the same IP version.

    They must all come from no pool, from one pool, or from pools of one address scope.
    """
    for other_id in pool_ids - {pool and pool["id"]}:
        other = subnet_pools.get(c, other_id) if other_id else None
        if pool is None or other is None or other["address_scope_id"] is None:
            raise errors.NetworkSubnetPoolAffinityError
        if other["address_scope_id"] != pool["address_scope_id"]:
            raise errors.NetworkAddressScopeAffinityError


class _Space:
    """The free addresses of a locked pool, which a request for many subnets reads only once.

    held: the number of addresses that each project has.
    """

    def __init__(self, pool: Row, allocated: Sequence[Row]) -> None:
        self.held = Counter[str]()
        for subnet in allocated:
            self.held[subnet["project_id"]] += ipaddress.ip_network(subnet["cidr"]).num_addresses
        self._free: dict[int, list[Any]] = defaultdict(list)  # the largest free CIDRs, ascending, by prefix length
        for cidr in subtract_prefixes(pool["prefixes"], (subnet["cidr"] for subnet in allocated)):
            network = ipaddress.ip_network(cidr)
            self._free[network.prefixlen].append(network)

    def find(self, length: int) -> str | None:
        """Return the CIDR of this prefix length at the start of the smallest free range that fits, or None."""
        fitting = (free[0] for shorter in range(length, -1, -1) if (free := self._free[shorter]))
        return next((f"{network.network_address}/{length}" for network in fitting), None)

    def take(self, project: str, cidr: str) -> bool:
        """Give a CIDR to a project, and return whether it was free."""
        wanted = ipaddress.ip_network(cidr)
        for length in range(wanted.prefixlen, -1, -1):
            free, around = self._free[length], wanted.supernet(new_prefix=length)
            index = bisect_left(free, around)
            if free[index : index + 1] == [around]:
                for rest in free.pop(index).address_exclude(wanted):
                    insort(self._free[rest.prefixlen], rest)
                self.held[project] += wanted.num_addresses
                return True
        return False


def allocate(c: Connection, caller: Caller, pool: Row, project: str, cidr: str | None, length: int | None) -> str:
    """Return a free CIDR of a locked pool: `cidr` itself, or else the start of the smallest free range that fits.

    length: the prefix length if there is no `cidr`; None for the pool's default.
    Raises HTTPBadRequest, SubnetPoolQuotaExceeded or SubnetAllocationError.
    """
    if cidr is not None:
        length = ipaddress.ip_network(cidr).prefixlen
    elif length is None:
        length = int(pool["default_prefixlen"])
    if not pool["min_prefixlen"] <= length <= pool["max_prefixlen"]:
        bounds = f"{pool['min_prefixlen']} to {pool['max_prefixlen']}"
        raise errors.HTTPBadRequest(f"Subnet pool {pool['id']} has prefix lengths from {bounds}, not {length}.")
    space = caller.read_once(("pool", pool["id"]), lambda: _Space(pool, subnets.find(c, {"subnetpool_id": pool["id"]})))
    _check_quota(pool, space.held[project], length)
    cidr = cidr or space.find(length)
    if cidr is None or not space.take(project, cidr):
        raise errors.SubnetAllocationError(id=pool["id"], range=cidr or f"/{length}")
    return cidr


def _check_quota(pool: Row, held: int, length: int) -> None:
    family = _FAMILIES[pool["ip_version"]]
    wanted = held + 2 ** (family.max - length)
    if pool["default_quota"] and wanted > pool["default_quota"] * 2 ** (family.max - family.quota_unit):
        raise errors.SubnetPoolQuotaExceeded(id=pool["id"], quota=pool["default_quota"], unit=family.quota_unit)


def merge_prefixes(cidrs: Iterable[str]) -> list[str]:
    """Return the shortest list of CIDRs that covers the same addresses, in ascending order."""
    return subtract_prefixes(cidrs, ())


def subtract_prefixes(cidrs: Iterable[str], removed: Iterable[str]) -> list[str]:
    """Return the addresses of `cidrs` that are not in `removed`, as the shortest ascending list of CIDRs."""
    holes = _parse_prefixes(removed)
    remaining: list[Any] = []
    for network in _parse_prefixes(cidrs):
        kind, start, end = type(network[0]), int(network[0]), int(network[-1])
        for hole in filter(network.overlaps, holes):
            if start < int(hole[0]):
                remaining += ipaddress.summarize_address_range(kind(start), hole[0] - 1)
            start = int(hole[-1]) + 1
        if start <= end:
            remaining += ipaddress.summarize_address_range(kind(start), kind(end))
    return [str(network) for network in remaining]


def prefixes_overlap(first: Iterable[str], second: Iterable[str]) -> bool:
    """Return whether two lists of CIDRs have an address in common."""
    merged = merge_prefixes(first)
    return subtract_prefixes(merged, second) != merged


def _parse_prefixes(cidrs: Iterable[str]) -> list[Any]:
    networks: list[Any] = [ipaddress.ip_network(cidr) for cidr in cidrs]
    return list(ipaddress.collapse_addresses(networks))
