"""Assembly of Placement, as a standalone process or as a WSGI application for another HTTP server."""

from __future__ import annotations

from typing import Any

from kilonova.conf import database_urls
from kilonova.conf.groups.http_server import build_server_url
from kilonova.http import metrics as http_metrics
from kilonova.http import middleware
from kilonova.http.auth import Auth, Authenticator
from kilonova.http.noauth import NOAUTH, NoAuth, NoAuthAddressInvalid, is_loopback
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import load_server_settings
from kilonova.placement import app as placement
from kilonova.placement import metrics
from kilonova.placement.placement_context import load_settings as placement_settings
from kilonova.placement.policy import make_policy
from kilonova.placement.store import project_usages
from kilonova.placement.store.db_sync import prepare as prepare_placement
from kilonova.sql import denormalized_table_checks
from kilonova.sql.database_clock import SharedClock
from kilonova.sql.engine import Database
from kilonova.wiring.broker import RequiredOptionMissing
from kilonova.wiring.database_checks import build_database_check
from kilonova.wiring.monitoring import Monitor, MonitoredApp, create_meters
from kilonova.wiring.preloading import load_for_requests
from kilonova.wiring.process_components import Cloud, mount_apps
from kilonova.wiring.www_authenticate import get_auth_uri


def create_placement_app(conf: Any, database: Database | None = None) -> MonitoredApp:
    """Create Placement's WSGI application, served at `/` and `/placement`.

    conf: the options of the application `placement`.
    database: Placement's database, with its tables. If omitted, the configured database is opened and the process uses
        that database's clock.
    """
    if database is None:
        database = _open_prepared_database(conf)
        SharedClock(database).start()
    policy = make_policy(placement.OPS, conf)
    process_meters = create_meters(conf, http_metrics.METRICS, metrics.METRICS)
    app = placement.make_app(
        database, placement_settings(conf.placement), policy=policy, auth_uri=get_auth_uri(conf), meters=process_meters
    )
    auth: Authenticator = NoAuth() if conf.api.auth_strategy == NOAUTH else Auth(conf)
    load_for_requests(auth)
    app.service.api.snapshots.get_current()
    options = middleware.load_settings(conf, meters=process_meters)
    inner = middleware.build_pipeline(app, service="placement", settings=options, auth=auth, policy=policy)
    checks = (build_database_check("placement", database),)
    monitor = Monitor(conf, "placement", process_meters, lambda: checks)
    return monitor.wrap(mount_apps({"placement": inner}, lambda: True, otherwise=inner))


def create_placement_service(conf: Any, host: str, port: int) -> Cloud:
    """Assemble the Placement process.

    Raises RequiredOptionMissing without a database, and NoAuthAddressInvalid for noauth on a non-loopback address.
    """
    if not conf.placement_database.connection:
        raise RequiredOptionMissing(group="placement_database", name="connection")
    if conf.api.auth_strategy == NOAUTH and not is_loopback(host):
        raise NoAuthAddressInvalid(address=host)
    database = _open_prepared_database(conf)
    app = create_placement_app(conf, database)
    server = HttpServer(app, host, port, load_server_settings(conf))
    return Cloud(build_server_url(conf, host, port), [SharedClock(database)], [database], server, app.monitor)


def _open_prepared_database(conf: Any) -> Database:
    database = database_urls.open_database(conf, "placement_database")
    prepare_placement(database)
    denormalized_table_checks.correct_at_start(project_usages.derived_tables(database))
    return database
