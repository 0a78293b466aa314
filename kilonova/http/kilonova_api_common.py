"""The error format and the discovery documents of Kilonova's own APIs, which OpenStack does not have."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.http.error_format import COMPUTE_FAULTS, ErrorResponse
from kilonova.http.middleware import WsgiApp
from kilonova.http.versions import Versions, format_version


@dataclass(frozen=True, slots=True)
class OwnErrorFormat:
    """The error format of Kilonova's own APIs: `{"<fault name>": {"code", "message"}}`, as in Compute."""

    media_types: tuple[str, ...] = ("application/json",)

    def format_fault(
        self, status: int, text: str, environ: dict[str, Any], error: KilonovaError | None
    ) -> ErrorResponse:
        """Return the error response for a failed operation."""
        body = {COMPUTE_FAULTS.get(status, "computeFault"): {"code": status, "message": text}}
        return status, (("Content-Type", "application/json"),), json.dumps(body)

    def format_unmatched(self, environ: dict[str, Any], allow: tuple[str, ...]) -> ErrorResponse:
        """Return 404 for an unknown path, or 405 for a method that the path does not support."""
        if not allow:
            path = (environ.get("PATH_INFO") or "/").encode("latin-1", "replace").decode(errors="replace")
            return self.format_fault(404, f"{path} is not a path that is served.", environ, None)
        text = f"The method {environ['REQUEST_METHOD']} is not served on this path."
        status, headers, body = self.format_fault(405, text, environ, None)
        return status, (*headers, ("Allow", ", ".join(allow))), body


def with_discovery_documents(app: WsgiApp, versions: Versions, openapi: Callable[[], bytes]) -> WsgiApp:
    """Wrap an application to serve the version list at `/` and `/openapi.json`, both without a token."""

    def dispatch(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        if path not in ("", "/", "/openapi.json") or environ["REQUEST_METHOD"] not in ("GET", "HEAD"):
            return app(environ, start_response)
        body = openapi() if path == "/openapi.json" else _build_version_document(versions)
        start_response("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
        return (body,)

    return dispatch


def _build_version_document(versions: Versions) -> bytes:
    low, high = format_version(versions.minimum), format_version(versions.maximum)
    return json.dumps({"versions": [{"id": "v1.0", "status": "CURRENT", "min_version": low, "max_version": high}]})
