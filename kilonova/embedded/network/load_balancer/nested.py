"""Nested requests and responses: creating a resource together with its parts, and the tree of statuses."""

from __future__ import annotations

from typing import Any, Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network.api_conventions import Request
from kilonova.embedded.network.load_balancer import statuses
from kilonova.embedded.network.load_balancer.api_conventions import require
from kilonova.embedded.network.load_balancer.l7_policies import L7_POLICY, L7_RULE, order_bodies
from kilonova.embedded.network.load_balancer.listeners import LISTENER
from kilonova.embedded.network.load_balancer.load_balancers import LOAD_BALANCER
from kilonova.embedded.network.load_balancer.pools import HEALTH_MONITOR, MEMBER, POOL
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.sql.connection import Connection

_PARTS: Final[dict[Resource, dict[str, Resource]]] = {
    LOAD_BALANCER: {"pools": POOL, "listeners": LISTENER},
    LISTENER: {"l7policies": L7_POLICY},
    POOL: {"members": MEMBER, "healthmonitor": HEALTH_MONITOR},
    L7_POLICY: {"rules": L7_RULE},
}
"""The parts that a create request can contain, by attribute, in the order of their creation."""
_POOL_ATTRIBUTES: Final = {LISTENER: "default_pool", L7_POLICY: "redirect_pool"}
"""The attributes that define a pool, or name one that the request defines elsewhere."""


def create(req: Request, caller: Caller, resource: Resource, body: Any) -> Row:
    """Create a resource with all parts in its body, in one transaction, and render it as Octavia first shows it."""

    def work(c: Connection) -> Row:
        row = _Request(c, caller).create(resource, body)
        resource.derive(c, [row])
        return row

    return _render_new(req, resource, crud.commit(caller, work))


class _Request:
    """One attempt at a create request, with the ids of the pools that it has created, by name."""

    def __init__(self, c: Connection, caller: Caller) -> None:
        self._c, self._caller = c, caller
        self._pools: dict[str, str] = {}
        self._load_balancer: str | None = None

    def create(self, resource: Resource, body: Any) -> Row:
        if (attribute := _POOL_ATTRIBUTES.get(resource)) and isinstance(pool := body.get(attribute), dict):
            require(not body.get(f"{attribute}_id"), f"{attribute} excludes {attribute}_id")
            body = body | {f"{attribute}_id": self._get_or_create_pool(pool, body)}
        row = crud.create_internal(self._c, self._caller, resource, body)
        self._load_balancer = statuses.get_load_balancer_id(row)
        if resource is POOL and row["name"]:
            require(row["name"] not in self._pools, "the pools of one request need different names")
            self._pools[row["name"]] = row["id"]
        for name, kind in _PARTS.get(resource, {}).items():
            given = order_bodies(row.get(name) or []) if kind is L7_POLICY else row.get(name) or []
            for part in given if isinstance(given, list) else [given]:
                self.create(kind, part | {f"{resource.name}_id": row["id"]})
        return row

    def _get_or_create_pool(self, pool: Row, user: Row) -> str:
        if pool.keys() == {"name"} and isinstance(pool["name"], str):
            require(pool["name"] in self._pools, f"the pool '{pool['name']}' is named before it is defined")
            return self._pools[pool["name"]]
        load_balancer = self._load_balancer or user.get("loadbalancer_id")
        return str(self.create(POOL, pool | {"loadbalancer_id": load_balancer})["id"])


def _render_new(req: Request, resource: Resource, row: Row, *, full: bool = False) -> Row:
    """Render a new resource; a load balancer also has its parts in `full`, in place of their ids."""
    (document,) = resource.view.render_list([row], req, "create")
    unmonitored = row["operating_status"] == "NO_MONITOR"
    document |= {
        "provisioning_status": "PENDING_CREATE",
        "operating_status": "NO_MONITOR" if unmonitored else "OFFLINE",
    }
    if full or resource is LOAD_BALANCER:
        for name, kind in _PARTS.get(resource, {}).items():
            single = kind is HEALTH_MONITOR
            parts = [_render_new(req, kind, part, full=True) for part in row["monitors" if single else name]]
            document[name] = next(iter(parts), None) if single else parts
    return document


def render_statuses(c: Connection, load_balancer_id: str) -> Row:
    """Return the statuses of a load balancer and of its listeners, with their pools, members and health monitors."""

    def brief(row: Row, *names: str, **parts: Any) -> Row:
        return {name: row[name] for name in ("id", "name", "operating_status", "provisioning_status", *names)} | parts

    def render_pool(pool: Row) -> Row:
        monitor = {"health_monitor": brief(pool["monitors"][0], "type")} if pool["monitors"] else {}
        return brief(pool, members=[brief(member, "address", "protocol_port") for member in pool["members"]], **monitor)

    found = statuses.load(c, [load_balancer_id]).load_balancers
    if not found:
        raise LOAD_BALANCER.missing(id=load_balancer_id)
    listeners = [brief(one, pools=[render_pool(pool) for pool in one["pools"]]) for one in found[0]["listeners"]]
    return {"statuses": {"loadbalancer": brief(found[0], listeners=listeners)}}
