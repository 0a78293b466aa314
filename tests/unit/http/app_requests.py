"""Helpers that build an App and send requests to it directly, without middleware or a server."""

from __future__ import annotations

import io
import json
from dataclasses import dataclass
from typing import Any

from kilonova.core.context import Context
from kilonova.http.app import App, HttpService
from kilonova.http.error_format import ComputeErrorFormat, ErrorFormat
from kilonova.http.operation import AnyOp, Policy
from kilonova.http.request_checks import BODY_FIRST, BODY_LAST
from kilonova.http.versions import Versions

VERSIONS = Versions("compute", {"2.1": "", "2.2": "", "2.10": ""}, legacy_header="X-OpenStack-Nova-API-Version")


@dataclass(frozen=True)
class AppResponse:
    status: int
    headers: list[tuple[str, str]]
    data: bytes

    @property
    def body(self) -> Any:
        return json.loads(self.data)

    def header(self, name: str) -> list[str]:
        return [value for found, value in self.headers if found.lower() == name.lower()]


def app(
    *ops: AnyOp,
    versions: Versions | None = VERSIONS,
    error_format: ErrorFormat | None = None,
    body_last: bool = False,
    **more: Any,
) -> App:
    """Return an App that serves these operations, with project ids in paths.

    body_last: validate the body last, as Placement does.
    """
    checks = BODY_LAST if body_last else BODY_FIRST
    words = error_format or ComputeErrorFormat()
    return App(HttpService("compute", ops, None, words, versions, project_in_path=True, checks=checks, **more))


def ask(
    to: App,
    method: str,
    path: str,
    body: bytes | None = None,
    *,
    context: bool = True,
    version: str | None = None,
    **headers: str,
) -> AppResponse:
    """Send a request and return its response. `path` includes the query; keywords such as `Accept` are headers."""
    path, _, query = path.partition("?")
    ctx = Context(project_id="abc0", user_id="u", roles=["member"], overwrite=False) if context else None
    environ: dict[str, Any] = {
        "REQUEST_METHOD": method,
        "SCRIPT_NAME": "/v2.1",
        "PATH_INFO": path,
        "QUERY_STRING": query,
        "HTTP_HOST": "127.0.0.1",
        "wsgi.url_scheme": "http",
        "wsgi.input": io.BytesIO(body or b""),
        "CONTENT_LENGTH": str(len(body or b"")),
        "kilonova.context": ctx,
    }
    if version is not None:
        environ["HTTP_OPENSTACK_API_VERSION"] = f"compute {version}"
    for name, value in headers.items():
        environ["CONTENT_TYPE" if name == "Content_Type" else f"HTTP_{name.upper()}"] = value
    started: list[Any] = []
    data = b"".join(to(environ, lambda status, fields: started.extend((status, fields))))
    return AppResponse(int(started[0][:3]), started[1], data)


class AllowPolicy:
    """A policy that grants the given rules to everybody."""

    def __init__(self, *rules: str) -> None:
        self.rules = rules

    def allowed(self, rule: str, ctx: Context, target: dict[str, Any]) -> bool:
        return rule in self.rules

    def authorize(self, rule: str, ctx: Context, target: dict[str, Any]) -> None:
        from kilonova.core.errors import Forbidden

        if rule not in self.rules:
            raise Forbidden(f"Policy doesn't allow {rule} to be performed.")


NOBODY: Policy = AllowPolicy()
