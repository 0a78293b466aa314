"""Reads a configuration with the parsers that the services use at their start, for `kilonova config check`."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from ssl import SSLContext
from typing import Any, Final

from kilonova.agent import hardware
from kilonova.agent.settings import AgentSettings
from kilonova.bus import notifications
from kilonova.clients.fencing import FileFencing
from kilonova.compute import settings as compute
from kilonova.compute.servers.password_encryption import PasswordCipher
from kilonova.conf import database_urls
from kilonova.conf.config_files import find_option, has_location
from kilonova.conf.errors import ConfigError
from kilonova.conf.load import load
from kilonova.conf.review import Finding, Result, Review, review
from kilonova.conf.settings import read_settings
from kilonova.conf.takeover_settings import TakeoverSettings
from kilonova.conf.unsupported_options import PROCESSES
from kilonova.consoleproxy import settings as consoleproxy
from kilonova.core import log, log_config
from kilonova.core.errors import KilonovaError
from kilonova.http.policy import Policy, load_compute_rules
from kilonova.http.server.settings import create_tls_context, load_server_settings
from kilonova.metadata import settings as metadata
from kilonova.placement import app, policy
from kilonova.scheduler import registry
from kilonova.scheduler import settings as scheduler
from kilonova.sql import urls
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.simulated.hardware import build_state
from kilonova.virt.simulated.settings import SimulatedSettings
from kilonova.wiring.drivers import find_factory

_CONTROL: Final = ("api", "conductor", "scheduler", "metadata", "consoleproxy")


def review_files(files: Sequence[Path], services: Collection[str]) -> Review:
    """Return what becomes of each option of configuration files in some services. Nothing is connected."""
    invalid: dict[str, str] = {}
    try:
        conf = load(files, warn=False, invalid=invalid)
        placement = load(files, application="placement", warn=False, invalid=invalid)
    except ConfigError as error:
        return Review((Finding("", "", "invalid", str(error)),))
    # Some distributions set the driver in a file of their own, so a file with a [libvirt] group is checked for it.
    found, driver = review(conf, services), conf.compute_driver or "simulated"
    if not conf.compute_driver and any(finding.key.startswith("libvirt.") for finding in found.findings):
        driver = "libvirt.LibvirtDriver"
        found = review(conf, services, driver=driver)
    stopping = {finding.key for finding in found.findings if finding.result == "stops"}
    problems = dict.fromkeys(
        problem for problem in check_settings(conf, placement, services, driver) if problem.key not in stopping
    )
    keys = {problem.key for problem in problems}
    others = (finding for finding in found.findings if finding.result != "applied" or finding.key not in keys)
    rest = (finding for finding in (*others, *problems) if finding.key not in invalid)
    return Review((*(Finding("", key, "invalid", text) for key, text in invalid.items()), *rest))


def check_settings(conf: Any, placement: Any, services: Collection[str], driver: str) -> Iterator[Finding]:
    """Yield the errors and warnings that the services would have for their settings and files. Nothing is connected."""
    readers: tuple[tuple[Collection[str], Callable[[], object]], ...] = (
        (PROCESSES, lambda: log_config.check_levels(conf.default_log_levels or ())),
        (PROCESSES, lambda: log_config.check_file(conf.log_config_append) if conf.log_config_append else None),
        (("api", "metadata", "consoleproxy", "placement", "embedded"), partial(_check_tls, conf)),
        (("consoleproxy",), lambda: consoleproxy.from_conf(conf)),
        (("consoleproxy",), lambda: consoleproxy.restrict_tls(tls, conf) if (tls := _check_proxy_tls(conf)) else None),
        (("api", "conductor"), lambda: compute.from_conf(conf)),
        (("api", "conductor"), lambda: PasswordCipher(conf.password_keys)),
        (("api", "conductor"), lambda: _check_notifications(conf)),
        (("conductor",), lambda: read_settings(FileFencing, conf).load()),
        (("agent",), lambda: find_factory(driver)),
        (("agent",), lambda: _check_agent(conf, driver)),
        (("agent",), lambda: driver == "libvirt.LibvirtDriver" and LibvirtSettings.from_conf(conf)),
        (("api", "metadata"), lambda: _check_takeover(conf)),
        (("api",), lambda: Policy(load_compute_rules(), conf)),
        (("placement",), lambda: policy.make_policy(app.OPS, placement)),
        (("metadata", "conductor"), lambda: metadata.from_conf(conf)),
        (("scheduler",), lambda: registry.load_enabled_request_filters(scheduler.from_conf(conf))),
        (("scheduler",), lambda: registry.load_enabled_filters(scheduler.from_conf(conf))),
        (("scheduler",), lambda: registry.load_enabled_weighers(scheduler.from_conf(conf))),
        ((*_CONTROL, "agent"), lambda: _check_transport(conf)),
        (_CONTROL, partial(_check_database, conf, "api_database")),
        (_CONTROL, partial(_check_database, conf, "database")),
        (("placement",), partial(_check_database, placement, "placement_database")),
        (("embedded",), partial(_check_database, conf, "embedded")),
    )
    for read in (read for users, read in readers if set(users) & set(services)):
        records: list[logging.LogRecord] = []
        try:
            with log.copy_records(records):
                read()
        except (ConfigError, KilonovaError) as error:
            yield _build_finding("invalid", str(error), conf)
        for record in records:
            if record.name.startswith("kilonova.") and record.levelno >= logging.WARNING:
                yield _build_finding("suspicious", record.getMessage(), conf)


def _build_finding(result: Result, message: str, conf: Any) -> Finding:
    key, location = find_option(message, conf.config_file)
    return Finding("" if has_location(message) else location, key, result, message)


def _check_agent(conf: Any, driver: str) -> None:
    """Check an agent's options. The hardware of simulated hosts is in the configuration, so they are checked for it."""
    settings = AgentSettings.from_conf(conf)
    if driver != "simulated":
        hardware.check_options(settings)
        return
    layout, size = SimulatedSettings.from_conf(conf).hardware, conf.simulated
    hardware.check_host(build_state(layout, size.vcpus, size.memory_mb, size.local_gb), settings)


def _check_takeover(conf: Any) -> None:
    if conf.takeover.nova_api_url or conf.takeover.nova_config_file or conf.takeover.new_servers:
        TakeoverSettings.from_conf(conf).load_novas()


def _check_tls(conf: Any) -> SSLContext | None:
    try:
        return load_server_settings(conf).tls
    except ConfigError as error:
        raise ConfigError(f"[http] cert_file cannot be used: {error}") from None


def _check_proxy_tls(conf: Any) -> SSLContext | None:
    try:
        if conf.ssl_only and not conf.http.cert_file:
            return create_tls_context(conf.cert, conf.key)
    except ConfigError as error:
        raise ConfigError(f"[DEFAULT] ssl_only cannot be used: {error}") from None
    return _check_tls(conf)


def _check_transport(conf: Any) -> None:
    if conf.transport_url:
        with suppress(ModuleNotFoundError):  # the services may have the extra rabbitmq, although it is not here
            from kilonova.bus import amqp, queue_manager

            queue_manager.check_lock_path(amqp.build_messaging_options(conf), conf.state_path)


def _check_notifications(conf: Any) -> None:
    if notifications.is_enabled(conf):
        with suppress(ModuleNotFoundError):  # as for the transport
            from kilonova.bus import oslo_notifier

            oslo_notifier.build_notifier_options(conf)


def _check_database(conf: Any, group: str) -> None:
    if database_urls.is_configured(conf, group):
        url = database_urls.get_embedded_url(conf, "identity") if group == "embedded" else conf[group].connection
        try:
            urls.create_engine(urls.parse(url)).dispose()
        except urls.DatabaseUrlInvalid as error:
            if not isinstance(error.__cause__, ModuleNotFoundError):  # the services may have a driver that is not here
                raise
