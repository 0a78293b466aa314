"""Parts of every deployment: clients, the life cycle of a process, and several applications on one port."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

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
from kilonova.core.errors import KilonovaError
from kilonova.core.metrics import OFF, Meters
from kilonova.http.app import mount
from kilonova.http.error_format import REASONS
from kilonova.http.links import link_base, with_link_prefix
from kilonova.http.server.server import HttpServer
from kilonova.sql.engine import Database

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


@dataclass(frozen=True, slots=True)
class Clients:
    """The clients of a process."""

    images: HttpImages
    network: HttpNetwork
    volumes: HttpVolumes
    placement: HttpPlacement
    identity: HttpIdentity
    accelerators: HttpAccelerators
    baremetal: HttpBareMetal
    shares: HttpShares


def clients_over(rest: Callable[[str], RestClient]) -> Clients:
    """Make the clients. rest: returns the REST client for an option group."""
    return Clients(
        HttpImages(rest("glance")),
        HttpNetwork(rest("neutron")),
        HttpVolumes(rest("cinder")),
        HttpPlacement(rest("placement")),
        HttpIdentity(rest("keystone")),
        HttpAccelerators(rest("cyborg")),
        HttpBareMetal(rest("ironic")),
        HttpShares(rest("manila")),
    )


class Cloud:
    """A process with its parts, databases and HTTP server; with `kilonova up`, a whole cloud.

    app: everything that it serves, as one WSGI application; None without an HTTP server. mounted: ASGI applications
    that it serves too, by the prefix of their paths. reload: reads the data again that was read at the start; None if
    the process cannot.
    """

    def __init__(self, base_url: str, parts: list[Any], databases: list[Database], http: HttpServer | None) -> None:
        self.base_url, self.app = base_url, http.app if http is not None else None
        self.mounted = http.mounted if http is not None else {}
        self._parts, self._databases, self._http = parts, databases, http
        self._started: list[Any] = []
        self.ready = False
        self.reload: Callable[[], None] | None = None

    @property
    def only_files(self) -> bool:
        """Whether all databases are SQLite files, so that no thread waits for a database server."""
        return all(database.dialect == "sqlite" for database in self._databases)

    def start(self, *, listen: bool = True) -> None:
        """Start the HTTP server, then the parts in order. A port that is in use is noticed before any part runs.

        listen: False if another HTTP server serves `app`.
        """
        if listen and self._http is not None:
            self._http.start()
        for part in self._parts:
            self._started.append(part)
            part.start()
        self.ready = True

    def stop(self) -> None:
        """Stop the parts in reverse order, and close the databases. Running work can finish."""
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
    """Gives any two functions the names `start` and `stop`."""

    start: Callable[[], Any]
    stop: Callable[[], Any]


def process(parts: list[Any], databases: list[Database], reload: Callable[[], None] | None = None) -> Cloud:
    """Return a process without an HTTP server."""
    made = Cloud("", parts, databases, None)
    made.reload = reload
    return made


class LateApp:
    """A WSGI application that can be passed on before it exists; `app` is set later."""

    def __init__(self) -> None:
        self.app: WsgiApp | None = None

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        assert self.app is not None
        return self.app(environ, start_response)


class ComputeForEmbedded:
    """The Compute API for the embedded services, which call it as Neutron and Cinder do."""

    def __init__(self, compute: HttpCompute) -> None:
        self._compute = compute

    def send(self, events: list[dict[str, Any]]) -> None:
        """Send the events. Raises an error if compute does not accept them."""
        self._compute.send_external_events(events)

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """Have compute copy the data of a volume that a server uses to a new one. Raises an error if it refuses."""
        self._compute.swap_volume(server, old, new)

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        """Return the id of the attachment by which a server has a volume; None if it does not have it."""
        return self._compute.get_attachment_id(server, volume)


def mounted(
    apps: Mapping[str, WsgiApp],
    ready: Callable[[], bool],
    otherwise: WsgiApp | None = None,
    meters: Meters = OFF,
    base_url: str | None = None,
) -> WsgiApp:
    """Return one WSGI application for several, each below its name, with `/healthz` and, if enabled, `/metrics`.

    otherwise: handles all other paths. base_url: for links in responses; None for that of the request.
    """
    services = sorted(apps)

    def fallback(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        if path == "/healthz":
            if ready():
                return answer(start_response, "200 OK", {"status": "ok"})
            return answer(start_response, "503 Service Unavailable", {"status": "starting or stopping"})
        if path == "/metrics" and meters.on:
            return meters(environ, start_response)
        if otherwise is not None:
            return otherwise(environ, start_response)
        if path in ("", "/"):
            host = link_base(environ)
            return answer(start_response, "200 OK", {"services": {name: f"{host}/{name}" for name in services}})
        return answer(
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


def below(prefix: str, app: WsgiApp) -> WsgiApp:
    """Remove a prefix from the path of each request. The application's links have it from its base URL."""
    if not prefix:
        return app

    def without_prefix(environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        environ["PATH_INFO"] = environ["PATH_INFO"].removeprefix(prefix)
        return app(environ, start_response)

    return without_prefix


def refuse(start_response: Callable[..., Any], error: KilonovaError) -> Iterable[bytes]:
    """Return the response to a request that reaches no service."""
    shown = {"code": error.status, "title": REASONS[error.status], "message": error.text}
    return answer(start_response, f"{error.status} {shown['title']}", {"error": shown})


def answer(start_response: Callable[..., Any], status: str, document: dict[str, Any]) -> Iterable[bytes]:
    body = json.dumps(document)
    start_response(status, [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return (body,)
