"""Assembly of the console proxy, as a standalone process or mounted inside `kilonova up`."""

from __future__ import annotations

from functools import partial
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import remote_consoles
from kilonova.conf.http_server import url
from kilonova.consoleproxy.app import ConsoleProxy
from kilonova.consoleproxy.settings import from_conf
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import server_settings
from kilonova.wiring.parts import Cloud, Part, mounted
from kilonova.wiring.region import region

OWN_PATH = "/console"
"""The URL path of the console proxy in an all-in-one cloud."""


def consoleproxy(conf: Any, host: str, port: int) -> Cloud:
    """Assemble the console proxy process, listening on `host` and `port`."""
    shared = region(conf, for_clients=True)
    try:
        proxy = console_proxy(conf, shared.api())
        shared.bus.connect()
    except BaseException:
        shared.close()
        raise
    server = HttpServer(mounted({}, lambda: True), host, port, server_settings(conf), mounted={"": proxy})
    return Cloud(
        url(conf, host, port),
        [Part(lambda: None, shared.disconnect), Part(lambda: None, proxy.close)],
        shared.databases,
        server,
    )


def console_proxy(conf: Any, api: ApiContext) -> ConsoleProxy:
    """Create the console proxy's ASGI application."""
    return ConsoleProxy(partial(remote_consoles.find_console, api), from_conf(conf))


def own_proxy_options(base_url: str) -> dict[str, str]:
    """Return option overrides that point all console URLs at the all-in-one cloud's built-in proxy."""
    return {
        "vnc.novncproxy_base_url": f"{base_url}{OWN_PATH}/vnc_auto.html",
        "spice.html5proxy_base_url": f"{base_url}{OWN_PATH}/spice_auto.html",
        "serial_console.base_url": f"{base_url}{OWN_PATH}/serial.html",
    }
