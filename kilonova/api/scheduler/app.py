"""The scheduler's API as one WSGI callable, for administrators."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache
from typing import Any

from kilonova.api.scheduler import (
    cloud_overview,
    decisions,
    dry_runs,
    eligibility,
    high_availability,
    host_drain,
    rebalance,
    recent_api_calls,
    reconcilers,
    servers,
)
from kilonova.api.scheduler.versions import VERSIONS
from kilonova.compute.api_context import ApiContext
from kilonova.core import json
from kilonova.http import openapi
from kilonova.http.app import App, HttpService
from kilonova.http.error_format import COMPUTE_FAULT
from kilonova.http.kilonova_api_common import OwnErrorFormat, with_discovery_documents
from kilonova.http.operation import Op, Policy

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]

OPS: tuple[Op[ApiContext, Any], ...] = (
    *decisions.OPS,
    *dry_runs.OPS,
    *eligibility.OPS,
    *reconcilers.OPS,
    *recent_api_calls.OPS,
    *host_drain.OPS,
    *high_availability.OPS,
    *rebalance.OPS,
    *cloud_overview.OPS,
    *servers.OPS,
)


def make_app(api: ApiContext, policy: Policy | None, *, auth_uri: str, behind: Callable[[WsgiApp], WsgiApp]) -> WsgiApp:
    """Create the WSGI application of the scheduler API. The version and OpenAPI documents need no token.

    behind: a function that wraps the application in the WSGI middleware.
    """
    service = HttpService("scheduler", OPS, api, OwnErrorFormat(), VERSIONS, policy, auth_uri=auth_uri)
    return with_discovery_documents(behind(App(service)), VERSIONS, build_openapi_document)


@cache
def build_openapi_document() -> bytes:
    """Return the OpenAPI 3.1 document of the newest version."""
    return json.dumps(
        openapi.build_document("Kilonova Scheduler", ".", OPS, VERSIONS, VERSIONS.maximum, fault=COMPUTE_FAULT)
    )
