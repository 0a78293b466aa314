"""Assembly of the `kilonova up` process: configuration, logging and one HTTP server for all its clouds.

The module `assembly` assembles a cloud, `resettable_cloud` reassembles it at each reset, and `lab_clouds` manages
the additional clouds.
"""

from __future__ import annotations

import logging
import socket
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from kilonova.all_in_one.lab_clouds import PREFIX, LabCloudNotFound, LabClouds
from kilonova.all_in_one.process_wide_objects import SharedResources
from kilonova.all_in_one.resettable_cloud import CloudNotRunning, ReplaceableCloud
from kilonova.bus import notifications
from kilonova.conf.all_in_one import AllInOneSettings
from kilonova.conf.config_files import read_assignments
from kilonova.conf.database_urls import relax_durability_if_simulated
from kilonova.conf.load import ConfigError, load
from kilonova.conf.review import review
from kilonova.conf.unsupported_options import PROCESSES
from kilonova.core import lazy_imports, log, tracing
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.http import session_path
from kilonova.http.long_polling import TaskWaits
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.metadata import openstack
from kilonova.wiring import drivers
from kilonova.wiring.consoleproxy import ALL_IN_ONE_PATH, build_console_url_options
from kilonova.wiring.embedded import build_streamed_router
from kilonova.wiring.monitoring import get_ports
from kilonova.wiring.process_components import Cloud, send_error, strip_path_prefix

LOG = logging.getLogger(__name__)

_DEFAULTS: dict[str, Any] = {
    # Logs are limited to 100 MB, because nobody watches the disk of such a cloud.
    "log_rotation_type": "size",
    "max_logfile_size_mb": 20,
    "max_logfile_count": 4,
    "neutron.default_floating_pool": "public",  # the external network that the first start creates
    "http.wait_for_tasks": True,
    "serial_console.enabled": True,
}
_PREFIXES = ("", f"{PREFIX}/{{cloud}}")


def all_in_one(settings: AllInOneSettings) -> Cloud:
    """Assemble the `kilonova up` process without starting it. Raises ConfigError for an invalid configuration."""
    conf = _load_conf(settings)
    findings = review(conf, PROCESSES, driver="libvirt.LibvirtDriver" if settings.use_qemu else None)
    findings.require_usable()
    limits = load_server_settings(conf)
    # A tenth of the connections of one address, so that a client with many waiting requests can still send others.
    waits = TaskWaits(min(limits.connections, limits.connections_per_address) // 10)
    shared = _create_shared(settings, conf, waits if conf.http.wait_for_tasks else None)

    def checked() -> None:
        settings.checked()
        log.setup(conf, "kilonova")
        findings.log()
        if ports := [f"{process}_port" for process in get_ports(conf)]:
            LOG.warning("[prometheus] %s: no effect, because `kilonova up` has only one port", ", ".join(ports))
        tracing.setup(conf, "kilonova")

    lab_clouds = LabClouds(settings, shared)
    main = ReplaceableCloud(settings, shared, clouds=lab_clouds, checked=checked)
    clouds = CloudRouter(main, lab_clouds)
    server = partial(
        HttpServer,
        clouds,
        settings.host,
        settings.port,
        limits,
        streamed=build_streamed_router(*_PREFIXES, *(prefix + session_path.PREFIX for prefix in _PREFIXES)),
        mounted={prefix + ALL_IN_ONE_PATH: clouds.serve_console for prefix in _PREFIXES},
        waits=shared.waits,
        waits_for_others=openstack.calls_vendor_services,
    )
    parts: list[Any] = [lab_clouds, main]
    if settings.use_qemu:
        from kilonova.all_in_one.namespace_monitor import NamespaceMonitor

        parts.append(NamespaceMonitor(settings, lambda inside: server(sockets=[inside]), main.restart_hosts))
    process = Cloud(settings.base_url, parts, main.current.databases.opened, server())
    process.preload = partial(_preload, shared)
    return process


def _preload(shared: SharedResources) -> None:
    try:
        lazy_imports.load_postponed()
        _ = shared.scheduler_policy  # so that it has rules to keep if a malformed policy file appears
    except Exception:
        LOG.warning("Some parts could not be loaded in advance; their first use tries again", exc_info=True)


def try_settings(settings: AllInOneSettings) -> None:
    """Start a temporary cloud in the state directory, so that the services check the configuration and the cloud file.

    Raises CloudFileInvalid, ConfigError or CloudNotRunning.
    """
    conf = _load_conf(settings)
    review(conf, PROCESSES).require_usable()
    drivers.find_factory(conf.compute_driver or "simulated")  # the temporary cloud has simulated hosts
    clouds = LabClouds(settings, _create_shared(settings, conf, None))
    try:
        clouds.create(settings.hosts if settings.cloud_file else 1, None, settings.cloud_file)
    except CloudNotRunning as error:
        if isinstance(error.__cause__, ConfigError | Invalid):  # report it as the real start would
            raise error.__cause__ from None
        raise
    finally:
        clouds.stop()


def _create_shared(settings: AllInOneSettings, conf: Any, waits: TaskWaits | None) -> SharedResources:
    placement_conf = load(settings.config_files, {"state_path": conf.state_path}, application="placement", warn=False)
    placement_conf.set_default("sqlite_synchronous", conf.sqlite_synchronous)
    return SharedResources(conf, placement_conf, waits)


@dataclass(frozen=True)
class CloudRouter:
    """A WSGI application that routes each request to the main cloud or, by its path, to a lab cloud."""

    main: ReplaceableCloud
    lab_clouds: LabClouds

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        try:
            prefix, cloud = self._find(environ.get("PATH_INFO", ""))
        except LabCloudNotFound as error:
            return send_error(start_response, error)
        return strip_path_prefix(prefix, cloud)(environ, start_response)

    async def serve_console(self, scope: Any, receive: Any, send: Any) -> None:
        """Route an ASGI console connection to the console proxy of the cloud that its path names."""
        try:
            _, cloud = self._find(scope["path"])
        except LabCloudNotFound:
            cloud = self.main  # which refuses the token
        await cloud.current.consoles(scope, receive, send)

    def _find(self, path: str) -> tuple[str, ReplaceableCloud]:
        if not path.startswith(f"{PREFIX}/"):
            return "", self.main
        cloud_id = path.split("/", 3)[2]
        return f"{PREFIX}/{cloud_id}", self.lab_clouds.get_app(cloud_id)


def _load_conf(settings: AllInOneSettings) -> Any:
    if settings.twin:
        from kilonova.all_in_one import twin

        twin.check_config(settings.config_files)
    conf = load(settings.config_files, _build_overrides(settings), warn=False)
    if conf.http.cert_file and not settings.certificate:
        raise ConfigError("[http] cert_file is for services that run alone: name the certificate with --tls-cert.")
    if (file := settings.cloud_file) and file.hosts and (driver := conf.compute_driver or "simulated") != "simulated":
        raise file.fail(file.declared, f"hosts cannot be declared with compute_driver = {driver}", "hosts")
    lines = read_assignments([str(path) for path in settings.config_files])  # in `conf`, the cloud file overrides them
    if any((line.group, line.name) == ("simulated", "named_hosts") and line.value for line in lines):
        raise ConfigError("[simulated] named_hosts is for an agent that runs alone: declare hosts with --cloud-file.")
    for key, value in (_DEFAULTS | build_console_url_options(settings.base_url)).items():
        group, _, name = key.rpartition(".")
        conf.set_default(name, value, group or None)
    if conf.oslo_messaging_notifications.transport_url or not notifications.is_enabled(conf):
        # Only notifications use a broker. An overridden option is listed among those that have no effect.
        conf.set_override("transport_url", None)
    if settings.use_qemu:
        from kilonova.all_in_one import qemu_guests

        qemu_guests.check_config(settings, conf)
        conf.set_default("reserved_host_memory_mb", 0)  # the hosts' memory already excludes the machine's reserve
    else:
        relax_durability_if_simulated(conf)
    return conf


def _build_overrides(settings: AllInOneSettings) -> dict[str, Any]:
    certificate = settings.certificate
    files = {"http.cert_file": str(certificate.file), "http.key_file": str(certificate.key)} if certificate else {}
    return {
        **files,
        **(settings.cloud_file.build_options() if settings.cloud_file else {}),
        "log_file": str(settings.log_file),
        "simulated.hosts": settings.hosts,
        "host": socket.gethostname(),
        "my_ip": "127.0.0.1",
        "state_path": str(settings.database_dir),
    }
