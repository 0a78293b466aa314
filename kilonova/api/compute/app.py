"""The Compute API as one WSGI callable: version documents, `/v2.1`, the legacy API `/v2` and `/openapi.json`."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from functools import cache, partial
from typing import Any

from kilonova.api.compute import versions
from kilonova.api.compute.operations import OPS
from kilonova.compute import way_back
from kilonova.compute.api_context import ApiContext
from kilonova.core import json
from kilonova.http import openapi
from kilonova.http.app import App, HttpService
from kilonova.http.error_format import COMPUTE_FAULT, ComputeErrorFormat
from kilonova.http.links import get_link_base, with_link_prefix
from kilonova.http.operation import AnyRequest, Policy
from kilonova.http.request_checks import BODY_FIRST

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]

_VENDOR_TYPE = "application/vnd.openstack.compute+json"
# UUIDs are case-insensitive. The ids of other collections are names that users choose, or belong to other services.
_GENERATED_ID = re.compile(
    r"/(servers|os-volumes_boot|os-server-groups|os-hypervisors|os-services|os-volume_attachments|os-instance-actions)"
    r"/(?i:(req-)?[0-9a-f-]{36})(?=/|$)"
)
_WHILE_FROZEN = frozenset((
    "confirmResize", "revertResize", "unrescue", "os-getConsoleOutput", "os-getSerialConsole", "os-getSPICEConsole",
    "os-getVNCConsole", "/servers/{server_id}/remote-consoles",
))  # fmt: skip
"""Actions and paths that end a state which blocks an export, or that only read."""


def make_app(
    api: ApiContext,
    policy: Policy | None,
    *,
    auth_uri: str,
    behind: Callable[[WsgiApp], WsgiApp],
    link_prefix: str | None = None,
) -> WsgiApp:
    """Create the WSGI application of the Compute API. The root path `/` needs no token.

    behind: a function that wraps the `/v2.1` and `/v2` applications in the WSGI middleware.
    link_prefix: a URL that replaces the request's scheme and host in links.
    """

    def build_versioned_app(*, relaxed: bool) -> WsgiApp:
        service = HttpService(
            name="compute",
            ops=OPS,
            api=api,
            error_format=ComputeErrorFormat(),
            versions=versions.VERSIONS,
            policy=policy,
            project_in_path=True,
            relaxed=relaxed,
            auth_uri=auth_uri,
            checks=(*BODY_FIRST, _refuse_while_frozen),
        )
        return behind(App(service))

    current, legacy = build_versioned_app(relaxed=False), build_versioned_app(relaxed=True)

    def dispatch(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        first, _, rest = path[1:].partition("/")
        app = current if first == "v2.1" else legacy if first == "v2" else None
        if app is None:
            return _serve_unversioned(environ, path, start_response)
        environ["SCRIPT_NAME"] = f"{environ.get('SCRIPT_NAME', '')}/{first}"
        environ["PATH_INFO"] = _GENERATED_ID.sub(lambda match: match[0].lower(), f"/{rest}")
        wants_vendor_type = environ.get("HTTP_ACCEPT", "").startswith(_VENDOR_TYPE)
        return app(environ, partial(_start_as_vendor_type, start_response) if wants_vendor_type else start_response)

    return with_link_prefix(dispatch, link_prefix)


def _refuse_while_frozen(request: AnyRequest) -> None:
    if (op := request.op).method in ("GET", "HEAD"):
        return
    way_back.require_not_taken(request.api)
    if (op.action or op.path) not in _WHILE_FROZEN:
        way_back.require_not_frozen(request.api, request.ctx)


def _start_as_vendor_type(start_response: Callable[..., Any], status: str, headers: list[Any], *rest: Any) -> Any:
    renamed = [(name, _VENDOR_TYPE if value == "application/json" else value) for name, value in headers]
    return start_response(status, renamed, *rest)


def _serve_unversioned(environ: dict[str, Any], path: str, start_response: Callable[..., Any]) -> Iterable[bytes]:
    base = get_link_base(environ) + environ.get("SCRIPT_NAME", "")
    if path in ("", "/"):
        documents = [versions.format_summary("v2.0", base), versions.format_summary("v2.1", base)]
        status, body = "200 OK", json.dumps({"versions": documents})
    elif path == "/openapi.json":
        status, body = "200 OK", build_openapi_document()
    else:
        status, body = "300 Multiple Choices", json.dumps(versions.format_choices(path, base))
    start_response(status, [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return (body,)


@cache
def build_openapi_document() -> bytes:
    """Return the OpenAPI 3.1 document of the latest microversion. It is built once and cached."""
    microversions = versions.VERSIONS
    return json.dumps(
        openapi.build_document(
            "Kilonova Compute", "v2.1", OPS, microversions, microversions.maximum, fault=COMPUTE_FAULT
        )
    )
