"""Looks up the address of a guest's remote console and the URL of its proxy."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAccess, GetConsoleAddress
from kilonova.virt.driver import ConsoleUnavailable, Driver, RemoteConsoles, need


def get_proxy_urls(conf: Any) -> dict[str, str]:
    """Return the public proxy URL of each enabled console type."""
    types = {
        "novnc": (conf.vnc.enabled, conf.vnc.novncproxy_base_url),
        "spice-html5": (conf.spice.enabled, conf.spice.html5proxy_base_url),
        "spice-direct": (conf.spice.enabled, conf.spice.spice_direct_proxy_base_url),
        "serial": (conf.serial_console.enabled, conf.serial_console.base_url),
        "webmks": (conf.mks.enabled, conf.mks.mksproxy_base_url),
    }
    return {name: url for name, (enabled, url) in types.items() if enabled}


def open_console(driver: Driver, proxies: Mapping[str, str], request: GetConsoleAddress) -> ConsoleAccess:
    """Return the address of a guest's console and the URL of its proxy.

    proxies: the proxy URL of each enabled console type. Raises ConsoleUnavailable and the driver's errors.
    """
    if request.type not in proxies:
        raise ConsoleUnavailable(type=request.type)
    address = need(driver, RemoteConsoles).console_address(request.host, request.server, CONSOLE_TYPES[request.type])
    return ConsoleAccess(address, proxies[request.type])
