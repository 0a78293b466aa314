"""Assembly of the console proxy, as a standalone process or mounted inside `kilonova up`."""

from __future__ import annotations

from functools import partial
from pathlib import Path
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import remote_consoles
from kilonova.conf.config_files import escape
from kilonova.conf.groups.http_server import build_server_url
from kilonova.conf.load import ConfigError
from kilonova.consoleproxy.app import ConsoleProxy
from kilonova.consoleproxy.settings import from_conf, restrict_tls
from kilonova.core import lazy_imports
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.wiring.broker import build_broker_check
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.process_components import Cloud, Part, mount_apps

with lazy_imports.postpone():
    from kilonova.wiring.readiness_reports import add_reports
    from kilonova.wiring.region_connections import open_local_cell, open_region

ALL_IN_ONE_PATH = "/console"
"""The URL path of the console proxy in an all-in-one cloud."""


def create_consoleproxy_service(conf: Any, host: str, port: int) -> Cloud:
    """Assemble the console proxy process, listening on `host` and `port`."""
    if conf.ssl_only and not conf.http.cert_file:
        use_proxy_certificate(conf)
    if (settings := load_server_settings(conf)).tls is not None:
        restrict_tls(settings.tls, conf)
    has_api_database = conf.api_database.connection or Path(conf.state_path, "api.db").exists()
    local = conf.database.connection and not has_api_database  # as installers configure the proxy of a cell
    shared = open_local_cell(conf) if local else open_region(conf, for_clients=True, of_cell=True)
    try:
        proxy = create_console_proxy(conf, shared.create_api_context()[0])
        shared.bus.connect()
    except BaseException:
        shared.close()
        raise
    local_checks = (build_database_check("cell", shared.cells.api), build_broker_check(shared.own_bus))
    monitor = Monitor(
        conf, "consoleproxy", create_meters(conf), (lambda: local_checks) if local else shared.list_checks
    )
    if not local:
        add_reports(monitor, conf, shared.cells.api)
    server = HttpServer(monitor.wrap(mount_apps({}, lambda: True)), host, port, settings, mounted={"": proxy})
    return Cloud(
        build_server_url(conf, host, port),
        [Part(lambda: None, shared.disconnect), Part(lambda: None, proxy.close)],
        shared.databases,
        server,
        monitor,
    )


def use_proxy_certificate(conf: Any) -> None:
    """Make this process serve HTTPS with `[DEFAULT] cert` and `key`."""
    conf.set_override("cert_file", escape(conf.cert), group="http")
    conf.set_override("key_file", escape(conf.key), group="http")


def create_console_proxy(conf: Any, api: ApiContext) -> ConsoleProxy:
    """Create the console proxy's ASGI application. Raises ConfigError."""
    if conf.ssl_only and not conf.http.cert_file:
        raise ConfigError(
            "[DEFAULT] ssl_only needs [http] cert_file here, because consoles share the port of the APIs."
        )
    return ConsoleProxy(partial(remote_consoles.find_console, api), from_conf(conf))


def build_console_url_options(base_url: str) -> dict[str, str]:
    """Return option overrides that point all console URLs at the all-in-one cloud's built-in proxy."""
    return {
        "vnc.novncproxy_base_url": f"{base_url}{ALL_IN_ONE_PATH}/vnc_auto.html",
        "spice.html5proxy_base_url": f"{base_url}{ALL_IN_ONE_PATH}/spice_auto.html",
        "serial_console.base_url": f"{base_url}{ALL_IN_ONE_PATH}/serial.html",
    }
