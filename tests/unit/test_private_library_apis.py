"""Private APIs of other libraries that Kilonova uses. `pyproject.toml` bounds these libraries' versions.

When a test fails, a new release has changed such a part: adapt the module that the message names, then raise the bound.
"""

from __future__ import annotations

import asyncio
import inspect
import pkgutil
import socket
import threading
import tomllib
from contextlib import closing
from pathlib import Path
from unittest.mock import Mock

import pytest
import sqlalchemy as sa
from sqlalchemy.dialects import postgresql

PARTS = (
    ("kombu:Connection", "_establish_connection completes_cycle maybe_switch_next switch", "bus/node_failover.py"),
    ("oslo_config.cfg:ConfigOpts", "_validate_cli_options", "conf/load.py"),
    ("oslo_config.iniparser:BaseParser", "_split_key_value", "conf/config_files.py"),
    ("oslo_context.context", "_request_store", "core/context.py and http/middleware.py"),
    ("oslo_messaging._drivers.amqpdriver:AMQPDriverBase", "_get_connection", "bus/transient_queues.py"),
    ("oslo_messaging._drivers.impl_rabbit:Connection", "declare_fanout_consumer", "bus/transient_queues.py"),
    ("oslo_messaging._drivers.impl_rabbit:Connection", "ensure _set_current_channel", "bus/node_failover.py"),
    ("oslo_messaging._drivers.amqpdriver:AMQPDriverBase", "_get_reply_q", "bus/library_shortcuts.py"),
    ("oslo_messaging._drivers.common:ConfigOptsProxy", "_validate_query", "bus/library_shortcuts.py"),
    ("oslo_policy._checks", "_check registered_checks extension_checks get_extensions TrueCheck", "http/policy.py"),
    ("oslo_policy._checks", "FalseCheck AndCheck OrCheck NotCheck RuleCheck RoleCheck GenericCheck", "http/policy.py"),
    ("oslo_policy._parser", "parse_rule", "http/policy_files.py"),
    ("re._parser", "parse MAXREPEAT", "core/regex.py"),
    ("sqlalchemy:Select", "_generate_cache_key", "sql/prepared_statements.py"),
    ("sys", "_current_frames", "core/stack_dump.py"),
    ("uvicorn.protocols.http.httptools_impl", "HttpToolsProtocol RequestResponseCycle", "http/server/connections.py"),
    ("uvicorn.protocols.websockets.websockets_sansio_impl", "WebSocketsSansIOProtocol", "http/server/server.py"),
)
BOUNDED = (
    "keystonemiddleware", "oslo.config", "oslo.context", "oslo.messaging", "oslo.policy", "PyMySQL", "SQLAlchemy",
    "uvicorn",
)  # fmt: skip


@pytest.mark.parametrize(("owner", "names", "user"), PARTS)
def test_the_private_apis_exist(owner: str, names: str, user: str) -> None:
    missing = [name for name in names.split() if not hasattr(pkgutil.resolve_name(owner), name)]
    assert not missing, f"{owner} has no {', '.join(missing)} any more: adapt {user}"


def test_oslo_messaging_listens_through_the_connections_that_we_adapt() -> None:
    """They are used in kilonova/bus/transient_queues.py."""
    from oslo_messaging import Transport
    from oslo_messaging._drivers.amqpdriver import AMQPDriverBase
    from oslo_messaging._drivers.pool import ConnectionPool

    assert "_driver" in Transport.__init__.__code__.co_names
    assert "_connection_pool" in AMQPDriverBase.__init__.__code__.co_names
    assert {"_get_connection", "declare_fanout_consumer"} <= set(AMQPDriverBase.listen.__code__.co_names)
    assert list(inspect.signature(ConnectionPool.create).parameters) == ["self", "purpose", "retry"]


def test_oslo_messaging_ends_its_heartbeat_thread_by_the_event_that_we_set() -> None:
    """It is used in kilonova/bus/node_failover.py."""
    from oslo_messaging._drivers.impl_rabbit import Connection

    assert {"_heartbeat_thread", "_heartbeat_exit_event"} <= set(Connection._heartbeat_stop.__code__.co_names)


def test_a_policy_check_takes_the_same_arguments() -> None:
    from oslo_policy import _checks

    names = list(inspect.signature(_checks._check).parameters)
    assert names == ["rule", "target", "creds", "enforcer", "current_rule"], "adapt kilonova/http/policy.py"


def test_the_request_context_is_stored_by_thread() -> None:
    from oslo_context import context

    assert isinstance(context._request_store, threading.local), "adapt kilonova/core/context.py"


def test_compiled_statements_have_the_same_attributes() -> None:
    """They are used in kilonova/sql/prepared_statements.py."""
    key, size = sa.Column("id", sa.Integer, primary_key=True), sa.Column("size", sa.Integer, default=1, onupdate=2)
    table = sa.Table("disks", sa.MetaData(), key, size, sa.Column("name", sa.Text))
    options = {"dialect": postgresql.dialect(paramstyle="format"), "column_keys": ["name"], "for_executemany": False}
    insert, update = table.insert().compile(**options), table.update().compile(**options)
    assert (insert.isinsert, insert.isupdate, update.isinsert, update.isupdate) == (True, False, False, True)
    assert list(insert.positiontup) == ["size", "name"]
    assert set(insert.bind_names.values()) == {"size", "name"}
    assert list(insert.insert_prefetch) == list(update.update_prefetch) == [size]
    assert list(insert.effective_returning) == [key]
    assert not table.insert()._returning
    assert list(table.insert().returning(size)._returning) == [size]
    select = sa.select(key).where(key.in_(sa.bindparam("ids", expanding=True))).compile(dialect=options["dialect"])
    state = select.construct_expanded_state({"ids": [1, 2]})
    assert list(state.positiontup) == state.parameter_expansion["ids"] == ["ids_1", "ids_2"]


@pytest.mark.integration
@pytest.mark.parametrize("kind", ["read", "write"])
def test_pymysql_takes_timeouts_and_socket_from_its_attributes(kind: str) -> None:
    """They are used in kilonova/sql/watchdog.py and watched_connection.py."""
    import pymysql

    connection = pymysql.Connection(defer_connect=True, read_timeout=5, write_timeout=5)
    assert (getattr(connection, f"_{kind}_timeout"), connection._sock) == (5, None)
    ours, theirs = socket.socketpair()
    with ours, theirs, ours.makefile("rb") as received:
        setattr(connection, f"_{kind}_timeout", 77)
        connection._sock, connection._rfile, connection._current_timeout = ours, received, None
        connection._next_seq_id = 0
        theirs.sendall(bytes([1, 0, 0, 0, 0]))  # a packet of one byte
        connection._read_packet() if kind == "read" else connection._write_bytes(b"x")
        assert ours.gettimeout() == 77


def test_keystonemiddleware_makes_its_session_in_the_method_that_we_override() -> None:
    import requests
    from keystonemiddleware import auth_token
    from oslo_config import cfg

    sessions = []

    class Protocol(auth_token.AuthProtocol):
        def _create_session(self, **options):
            sessions.append(super()._create_session(**options))
            return sessions[-1]

    conf = cfg.ConfigOpts()
    conf([], default_config_files=[], default_config_dirs=[])
    Protocol(None, {"oslo_config_config": conf, "www_authenticate_uri": "http://127.0.0.1/"})
    assert [isinstance(made.session, requests.Session) for made in sessions] == [True], "adapt kilonova/http/auth.py"


def test_the_listener_of_oslo_messaging_keeps_the_messages_that_it_has_taken() -> None:
    """They are used in kilonova/bus/amqp.py."""
    from oslo_messaging._drivers import amqpdriver, base

    driver = Mock(prefetch_size=1)
    listener = amqpdriver.RpcAMQPListener(driver, Mock())
    assert base.PollStyleListenerAdapter(listener, 1, None)._poll_style_listener.incoming == []


@pytest.mark.integration
def test_the_http_protocol_of_uvicorn_has_what_we_override_and_none_of_our_own_names() -> None:
    """It is the base class in kilonova/http/server/connections.py."""
    from uvicorn import Config
    from uvicorn.protocols.http.httptools_impl import HttpToolsProtocol
    from uvicorn.server import ServerState

    from kilonova.http.server.connections import Connection

    with closing(asyncio.new_event_loop()) as loop:
        config = Config(Mock(), log_config=None, interface="asgi3", ws="none")
        options = {"config": config, "server_state": ServerState(), "app_state": {}, "_loop": loop}
        base, ours = HttpToolsProtocol(**options), Connection(table=Mock(), **options)
    assert {"connections", "headers", "loop", "parser", "pipeline", "tasks", "transport"} <= vars(base).keys()
    assert {name for name in vars(Connection) if hasattr(base, name) and not name.startswith("__")} == {
        "connection_lost", "connection_made", "data_received", "on_body", "on_header", "on_headers_complete",
        "on_message_begin", "shutdown",
    }  # fmt: skip
    assert set(Connection.__init__.__code__.co_names) & vars(ours).keys() & vars(base).keys() == set()


@pytest.mark.parametrize("name", BOUNDED)
def test_the_versions_have_an_upper_bound(name: str) -> None:
    project = tomllib.loads((Path(__file__).parents[2] / "pyproject.toml").read_text())["project"]
    lines = [*project["dependencies"], *(line for more in project["optional-dependencies"].values() for line in more)]
    (line,) = [line for line in lines if line.startswith(name + ">")]
    assert ",<" in line, f"{name} has private parts that we use: give it an upper bound"


def test_oslo_messaging_has_the_parts_that_the_shortcuts_replace() -> None:
    """They are used in kilonova/bus/library_shortcuts.py."""
    from oslo_messaging import server
    from oslo_messaging._drivers import amqpdriver

    assert "ACK_REQUEUE_EVERY_SECONDS_MIN" in amqpdriver.ReplyWaiter.poll.__code__.co_names
    assert "self._work_executor = self._executor_cls(**executor_opts)" in inspect.getsource(server)
