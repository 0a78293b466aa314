"""The front of the Compute API. It does nothing before `kilonova handover start` and after `kilonova import finish`."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import cache, partial
from typing import Any, Final

from kilonova.api.compute.versions import VERSIONS
from kilonova.compute.api_context import ApiContext
from kilonova.http.app import RawResponse
from kilonova.http.operation import INTERCEPT, AnyRequest
from kilonova.http.read_only import WsgiApp
from kilonova.http.versions import Version, VersionUnsupported, format_version, parse
from kilonova.takeover.gradual.following.follower import Follower
from kilonova.takeover.gradual.front import events, hosts, new_servers, servers, shared_resources
from kilonova.takeover.gradual.front.activity import Activity, respond_to_own
from kilonova.takeover.gradual.sides import Sides

Route = Callable[[Sides, AnyRequest], RawResponse | None]
"""Returns the response, or None to let Kilonova's API serve the request."""

_WRITES: Final = ("POST", "PUT", "DELETE")
_ROUTES: Final[tuple[tuple[tuple[str, ...], tuple[str, ...], Route], ...]] = (
    (("GET", *_WRITES), ("/servers/{", "/os-volumes_boot/{"), servers.route),
    (_WRITES, ("/servers", "/os-volumes_boot"), new_servers.route),
    (_WRITES, ("/os-server-external-events",), events.route),
    (_WRITES, ("/os-assisted-volume-snapshots",), servers.route_by_volume),
    (_WRITES, ("/flavors",), shared_resources.route_flavors),
    (_WRITES, ("/os-aggregates",), shared_resources.route_aggregates),
    (_WRITES, ("/os-keypairs",), shared_resources.route_key_pairs),
    (_WRITES, ("/os-server-groups",), shared_resources.route_groups),
    (_WRITES, ("/os-quota-sets", "/os-quota-class-sets"), shared_resources.route_quotas),
    (_WRITES, ("/os-services", "/os-hosts"), hosts.route_service),
    (("GET",), ("/os-console-auth-tokens",), hosts.route_console_token),
)
"""The first entry with an operation's method and the beginning of its path applies. Kilonova serves the others."""

_OF_ONE_HYPERVISOR: Final = ("/os-hypervisors/{id}", "/os-hypervisors/{id}/uptime")
_VERSION_PATHS: Final = ("", "/v2.1", "/v2.1/versions/v2.1", "/v2/versions/v2.1")


@cache
def find_route(method: str, path: str) -> Route | None:
    """Return the route of an operation, if it has one."""
    if path in _OF_ONE_HYPERVISOR:
        return hosts.route_hypervisor
    return next((route for methods, paths, route in _ROUTES if method in methods and path.startswith(paths)), None)


class ComputeFront:
    """The front of one API process, and its follower."""

    def __init__(self, conf: Any) -> None:
        self._conf = conf
        self._follower: Follower | None = None

    def wrap(self, app: WsgiApp, api: ApiContext) -> WsgiApp:
        """Return the Compute API behind the front, and start the follower. Raises ConfigError."""
        sides = Sides(self._conf, api.cells)
        self._follower = Follower(sides, partial(events.deliver_kept, sides, api))
        self._follower.periodic.start()
        return build(app, sides)

    def stop(self) -> None:
        """Stop the follower."""
        if self._follower:
            self._follower.stop()


def build(app: WsgiApp, sides: Sides) -> WsgiApp:
    """Return the Compute API behind a front. It offers only the microversions that Nova has too."""
    activity = Activity(sides.cells.api)

    def intercept(newest: Version, request: AnyRequest) -> RawResponse | None:
        if request.version and request.version > newest:
            bounds = {"minimum": format_version(VERSIONS.minimum), "maximum": format_version(newest)}
            raise VersionUnsupported(requested=format_version(request.version), **bounds)
        route = find_route(request.op.method, request.op.path)
        return route(sides, request) if route else None

    def front(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if not activity.is_shared(now=environ["REQUEST_METHOD"] in _WRITES):
            return app(environ, start_response)
        if own := respond_to_own(environ, start_response):
            return own
        newest = min(VERSIONS.maximum, parse(activity.version) if activity.version else VERSIONS.maximum)
        environ[INTERCEPT] = partial(intercept, newest)
        if VERSIONS.get_requested(environ) == "latest":
            environ["HTTP_OPENSTACK_API_VERSION"] = f"compute {format_version(newest)}"
        if newest < VERSIONS.maximum and environ.get("PATH_INFO", "").rstrip("/") in _VERSION_PATHS:
            return _advertise(app, environ, start_response, newest)
        return app(environ, start_response)

    return front


def _advertise(
    app: WsgiApp, environ: dict[str, Any], start_response: Callable[..., Any], newest: Version
) -> list[bytes]:
    started: list[Any] = []
    ours, theirs = (f'"version":"{format_version(version)}"'.encode() for version in (VERSIONS.maximum, newest))
    body = b"".join(app(environ, lambda *head: started.extend(head))).replace(ours, theirs)
    headers = [(name, str(len(body)) if name == "Content-Length" else value) for name, value in started[1]]
    start_response(started[0], headers)
    return [body]
