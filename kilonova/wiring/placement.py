"""Assembly of Placement, as a standalone process or as a WSGI application for another HTTP server."""

from __future__ import annotations

from typing import Any

from kilonova.conf import databases
from kilonova.conf.http_server import url
from kilonova.http import middleware
from kilonova.http.auth import Auth, Authenticates
from kilonova.http.noauth import NOAUTH, NoAuth, NoAuthElsewhere, is_loopback
from kilonova.http.server.server import HttpServer
from kilonova.http.server.settings import server_settings
from kilonova.placement import app as placement
from kilonova.placement.placement_context import load_settings as placement_settings
from kilonova.placement.policy import make_policy
from kilonova.placement.store import project_usages
from kilonova.placement.store.db_sync import prepare as prepare_placement
from kilonova.sql import derived_table_checks
from kilonova.sql.engine import Database
from kilonova.sql.shared_clock import SharedClock
from kilonova.wiring.broker import NeedsSetting
from kilonova.wiring.metrics import meters
from kilonova.wiring.parts import Cloud, WsgiApp, mounted
from kilonova.wiring.www_authenticate import auth_uri


def placement_app(conf: Any, database: Database | None = None) -> WsgiApp:
    """Create Placement's WSGI application, served at `/` and `/placement`.

    conf: the options of the application `placement`. database: Placement's database, with its tables. If omitted, the
    configured database is opened and the process uses that database's clock.
    """
    if database is None:
        database = _prepared(conf)
        SharedClock(database).start()
    policy = make_policy(placement.OPS, conf)
    process_meters = meters(conf)
    app = placement.make_app(
        database, placement_settings(conf.placement), policy=policy, auth_uri=auth_uri(conf), meters=process_meters
    )
    auth: Authenticates = NoAuth() if conf.api.auth_strategy == NOAUTH else Auth(conf)
    options = middleware.settings(conf, meters=process_meters)
    inner = middleware.pipeline(app, service="placement", settings=options, auth=auth, policy=policy)
    return mounted({"placement": inner}, lambda: True, otherwise=inner, meters=process_meters)


def placement_service(conf: Any, host: str, port: int) -> Cloud:
    """Assemble the Placement process.

    Raises RequiredOptionMissing without a database, and NoAuthElsewhere for noauth on a non-loopback address.
    """
    if not conf.placement_database.connection:
        raise NeedsSetting(group="placement_database", name="connection")
    if conf.api.auth_strategy == NOAUTH and not is_loopback(host):
        raise NoAuthElsewhere(address=host)
    database = _prepared(conf)
    server = HttpServer(placement_app(conf, database), host, port, server_settings(conf))
    return Cloud(url(conf, host, port), [SharedClock(database)], [database], server)


def _prepared(conf: Any) -> Database:
    database = databases.open_database(conf, "placement_database")
    prepare_placement(database)
    derived_table_checks.correct_at_start(project_usages.derived_tables(database))
    return database
