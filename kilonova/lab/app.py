"""The lab API as a WSGI application. All its operations are admin-only, so none names a policy rule."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final

from kilonova.core import json
from kilonova.core.errors import Forbidden
from kilonova.http import openapi
from kilonova.http.app import App, HttpService
from kilonova.http.error_format import COMPUTE_FAULT
from kilonova.http.kilonova_api_common import OwnErrorFormat, with_discovery_documents
from kilonova.http.middleware import WsgiApp
from kilonova.http.operation import AnyRequest, Op
from kilonova.http.request_checks import BODY_FIRST
from kilonova.http.versions import Versions
from kilonova.lab import snapshots, temporary_clouds_api
from kilonova.lab.calls import api as calls
from kilonova.lab.calls import diff_and_replay_api
from kilonova.lab.faults import api as faults
from kilonova.lab.lab_context import LabContext

VERSIONS: Final = Versions(
    "lab", {"1.0": "Reset, snapshots, clouds, faults and recordings."}, vary=("openstack-api-version",)
)

OPS: tuple[Op[LabContext, Any], ...] = (
    *snapshots.OPS,
    *temporary_clouds_api.OPS,
    *faults.OPS,
    *calls.OPS,
    *diff_and_replay_api.OPS,
)


class LabForbidden(Forbidden):
    code, message = "lab_forbidden", "Only administrators may use the lab API."


def make_app(lab: LabContext, *, auth_uri: str, behind: Callable[[WsgiApp], WsgiApp]) -> WsgiApp:
    """Create the WSGI application of the lab API (reset, snapshots and fault injection for testing).

    behind: a function that wraps the application in the middleware. The version and OpenAPI documents bypass the
    middleware, and so need no token.
    """
    checks = (_require_administrator, *BODY_FIRST)
    service = HttpService("lab", OPS, lab, OwnErrorFormat(), VERSIONS, auth_uri=auth_uri, checks=checks)
    return with_discovery_documents(behind(App(service)), VERSIONS, build_openapi_document)


@cache
def build_openapi_document() -> bytes:
    """Return the OpenAPI 3.1 document of the lab API's newest version, as JSON."""
    return json.dumps(openapi.build_document("Kilonova Lab", ".", OPS, VERSIONS, VERSIONS.maximum, fault=COMPUTE_FAULT))


def _require_administrator(request: AnyRequest) -> None:
    if not request.ctx.is_admin:
        raise LabForbidden
