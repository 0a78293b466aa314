"""Per-service error formats: error bodies, and responses to unknown paths and unsupported methods."""

from __future__ import annotations

from html import escape
from typing import Any, Protocol

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError

ErrorResponse = tuple[int, tuple[tuple[str, str], ...], bytes]
"""An error response as a tuple: status, headers (including Content-Type), body."""

REASONS = {
    200: "OK", 201: "Created", 202: "Accepted", 204: "No Content", 206: "Partial Content", 207: "Multi-Status",
    300: "Multiple Choices", 301: "Moved Permanently", 304: "Not Modified", 400: "Bad Request", 401: "Unauthorized",
    403: "Forbidden", 404: "Not Found", 405: "Method Not Allowed", 406: "Not Acceptable", 409: "Conflict",
    410: "Gone", 411: "Length Required", 413: "Request Entity Too Large", 415: "Unsupported Media Type",
    422: "Unprocessable Entity", 429: "Too Many Requests", 500: "Internal Server Error", 501: "Not Implemented",
    502: "Bad Gateway", 503: "Service Unavailable", 504: "Gateway Timeout",
}  # fmt: skip


class ErrorFormat(Protocol):
    """A service's format for error responses. In its methods, `environ` is the request's WSGI environ."""

    @property
    def media_types(self) -> tuple[str, ...]:
        """The media types that the service accepts for request bodies."""
        ...

    def format_fault(
        self, status: int, text: str, environ: dict[str, Any], error: KilonovaError | None
    ) -> ErrorResponse:
        """Return the error response for a failed handler or request check. `error` may be None."""
        ...

    def format_unmatched(self, environ: dict[str, Any], allow: tuple[str, ...]) -> ErrorResponse:
        """Return the response to an unknown path or an unsupported method.

        allow: the methods that the path supports; empty for an unknown path.
        """
        ...


def format_unauthorized(environ: dict[str, Any], uri: str) -> ErrorResponse:
    """Return keystonemiddleware's 401 response to a request without a valid token; all services use it."""
    text = "The request you have made requires authentication."
    body = json.dumps({"error": {"code": 401, "title": "Unauthorized", "message": text}})
    return 401, (("Content-Type", "application/json"), build_authenticate_header(uri)), body


def build_authenticate_header(uri: str) -> tuple[str, str]:
    """Return the WWW-Authenticate header of a 401 response, which names the identity service."""
    return "WWW-Authenticate", f'Keystone uri="{uri}"'


PLAIN_ERROR: dict[str, Any] = {
    "type": "object",
    "required": ["message", "code", "title"],
    "additionalProperties": {"type": "string"},
}
"""The JSON schema of the JSON bodies of `format_plain_error`."""


def format_plain_error(status: int, text: str, environ: dict[str, Any]) -> ErrorResponse:
    """Return an error response that belongs to no operation, as text, HTML or JSON according to Accept."""
    title = REASONS[status]
    accept = str(environ.get("HTTP_ACCEPT", ""))
    if "application/json" in accept or status == 413:  # only programs send large bodies
        body = json.dumps({"message": text, "code": f"{status} {title}", "title": title})
        return status, (("Content-Type", "application/json"),), body
    if "text/html" in accept or "*/*" in accept:
        page = f"<html>\n <head>\n  <title>{status} {title}</title>\n </head>\n <body>\n  <h1>{status} {title}</h1>\n"
        page += f"  {escape(text)}<br /><br />\n\n\n </body>\n</html>"
        return status, (("Content-Type", "text/html; charset=UTF-8"),), page.encode()
    return status, (("Content-Type", "text/plain; charset=UTF-8"),), f"{status} {title}\n\n{text}\n\n   ".encode()


COMPUTE_FAULTS = {
    400: "badRequest", 401: "unauthorized", 403: "forbidden", 404: "itemNotFound", 405: "badMethod",
    409: "conflictingRequest", 413: "overLimit", 415: "badMediaType", 429: "overLimit", 501: "notImplemented",
    503: "serviceUnavailable",
}  # fmt: skip


COMPUTE_FAULT: dict[str, Any] = {
    "type": "object",
    "minProperties": 1,
    "maxProperties": 1,
    "additionalProperties": {
        "type": "object",
        "required": ["code", "message"],
        "properties": {"code": {"type": "integer"}, "message": {"type": "string"}},
    },
}
"""The JSON schema of the bodies of Compute API error responses."""


@dataclass(frozen=True, slots=True)
class ComputeErrorFormat:
    """The Compute API's error format. It has no 405: an unsupported method gets 404, like an unknown path."""

    media_types: tuple[str, ...] = ("application/json", "application/vnd.openstack.compute+json", "text/plain")

    def format_fault(
        self, status: int, text: str, environ: dict[str, Any], error: KilonovaError | None
    ) -> ErrorResponse:
        """Return an error response with the body `{"<fault name>": {"code", "message"}}`."""
        body = {COMPUTE_FAULTS.get(status, "computeFault"): {"code": status, "message": text}}
        return status, (("Content-Type", "application/json; charset=UTF-8"),), json.dumps(body)

    def format_unmatched(self, environ: dict[str, Any], allow: tuple[str, ...]) -> ErrorResponse:
        """Return a plain 404 without version headers."""
        return format_plain_error(404, "The resource could not be found.", environ)
