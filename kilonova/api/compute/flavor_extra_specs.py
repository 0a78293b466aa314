"""/flavors/{id}/os-extra_specs: key-value pairs for a flavor's requirements beyond CPUs, memory and disk."""

from __future__ import annotations

from typing import Any, Final

from kilonova.api.compute.flavors import FlavorRequest
from kilonova.api.compute.request_types import ComputeRequest
from kilonova.compute import extra_spec_rules, flavors
from kilonova.compute.flavors import ExtraSpecNotFound
from kilonova.core.errors import Invalid
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.http.fields import METADATA_KEY, Field, Map, Obj, Query, Raw, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import LABELS

_RULE = "os_compute_api:os-flavor-extra-specs:"
_PATH = "/flavors/{flavor_id}/os-extra_specs"
_VALUE = Raw({"type": ["string", "number"], "maxLength": 255})
_CREATE = Obj(Field("extra_specs", Map(METADATA_KEY, _VALUE), required=True))
_UPDATE = Map(METADATA_KEY, _VALUE, 1, 1)
_NO_QUERY = Query(strict="2.102")


class KeyMismatch(Invalid):
    """The key in the body is not the key in the URL."""

    code, message = "key_mismatch", "Request body and URI mismatch"


def find_flavor(req: ComputeRequest) -> FlavorSpec:
    """Validate the extra specs in the body, then return the flavor that the URL path identifies.

    Validation comes first, so that invalid extra specs are reported even if the flavor does not exist.
    """
    if req.op.method in ("POST", "PUT"):
        specs = req.body["extra_specs"] if req.op.method == "POST" else req.body
        extra_spec_rules.validate_own(specs)
        if req.flag("validated"):
            extra_spec_rules.validate(specs)
    return flavors.find(req.api, req.ctx, req.path["flavor_id"])


def index(req: FlavorRequest) -> dict[str, Any]:
    """List a flavor's extra specs."""
    return {"extra_specs": req.target.extra_specs}


def create(req: FlavorRequest) -> dict[str, Any]:
    """Create or update extra specs of a flavor, leaving the other keys unchanged."""
    flavors.set_specs(req.api, req.target, req.body["extra_specs"])
    return {"extra_specs": req.body["extra_specs"]}


def show(req: FlavorRequest) -> dict[str, Any]:
    """Show an extra spec."""
    key = req.path["id"]
    if key not in req.target.extra_specs:
        raise ExtraSpecNotFound(flavor=req.target.flavorid, key=key)
    return {key: req.target.extra_specs[key]}


def update(req: FlavorRequest) -> dict[str, Any]:
    """Set one extra spec."""
    if req.path["id"] not in req.body:
        raise KeyMismatch
    flavors.set_specs(req.api, req.target, req.body)
    return dict(req.body)


def delete(req: FlavorRequest) -> None:
    """Delete an extra spec."""
    flavors.drop_spec(req.api, req.target, req.path["id"])


_FLAGS = {"validated": "2.86"}

OPS: Final = (
    Op("GET", _PATH, index, policy=_RULE + "index", policy_first=True, target=find_flavor, query=_NO_QUERY,
       errors=(404,), response=wrap("extra_specs", LABELS)),
    Op("POST", _PATH, create, policy=_RULE + "create", policy_first=True, target=find_flavor, body=_CREATE,
       errors=(400, 404, 409), flags=_FLAGS, response=wrap("extra_specs", LABELS)),
    Op("GET", _PATH + "/{id}", show, policy=_RULE + "show", policy_first=True, target=find_flavor, query=_NO_QUERY,
       errors=(404,), response=LABELS),
    Op("PUT", _PATH + "/{id}", update, policy=_RULE + "update", policy_first=True, target=find_flavor, body=_UPDATE,
       errors=(400, 404, 409), flags=_FLAGS, response=LABELS),
    Op("DELETE", _PATH + "/{id}", delete, policy=_RULE + "delete", policy_first=True, target=find_flavor,
       errors=(404,)),
)  # fmt: skip
