"""Sends a request of the Compute API to Nova with its own token, and adapts the response."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, Final

from kilonova.core import ids, json
from kilonova.core.concurrency import host_waits
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_url_path
from kilonova.core.owners import NOVA
from kilonova.http.app import RawResponse
from kilonova.http.operation import BODY, AnyRequest
from kilonova.http.versions import format_version
from kilonova.sql.transient_errors import log_failure
from kilonova.takeover.gradual.nova_api import NovaUnavailable
from kilonova.takeover.gradual.open_requests import OpenRequest
from kilonova.takeover.gradual.sides import Sides

LOG = logging.getLogger(__name__)

_SENT: Final = ("X-Auth-Token", "X-Service-Token", "Content-Type", "Accept-Language", "User-Agent")
_RETURNED: Final = ("Content-Type", "Location", "Retry-After", "WWW-Authenticate")
_OF_PROXIES: Final = (502, 503, 504)


def forward(
    sides: Sides,
    request: AnyRequest,
    record: OpenRequest | None = None,
    *,
    copy: Callable[[int, bytes], None] | None = None,
    document: Any = None,
) -> RawResponse:
    """Return Nova's response. Raises NovaUnavailable, and TooManyWaiting before anything is sent.

    record: stays open if the outcome is unknown.
    copy: brings the copy up to date, given the response. A failure leaves that to the follower.
    document: the body to send in place of the request's.
    """
    environ, version = request.environ, "/v2" if request.relaxed else "/v2.1"
    query = environ.get("QUERY_STRING") and "?" + _to_url_query(environ["QUERY_STRING"])
    url = f"{sides.nova.url}{version}{to_url_path(request.path_info)}{query or ''}"
    body = environ.get(BODY) if document is None else json.dumps(document)
    with host_waits.waiting_for(NOVA):
        try:
            status, headers, content = sides.nova.forward(request.op.method, url, _build_headers(request), body)
            if status in _OF_PROXIES and "x-compute-request-id" not in headers:
                failure = NovaUnavailable()
                failure.may_have_arrived = status != 503
                raise failure
        except NovaUnavailable as error:
            if record and error.may_have_arrived:
                record.is_uncertain = True
            raise
        if copy and not _try_to_copy(lambda: copy(status, content)) and record:
            record.is_uncertain = True
    if ids.is_request_id(nova_id := headers.get("x-openstack-request-id", "")):
        request.add_log_fields(nova=nova_id)
        environ["openstack.request_id"] = nova_id  # the server's actions have that one
    private, public = sides.nova.url, request.base_url.removesuffix(version)
    if private.encode() in content and "json" in headers.get("content-type", ""):
        content = json.dumps(_relink(json.loads(content), private, public))
    if headers.get("location", "").startswith(f"{private}/"):
        headers["location"] = public + headers["location"].removeprefix(private)
    return status, [(name, headers[name.lower()]) for name in _RETURNED if name.lower() in headers], content


def _to_url_query(text: str) -> str:
    return "".join(char if " " < char < "\x7f" and char != "#" else f"%{ord(char):02X}" for char in text)


def _build_headers(request: AnyRequest) -> dict[str, str]:
    headers = {name: value for name in _SENT if (value := request.header(name))}
    headers.setdefault("X-Auth-Token", request.ctx.auth_token or "")
    headers["X-OpenStack-Request-ID"] = request.ctx.global_request_id or request.ctx.request_id
    if request.version and not request.relaxed:
        headers["OpenStack-API-Version"] = f"compute {format_version(request.version)}"
    return headers | {"Accept": "application/json"}


def _try_to_copy(copy: Callable[[], None]) -> bool:
    try:
        copy()
    except KilonovaError as error:
        LOG.warning("The copy lacks the result of a request to Nova: %s", error.text)
    except Exception as error:  # the caller must get Nova's response all the same
        log_failure(LOG, error, "The copy lacks the result of a request to Nova")
    else:
        return True
    return False


def _relink(value: Any, private: str, public: str, *, is_link: bool = False) -> Any:
    """Return a document whose links lead to the front. Users' texts stay as they are."""
    if isinstance(value, list):
        return [_relink(item, private, public, is_link=is_link) for item in value]
    if not isinstance(value, dict):
        return value
    if is_link and str(value.get("href")).startswith(f"{private}/"):
        return value | {"href": public + value["href"].removeprefix(private)}
    return {key: _relink(item, private, public, is_link=key.endswith("links")) for key, item in value.items()}
