"""/limits: a project's quota limits and usage, under legacy names such as `maxTotalCores`."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.requests import ComputeRequest
from kilonova.compute import quota_sets
from kilonova.http.fields import Arr, Param, Query, wrap
from kilonova.http.op import Op
from kilonova.http.response_types import NUMBER, OBJECT, whole
from kilonova.http.views import Getter, Out, View

_OTHER = "os_compute_api:limits:other_project"

QUERY = Query((Param("tenant_id"),), strict="2.75")


def _limit(name: str) -> Getter:
    return lambda usage, req: usage[name].limit


def _used(name: str) -> Getter:
    return lambda usage, req: usage[name].in_use


ABSOLUTE = View(
    "absolute limits",
    Out("maxTotalCores", _limit("cores"), type=NUMBER),
    Out("maxTotalInstances", _limit("instances"), type=NUMBER),
    Out("maxTotalRAMSize", _limit("ram"), type=NUMBER),
    Out("maxTotalKeypairs", _limit("key_pairs"), type=NUMBER),
    Out("maxServerMeta", _limit("metadata_items"), type=NUMBER),
    Out("maxServerGroups", _limit("server_groups"), type=NUMBER),
    Out("maxServerGroupMembers", _limit("server_group_members"), type=NUMBER),
    Out("maxImageMeta", _limit("metadata_items"), until="2.38", type=NUMBER),
    Out("maxPersonality", _limit("injected_files"), until="2.56", type=NUMBER),
    Out("maxPersonalitySize", _limit("injected_file_content_bytes"), until="2.56", type=NUMBER),
    Out("maxSecurityGroups", _limit("security_groups"), until="2.35", type=NUMBER),
    Out("maxSecurityGroupRules", _limit("security_group_rules"), until="2.35", type=NUMBER),
    Out("maxTotalFloatingIps", _limit("floating_ips"), until="2.35", type=NUMBER),
    Out("totalCoresUsed", _used("cores"), type=NUMBER),
    Out("totalInstancesUsed", _used("instances"), type=NUMBER),
    Out("totalRAMUsed", _used("ram"), type=NUMBER),
    Out("totalServerGroupsUsed", _used("server_groups"), type=NUMBER),
    Out("totalFloatingIpsUsed", _used("floating_ips"), until="2.35", type=NUMBER),
    Out("totalSecurityGroupsUsed", _used("security_groups"), until="2.35", type=NUMBER),
)


def index(req: ComputeRequest) -> dict[str, Any]:
    """Show the limits and the usage of a project."""
    project = str(req.query.get("tenant_id") or req.ctx.project_id)
    if project != req.ctx.project_id:
        req.authorize(_OTHER, {"project_id": project})
    usage = quota_sets.get_own_usage(req.api, project)
    return {"limits": {"rate": [], "absolute": ABSOLUTE.one(usage, req)}}


OPS: Final = (
    Op(
        "GET",
        "/limits",
        index,
        policy="os_compute_api:limits",
        also=(_OTHER,),
        query=QUERY,
        response=wrap("limits", whole(rate=Arr(OBJECT), absolute=ABSOLUTE.type())),
    ),
)
