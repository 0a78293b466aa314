"""The main loop of the service commands: load the configuration, wait for dependencies, serve until a signal."""

from __future__ import annotations

import argparse
import logging
import os
import signal
import socket
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support.signals import SignalEvent
from kilonova.core import errors, garbage_collection, lazy_imports
from kilonova.core.concurrency import threads

if TYPE_CHECKING:
    from kilonova.conf.review import Review
    from kilonova.wiring.monitoring import MonitoringPort
    from kilonova.wiring.process_components import Cloud

LOG = logging.getLogger(__name__)

_RETRY_SECONDS = 3.0  # seconds between attempts to start, while a database or a broker is down


class BadConfiguration(errors.Invalid):
    code, message = "bad_configuration", "The configuration cannot be used."


class AddressUnusable(errors.Conflict):
    code, message = "address_unusable", "Kilonova cannot listen at {url}: {reason}."


def add_options(parser: argparse.ArgumentParser, *, port: int | None = None, instances: bool = False) -> None:
    """Add the command-line options that all services share.

    port: the default port, if the service listens.
    instances: add --instance, for several processes on one host.
    """
    add = parser.add_argument
    add(
        "--config-file",
        type=Path,
        action="append",
        default=[],
        metavar="FILE",
        help="configuration file to read; repeatable",
    )
    if port is not None:
        add("--host", default="127.0.0.1", metavar="ADDRESS", help="address to listen on (default %(default)s)")
        add("--port", type=int, default=port, help="port to listen on (default %(default)s)")
    if instances:
        add_instance_option(parser)


def add_instance_option(parser: argparse.ArgumentParser) -> None:
    """Add the option --instance."""
    text = "number that tells such processes on one host apart; keep it across restarts (default %(default)s)"
    parser.add_argument("--instance", type=int, default=1, metavar="N", help=text)


def run(name: str, arguments: argparse.Namespace, build: Callable[[Any], Cloud], *, reloads: bool = False) -> int:
    """Run a service until SIGTERM or SIGINT, and return the exit code.

    build: assembles the service from the loaded configuration.
    reloads: SIGHUP makes the service reload its data instead of ending the process.
    """
    from kilonova.conf.load import ConfigError, load
    from kilonova.conf.review import review
    from kilonova.http.server.sockets import get_systemd_port

    if hasattr(arguments, "port"):
        arguments.port = get_systemd_port() or arguments.port
    application = "placement" if name == "placement" else "compute"
    try:
        conf = load(arguments.config_file, application=application, warn=False)
        findings = review(conf, (name,))
        findings.require_usable()
    except ConfigError as error:
        raise BadConfiguration(str(error)) from error
    return serve(name, conf, findings, build, [] if reloads else None, getattr(arguments, "instance", 1))


def serve(
    name: str,
    conf: Any,
    findings: Review,
    build: Callable[[Any], Cloud],
    on_hangup: Sequence[Callable[[], None]] | None,
    instance: int = 1,
) -> int:
    """Run a service with a loaded configuration until SIGTERM or SIGINT, and return the exit code.

    on_hangup: functions to call on SIGHUP, before the service reloads its data; None lets the signal end the process.
    instance: the value of --instance.
    """
    from kilonova.core import log, tracing

    log.setup(conf, f"kilonova-{name}")
    findings.log()
    stopped = SignalEvent()
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stopped.set())
    reload_requested = SignalEvent()
    if on_hangup is not None:
        signal.signal(signal.SIGHUP, lambda *_: reload_requested.set())
    notify_socket = os.environ.pop("NOTIFY_SOCKET", None)  # child processes must not inherit it
    tracing.setup(conf, f"kilonova-{name}")
    with _open_monitoring_port(name, conf, instance) as port:
        service = _start_with_retries(name, conf, build, stopped, port.set_waiting)
        if service is None:
            return 0
        port.set_started(service.monitor)
        garbage_collection.tune()
        if reloads := [reload for reload in (*(on_hangup or ()), service.reload) if reload is not None]:
            threads.start("reload", partial(run_reload_loop, partial(_call_all, reloads), reload_requested))
        try:
            print(f"ready: kilonova {name}{f' at {service.base_url}' if service.base_url else ''}", flush=True)
            _notify_systemd(notify_socket, "READY=1")
            stopped.wait()
        finally:
            _notify_systemd(notify_socket, "STOPPING=1")
            service.stop()
    threads.check()
    return 0


def _open_monitoring_port(name: str, conf: Any, instance: int) -> closing[MonitoringPort]:
    """Open the port before the service starts, so that liveness does not depend on a database or the broker."""
    from kilonova.conf.load import ConfigError
    from kilonova.wiring.monitoring import MonitoringPort

    try:
        return closing(MonitoringPort(conf, name, instance=instance))
    except ConfigError as error:
        raise BadConfiguration(str(error)) from error


def _call_all(functions: Sequence[Callable[[], None]]) -> None:
    for function in functions:
        function()


def _notify_systemd(address: str | None, state: str) -> None:
    """Send a state to the socket of a unit with Type=notify."""
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as connection:
            connection.settimeout(_RETRY_SECONDS)
            connection.sendto(state.encode(), "\0" + address[1:] if address.startswith("@") else address)
    except OSError as error:
        LOG.warning("systemd could not be told %s: %s", state, error)


def run_reload_loop(reload: Callable[[], None], reload_requested: SignalEvent) -> None:
    """Call `reload` each time the event is set. A failure is logged, and the service keeps its old data."""
    while reload_requested.wait():
        reload_requested.clear()
        try:
            reload()
        except Exception:
            LOG.exception("Reloading after SIGHUP failed")
        else:
            LOG.info("Reloaded after SIGHUP")


def _start_with_retries(
    name: str,
    conf: Any,
    build: Callable[[Any], Cloud],
    stopped: SignalEvent,
    on_wait: Callable[[str], None] = lambda _cause: None,
) -> Cloud | None:
    """Build and start the service, retrying while a dependency is down. Return None if a signal comes first.

    Raises BadConfiguration, AddressUnusable, permanent database and credential errors, and the error of any thread that
    fails during the start.
    """
    from kilonova.conf.load import ConfigError
    from kilonova.sql.deadlocks import is_deadlock
    from kilonova.sql.error_kinds import describe_unreachable, format_error, is_unreachable

    while not stopped.is_set():
        try:
            return _start(threads.guard_start_up(partial(build, conf)))
        except errors.Unavailable as error:
            why = error.text
        except ConfigError as error:
            raise BadConfiguration(str(error)) from error
        except Exception as error:
            if is_deadlock(error):
                why = "Another process was changing the same data."
            elif is_unreachable(error):
                why = f"The database {describe_unreachable(format_error(error))}."
            else:
                raise
        threads.check()  # the error of a thread is final, whatever its kind
        on_wait(why)
        print(f"kilonova {name} waits: {why}", flush=True)
        LOG.warning("Waiting: %s", why)
        stopped.wait(_RETRY_SECONDS)
    return None


def _start(service: Cloud) -> Cloud:
    """Start the service; on failure, stop the parts that have already started. Raises AddressUnusable."""
    try:
        threads.guard_start_up(partial(_start_parts, service))
    except BaseException:
        service.stop()
        raise
    return service


def _start_parts(service: Cloud) -> None:
    lazy_imports.load_postponed()
    try:
        service.start()
    except OSError as error:
        if not service.base_url:
            raise
        raise AddressUnusable(url=service.base_url, reason=(error.strerror or str(error)).lower()) from error
