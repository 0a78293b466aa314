"""The front of the metadata service. Nova answers its own guests, and the copy does while Nova cannot."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.core import ids
from kilonova.core.concurrency import host_waits
from kilonova.core.errors import Unavailable
from kilonova.core.escaping import to_url_path
from kilonova.core.owners import NOVA
from kilonova.http.error_format import REASONS
from kilonova.http.read_only import WsgiApp
from kilonova.http.transport import RawResponse
from kilonova.takeover.gradual.front import routing
from kilonova.takeover.gradual.front.activity import Activity, respond_to_own
from kilonova.takeover.gradual.sides import Sides
from kilonova.wiring.process_components import send_error

_SENT: Final = ("X-Instance-ID", "X-Instance-ID-Signature", "X-Tenant-ID", "X-Forwarded-For")


class MetadataFront:
    """The front of one metadata process."""

    def __init__(self, conf: Any) -> None:
        self._conf = conf

    def wrap(self, app: WsgiApp, api: ApiContext) -> WsgiApp:
        """Return the metadata application behind the front. Raises ConfigError."""
        return build(app, api, Sides(self._conf, api.cells))

    def stop(self) -> None:
        """Do nothing: it has no thread."""


def build(app: WsgiApp, api: ApiContext, sides: Sides) -> WsgiApp:
    """Return the metadata application behind a front."""
    activity = Activity(sides.cells.api)

    def front(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        uuid, is_post = environ.get("HTTP_X_INSTANCE_ID", ""), environ["REQUEST_METHOD"] == "POST"
        if not (activity.is_shared(now=is_post) and ids.is_uuid_like(uuid)):
            return app(environ, start_response)
        if own := respond_to_own(environ, start_response):
            return own
        try:
            response = (_change if is_post else _read)(sides, api, environ, ids.canonical_uuid(uuid))
        except Unavailable as error:
            if is_post:
                return send_error(start_response, error)
            response = None
        if response is None or (response[0] >= 500 and not is_post):
            return app(environ, start_response)
        status, headers, body = response
        fields = [("Content-Type", headers.get("content-type", "text/plain")), ("Content-Length", str(len(body)))]
        start_response(f"{status} {REASONS.get(status, '')}", fields)
        return (body,)

    return front


def _read(sides: Sides, api: ApiContext, environ: dict[str, Any], uuid: str) -> RawResponse | None:
    server = routing.find_servers(api, [uuid]).get(uuid)
    return _forward(sides, environ) if server and server.owner == NOVA else None


def _change(sides: Sides, api: ApiContext, environ: dict[str, Any], uuid: str) -> RawResponse | None:
    with routing.changing(sides, uuid) as (_, handovers):
        server = routing.find_servers(api, [uuid]).get(uuid)
        if server and routing.find_handover(handovers, server):
            raise routing.BeingHandedOver(subject="The server")
        return _forward(sides, environ) if server and server.owner == NOVA else None


def _forward(sides: Sides, environ: dict[str, Any]) -> RawResponse:
    keys = {name: "HTTP_" + name.upper().replace("-", "_") for name in _SENT} | {"Content-Type": "CONTENT_TYPE"}
    headers = {name: environ[key] for name, key in keys.items() if environ.get(key)}
    method, url = environ["REQUEST_METHOD"], sides.settings.metadata_url + to_url_path(environ.get("PATH_INFO") or "/")
    body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0)) if method == "POST" else None
    with host_waits.waiting_for(NOVA):
        return sides.nova.forward(method, url, headers, body)
