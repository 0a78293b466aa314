"""Helpers shared by the Placement API's handlers: standard headers, name schemas and UUID parsing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime
from typing import Any, TypeVar

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.http.fields import Int, Raw
from kilonova.http.operation import Headers, Response
from kilonova.http.versions import Since
from kilonova.placement.api.requests import PlacementOp, PlacementRequest
from kilonova.placement.error_format import accepts_json
from kilonova.placement.errors import BadRequest
from kilonova.placement.store import providers
from kilonova.placement.store.providers import Provider

T = TypeVar("T")

_HAS_LAST_MODIFIED = Since(False, ("1.15", True))

GENERATION = Int(strict=True)


def name(pattern: str) -> Raw:
    """Return the JSON schema of a name that matches the regular expression `pattern`.

    The schema has an extra `not` clause, because `$` in the pattern would also accept a trailing line break.
    """
    return Raw({"type": "string", "minLength": 1, "maxLength": 255, "pattern": pattern, "not": {"pattern": "\n"}})


def text(max_length: int) -> Raw:
    """Return the schema of a text of 1 to `max_length` characters, without NUL, which PostgreSQL cannot store."""
    return Raw({"type": "string", "minLength": 1, "maxLength": max_length, "not": {"pattern": r"\x00"}})


NAME = name("^[A-Z0-9_]+$")
CUSTOM_NAME = name("^CUSTOM_[A-Z0-9_]+$")
END = r"$(?!\n)"
CLASS_NAME_PATTERN = "^[A-Z0-9_]+" + END
UUID_PATTERN = "^[0-9a-fA-F]{8}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{4}-[0-9a-fA-F]{12}" + END


class NotAcceptable(KilonovaError):
    """The Accept header excludes JSON."""

    status, code, message = 406, "not_acceptable", "Only application/json is provided."


@dataclass(frozen=True, slots=True)
class DatedResponse:
    """A response with a Last-Modified header.

    last_modified: None if no time is stored; the current time is then used.
    """

    body: Any = None
    last_modified: datetime | None = None
    status: int | None = None
    headers: Headers = ()


def add_standard_headers(op: PlacementOp) -> PlacementOp:
    """Return the operation with a handler that also checks Accept and adds Last-Modified and Cache-Control."""
    handler = op.handler
    checks_accept = op.method == "GET" and op.ok == 200

    def handle(req: PlacementRequest) -> Response:
        if checks_accept:
            accept = req.header("Accept")
            if accept and not accepts_json(accept):
                raise NotAcceptable
        result = handler(req)
        if isinstance(result, Response):
            return result
        dated = result if isinstance(result, DatedResponse) else DatedResponse(result, clock.utcnow())
        headers = dated.headers
        if _HAS_LAST_MODIFIED.at(req.version) and (dated.last_modified or dated.body is not None):
            headers = (
                *headers,
                ("Last-Modified", format_http_date(dated.last_modified or clock.utcnow())),
                ("Cache-Control", "no-cache"),
            )
        return Response(dated.body, dated.status, headers, None if dated.body is not None else "")

    return replace(op, handler=handle)


_DAYS = ("Mon", "Tue", "Wed", "Thu", "Fri", "Sat", "Sun")
_MONTHS = ("Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec")


def format_http_date(moment: datetime) -> str:
    """Return a naive UTC time in the format of HTTP headers, independent of the locale."""
    return (
        f"{_DAYS[moment.weekday()]}, {moment.day:02} {_MONTHS[moment.month - 1]} {moment.year} "
        f"{moment.hour:02}:{moment.minute:02}:{moment.second:02} GMT"
    )


def find_latest(times: Iterable[datetime]) -> datetime | None:
    """Return the latest of the times, or None."""
    return max(times, default=None)


def get_provider_uuid(req: PlacementRequest) -> str:
    """Return the provider UUID from the URL path, in lower case."""
    return req.path["uuid"].lower()


def lower_uuid_keys(given: Mapping[str, T]) -> dict[str, T]:
    """Return the mapping with its UUID keys in lower case. Raises BadRequest if two keys differ only in case."""
    lowered = {uuid.lower(): value for uuid, value in given.items()}
    if len(lowered) < len(given):
        duplicate = Counter(uuid.lower() for uuid in given).most_common(1)[0][0]
        raise BadRequest(f"JSON does not validate: {duplicate} is there more than once, in different cases.")
    return lowered


def find_provider(req: PlacementRequest) -> Provider:
    """Load the provider named in the URL path. Raises ProviderNotFound if it does not exist.

    This is the `target` of operations that must respond with 404 before they validate the body.
    """
    with req.api.database.read() as connection:
        return providers.get_by_uuid(connection, get_provider_uuid(req))
