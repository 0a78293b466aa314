"""Building blocks of every service process: API clients, start and stop order, and WSGI routing by prefix."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from typing import TYPE_CHECKING, Any

from kilonova.clients.accelerators import HttpAccelerators
from kilonova.clients.baremetal import HttpBareMetal
from kilonova.clients.compute import HttpCompute
from kilonova.clients.identity import HttpIdentity
from kilonova.clients.images import HttpImages
from kilonova.clients.network import HttpNetwork
from kilonova.clients.placement import HttpPlacement
from kilonova.clients.rest import RestClient
from kilonova.clients.shares import HttpShares
from kilonova.clients.volumes import HttpVolumes
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.http.app import mount
from kilonova.http.error_format import REASONS
from kilonova.http.links import get_link_base, with_link_prefix

if TYPE_CHECKING:
    from kilonova.http.server.server import HttpServer
    from kilonova.sql.engine import Database

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


@dataclass(frozen=True, slots=True)
class Clients:
    """A process's HTTP clients of the other OpenStack services.

    rest: returns the plain REST client for an option group such as `glance`.
    """

    images: HttpImages
    network: HttpNetwork
    volumes: HttpVolumes
    placement: HttpPlacement
    identity: HttpIdentity
    accelerators: HttpAccelerators
    baremetal: HttpBareMetal
    shares: HttpShares
    rest: Callable[[str], RestClient]


def build_clients(rest: Callable[[str], RestClient]) -> Clients:
    """Create the clients of all other services.

    rest: returns the REST client for an option group such as `glance`.
    """
    rest = cache(rest)
    return Clients(
        HttpImages(rest("glance")),
        HttpNetwork(rest("neutron")),
        HttpVolumes(rest("cinder")),
        HttpPlacement(rest("placement")),
        HttpIdentity(rest("keystone")),
        HttpAccelerators(rest("cyborg")),
        HttpBareMetal(rest("ironic")),
        HttpShares(rest("manila")),
        rest,
    )


class Cloud:
    """A service process with its components, databases and HTTP server; for `kilonova up`, a whole cloud.

    app: all its HTTP APIs as one WSGI application; None without an HTTP server.
    mounted: additional ASGI applications by path prefix.
    monitor: the component that reports its health and metrics, and the WSGI application of its monitoring port.
    reload: a callback that reloads the data that was read at start-up; None if unsupported.
    preload: a callback that loads what the start has left to the first use.
    """

    def __init__(
        self, base_url: str, parts: list[Any], databases: list[Database], http: HttpServer | None, monitor: Any = None
    ) -> None:
        self.monitor = monitor
        self.base_url, self.app = base_url, http.app if http is not None else None
        self.mounted = http.mounted if http is not None else {}
        self._parts, self._databases, self._http = parts if monitor is None else [*parts, monitor], databases, http
        self._started: list[Any] = []
        self.ready = False
        self.reload: Callable[[], None] | None = None
        self.preload: Callable[[], None] = lambda: None

    @property
    def only_files(self) -> bool:
        """Whether all databases are SQLite files, so that no thread waits for a database server."""
        return all(database.dialect == "sqlite" for database in self._databases)

    def start(self, *, listen: bool = True) -> None:
        """Start the HTTP server, then the components in order, so that a port conflict is detected first.

        listen: False if another HTTP server serves `app`.
        """
        if listen and self._http is not None:
            self._http.start()
        for part in self._parts:
            self._started.append(part)
            part.start()
        self.ready = True

    def stop(self) -> None:
        """Stop the components in reverse order, letting running work finish, and close the databases."""
        self.ready = False
        if self._http is not None:
            self._http.stop()
        for part in reversed(self._started):
            part.stop()
        self._started = []
        for database in self._databases:
            database.dispose()


@dataclass(frozen=True, slots=True)
class Part:
    """A process component that consists of a `start` function and a `stop` function."""

    start: Callable[[], Any]
    stop: Callable[[], Any]


def create_process(
    parts: list[Any], databases: list[Database], reload: Callable[[], None] | None = None, monitor: Any = None
) -> Cloud:
    """Create a service process that has no HTTP API."""
    service = Cloud("", parts, databases, None, monitor)
    service.reload = reload
    return service


class DeferredApp:
    """A placeholder that forwards to a WSGI application, which is assigned to `app` later."""

    def __init__(self) -> None:
        self.app: WsgiApp | None = None

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        assert self.app is not None
        return self.app(environ, start_response)


def build_on_first_request(build: Callable[[], WsgiApp]) -> WsgiApp:
    """Return a WSGI application that calls `build` for its first request, and again after a failure.

    `build` must not read the operator's files, whose errors belong to the start.
    """
    lock, build_once = threading.Lock(), cache(build)

    def app(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        with lock:
            built = build_once()
        return built(environ, start_response)

    return app


class ComputeCallbacks:
    """The Compute API calls that the embedded network and volume services make, as Neutron and Cinder do."""

    def __init__(self, compute: HttpCompute) -> None:
        self._compute = compute

    def send(self, events: list[dict[str, Any]]) -> None:
        """Send external server events to compute. Raises an error if compute rejects them."""
        self._compute.send_external_events(events)

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """Ask compute to copy an attached volume's data to a new volume. Raises an error if compute refuses."""
        self._compute.swap_volume(server, old, new)

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        """Return the id of a volume's attachment to a server, or None if it is not attached."""
        return self._compute.get_attachment_id(server, volume)

    def list_zones(self) -> list[str]:
        """Return the names of compute's availability zones."""
        return self._compute.list_zones()


def mount_apps(
    apps: Mapping[str, WsgiApp],
    ready: Callable[[], bool],
    otherwise: WsgiApp | None = None,
    base_url: str | None = None,
) -> WsgiApp:
    """Combine WSGI applications, each under `/<name>`, and add `/healthz`.

    otherwise: handles all other paths.
    base_url: the base of links in responses; None to use the request's.
    """
    services = sorted(apps)

    def fallback(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        if path == "/healthz":
            if ready():
                return send_json(start_response, "200 OK", {"status": "ok"})
            return send_json(start_response, "503 Service Unavailable", {"status": "starting or stopping"})
        if otherwise is not None:
            return otherwise(environ, start_response)
        if path in ("", "/"):
            host = get_link_base(environ)
            return send_json(start_response, "200 OK", {"services": {name: f"{host}/{name}" for name in services}})
        return send_json(
            start_response,
            "404 Not Found",
            {
                "error": {
                    "code": 404,
                    "title": "Not Found",
                    "message": f"There is no service at {path}; there are: "
                    + ", ".join(f"/{name}" for name in services),
                }
            },
        )

    return with_link_prefix(mount(dict(apps), fallback), base_url)


def strip_path_prefix(prefix: str, app: WsgiApp) -> WsgiApp:
    """Wrap a WSGI application to strip a prefix from each request path. Response links use the base URL instead."""
    if not prefix:
        return app

    def without_prefix(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        environ["PATH_INFO"] = environ["PATH_INFO"].removeprefix(prefix)
        return app(environ, start_response)

    return without_prefix


def send_error(start_response: Callable[..., Any], error: KilonovaError) -> Iterable[bytes]:
    """Send a JSON error response to a request that is rejected before it reaches a service."""
    details = {"code": error.status, "title": REASONS[error.status], "message": error.text}
    return send_json(start_response, f"{error.status} {details['title']}", {"error": details})


def send_json(start_response: Callable[..., Any], status: str, document: dict[str, Any]) -> Iterable[bytes]:
    body = json.dumps(document)
    start_response(status, [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return (body,)
