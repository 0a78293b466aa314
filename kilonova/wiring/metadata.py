"""Assembly of the metadata service, as a standalone process or as a WSGI application for another server."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any

from kilonova.conf.groups.http_server import build_server_url
from kilonova.http import metrics as http_metrics
from kilonova.http import middleware
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.metadata import openstack
from kilonova.metadata import settings as metadata_settings
from kilonova.metadata.app import MetadataApp
from kilonova.wiring.monitoring import Monitor, MonitoredApp, create_meters
from kilonova.wiring.process_components import Cloud, Part, WsgiApp, mount_apps
from kilonova.wiring.read_only import Front, while_copy
from kilonova.wiring.readiness_reports import add_reports
from kilonova.wiring.region_connections import RegionConnections, open_region

LOG = logging.getLogger(__name__)


def create_metadata_service(conf: Any, host: str, port: int, front: Front | None = None) -> Cloud:
    """Assemble the metadata service's process, listening on `host` and `port`."""
    shared = open_region(conf, for_clients=True, publish=False)
    try:
        app = create_metadata_app(conf, shared, front)
    except BaseException:
        shared.close()
        raise
    return Cloud(
        build_server_url(conf, host, port),
        [Part(lambda: None, shared.disconnect)],
        shared.databases,
        HttpServer(app, host, port, load_server_settings(conf), waits_for_others=openstack.calls_vendor_services),
        app.monitor,
    )


def create_metadata_app(conf: Any, shared: RegionConnections | None = None, front: Front | None = None) -> MonitoredApp:
    """Create the metadata service's WSGI application, served at `/` and `/metadata`."""
    settings = metadata_settings.from_conf(conf)
    if settings.proxy and not settings.secret:
        LOG.warning(
            "[neutron] metadata_proxy_shared_secret is empty: whoever reaches this service can read the"
            " metadata of every server"
        )
    shared = shared or open_region(conf, for_clients=True, publish=False)
    meters = create_meters(conf, http_metrics.METRICS)
    options = middleware.load_settings(conf, meters=meters)
    api = shared.create_api_context()[0]
    app: WsgiApp = MetadataApp(api, settings)
    app = middleware.build_pipeline(front.wrap(app, api) if front else app, service="metadata", settings=options)
    app = while_copy(app, shared.cells.api, has_front=front is not None)
    monitor = Monitor(conf, "metadata", meters, partial(shared.list_checks, broker=False))
    add_reports(monitor, conf, shared.cells.api)
    return monitor.wrap(mount_apps({"metadata": app}, lambda: True, otherwise=app), for_guests=True)
