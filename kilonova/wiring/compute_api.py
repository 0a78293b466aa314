"""Assembly of the Compute API, as a standalone process or as a WSGI application for another HTTP server."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any

from kilonova.api.compute.app import make_app as compute_app
from kilonova.api.scheduler import app as scheduler_api
from kilonova.api.scheduler.policy import make_policy
from kilonova.cells import denormalized_tables
from kilonova.compute.notifications.server_changes import watch_servers
from kilonova.conf.groups.http_server import build_server_url
from kilonova.http import metrics as http_metrics
from kilonova.http import middleware
from kilonova.http.auth import Auth
from kilonova.http.policy import Policy, load_compute_rules
from kilonova.http.request_log import with_request_log
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.sql import denormalized_table_checks
from kilonova.wiring.monitoring import Monitor, MonitoredApp, create_meters
from kilonova.wiring.preloading import load_for_requests
from kilonova.wiring.process_components import Cloud, Part, WsgiApp, mount_apps
from kilonova.wiring.read_only import Front, while_copy
from kilonova.wiring.readiness_reports import add_reports
from kilonova.wiring.region_connections import RegionConnections, open_region
from kilonova.wiring.webui import add_web_ui_with_keystone
from kilonova.wiring.www_authenticate import get_auth_uri

LOG = logging.getLogger(__name__)


def create_api_service(conf: Any, host: str, port: int, front: Front | None = None) -> Cloud:
    """Assemble the Compute API process, listening on `host` and `port`."""
    shared = open_region(conf, for_clients=True)
    try:
        shared.bus.connect()  # before the first request, which may need it
    except BaseException:
        shared.close()
        raise
    app = create_api_app(conf, shared, front)
    return Cloud(
        build_server_url(conf, host, port),
        [Part(lambda: None, stop) for stop in (shared.disconnect, shared.notifier.stop, front and front.stop) if stop],
        shared.databases,
        HttpServer(app, host, port, load_server_settings(conf)),
        app.monitor,
    )


def create_api_app(conf: Any, shared: RegionConnections | None = None, front: Front | None = None) -> MonitoredApp:
    """Create the WSGI application: the Compute API at `/` and `/compute`, the scheduler's API at `/scheduler`."""
    shared = shared or open_region(conf, for_clients=True)
    denormalized_table_checks.correct_at_start(denormalized_tables.list_all_tables(shared.cells))
    policy, scheduler_policy = Policy(load_compute_rules(), conf), make_policy(scheduler_api.OPS, conf)
    auth, (api, _) = Auth(conf), shared.create_api_context()
    load_for_requests(auth)
    watch_servers(api)
    shared.notifier.start()  # here, because other WSGI servers start no parts
    if not api.passwords:
        LOG.warning(
            "[DEFAULT] password_keys is not set: new servers get no administrator password, requests create new volumes"
            " themselves, and the limits of users' projects do not apply to uploads of images"
        )
    meters = create_meters(conf, http_metrics.METRICS)
    options = middleware.load_settings(conf, meters=meters)

    def with_middleware(service: str, rules: Policy) -> Callable[[WsgiApp], WsgiApp]:
        return lambda app: middleware.build_pipeline(app, service=service, settings=options, auth=auth, policy=rules)

    compute = compute_app(
        api,
        policy,
        auth_uri=get_auth_uri(conf),
        behind=with_middleware("compute", policy),
        link_prefix=conf.api.compute_link_prefix,
    )
    scheduler = scheduler_api.make_app(
        api, scheduler_policy, auth_uri=get_auth_uri(conf), behind=with_middleware("scheduler", scheduler_policy)
    )
    guard = partial(while_copy, api=shared.cells.api, has_front=front is not None)
    apps = {"compute": guard(front.wrap(compute, api) if front else compute), "scheduler": guard(scheduler)}
    apis = with_request_log(mount_apps(apps, lambda: True, otherwise=apps["compute"]))
    monitor = Monitor(conf, "api", meters, partial(shared.list_checks, cell0=True))
    add_reports(monitor, conf, shared.cells.api)
    return monitor.wrap(add_web_ui_with_keystone(apis, apps, conf, shared.clients))
