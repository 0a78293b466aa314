"""Assembly of the `kilonova embedded` process, which runs all or some of the embedded services."""

from __future__ import annotations

import logging
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.parse import urljoin

from kilonova.conf import database_urls
from kilonova.conf.all_in_one import Secrets
from kilonova.conf.groups.http_server import build_server_url
from kilonova.http import metrics as http_metrics
from kilonova.http.policy import Policy, load_compute_rules
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.http.transport import RoutedTransport, WsgiTransport
from kilonova.sql.database_clock import SharedClock
from kilonova.sql.engine import Database
from kilonova.wiring.broker import RequiredOptionMissing
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.embedded import EmbeddedServices, EmbeddedSettings
from kilonova.wiring.monitoring import Monitor, create_meters
from kilonova.wiring.preloading import load_for_requests
from kilonova.wiring.process_components import Cloud, DeferredApp, WsgiApp, mount_apps

LOG = logging.getLogger(__name__)

WARNING: Final = (
    "`kilonova embedded` gives real hosts no isolation of networks, no security groups and no storage for volumes."
    " Use it only with simulated hosts, and Neutron and Cinder with real ones."
)
HEADER: Final = "X-Kilonova-Embedded"
"""Header added to each response of this process, so that `kilonova doctor` recognises it."""


def create_embedded_service(conf: Any) -> Cloud:
    """Assemble the process that runs the embedded services listed in `[embedded] services`."""
    options = conf.embedded
    if not options.services:
        raise RequiredOptionMissing(group="embedded", name="services")
    for name in ("admin_password", "service_password"):
        if "identity" in options.services and not getattr(options, name):
            raise RequiredOptionMissing(group="embedded", name=name)
    LOG.warning(WARNING)
    base = (options.base_url or build_server_url(conf, options.listen, options.listen_port)).rstrip("/")
    root, opened, checks, open_database = DeferredApp(), [], [], database_urls.build_opener(conf)
    meters = create_meters(conf, http_metrics.METRICS)

    def database(service: str) -> Database:
        opened.append(open_database(database_urls.get_embedded_url(conf, service)))
        checks.append(build_database_check(service, opened[-1]))
        return opened[-1]

    Path(conf.state_path).mkdir(parents=True, exist_ok=True)
    route = partial(RoutedTransport, {base: WsgiTransport(root)})
    user_password = options.demo_password or options.admin_password
    services = EmbeddedServices(
        EmbeddedSettings(
            base_url=base,
            image_dir=Path(options.image_dir or Path(conf.state_path) / "images"),
            private_cidr=options.private_cidr,
            public_cidr=options.public_cidr,
            secrets=Secrets(options.admin_password, user_password, user_password, options.service_password),
            open=database,
            meters=meters,
            services=tuple(options.services),
            urls={
                "compute": options.compute_url,
                "placement": options.placement_url,
                "scheduler": urljoin(options.compute_url, "/scheduler"),  # the API process serves both
            },
        ),
        conf,
        route,
        Policy(load_compute_rules(), conf),
    )
    apps, parts = services.build(services.create_clients(), options.compute_url)
    load_for_requests(services.auth)
    server = HttpServer(
        root, options.listen, options.listen_port, load_server_settings(conf), streamed=services.streamed
    )
    monitor = Monitor(conf, "embedded", meters, lambda: checks)
    cloud = Cloud(base, [SharedClock(opened[0]), *parts], opened, server, monitor)
    root.app = _add_marker_header(monitor.wrap(mount_apps(apps, lambda: cloud.ready, base_url=options.base_url)))
    return cloud


def _add_marker_header(app: WsgiApp) -> WsgiApp:
    def marked(environ: dict[str, Any], start: Any) -> Any:
        return app(environ, lambda status, headers, *rest: start(status, [*headers, (HEADER, "true")], *rest))

    return marked
