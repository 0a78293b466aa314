"""A process's endpoints for liveness, readiness and metrics, and its optional monitoring port."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

from kilonova.conf.errors import ConfigError
from kilonova.conf.groups.http_server import build_server_url
from kilonova.core import process_metrics
from kilonova.core.concurrency import periodic, pool
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.metrics import Meters, Metric, Sample
from kilonova.core.readiness import OK, Check, Readiness, ReadinessReport
from kilonova.http import monitoring_paths
from kilonova.http.server import sockets
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.sql.transient_errors import log_failure
from kilonova.wiring.process_components import WsgiApp, send_json

LOG = logging.getLogger(__name__)

STARTING: Final = "starting"
STOPPING: Final = "stopping"
_UNAVAILABLE: Final = "503 Service Unavailable"
_MAX_PORT: Final = 65535
_ESSENTIAL_POOLS: Final = {"rpc", "workflow"}  # those of an agent's commands may be busy for hours
_POOL_STUCK_AFTER: Final = 120.0  # seconds


def create_meters(conf: Any, *tables: Iterable[Metric]) -> Meters:
    """Create a registry of the metrics in `tables` and those of every process. Raises MetricsDirectoryMissing."""
    rows = dict.fromkeys(row for table in (*tables, process_metrics.METRICS) for row in table)
    meters = Meters(rows, on=conf.prometheus.enabled)
    meters.watch(process_metrics.read)
    return meters


def get_ports(conf: Any) -> dict[str, int]:
    """Return the monitoring ports that are configured, by process."""
    options = conf.prometheus
    ports = {
        "api": options.api_port, "placement": options.placement_port, "metadata": options.metadata_port,
        "consoleproxy": options.consoleproxy_port, "embedded": options.embedded_port,
        "conductor": options.conductor_port, "scheduler": options.scheduler_port, "agent": options.agent_port,
    }  # fmt: skip
    return {process: port for process, port in ports.items() if port is not None}


def _list_thread_checks() -> list[Check]:
    """Return a check that fails while periodic tasks or thread pools are stuck, and none otherwise."""
    return [Check("threads", _probe_threads)] if _probe_threads() != OK else []


def _probe_threads() -> str:
    stuck = [*periodic.list_stuck(), *sorted(pool.list_stuck(_POOL_STUCK_AFTER) & _ESSENTIAL_POOLS)]
    return f"stuck: {', '.join(stuck)}" if stuck else OK


class Monitor:
    """The health and the metrics of a process: a component, and the WSGI application of its monitoring port.

    A thread updates the metrics that need a database or the broker, so that a scrape only reads memory.

    process: the name of the process's command, such as `api`.
    waiting: why the process is not ready whatever its checks say; None between `start` and `stop`.
    companions: further tasks that start and stop with the monitor.
    """

    def __init__(
        self, conf: Any, process: str, meters: Meters, list_checks: Callable[[], Iterable[Check]] = tuple
    ) -> None:
        self.process, self._meters = process, meters
        self._has_port = process in get_ports(conf)
        self.readiness = Readiness(lambda: [*list_checks(), *_list_thread_checks()])
        self.companions: list[PeriodicTasks] = []
        self._collected: dict[Callable[[], Iterable[Sample]], tuple[Sample, ...]] = {}
        self._periodic = PeriodicTasks([Task("monitor", conf.prometheus.refresh_interval, self.refresh)], log_failure)
        self.waiting: str | None = STARTING
        self._serves_metrics = self._has_port
        meters.watch(self._iter_samples)

    def add_collector(self, collect: Callable[[], Iterable[Sample]]) -> None:
        """Register a function that returns values of gauges, and may block. Its gauges are absent while it fails."""
        self._collected[collect] = ()

    def start(self) -> None:
        """Report the process as started, and update its metrics periodically if it serves them."""
        self.waiting = None
        if self._meters.on and self._serves_metrics:
            self._periodic.start()
        for tasks in self.companions:
            tasks.start()

    def stop(self) -> None:
        """Report the process as stopping, and wait briefly for a running update."""
        self.waiting = STOPPING
        for tasks in (self._periodic, *self.companions):
            tasks.stop(5.0)

    def refresh(self) -> None:
        """Run the readiness checks and the collectors now."""
        self.readiness.run()
        for collect in self._collected:
            try:
                self._collected[collect] = tuple(collect())
            except Exception as error:
                self._collected[collect] = ()
                log_failure(LOG, error, "Metrics could not be collected")
        self._meters.share()

    def wrap(self, app: WsgiApp, *, for_guests: bool = False) -> MonitoredApp:
        """Add the endpoints to a service's application. Metrics are left out if there is a monitoring port.

        for_guests: leave out the metrics and the causes of failures in any case.
        """
        paths = {monitoring_paths.LIVENESS, monitoring_paths.READINESS}
        if self._meters.on and not (for_guests or self._has_port):
            paths.add(monitoring_paths.METRICS)
            self._serves_metrics = True
        return MonitoredApp(self, app, frozenset(paths), details=not for_guests)

    def __call__(
        self, environ: dict[str, Any], start_response: Callable[..., Any], *, details: bool = True
    ) -> Iterable[bytes]:
        path = environ.get("PATH_INFO", "")
        if path == monitoring_paths.LIVENESS or (path == monitoring_paths.STARTED and self.waiting is None):
            return send_alive(start_response)
        if path == monitoring_paths.STARTED:
            return send_json(start_response, _UNAVAILABLE, {"status": "starting or stopping"})
        if path == monitoring_paths.READINESS:
            waiting = self.waiting
            report = self.readiness.run() if waiting is None else ReadinessReport(False, {"process": waiting})
            return send_readiness(start_response, report, details=details)
        if path == monitoring_paths.METRICS and self._meters.on:
            return self._meters(environ, start_response)
        error = {"code": 404, "title": "Not Found", "message": "This port serves only health checks and metrics."}
        return send_json(start_response, "404 Not Found", {"error": error})

    def _iter_samples(self) -> Iterator[Sample]:
        yield process_metrics.get_build_info(self.process)
        if self.waiting is not None:
            yield process_metrics.READY, 0, self.process
        elif (report := self.readiness.latest) is not None:
            yield process_metrics.READY, report.ready, self.process
            for name, result in report.results.items():
                yield process_metrics.DEPENDENCY_UP, result == OK, self.process, name
        for samples in self._collected.values():
            yield from samples


class MonitoredApp:
    """A service's WSGI application, with some paths passed to the process's `monitor`."""

    def __init__(self, monitor: Monitor, app: WsgiApp, paths: frozenset[str], *, details: bool) -> None:
        self.monitor, self._app, self._paths, self._details = monitor, app, paths, details

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        if environ.get("PATH_INFO") in self._paths:
            return self.monitor(environ, start_response, details=self._details)
        return self._app(environ, start_response)


def send_alive(start_response: Callable[..., Any]) -> Iterable[bytes]:
    """Respond to a liveness request."""
    return send_json(start_response, "200 OK", {"status": "ok"})


def send_readiness(start_response: Callable[..., Any], report: ReadinessReport, *, details: bool) -> Iterable[bytes]:
    """Respond to a readiness request. details: include the result of each check."""
    document = {"status": "ok" if report.ready else "not ready", **({"checks": report.results} if details else {})}
    return send_json(start_response, "200 OK" if report.ready else _UNAVAILABLE, document)


class MonitoringPort:
    """The monitoring port of a process, if one is configured. It responds even before the service is assembled.

    instance: the number of the process among those of its kind on the host.
    shared: other workers of a WSGI server listen on the same port.
    try_to_start: called for a readiness request before the start; it must not block for long.

    Raises ConfigError if the port cannot be opened.
    """

    def __init__(
        self,
        conf: Any,
        process: str,
        *,
        instance: int = 1,
        shared: bool = False,
        try_to_start: Callable[[], object] = lambda: None,
    ) -> None:
        self._server: HttpServer | None = None
        self._monitor: Monitor | None = None
        self._try_to_start = try_to_start
        if (first := get_ports(conf).get(process)) is None:
            return
        self._monitor = Monitor(conf, process, create_meters(conf))
        host = conf.prometheus.conductor_host if process == "conductor" else conf.prometheus.listen
        port, settings = first + instance - 1, load_server_settings(conf)
        option = f"[prometheus] {process}_port"
        if not 0 < port <= _MAX_PORT:
            raise ConfigError(f"{option} = {first} gives --instance {instance} the invalid port {port}.")
        try:
            listening = sockets.listen(host, port, shared=shared)
        except OSError as error:
            url, reason = build_server_url(conf, host, port), (error.strerror or str(error)).lower()
            raise ConfigError(f"{option}: Kilonova cannot listen at {url}: {reason}.") from error
        self._server = HttpServer(self._serve, host, port, settings, sockets=listening)
        self._server.start()

    def set_waiting(self, cause: str) -> None:
        """Report why the service cannot start yet."""
        if self._monitor is not None:
            self._monitor.waiting = f"{STARTING}: {cause}"

    def set_started(self, monitor: Monitor) -> None:
        """Pass all further requests to the monitor of the started service."""
        self._monitor = monitor

    def close(self) -> None:
        """Stop listening."""
        if self._server is not None:
            self._server.stop()

    def _serve(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        assert self._monitor is not None
        if self._monitor.waiting is not None and environ.get("PATH_INFO") == monitoring_paths.READINESS:
            self._try_to_start()
        return self._monitor(environ, start_response)
