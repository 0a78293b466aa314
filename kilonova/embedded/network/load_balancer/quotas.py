"""Quotas of the load balancer service. Unlike Octavia's, the defaults are finite, to bound what a member stores."""

from __future__ import annotations

from typing import Final

from kilonova.embedded.database_access import Row, Rows, transact
from kilonova.embedded.list_queries import count, match_columns
from kilonova.embedded.network.api_conventions import Op, Request
from kilonova.embedded.network.load_balancer import errors, tables
from kilonova.embedded.resource.definition import Caller, get_caller
from kilonova.embedded.resource.project_limits import UNLIMITED
from kilonova.http.fields import Field, Int, Obj, Query, wrap
from kilonova.sql.connection import Connection

_LIMITED: Final = {
    tables.load_balancers: "loadbalancer",
    tables.listeners: "listener",
    tables.pools: "pool",
    tables.members: "member",
    tables.health_monitors: "healthmonitor",
    tables.l7_policies: "l7policy",
    tables.l7_rules: "l7rule",
}
_ALIASES: Final = {"load_balancer": "loadbalancer", "health_monitor": "healthmonitor"}
"""Older names, which requests may use and responses repeat."""
_DEFAULTS: Final = dict.fromkeys(_LIMITED.values(), 1000) | {"member": 10_000}


def claim(c: Connection, caller: Caller, rows: Rows, project: str) -> None:
    """Lock the project's own quota if it has one, and raise QuotaMet if it does not allow one more row in the table."""
    quota = tables.quotas.get(c, project, lock=True)
    limit, key = (_DEFAULTS | (quota["limits"] if quota else {}))[_LIMITED[rows]], ("usage", rows, project)
    if limit != UNLIMITED:
        if caller.read_once(key, lambda: count(c, rows.table, match_columns({"project_id": project}))) >= limit:
            raise errors.QuotaMet(resource=_LIMITED[rows])
        caller.memo[key] += 1


def _render(limits: Row) -> Row:
    limits = _DEFAULTS | limits
    return limits | {alias: limits[name] for alias, name in _ALIASES.items()}


def _authorize(req: Request, *, change: bool) -> str:
    caller, project = get_caller(req), req.path["project_id"]
    if not caller.privileged and (change or project != caller.project_id):
        raise errors.NotAllowed
    return project


def _list(req: Request) -> Row:
    caller, wanted = get_caller(req), req.query.get("project_id")
    with req.api.database.read() as c:
        rows = tables.quotas.find(c, {} if caller.privileged else {"project_id": caller.project_id})
    found = [
        _render(row["limits"]) | {"project_id": row["project_id"]}
        for row in sorted(rows, key=lambda row: row["project_id"])
        if not wanted or row["project_id"] in wanted
    ]
    return {"quotas": found, "quotas_links": []}


def _show(req: Request) -> Row:
    with req.api.database.read() as c:
        row = tables.quotas.get(c, _authorize(req, change=False))
    return {"quota": _render(row["limits"] if row else {})}


def _update(req: Request) -> Row:
    project = _authorize(req, change=True)
    changes = {_ALIASES.get(name, name): limit for name, limit in req.body["quota"].items()}

    def work(c: Connection) -> Row:
        row = tables.quotas.get(c, project, lock=True)
        merged = (row["limits"] if row else {}) | changes
        limits = {name: limit for name, limit in merged.items() if limit is not None}  # null restores the default
        tables.quotas.delete(c, project)
        tables.quotas.insert(c, {"project_id": project, "limits": limits})
        return limits

    return {"quota": _render(transact(req.api.database, work))}


def _reset(req: Request) -> None:
    project = _authorize(req, change=True)
    transact(req.api.database, lambda c: tables.quotas.delete(c, project))


_PATH: Final = "/v2/lbaas/quotas"
_BODY: Final = wrap("quota", Obj(*(Field(name, Int(-1, 2 * 10**9, null=True)) for name in (*_DEFAULTS, *_ALIASES))))
OPS: Final = (
    Op("GET", _PATH, _list, query=Query(open=True)),
    *(Op("GET", _PATH + path, lambda req: {"quota": _render({})}) for path in ("/defaults", "/{project_id}/default")),
    Op("GET", _PATH + "/{project_id}", _show),
    Op("PUT", _PATH + "/{project_id}", _update, body=_BODY, ok=202),
    Op("DELETE", _PATH + "/{project_id}", _reset, ok=202),
)
