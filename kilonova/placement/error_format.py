"""Formats Placement's error responses: `{"errors": [...]}` in JSON, or HTML or plain text if the client prefers it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from html import escape
from typing import Any

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.http import versions
from kilonova.http.error_format import REASONS, ErrorResponse
from kilonova.http.fields import Arr, Field, Int, Obj, Str
from kilonova.http.request_checks import MalformedJson, MediaTypeUnsupported
from kilonova.http.validate import BodyInvalid, QueryInvalid
from kilonova.placement.errors import UNDEFINED
from kilonova.placement.versions import VERSIONS

_HAS_CODES = versions.Since(False, ("1.23", True))

FAULT = Obj(
    Field(
        "errors",
        Arr(
            Obj(
                Field("status", Int(400, 599, strict=True), required=True),
                Field("title", Str(1), required=True),
                Field("detail", Str(1), required=True),
                Field("request_id", Str(1)),
                Field("code", Str(pattern="^placement[.]"), required=True, since="1.23"),
                Field("min_version", Str()),
                Field("max_version", Str()),
            ),
            1,
            1,
        ),
        required=True,
    )
)
"""The schema of an error. min_version and max_version are present if the requested version is not supported."""

_LINE_END = re.compile(r"\s*\n\s*")
_NEGOTIATOR = versions.Negotiator(VERSIONS)


@dataclass(frozen=True, slots=True)
class PlacementErrorFormat:
    """Placement's form of `http.error_format.ErrorFormat`, compatible with OpenStack's Placement.

    The Accept header selects JSON, HTML or plain text. JSON errors have a `code` since microversion 1.23.
    """

    media_types: tuple[str, ...] = ("application/json",)

    def format_fault(
        self, status: int, text: str, environ: dict[str, Any], error: KilonovaError | None
    ) -> ErrorResponse:
        """Format an error in the media type that the Accept header prefers."""
        kind = choose_media_type(str(environ.get("HTTP_ACCEPT", "")))
        text = _LINE_END.sub(" ", _translate_message(text, environ, error))  # some clients show only the last line
        title = REASONS.get(status, "Error")
        if kind == "application/json":
            document = {"errors": [_build_entry(status, title, text, environ, error)]}
            return status, (("Content-Type", "application/json"),), json.dumps(document)
        if kind == "text/html":
            page = f"<html>\n <head>\n  <title>{status} {title}</title>\n </head>\n <body>\n"
            page += f"  <h1>{status} {title}</h1>\n  {escape(text)}<br /><br />\n\n\n </body>\n</html>"
            return status, (("Content-Type", "text/html; charset=UTF-8"),), page.encode()
        body = f"{status} {title}\n\n{text}\n\n   ".encode()
        return status, (("Content-Type", "text/plain; charset=UTF-8"),), body

    def format_unmatched(self, environ: dict[str, Any], allow: tuple[str, ...]) -> ErrorResponse:
        """Build the response to a request that matches no operation: 404, or 405 with an Allow header.

        An invalid microversion takes precedence over both.
        """
        negotiated = _NEGOTIATOR.negotiate(environ)
        allow_header: tuple[tuple[str, str], ...] = ()
        if negotiated.error is not None:
            status, text = negotiated.error.status, negotiated.error.text
        elif allow:
            status, text = 405, f"The method {environ['REQUEST_METHOD']} is not allowed for this resource."
            allow_header = (("Allow", ", ".join(allow)),)
        else:
            status, text = 404, "The resource could not be found."
        status, headers, body = self.format_fault(status, text, environ, negotiated.error)
        return status, (*headers, *allow_header, *negotiated.headers), body


def _build_entry(
    status: int, title: str, text: str, environ: Mapping[str, Any], error: KilonovaError | None
) -> dict[str, Any]:
    entry: dict[str, Any] = {"status": status, "title": title, "detail": text}
    if _has_codes(environ):
        code = "" if error is None else error.code
        entry["code"] = code if code.startswith("placement.") else UNDEFINED
    ctx = environ.get("kilonova.context")
    if ctx is not None and ctx.request_id:
        entry["request_id"] = ctx.request_id
    if isinstance(error, versions.VersionUnsupported):
        entry["max_version"] = versions.format_version(VERSIONS.maximum)
        entry["min_version"] = versions.format_version(VERSIONS.minimum)
    return entry


_PREFIXES: tuple[tuple[type[KilonovaError], str], ...] = (
    (BodyInvalid, "JSON does not validate: "),
    (QueryInvalid, "Invalid query string parameters: "),
    (MalformedJson, "Malformed JSON: "),
)


def _translate_message(text: str, environ: Mapping[str, Any], error: KilonovaError | None) -> str:
    """Translate an error raised by `kilonova.http` into the message that OpenStack's Placement sends for it."""
    if isinstance(error, BodyInvalid) and environ.get("CONTENT_LENGTH") in (None, "", "0"):
        return "Malformed JSON: there is no body"
    if isinstance(error, MediaTypeUnsupported):
        return f"The media type {error.details['given']} is not supported, use application/json"
    if isinstance(error, versions.VersionUnsupported):
        return f"Unacceptable version header: {error.details['requested']}"
    if isinstance(error, versions.VersionMalformed):
        return f"invalid version string: {error.details['text']}"
    for kind, prefix in _PREFIXES:
        if isinstance(error, kind):
            return prefix + str(error.details.get("report", text))
    return text


def _has_codes(environ: Mapping[str, Any]) -> bool:
    return _HAS_CODES.at(_NEGOTIATOR.negotiate(environ).version)


def choose_media_type(accept: str) -> str:
    """Return the media type that an Accept header prefers among JSON, HTML and plain text.

    An empty header means JSON.
    """
    if not accept.strip():
        return "application/json"
    best, best_quality = "text/plain", 0.0
    for kind in ("application/json", "text/html"):
        quality = _get_quality(accept, kind)
        if quality > best_quality:
            best, best_quality = kind, quality
    return best


def accepts_json(accept: str) -> bool:
    """Return whether an Accept header allows JSON."""
    return not accept.strip() or _get_quality(accept, "application/json") > 0


def _get_quality(accept: str, kind: str) -> float:
    """Return the quality of a media type in an Accept header; its most specific entry counts."""
    best: tuple[int, float] = (-1, 0.0)
    for part in accept.split(","):
        name, *parameters = (piece.strip() for piece in part.split(";"))
        rank = {kind: 2, kind.partition("/")[0] + "/*": 1, "*/*": 0}.get(name.lower(), -1)
        if rank > best[0]:
            best = rank, _parse_q_value(parameters)
    return best[1] if best[0] >= 0 else 0.0


def _parse_q_value(parameters: list[str]) -> float:
    for parameter in parameters:
        name, _, value = parameter.partition("=")
        if name.strip().lower() == "q":
            try:
                return float(value)
            except ValueError:
                return 0.0
    return 1.0
