"""/os-quota-class-sets: default quota limits. The class `default` applies to projects without their own limits."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.quota_sets import BASE_RESOURCES, FILE_RESOURCES, GROUP_RESOURCES, LIMIT
from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import quota_sets
from kilonova.compute.quota_sets import NETWORK_RESOURCES
from kilonova.http.fields import Field, Obj, Query, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import NUMBER, TEXT
from kilonova.http.views import Out, View, item

_RULE = "os_compute_api:os-quota-class-sets:"

UPDATE = wrap(
    "quota_class_set",
    Obj(
        *(Field(name, LIMIT) for name in (*BASE_RESOURCES, *GROUP_RESOURCES)),
        *(Field(name, LIMIT, until="2.49") for name in NETWORK_RESOURCES),
        *(Field(name, LIMIT, until="2.56") for name in FILE_RESOURCES),
    ),
)
NO_QUERY = Query(strict="2.102")

QUOTA_CLASS_SET = View(
    "quota_class_set",
    *(Out(name, item(name), type=NUMBER) for name in BASE_RESOURCES),
    *(Out(name, item(name), since="2.50", type=NUMBER) for name in GROUP_RESOURCES),
    *(Out(name, item(name), until="2.49", type=NUMBER) for name in NETWORK_RESOURCES),
    *(Out(name, item(name), until="2.56", type=NUMBER) for name in FILE_RESOURCES),
)


def show(req: ComputeRequest) -> dict[str, Any]:
    """Show the limits of a quota class."""
    limits = quota_sets.get_class_limits(req.api, req.path["id"])
    return {"quota_class_set": {"id": req.path["id"]} | QUOTA_CLASS_SET.render(limits, req)}


def update(req: ComputeRequest) -> dict[str, Any]:
    """Change limits of a quota class."""
    limits = quota_sets.set_class_limits(req.api, req.path["id"], req.body["quota_class_set"])
    return {"quota_class_set": QUOTA_CLASS_SET.render(limits, req)}


_RESPONSE = wrap("quota_class_set", QUOTA_CLASS_SET.type("show", Field("id", TEXT)))

OPS: Final = (
    Op("GET", "/os-quota-class-sets/{id}", show, policy=_RULE + "show", query=NO_QUERY, response=_RESPONSE),
    Op(
        "PUT",
        "/os-quota-class-sets/{id}",
        update,
        policy=_RULE + "update",
        body=UPDATE,
        errors=(400,),
        response=_RESPONSE,
    ),
)
