"""The operations and the WSGI application of the load balancer service.

Changes take effect in the request. Its response has Octavia's PENDING_CREATE or PENDING_UPDATE, and later ones ACTIVE.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from typing import Any, Final

from kilonova.core.data_classes import dataclass
from kilonova.embedded import error_formats
from kilonova.embedded.database_access import Row
from kilonova.embedded.network.api_conventions import NetworkContext, Op, Request
from kilonova.embedded.network.load_balancer import flavors, load_balancers, nested, pools, quotas
from kilonova.embedded.network.load_balancer.api_conventions import NESTED, NESTED_LIST, require, require_admin
from kilonova.embedded.network.load_balancer.flavors import FLAVOR, FLAVOR_PROFILE, ZONE, ZONE_PROFILE
from kilonova.embedded.network.load_balancer.l7_policies import L7_POLICY, L7_RULE
from kilonova.embedded.network.load_balancer.listeners import LISTENER
from kilonova.embedded.network.load_balancer.load_balancers import LOAD_BALANCER
from kilonova.embedded.network.load_balancer.pools import HEALTH_MONITOR, MEMBER, POOL
from kilonova.embedded.resource import crud, handlers, lists
from kilonova.embedded.resource.definition import Caller, Resource, get_caller
from kilonova.embedded.resource.unimplemented import UnimplementedApi, build_empty_list_ops
from kilonova.http.app import App, HttpService
from kilonova.http.fields import FALSE_WORDS, TRUE_WORDS, Query, wrap

_ROOT: Final = "/v2/lbaas"
_SPELLINGS: Final = re.compile(r"/v2(?:\.0)?/(lbaas/|octavia/)?")
_NEWEST_VERSION: Final = 29
_QUERY: Final = Query(open=True)
_PARENTS: Final = {MEMBER: POOL, L7_RULE: L7_POLICY}
"""The resources whose URL is below their parent's."""
RESOURCES: Final = (
    LOAD_BALANCER, LISTENER, POOL, MEMBER, HEALTH_MONITOR, L7_POLICY, L7_RULE, FLAVOR, FLAVOR_PROFILE, ZONE,
    ZONE_PROFILE,
)  # fmt: skip
NOT_SERVED: Final = (UnimplementedApi("/v2/octavia/amphorae", "load balancers have no servers", "amphorae"),)


@dataclass(frozen=True)
class _Handlers:
    """The five standard handlers of a resource."""

    resource: Resource

    def _open(self, req: Request) -> tuple[Caller, Row]:
        """Return the caller, and the parent in the URL as a column value, after checking that both are permitted."""
        caller = get_caller(req)
        if self.resource in (FLAVOR_PROFILE, ZONE_PROFILE):
            require_admin(caller)
        if (parent := _PARENTS.get(self.resource)) is None:
            return caller, {}
        with req.api.database.read() as c:
            return caller, {f"{parent.name}_id": crud.fetch(c, caller, parent, req.path[f"{parent.name}_id"])["id"]}

    def _locate(self, req: Request) -> tuple[Caller, str]:
        """Return the caller, and the id of the resource that the URL names. Zones are addressed by name."""
        (caller, parent), key = self._open(req), req.path["id"]
        if not parent and self.resource is not ZONE:
            return caller, key
        with req.api.database.read() as c:
            found = self.resource.rows.find(c, parent | {"name" if self.resource is ZONE else "id": key})
        if not found:
            raise self.resource.missing(id=key)
        return caller, found[0]["id"]

    def list(self, req: Request) -> Any:
        self._open(req)
        return handlers.build_list_handler(self.resource)(req)

    def create(self, req: Request) -> Row:
        if not self.resource.owned:
            return dict(handlers.build_create_handler(self.resource)(req))
        (caller, parent), body = self._open(req), req.body[self.resource.name]
        require(all(body.get(name, key) == key for name, key in parent.items()), "the body contradicts the URL")
        return {self.resource.name: nested.create(req, caller, self.resource, body | parent)}

    def show(self, req: Request) -> Row:
        caller, key = self._locate(req)
        return handlers.render_one(req, self.resource, crud.show(caller, self.resource, key))

    def update(self, req: Request) -> Row:
        caller, key = self._locate(req)
        row = crud.update(caller, self.resource, key, req.body[self.resource.name])
        return handlers.render_one(req, self.resource, row | {"provisioning_status": "PENDING_UPDATE"})

    def delete(self, req: Request) -> None:
        caller, key = self._locate(req)
        if self.resource is LOAD_BALANCER:
            load_balancers.delete(caller, key, cascade=_get_flag(req, "cascade"))
        else:
            crud.delete(caller, self.resource, key)


def _get_flag(req: Request, name: str) -> bool:
    word = lists.get_query_value(req, name, "false")
    require(word in (*TRUE_WORDS, *FALSE_WORDS), f"{name} must be true or false")
    return word in TRUE_WORDS


def _get_path(resource: Resource) -> str:
    parent = _PARENTS.get(resource)
    prefix = f"{_get_path(parent)}/{{{parent.name}_id}}" if parent else _ROOT
    return f"{prefix}/{resource.plural.replace('_', '')}"


def _build_ops(resource: Resource) -> tuple[Op, ...]:
    path, body, own = _get_path(resource), wrap(resource.name, NESTED), _Handlers(resource)
    return (
        Op("GET", path, own.list, query=_QUERY),
        Op("POST", path, own.create, body=body, ok=201, errors=(409,)),
        Op("GET", path + "/{id}", own.show, query=_QUERY),
        Op("PUT", path + "/{id}", own.update, body=body, errors=(409,)),
        Op("DELETE", path + "/{id}", own.delete, query=_QUERY, ok=204, errors=(409,)),
    )


def _list_versions(req: Request) -> Row:
    links = [{"rel": "self", "href": f"{req.base_url}/v2"}]
    return {
        "versions": [
            {"id": f"v2.{minor}", "status": "CURRENT" if minor == _NEWEST_VERSION else "SUPPORTED", "links": links}
            for minor in range(_NEWEST_VERSION + 1)
        ]
    }


def _show_statuses(req: Request) -> Row:
    with req.api.database.read() as c:
        return nested.render_statuses(c, crud.fetch(c, get_caller(req), LOAD_BALANCER, req.path["id"])["id"])


def _build_statistics_op(resource: Resource) -> Op:
    def show(req: Request) -> Row:
        crud.show(get_caller(req), resource, req.path["id"])
        counters = ("bytes_in", "bytes_out", "active_connections", "total_connections", "request_errors")
        return {"stats": dict.fromkeys(counters, 0)}  # there is no traffic

    return Op("GET", _get_path(resource) + "/{id}/stats", show)


def _fail_over(req: Request) -> None:
    """Mark a load balancer as updated; there is no server to replace."""
    require_admin(caller := get_caller(req))
    crud.update(caller, LOAD_BALANCER, req.path["id"], {})


def _replace_members(req: Request) -> None:
    additive = _get_flag(req, "additive_only")
    pools.replace_members(get_caller(req), req.path["pool_id"], req.body["members"], additive=additive)


OPS: Final[tuple[Op, ...]] = (
    *(Op("GET", path, _list_versions, auth=False) for path in ("", "/")),
    *(op for resource in RESOURCES for op in _build_ops(resource)),
    *(Op("GET", f"{_ROOT}/loadbalancers/{{id}}/{last}", _show_statuses) for last in ("status", "statuses")),
    *map(_build_statistics_op, (LOAD_BALANCER, LISTENER)),
    Op("PUT", f"{_ROOT}/loadbalancers/{{id}}/failover", _fail_over, ok=202),
    Op("PUT", _get_path(MEMBER), _replace_members, body=wrap("members", NESTED_LIST), query=_QUERY, ok=202,
       errors=(409,)),
    *flavors.OPS,
    *quotas.OPS,
    *build_empty_list_ops(NOT_SERVED),
)  # fmt: skip


def make_app(api: NetworkContext, auth_uri: str = "") -> Callable[..., Iterable[bytes]]:
    """Return the WSGI application. Like Octavia, it takes `/v2.0` for `/v2`, and paths without `/lbaas`."""
    app = App(HttpService("load-balancer", OPS, api, error_formats.LOAD_BALANCER, auth_uri=auth_uri))

    def serve(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if spelling := _SPELLINGS.match(path := environ.get("PATH_INFO", "")):
            environ["PATH_INFO"] = f"/v2/{spelling[1] or 'lbaas/'}{path[spelling.end() :]}"
        response = app(environ, start_response)
        if api.has_dataplane and environ["REQUEST_METHOD"] != "GET":
            api.changed.set()  # a deleted VIP port may have had a floating IP
        return response

    return serve
