"""The computed attributes of load balancers and their parts: operating statuses, and the ids of related parts.

No health check is sent. A monitored member is ONLINE if an ACTIVE port or floating IP has its address.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable

import sqlalchemy as sa

from kilonova.core.data_classes import dataclass
from kilonova.embedded.database_access import Row, Rows
from kilonova.embedded.network.load_balancer import tables
from kilonova.embedded.network.tables import ALLOCATIONS, FLOATING_IPS, PORTS, SUBNETS
from kilonova.sql.connection import Connection

ONLINE, OFFLINE, DEGRADED, ERROR = "ONLINE", "OFFLINE", "DEGRADED", "ERROR"
_ADDRESSES = sa.bindparam("addresses", type_=sa.String, expanding=True)
_FIXED = (
    sa.select(ALLOCATIONS.c.ip_address, ALLOCATIONS.c.subnet_id, SUBNETS.c.project_id, PORTS.c.project_id)
    .join(PORTS, PORTS.c.id == ALLOCATIONS.c.port_id)
    .join(SUBNETS, SUBNETS.c.id == ALLOCATIONS.c.subnet_id)
    .where(ALLOCATIONS.c.ip_address.in_(_ADDRESSES), PORTS.c.status == "ACTIVE")
)
_FLOATING = sa.select(FLOATING_IPS.c.floating_ip_address).where(
    FLOATING_IPS.c.floating_ip_address.in_(_ADDRESSES), FLOATING_IPS.c.status == "ACTIVE"
)


@dataclass(frozen=True)
class Parts:
    """All rows of some load balancers, oldest first."""

    load_balancers: list[Row]
    listeners: list[Row]
    pools: list[Row]
    members: list[Row]
    health_monitors: list[Row]
    l7_policies: list[Row]
    l7_rules: list[Row]

    def by_id(self) -> dict[str, Row]:
        """Return the rows of all kinds by id."""
        return {row["id"]: row for rows in vars(self).values() for row in rows}


def load(c: Connection, load_balancer_ids: Iterable[str]) -> Parts:
    """Read load balancers with all their parts, and add the computed attributes.

    Related parts are added as lists of rows, such as a pool's `members`.
    """
    keys = sorted(set(load_balancer_ids))

    def read(rows: Rows, column: str = "loadbalancer_id") -> list[Row]:
        return sorted(rows.find(c, {column: keys}), key=lambda row: (row["created_at"], row["id"]))

    kinds = (tables.listeners, tables.pools, tables.members, tables.health_monitors, tables.l7_policies)
    parts = Parts(read(tables.load_balancers, "id"), *map(read, (*kinds, tables.l7_rules)))
    _link(parts)
    _add_statuses(c, parts)
    return parts


def get_load_balancer_id(row: Row) -> str:
    """Return the id of the load balancer that a row is or belongs to."""
    return str(row.get("loadbalancer_id", row["id"]))


def derive(c: Connection, rows: list[Row]) -> None:
    """Add the computed attributes to rows of load balancers or of their parts."""
    if rows:
        found = load(c, map(get_load_balancer_id, rows)).by_id()
        for row in rows:
            row |= found.get(row["id"], {})


def _link(parts: Parts) -> None:
    def attach(parents: list[Row], name: str, children: list[Row], column: str) -> None:
        groups = defaultdict(list)
        for child in children:
            groups[child[column]].append(child)
        for parent in parents:
            parent[name] = groups[parent["id"]]

    attach(parts.load_balancers, "listeners", parts.listeners, "loadbalancer_id")
    attach(parts.load_balancers, "pools", parts.pools, "loadbalancer_id")
    attach(parts.listeners, "l7policies", sorted(parts.l7_policies, key=lambda row: row["position"]), "listener_id")
    attach(parts.l7_policies, "rules", parts.l7_rules, "l7policy_id")
    attach(parts.pools, "members", parts.members, "pool_id")
    attach(parts.pools, "monitors", parts.health_monitors, "pool_id")
    pools = {pool["id"]: pool for pool in parts.pools}
    for pool in parts.pools:
        pool |= {"listeners": [], "healthmonitor_id": next((monitor["id"] for monitor in pool["monitors"]), None)}
    for listener in parts.listeners:
        used = (listener["default_pool_id"], *(policy["redirect_pool_id"] for policy in listener["l7policies"]))
        listener["pools"] = [pools[key] for key in dict.fromkeys(used) if key in pools]
        for pool in listener["pools"]:
            pool["listeners"].append({"id": listener["id"]})


def _add_statuses(c: Connection, parts: Parts) -> None:
    enabled = {row["id"] for row in parts.load_balancers if row["admin_state_up"]}

    def settle(row: Row, status: str, *, parent_is_up: bool = True) -> None:
        is_up = parent_is_up and row["admin_state_up"] and get_load_balancer_id(row) in enabled
        row |= {"provisioning_status": "ACTIVE", "operating_status": status if is_up else OFFLINE}

    for row in (*parts.health_monitors, *parts.l7_policies, *parts.l7_rules):
        settle(row, ONLINE)
    healthy = _find_healthy(c, parts.members)
    for pool in parts.pools:
        monitored = any(monitor["admin_state_up"] for monitor in pool["monitors"])
        for member in pool["members"]:
            status = "NO_MONITOR" if not monitored else ONLINE if member["id"] in healthy else ERROR
            status = "DRAINING" if status == ONLINE and not member["weight"] else status
            settle(member, status, parent_is_up=pool["admin_state_up"])
        settle(pool, _combine(pool["members"]))
    for listener in parts.listeners:
        # A listener still accepts connections when all members have failed.
        settle(listener, ONLINE if _combine(listener["pools"]) == ONLINE else DEGRADED)
    for row in parts.load_balancers:
        settle(row, _combine([pool for pool in row["pools"] if pool["listeners"]]))


def _combine(rows: list[Row]) -> str:
    statuses = {row["operating_status"] for row in rows} - {OFFLINE}
    return ERROR if statuses == {ERROR} else DEGRADED if statuses & {ERROR, DEGRADED} else ONLINE


def _find_healthy(c: Connection, members: list[Row]) -> set[str]:
    """Return the ids of the members whose monitored address is in use, in their subnet or else in their project."""
    if not members:
        return set()
    targets = {member["id"]: member["monitor_address"] or member["address"] for member in members}
    values = {"addresses": sorted(set(targets.values()))}
    floating = set(c.execute(_FLOATING, values).scalars())
    fixed = {(row[0], place) for row in c.execute(_FIXED, values).all() for place in row[1:]}
    return {
        member["id"]
        for member in members
        if targets[member["id"]] in floating
        or (targets[member["id"]], member["subnet_id"] or member["project_id"]) in fixed
    }
