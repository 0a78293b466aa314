"""Assembly of the `kilonova up` process: configuration, logging and one HTTP server for all its clouds.

The module `all_in_one` assembles a cloud, `replaceable_cloud` reassembles it at each reset, and `lab_clouds` manages
the additional clouds.
"""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import Any

from kilonova.conf.all_in_one import AllInOne
from kilonova.conf.load import ConfigError, load, warn_without_effect
from kilonova.core import log
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import server_settings
from kilonova.http.task_waits import TaskWaits
from kilonova.metadata import openstack
from kilonova.wiring.consoleproxy import OWN_PATH, own_proxy_options
from kilonova.wiring.embedded import streamed_operations
from kilonova.wiring.parts import Cloud, below, refuse
from kilonova.wiring.standalone.lab_clouds import PREFIX, LabClouds, NoSuchCloud
from kilonova.wiring.standalone.replaceable_cloud import ReplaceableCloud
from kilonova.wiring.standalone.shared_resources import Shared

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


def all_in_one(settings: AllInOne) -> Cloud:
    """Assemble the `kilonova up` process without starting it. Raises ConfigError for an invalid configuration."""
    conf = _configuration(settings)
    limits = server_settings(conf)
    # A tenth of the connections of one address, so that a client with many waiting requests can still send others.
    waits = TaskWaits(min(limits.connections, limits.connections_per_address) // 10)
    placement_conf = load(settings.config_files, {"state_path": conf.state_path}, application="placement", warn=False)
    shared = Shared(conf, placement_conf, waits if conf.http.wait_for_tasks else None)

    def checked() -> None:
        settings.checked()
        log.setup(conf, "kilonova")
        warn_without_effect(settings.config_files)

    lab_clouds = LabClouds(settings, shared)
    main = ReplaceableCloud(settings, shared, clouds=lab_clouds, checked=checked)
    clouds = AllClouds(main, lab_clouds)
    server = partial(
        HttpServer,
        clouds,
        settings.host,
        settings.port,
        limits,
        streamed=streamed_operations(*_PREFIXES),
        mounted={prefix + OWN_PATH: clouds.consoles for prefix in _PREFIXES},
        waits=shared.waits,
        waits_for_others=openstack.calls_vendor_services,
    )
    parts: list[Any] = [lab_clouds, main]
    if settings.real_guests:
        from kilonova.wiring.standalone.namespace_monitor import YardWatch

        parts.append(YardWatch(settings, lambda inside: server(sockets=[inside]), main.restart_hosts))
    return Cloud(settings.base_url, parts, main.current.databases.opened, server())


@dataclass(frozen=True)
class AllClouds:
    """A WSGI application that routes each request to the main cloud or, by its path, to a lab cloud."""

    main: ReplaceableCloud
    lab_clouds: LabClouds

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        try:
            prefix, cloud = self._find(environ.get("PATH_INFO", ""))
        except NoSuchCloud as error:
            return refuse(start_response, error)
        return below(prefix, cloud)(environ, start_response)

    async def consoles(self, scope: Any, receive: Any, send: Any) -> None:
        """Route an ASGI console connection to the console proxy of the cloud that its path names."""
        try:
            _, cloud = self._find(scope["path"])
        except NoSuchCloud:
            cloud = self.main  # which refuses the token
        await cloud.current.consoles(scope, receive, send)

    def _find(self, path: str) -> tuple[str, ReplaceableCloud]:
        if not path.startswith(f"{PREFIX}/"):
            return "", self.main
        cloud_id = path.split("/", 3)[2]
        return f"{PREFIX}/{cloud_id}", self.lab_clouds.serving(cloud_id)


def _configuration(settings: AllInOne) -> Any:
    conf = load(settings.config_files, _overrides(settings), warn=False)
    if conf.http.cert_file and not settings.certificate:
        raise ConfigError("[http] cert_file is for services that run alone: name the certificate with --tls-cert.")
    for key, value in (_DEFAULTS | own_proxy_options(settings.base_url)).items():
        group, _, name = key.rpartition(".")
        conf.set_default(name, value, group or None)
    if settings.real_guests:
        from kilonova.wiring.standalone import qemu_guests

        qemu_guests.check(settings, conf)
        conf.set_default("reserved_host_memory_mb", 0)  # the hosts' memory already excludes the machine's reserve
    return conf


def _overrides(settings: AllInOne) -> dict[str, Any]:
    certificate = settings.certificate
    files = {"http.cert_file": str(certificate.file), "http.key_file": str(certificate.key)} if certificate else {}
    return {
        **files,
        "log_file": str(settings.log_file),
        "simulated.hosts": settings.hosts,
        "host": socket.gethostname(),
        "my_ip": "127.0.0.1",
        "state_path": str(settings.database_dir),
    }
