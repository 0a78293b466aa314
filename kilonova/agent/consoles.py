"""Where the consoles of guests are, for users who may open them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAccess, ConsoleOf
from kilonova.virt.driver import ConsoleUnavailable, Driver, RemoteConsoles, need


def proxies_of(conf: Any) -> dict[str, str]:
    """Return the addresses of the proxies that users reach, by console type.

    Types that are switched off are left out.
    """
    types = {
        "novnc": (conf.vnc.enabled, conf.vnc.novncproxy_base_url),
        "spice-html5": (conf.spice.enabled, conf.spice.html5proxy_base_url),
        "spice-direct": (conf.spice.enabled, conf.spice.spice_direct_proxy_base_url),
        "serial": (conf.serial_console.enabled, conf.serial_console.base_url),
        "webmks": (conf.mks.enabled, conf.mks.mksproxy_base_url),
    }
    return {name: url for name, (enabled, url) in types.items() if enabled}


def open_console(driver: Driver, proxies: Mapping[str, str], asked: ConsoleOf) -> ConsoleAccess:
    """The address of a guest's console and of its proxy. proxies: addresses by console type, of enabled types only.

    Raises ConsoleUnavailable, and the errors of the driver.
    """
    if asked.type not in proxies:
        raise ConsoleUnavailable(type=asked.type)
    address = need(driver, RemoteConsoles).console_address(asked.host, asked.server, CONSOLE_TYPES[asked.type])
    return ConsoleAccess(address, proxies[asked.type])
