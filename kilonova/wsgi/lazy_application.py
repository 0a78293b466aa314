"""A WSGI application that reads its configuration and opens its connections in each worker process.

WSGI servers may fork their workers after importing the application, and processes must not share connections. So the
application is built at import only in a worker of gunicorn or uWSGI, and otherwise at the first request.

Imports are not deferred, however: the main thread does them all. The broker's library loads a second copy of
`threading`, and any other thread that imported it could never be joined, so the worker would not exit.
"""

from __future__ import annotations

import importlib
import logging
import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from kilonova.conf.config_files import add_location
from kilonova.conf.load import ConfigError, load
from kilonova.conf.review import review
from kilonova.core import errors, garbage_collection, lazy_imports, log, tracing
from kilonova.core.concurrency import threads
from kilonova.core.readiness import OK, Check, Readiness
from kilonova.http import monitoring_paths
from kilonova.http.database_unavailable import RETRY_AFTER
from kilonova.sql.connectivity import DatabaseUnreachable
from kilonova.sql.error_kinds import format_error, is_unreachable
from kilonova.sql.transient_errors import to_try_again
from kilonova.wiring.monitoring import STARTING, MonitoredApp, MonitoringPort, send_alive, send_readiness

LOG = logging.getLogger(__name__)

WsgiApp = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]

VARIABLE: Final = "KILONOVA_CONFIG"
DEFAULT_FILE: Final = "/etc/kilonova/kilonova.conf"
_LOAD_TIMEOUT: Final = 20.0  # seconds; gunicorn kills a worker that is silent for 30


def import_bus() -> None:
    """Import the modules for a message broker if its library is installed."""
    with suppress(ModuleNotFoundError):
        importlib.import_module("kilonova.bus.amqp")


class LazyApplication:
    """A WSGI application that is built once in each process.

    If building fails, the response is 503 and the next request tries again. Health checks do not wait for that.
    build: creates the application from the loaded configuration.
    application: whose options to load, `compute` or `placement`.
    for_guests: responses do not say why the application is not ready.
    """

    def __init__(
        self, name: str, build: Callable[[Any], WsgiApp], *, application: str = "compute", for_guests: bool = False
    ) -> None:
        self._for_guests = for_guests
        self._name, self._build, self._application = name, build, application
        self._lock = threading.Lock()
        self._built: tuple[int, WsgiApp] | None = None
        self._port: tuple[int, MonitoringPort] | None = None
        self._start_up = Readiness(lambda: [Check("process", self._probe_start_up)])
        lazy_imports.load_postponed()  # also in a master, whose later workers must not load a newer version
        if _is_in_worker():
            threads.start("load", self._try_to_load).join(_LOAD_TIMEOUT)

    def _try_to_load(self) -> None:
        with suppress(Exception):  # the first request tries again, and logs the reason
            self._get_app()

    def _probe_start_up(self) -> str:
        try:
            self._get_app()
        except Exception as error:
            _log_failure(self._name, error)
            return f"{STARTING}: {_describe_failure(error)}"
        return OK

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        path = environ.get("PATH_INFO")
        if path == monitoring_paths.LIVENESS:
            return send_alive(start_response)
        if path == monitoring_paths.READINESS and (self._built is None or self._built[0] != os.getpid()):
            report = self._start_up.run()
            if not report.ready:
                return send_readiness(start_response, report, details=not self._for_guests)
        try:
            app = self._get_app()
        except Exception as error:
            _log_failure(self._name, error)
            return _respond_unavailable(start_response)
        return app(environ, start_response)

    def _get_app(self) -> WsgiApp:
        built = self._built
        if built is not None and built[0] == os.getpid():
            return built[1]
        with self._lock:
            if self._built is None or self._built[0] != os.getpid():
                self._built = os.getpid(), self._load_app()
            return self._built[1]

    def _load_app(self) -> WsgiApp:
        conf = load(_list_files(), application=self._application, warn=False)
        findings = review(conf, (self._name,))
        findings.require_usable()
        log.setup(conf, f"kilonova-{self._name}")
        findings.log()
        tracing.setup(conf, f"kilonova-{self._name}")
        port = self._open_port(conf)
        try:
            app = self._build(conf)
        except Exception as error:
            port.set_waiting(_describe_failure(error))
            raise
        if isinstance(app, MonitoredApp):
            app.monitor.start()
            port.set_started(app.monitor)
        lazy_imports.load_postponed()
        garbage_collection.tune()
        LOG.info("Process %s serves %s", os.getpid(), self._name)
        return app

    def _open_port(self, conf: Any) -> MonitoringPort:
        if self._port is None or self._port[0] != os.getpid():
            self._port = os.getpid(), MonitoringPort(conf, self._name, shared=True, try_to_start=self._start_up.run)
        return self._port[1]


def _is_in_worker() -> bool:
    """Return whether a worker of a WSGI server is importing the application, and so will not fork afterwards."""
    if (uwsgi := sys.modules.get("uwsgi")) is not None:
        return bool(uwsgi.worker_id())
    return any(frame.f_globals.get("__name__") == "gunicorn.workers.base" for frame, _ in traceback.walk_stack(None))


def _list_files() -> list[Path]:
    return [Path(name) for name in os.environ.get(VARIABLE, DEFAULT_FILE).split(os.pathsep) if name]


def _describe_failure(error: Exception) -> str:
    """Return the kind of an error for clients. Its message may contain database addresses."""
    if is_unreachable(error) or isinstance(error, DatabaseUnreachable):
        return "a database is unreachable"
    return "the configuration cannot be used" if isinstance(error, ConfigError) else "failed, see the log"


def _log_failure(name: str, error: Exception) -> None:
    if isinstance(error, ConfigError | errors.KilonovaError):
        LOG.error("%s cannot serve: %s", name, add_location(str(error), _list_files()))
    elif to_try_again(error):
        LOG.error("%s cannot serve for now: %s", name, format_error(error))
    else:
        LOG.error("%s cannot serve", name, exc_info=error)


def _respond_unavailable(start_response: Callable[..., Any]) -> Iterable[bytes]:
    body = b"The service is not ready.\n"
    start_response(
        "503 Service Unavailable",
        [
            ("Content-Type", "text/plain"),
            ("Content-Length", str(len(body))),
            *RETRY_AFTER,
        ],
    )
    return (body,)
