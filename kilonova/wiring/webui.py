"""Mounting of the web UI in front of the APIs of `kilonova up` or `kilonova api`."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import Any
from urllib.parse import urljoin

from kilonova.conf.all_in_one import AllInOneSettings
from kilonova.http import middleware
from kilonova.http.client_address import IN_PROCESS
from kilonova.http.transport import WsgiTransport
from kilonova.webui import one_time_keys
from kilonova.webui.app import make_app
from kilonova.webui.sign_in import KeySignInSettings, WebUiContext
from kilonova.wiring.process_components import Clients, WsgiApp
from kilonova.wiring.service_users import CREDENTIALS, create_transport


def add_web_ui(
    apis: WsgiApp, services: Iterable[str], conf: Any, settings: AllInOneSettings, clients: Clients
) -> WsgiApp:
    """Wrap an all-in-one cloud's APIs with the web UI. On loopback it accepts one-time sign-in keys."""
    with_keys = (
        one_time_keys.is_loopback(settings.host) and not settings.temporary
    )  # no command issues keys for lab clouds
    owner = KeySignInSettings(settings.state_dir, settings.secrets.admin_password, settings.project)
    page = WebUiContext(
        services=tuple(sorted(services)),
        consoles=_list_console_urls(conf),
        tokens_url=lambda: urljoin(settings.base_url, "/identity/v3/auth/tokens"),  # `apis` knows no URL prefix
        transport=partial(_create_client_transport, apis),
        connect=clients.rest,
        owner=owner if with_keys else None,
        simulated=not settings.use_qemu and (conf.compute_driver or "simulated") == "simulated",
    )
    return make_app(page, apis, middleware.load_settings(conf))


def add_web_ui_with_keystone(apis: WsgiApp, services: Iterable[str], conf: Any, clients: Clients) -> WsgiApp:
    """Wrap the APIs with a web UI that signs in at an external Keystone, unless `[api] page` is off."""
    if not conf.api.page:
        return apis
    transport = create_transport(conf, "keystone")
    page = WebUiContext(
        services=tuple(sorted(services)),
        consoles=_list_console_urls(conf),
        tokens_url=clients.identity.get_tokens_url,
        transport=lambda _client: transport,
        connect=clients.rest,
        service_user=next(filter(None, (getattr(conf[group], "username", "") for group in CREDENTIALS)), ""),
    )
    return make_app(page, apis, middleware.load_settings(conf))


def _create_client_transport(apis: WsgiApp, address: str) -> WsgiTransport:
    """Create an in-process transport whose requests appear to come from the browser's address.

    Otherwise sign-ins would count as the process's own requests, which are exempt from the limit on wrong passwords.
    """
    return WsgiTransport(lambda environ, start: apis(environ | {IN_PROCESS: False, "REMOTE_ADDR": address}, start))


def _list_console_urls(conf: Any) -> tuple[str, ...]:
    return conf.vnc.novncproxy_base_url, conf.spice.html5proxy_base_url, conf.serial_console.base_url
