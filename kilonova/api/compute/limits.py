"""/limits: a project's quota limits and usage, under legacy names such as `maxTotalCores`."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import quota_sets
from kilonova.http.fields import Arr, Param, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, OBJECT, whole
from kilonova.http.views import Getter, Out, View

_OTHER_PROJECT_RULE = "os_compute_api:limits:other_project"

QUERY = Query((Param("tenant_id"),), strict="2.75")


def _limit_getter(name: str) -> Getter:
    return lambda usage, req: usage[name].limit


def _usage_getter(name: str) -> Getter:
    return lambda usage, req: usage[name].in_use


ABSOLUTE = View(
    "absolute limits",
    Out("maxTotalCores", _limit_getter("cores"), type=NUMBER),
    Out("maxTotalInstances", _limit_getter("instances"), type=NUMBER),
    Out("maxTotalRAMSize", _limit_getter("ram"), type=NUMBER),
    Out("maxTotalKeypairs", _limit_getter("key_pairs"), type=NUMBER),
    Out("maxServerMeta", _limit_getter("metadata_items"), type=NUMBER),
    Out("maxServerGroups", _limit_getter("server_groups"), type=NUMBER),
    Out("maxServerGroupMembers", _limit_getter("server_group_members"), type=NUMBER),
    Out("maxImageMeta", _limit_getter("metadata_items"), until="2.38", type=NUMBER),
    Out("maxPersonality", _limit_getter("injected_files"), until="2.56", type=NUMBER),
    Out("maxPersonalitySize", _limit_getter("injected_file_content_bytes"), until="2.56", type=NUMBER),
    Out("maxSecurityGroups", _limit_getter("security_groups"), until="2.35", type=NUMBER),
    Out("maxSecurityGroupRules", _limit_getter("security_group_rules"), until="2.35", type=NUMBER),
    Out("maxTotalFloatingIps", _limit_getter("floating_ips"), until="2.35", type=NUMBER),
    Out("totalCoresUsed", _usage_getter("cores"), type=NUMBER),
    Out("totalInstancesUsed", _usage_getter("instances"), type=NUMBER),
    Out("totalRAMUsed", _usage_getter("ram"), type=NUMBER),
    Out("totalServerGroupsUsed", _usage_getter("server_groups"), type=NUMBER),
    Out("totalFloatingIpsUsed", _usage_getter("floating_ips"), until="2.35", type=NUMBER),
    Out("totalSecurityGroupsUsed", _usage_getter("security_groups"), until="2.35", type=NUMBER),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """Show the limits and the usage of a project."""
    project = str(req.query.get("tenant_id") or req.ctx.project_id)
    if "tenant_id" in req.query:
        req.authorize(_OTHER_PROJECT_RULE, {"project_id": project})
    usage = quota_sets.get_own_usage(req.api, project)
    return {"limits": {"rate": [], "absolute": ABSOLUTE.render(usage, req)}}


OPS: Final = (
    Op(
        "GET",
        "/limits",
        index,
        policy="os_compute_api:limits",
        also=(_OTHER_PROJECT_RULE,),
        query=QUERY,
        response=wrap("limits", whole(rate=Arr(OBJECT), absolute=ABSOLUTE.type())),
    ),
)
