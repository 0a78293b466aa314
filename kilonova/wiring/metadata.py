"""Assembly of the metadata service, as a standalone process or as a WSGI application for another server."""

from __future__ import annotations

import logging
from typing import Any

from kilonova.conf.http_server import url
from kilonova.http import middleware
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import server_settings
from kilonova.metadata import openstack
from kilonova.metadata import settings as metadata_settings
from kilonova.metadata.app import MetadataApp
from kilonova.wiring.parts import Cloud, Part, WsgiApp, mounted
from kilonova.wiring.region import Region, region

LOG = logging.getLogger(__name__)


def metadata(conf: Any, host: str, port: int) -> Cloud:
    """Assemble the metadata service's process, listening on `host` and `port`."""
    shared = region(conf, for_clients=True)
    try:
        app = metadata_app(conf, shared)
    except BaseException:
        shared.close()
        raise
    return Cloud(
        url(conf, host, port),
        [Part(lambda: None, shared.disconnect)],
        shared.databases,
        HttpServer(app, host, port, server_settings(conf), waits_for_others=openstack.calls_vendor_services),
    )


def metadata_app(conf: Any, shared: Region | None = None) -> WsgiApp:
    """Create the metadata service's WSGI application, served at `/` and `/metadata`."""
    settings = metadata_settings.from_conf(conf)
    if settings.proxy and not settings.secret:
        LOG.warning(
            "[neutron] metadata_proxy_shared_secret is empty: whoever reaches this service can read the"
            " metadata of every server"
        )
    shared = shared or region(conf, for_clients=True)
    app = middleware.pipeline(
        MetadataApp(shared.api(), settings), service="metadata", settings=middleware.settings(conf)
    )
    return mounted({"metadata": app}, lambda: True, otherwise=app)
