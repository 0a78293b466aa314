"""/os-server-groups: groups of servers with an affinity or anti-affinity scheduling policy."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import server_groups
from kilonova.compute.api_context import ApiContext
from kilonova.compute.server_groups import ServerGroup
from kilonova.http.fields import NONNEG, POSINT, UNSTRIPPED_NAME, Arr, Enum, Field, Obj, Param, Query, wrap
from kilonova.http.operation import Op, Request
from kilonova.http.response_types import LABELS, OBJECT, TEXTS
from kilonova.http.views import Out, View

GroupRequest = Request[ApiContext, ServerGroup]

_RULE = "os_compute_api:os-server-groups:"

_POLICY = Enum("anti-affinity", "affinity", ("soft-anti-affinity", "2.15"), ("soft-affinity", "2.15"))
CREATE = wrap(
    "server_group",
    Obj(
        Field("name", UNSTRIPPED_NAME, required=True),
        Field("policies", Arr(_POLICY, 1, 1, unique=True), required=True, until="2.63"),
        Field("policy", _POLICY, required=True, since="2.64"),
        Field("rules", Obj(Field("max_server_per_host", POSINT)), since="2.64"),
    ),
)
LIST = Query((Param("all_projects"), Param("limit", NONNEG), Param("offset", NONNEG)), strict="2.75")
NO_QUERY = Query(strict="2.102")

GROUP = View(
    "server_group",
    Out("id", lambda group, req: group.uuid),
    Out("name", lambda group, req: group.name),
    Out("policies", lambda group, req: [group.policy], until="2.63", type=TEXTS),
    Out("policy", lambda group, req: group.policy, since="2.64"),
    Out("rules", lambda group, req: dict(group.rules), since="2.64", type=OBJECT),
    Out("members", lambda group, req: list(group.members), type=TEXTS),
    Out("metadata", lambda group, req: {}, until="2.63", type=LABELS),
    Out("project_id", lambda group, req: group.project_id, since="2.13"),
    Out("user_id", lambda group, req: group.user_id, since="2.13"),
)


def find_group(req: ComputeRequest) -> ServerGroup:
    """Return the server group that the URL path identifies."""
    return server_groups.find(req.api, req.ctx, req.path["id"])


def index(req: ComputeRequest) -> dict[str, Any]:
    """List the server groups of a project, or of all projects for administrators."""
    all_projects = "all_projects" in req.query and bool(req.ctx.is_admin)
    if all_projects:
        req.authorize(_RULE + "index:all_projects")
    max_limit = req.api.settings.max_limit
    start, size = req.query.get("offset", 0), min(req.query.get("limit") or max_limit, max_limit)
    groups = server_groups.list_page(req.api, None if all_projects else req.ctx.project_id, start, size)
    return {"server_groups": GROUP.render_list(groups, req)}


def create(req: ComputeRequest) -> dict[str, Any]:
    """Create a server group."""
    body = req.body["server_group"]
    policy = body["policy"] if "policy" in body else body["policies"][0]
    group = server_groups.create(req.api, req.ctx, body["name"], policy, body.get("rules", {}))
    return {"server_group": GROUP.render(group, req)}


def show(req: GroupRequest) -> dict[str, Any]:
    """Show a server group."""
    return {"server_group": GROUP.render(req.target, req)}


def delete(req: GroupRequest) -> None:
    """Delete a server group. Its member servers are not deleted."""
    server_groups.delete(req.api, req.target)


_ITEM_PATH = "/os-server-groups/{id}"

_RESPONSE = wrap("server_group", GROUP.type())

OPS: Final = (
    Op(
        "GET",
        "/os-server-groups",
        index,
        policy=_RULE + "index",
        also=(_RULE + "index:all_projects",),
        query=LIST,
        response=wrap("server_groups", Arr(GROUP.type())),
    ),
    Op(
        "POST",
        "/os-server-groups",
        create,
        policy=_RULE + "create",
        body=CREATE,
        errors=(400, 403, 409),
        response=_RESPONSE,
    ),
    Op(
        "GET",
        _ITEM_PATH,
        show,
        policy=_RULE + "show",
        target=find_group,
        query=NO_QUERY,
        errors=(404,),
        response=_RESPONSE,
    ),
    Op("DELETE", _ITEM_PATH, delete, policy=_RULE + "delete", target=find_group, ok=204, errors=(404,)),
)
