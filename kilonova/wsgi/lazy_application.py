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
from kilonova.core import errors, garbage_collection, log, tracing
from kilonova.core.concurrency import threads
from kilonova.http.database_unavailable import RETRY_AFTER
from kilonova.sql.error_kinds import format_error
from kilonova.sql.transient_errors import to_try_again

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

    If building fails, the response is 503 and the next request tries again.
    build: creates the application from the loaded configuration.
    application: whose options to load, `compute` or `placement`.
    """

    def __init__(self, name: str, build: Callable[[Any], WsgiApp], *, application: str = "compute") -> None:
        self._name, self._build, self._application = name, build, application
        self._lock = threading.Lock()
        self._built: tuple[int, WsgiApp] | None = None
        if _is_in_worker():
            threads.start("load", self._try_to_load).join(_LOAD_TIMEOUT)

    def _try_to_load(self) -> None:
        with suppress(Exception):  # the first request tries again, and logs the reason
            self._get_app()

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        try:
            app = self._get_app()
        except Exception as error:
            return _respond_unavailable(self._name, error, start_response)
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
        logging.logProcesses = logging.logThreads = True  # log formats of the WSGI server may need them
        findings.log()
        tracing.setup(conf, f"kilonova-{self._name}")
        app = self._build(conf)
        garbage_collection.tune()
        LOG.info("Process %s serves %s", os.getpid(), self._name)
        return app


def _is_in_worker() -> bool:
    """Return whether a worker of a WSGI server is importing the application, and so will not fork afterwards."""
    if (uwsgi := sys.modules.get("uwsgi")) is not None:
        return bool(uwsgi.worker_id())
    return any(frame.f_globals.get("__name__") == "gunicorn.workers.base" for frame, _ in traceback.walk_stack(None))


def _list_files() -> list[Path]:
    return [Path(name) for name in os.environ.get(VARIABLE, DEFAULT_FILE).split(os.pathsep) if name]


def _respond_unavailable(name: str, error: Exception, start_response: Callable[..., Any]) -> Iterable[bytes]:
    """Log why the application cannot be built, and respond with 503.

    The response omits the reason, because it may contain database addresses.
    """
    if isinstance(error, ConfigError | errors.KilonovaError):
        LOG.error("%s cannot serve: %s", name, add_location(str(error), _list_files()))
    elif to_try_again(error):
        LOG.error("%s cannot serve for now: %s", name, format_error(error))
    else:
        LOG.error("%s cannot serve", name, exc_info=error)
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
