"""The RPC bus between processes: RabbitMQ through oslo.messaging.

Only this package imports that library. A message is a single JSON string from `codec`,
including context and errors, so the library's serializers and remote exceptions are not used. A message is acknowledged
on arrival, before its handler runs; if a process dies with it, the sender must resend it (see `calls`).

Importing this module takes a while, so only `wiring` imports it, and only if a transport URL is configured. A
bus must not be shared across a fork.
"""

from __future__ import annotations

import importlib
import logging
import re
import socket
import threading
import warnings
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, cast

from amqp.exceptions import AccessRefused, AMQPError, NotAllowed
from kombu.exceptions import KombuError
from oslo_config import cfg

from kilonova.bus import codec, queue_manager, transient_queues
from kilonova.bus.dispatcher import check_handlers, handle_message, start_rpc_span
from kilonova.bus.interface import BrokerUnavailable, BrokerUnreachable, Handler, NoConsumer, RpcTimeout
from kilonova.bus.rpc_method import Call, Rep, Req
from kilonova.conf.load import ConfigError
from kilonova.core import clock
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.core.concurrency.pool import Pool
from kilonova.core.context import Context, current
from kilonova.sql.open_transaction import in_transaction
from kilonova.sql.transient_errors import log_failure

with warnings.catch_warnings():  # it imports eventlet, which Kilonova does not use and which warns of its deprecation
    warnings.simplefilter("ignore")
    import oslo_messaging as messaging
    from oslo_messaging import opts

    from kilonova.bus import amqp_timeouts, library_shortcuts, node_failover

LOG = logging.getLogger(__name__)

Groups = list[tuple[str | None, list[cfg.Opt]]]

EXCHANGE = "kilonova"
HEARTBEAT_THRESHOLD = 8
"""Kilonova's default of `heartbeat_timeout_threshold` in seconds, also for notifications."""
RABBIT_DEFAULTS: Mapping[str, Any] = {
    "rabbit_quorum_queue": True,  # unlike the library's classic queues, these survive a broker restart
    "rabbit_qos_prefetch_count": 64,  # without a limit the first consumer gets all queued messages
    "kombu_reconnect_delay": 0.1,
    "rabbit_retry_backoff": 1,
    "rabbit_interval_max": 2,  # after a broker's restart: back within 2 s instead of 8
}
"""Kilonova's defaults for `[oslo_messaging_rabbit]`; the operator's settings take precedence."""

_METHOD = "message"  # the only endpoint method; the RPC method's name is inside the message
_DEFAULT_SERVER_NAME = "any"  # the library requires a name for servers without an address; it is never a target
_PING = "rpc_ping_enabled"  # the library reads it from oslo.config's global object
_PROBE_TOPIC = "nobody"
_CONNECTION_CLOSE_TIMEOUT = 5.0  # closing a connection blocks while the broker is unreachable
_CLIENT_RETRIES = 1  # a second or two; 0 would fail for good on a connection that the broker has closed meanwhile
_PROBE_TIMEOUT = 3.0
_TRIAL_WAIT = 1.0  # seconds for which a client's send waits for the result of another, after a failure
_CALL_MONITOR_TIMEOUT = 10  # heartbeat timeout of a long call, in whole seconds; at least 2
_SHORT_CALL_MONITOR_TIMEOUT = 20  # the same for other calls, whose receiver may be changing its node
_HEARTBEAT_TIMEOUT = 20  # seconds; an agent that waited a minute for one lost reply would count as down
_BROKER_ERRORS = (messaging.MessagingException, AMQPError, KombuError, OSError)
# The library registers these on oslo.config's global object only, the second not in every release.
_GLOBAL_ONLY_GROUPS = {
    "oslo_messaging_metrics": "oslo_messaging._metrics.client",
    "oslo_messaging_tracing": "oslo_messaging._tracing.client",
}


def build_messaging_options(conf: cfg.ConfigOpts, url: str | None = None) -> cfg.ConfigOpts:
    """Build one bus's private oslo.messaging options: Kilonova's defaults, overridden by the files of `conf`.

    url: overrides `conf.transport_url`, for a cell with its own broker. Raises ConfigError for an invalid option.
    """
    options, groups = read_library_options(conf)
    options.set_default("control_exchange", EXCHANGE)
    for name, value in RABBIT_DEFAULTS.items():
        options.set_default(name, value, group="oslo_messaging_rabbit")
    options.set_override("transport_url", url or conf.transport_url)
    options.set_override("rpc_response_timeout", conf.rpc_response_timeout)
    with suppress(ValueError, cfg.Error):  # `check_options` reports it
        rabbit = options.oslo_messaging_rabbit
        # A queue manager uses the same names again, and the broker may have these queues as transient ones.
        durable = rabbit.rabbit_quorum_queue and not rabbit.use_queue_manager
        options.set_default("rabbit_transient_quorum_queue", durable, group="oslo_messaging_rabbit")
    check_options(options, groups)
    return options


def read_library_options(conf: cfg.ConfigOpts) -> tuple[cfg.ConfigOpts, Groups]:
    """Read oslo.messaging's options from the files of `conf`; return them and their definitions by group."""
    options = cfg.ConfigOpts()
    groups = [*opts.list_opts(), *_iter_global_only_options()]
    for group, rows in groups:
        options.register_opts(rows, group=group)
    options.set_default("heartbeat_timeout_threshold", HEARTBEAT_THRESHOLD, group="oslo_messaging_rabbit")
    options([], project="kilonova", default_config_files=list(conf.config_file or ()), default_config_dirs=[])
    return options, groups


def _iter_global_only_options() -> Iterator[tuple[str, list[cfg.Opt]]]:
    for group, module in _GLOBAL_ONLY_GROUPS.items():
        with suppress(ModuleNotFoundError):
            yield group, getattr(importlib.import_module(module), group)


def check_options(options: cfg.ConfigOpts, groups: Groups) -> None:
    """Raise ConfigError if an oslo.messaging option or the transport URL is invalid."""
    for group, rows in groups:
        for option in rows:
            try:
                getattr(options[group] if group else options, option.dest)
            except (ValueError, cfg.Error) as error:
                text = " ".join(str(error).split())
                raise ConfigError(f"[{group or 'DEFAULT'}] {option.name} cannot be used: {text}") from None
    _check_url(options)
    rabbit = options.oslo_messaging_rabbit
    if rabbit.rabbit_stream_fanout and not (rabbit.rabbit_transient_quorum_queue and rabbit.rabbit_qos_prefetch_count):
        raise ConfigError(
            "[oslo_messaging_rabbit] rabbit_stream_fanout wants rabbit_transient_quorum_queue = true"
            " and a rabbit_qos_prefetch_count above 0"
        )


def parse_url(options: cfg.ConfigOpts) -> Any:
    """Return the library's TransportURL of a bus's options."""
    found = re.fullmatch(r"(\w+://)([^/?#]*)(.*)", options.transport_url, re.DOTALL)
    if not found or "[" not in found[2]:
        return messaging.TransportURL.parse(options)
    # Python's URL parser refuses an IPv6 address beside other hosts, so it gets one host at a time.
    url, *others = (messaging.TransportURL.parse(options, found[1] + host + found[3]) for host in found[2].split(","))
    url.hosts.extend(host for other in others for host in other.hosts)
    return url


def _check_url(options: cfg.ConfigOpts) -> None:
    """Raise ConfigError if the transport URL is invalid. The message has no part of it, which may be a password."""
    try:
        url = parse_url(options)
        for host in url.hosts:
            (host.hostname or "").encode("idna")  # as sockets do
        usable = url.transport == "rabbit" and all(0 <= (host.port or 0) <= 65535 for host in url.hosts)
    except (messaging.InvalidTransportURL, ValueError):
        usable = False
    if not usable:
        raise ConfigError(
            "transport_url cannot be used: it is to look like rabbit://user:password@host:5672/vhost,"
            " with commas between several user:password@host:port"
        )
    try:
        library_shortcuts.check_query(options, url)
    except (ValueError, cfg.Error):
        raise ConfigError(
            "transport_url cannot be used: after its ? it may only have options of [oslo_messaging_rabbit],"
            " with valid values"
        ) from None


def _list_missing_durability_options(rabbit: Any) -> list[str]:
    """Return the names of the options that must be enabled to make all queues durable."""
    missing = [] if rabbit.rabbit_quorum_queue or rabbit.amqp_durable_queues else ["rabbit_quorum_queue"]
    return missing if rabbit.rabbit_transient_quorum_queue else [*missing, "rabbit_transient_quorum_queue"]


def _parse_brokers(options: cfg.ConfigOpts) -> tuple[list[tuple[str, int]], str]:
    """Return the broker addresses as (host, port) pairs, and as text for log lines, without credentials."""
    url = parse_url(options)
    addresses = [(host.hostname or "localhost", host.port or 5672) for host in url.hosts] or [("localhost", 5672)]
    return addresses, f"{', '.join(f'{host}:{port}' for host, port in addresses)} /{url.virtual_host or ''}"


def _check_reachable(addresses: list[tuple[str, int]], brokers: str) -> None:
    """Raise BrokerUnreachable unless at least one broker accepts a TCP connection."""
    reason = ""
    for host, port in addresses:
        try:
            socket.create_connection((host, port), timeout=_PROBE_TIMEOUT).close()
        except OSError as error:
            reason = (error.strerror or str(error)).lower()
        else:
            return
    raise BrokerUnreachable(brokers=brokers, reason=reason)


class AmqpBus:
    """The `Bus` implementation for RabbitMQ. It connects on first use, or immediately with `connect`.

    for_clients: fail a send after one retry, because an API client is waiting. By default a send waits until a broker
    is reachable.
    """

    def __init__(self, conf: cfg.ConfigOpts, url: str | None = None, *, for_clients: bool = False) -> None:
        options = build_messaging_options(conf, url)
        queue_manager.configure(options, conf.state_path)
        cfg.CONF.register_opts([option for _, rows in opts.list_opts() for option in rows if option.dest == _PING])
        cfg.CONF.set_override(_PING, options[_PING])
        self._timeouts: dict[str, float] = {"short": conf.rpc_response_timeout, "long": conf.long_rpc_timeout}
        self._timeouts["heartbeat"] = min(conf.rpc_response_timeout, _HEARTBEAT_TIMEOUT)
        self._retries = _CLIENT_RETRIES if for_clients else None
        self._addresses, self._brokers = _parse_brokers(options)
        self._transport = messaging.get_rpc_transport(options, parse_url(options))
        self._nodes = node_failover.install(self._transport, self._retries)
        self._node_timeout = amqp_timeouts.get_timeout(options.oslo_messaging_rabbit.heartbeat_timeout_threshold)
        self._node_check = PeriodicTasks([Task("broker-check", self._node_timeout / 4, self._check_node)], log_failure)
        self._checks_node = False
        self._failures: dict[tuple[str, str], tuple[float, threading.Lock]] = {}  # see `_fail_fast`
        transient_queues.disable_fanout(self._transport)
        library_shortcuts.poll_less_often()
        self._missing_options = _list_missing_durability_options(options.oslo_messaging_rabbit)
        self._client = messaging.get_rpc_client(
            self._transport,
            messaging.Target(),
            transport_options=messaging.TransportOptions(at_least_once=True),  # unroutable messages fail at once
        )
        self._lock = threading.Lock()
        self._servers: dict[object, _RpcServer] = {}

    def connect(self) -> None:
        """Open the connections that the first call needs.

        Raises BrokerUnreachable, or ConfigError if the broker is reachable but rejects the connection.
        """
        _check_reachable(self._addresses, self._brokers)
        LOG.info("Connecting to the message broker at %s", self._brokers)
        # The pool keeps the connection. Its heartbeat thread uses these retries too, and blocks senders meanwhile.
        probe = self._client.prepare(topic=_PROBE_TOPIC, timeout=self._timeouts["short"], retry=self._retries)
        try:
            with self._translate_rejections(), suppress(messaging.MessageUndeliverable):
                self._check_queues()
                probe.call({}, _METHOD, message="")
        except (messaging.MessageDeliveryFailure, KombuError) as error:
            raise BrokerUnreachable(brokers=self._brokers, reason=str(error).rpartition(": ")[2]) from error

    def ping(self) -> None:
        """Return once a message to this process has passed through the broker. Waits and raises like `cast`."""
        try:
            with self._fail_fast((_PROBE_TOPIC, "")):
                library_shortcuts.send_to_self(self._transport, self._node_timeout, self._retries)
        except _BROKER_ERRORS as error:
            raise BrokerUnavailable from error

    def list_deaf_topics(self) -> list[str]:
        """Return the topics that this bus serves, but whose messages it does not receive at present."""
        with self._lock:
            return sorted({server.topic for server in self._servers.values() if not server.is_consuming})

    def call(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> Rep:
        """Send an RPC call through the broker and wait for the reply.

        row: the RPC method's declaration.
        to: the id of the agent to address.
        Raises the errors of `Bus.call`, RuntimeError inside a write transaction, and TypeError if the method is
        declared as a cast.
        """
        if row.kind != "call":
            raise TypeError(f"{row.name} is cast, not called")
        if in_transaction():
            raise RuntimeError(f"call {row.name} inside a write transaction")
        ctx = ctx or current()
        short, seconds = self._timeouts["short"], self._timeouts[row.timeout]
        # The server of a slow call sends heartbeats, and the caller stops waiting without them: the process that took
        # the message may have died, or the message may be lost.
        monitor = min(short, _CALL_MONITOR_TIMEOUT if row.timeout == "long" else _SHORT_CALL_MONITOR_TIMEOUT)
        client = self._client.prepare(
            topic=row.topic,
            server=to or None,
            timeout=seconds,
            retry=self._retries,
            call_monitor_timeout=monitor if seconds > monitor else None,
            transport_options=node_failover.ExpiringOptions(min(seconds, monitor)),
        )
        with start_rpc_span(row, ctx, "CLIENT"):
            data = codec.encode_request(row, request, ctx).decode()
            with _translate_errors(row, to), self._fail_fast((row.topic, to)):
                reply: str = client.call({}, _METHOD, message=data)
            return cast(Rep, codec.decode_reply(row, reply.encode()))

    def cast(self, row: Call[Req, Rep], request: Req, *, to: str = "", ctx: Context | None = None) -> None:
        """Send an RPC cast, and return once the broker has accepted it.

        row: the RPC method's declaration. Waits for an unreachable broker unless the bus was created with
        `for_clients`.
        """
        if row.kind != "cast":
            raise TypeError(f"{row.name} is called, not cast")
        ctx = ctx or current()
        with start_rpc_span(row, ctx, "PRODUCER"), _translate_errors(row, to), self._fail_fast((row.topic, to)):
            data = codec.encode_request(row, request, ctx).decode()
            client = self._client.prepare(topic=row.topic, server=to or None, retry=self._retries)
            client.cast({}, _METHOD, message=data)

    def serve(self, topic: str, handlers: Mapping[str, Handler], *, address: str = "") -> Callable[[], None]:
        """Start an RPC server for a topic, waiting for the broker if necessary. Returns a function that stops it.

        address: the agent's id, for an RPC server with a queue of its own. That queue keeps its messages while the RPC
        server is down.

        Raises ValueError for an unknown method name or an address that this bus already serves, and ConfigError if the
        broker rejects the connection.
        """
        server = _RpcServer(self._transport, topic, check_handlers(topic, handlers), address)
        key: object = (topic, address) if address else server
        with self._lock:
            if key in self._servers:
                raise ValueError(f"somebody serves {topic} at {address} already")
            self._servers[key] = server
        LOG.info("Serving %s %s through the message broker at %s", topic, address, self._brokers)
        try:
            with self._translate_rejections():
                self._check_queues()
                server.start()
        except BaseException:
            self._unregister(key)
            raise
        if len(self._addresses) > 1:
            self._start_node_check()
        return lambda: self._stop(key, server)

    def close(self) -> None:
        """Stop all RPC servers in parallel, let their running handlers finish, and close the connections.

        Undelivered messages stay in the broker for the next RPC server. The wait for handlers is limited to 30 seconds,
        and the wait for an unreachable broker to five more. A timeout is logged as a warning.
        """
        self._node_check.stop(0)
        with self._lock:
            servers, self._servers = list(self._servers.values()), {}
        _run_in_parallel([server.stop for server in servers], "servers", library_shortcuts.HANDLER_STOP_TIMEOUT)
        self._nodes.is_closed = True
        _run_in_parallel([self._close_transport], "groups of connections", _CONNECTION_CLOSE_TIMEOUT)

    def _close_transport(self) -> None:
        self._node_check.stop(library_shortcuts.HANDLER_STOP_TIMEOUT)  # a running check still uses the transport
        self._transport.cleanup()

    def _start_node_check(self) -> None:
        with self._lock:
            is_running, self._checks_node = self._checks_node, True
        if not is_running:
            self._node_check.start()

    def _check_node(self) -> None:
        """Publish a message if nothing else does, because consumers cannot tell that their node is cut off."""
        if clock.monotonic() - self._nodes.confirmed_at > 1.5 * self._node_timeout:
            with suppress(*_BROKER_ERRORS):
                library_shortcuts.send_to_self(self._transport, self._node_timeout, None)

    @contextmanager
    def _fail_fast(self, queue: tuple[str, str]) -> Iterator[None]:
        """After a failed send for an API client, let one at a time wait for that queue, until any send succeeds."""
        failed_at, trial = self._failures.get(queue) or (self._nodes.confirmed_at, threading.Lock())
        is_trial = failed_at > self._nodes.confirmed_at and trial.acquire(timeout=_TRIAL_WAIT)
        if not is_trial and failed_at > self._nodes.confirmed_at:
            raise BrokerUnavailable
        try:
            yield
        except (messaging.MessageDeliveryFailure, KombuError):
            if self._retries is not None:
                self._failures[queue] = clock.monotonic(), trial
            raise
        finally:
            if is_trial:
                trial.release()

    @contextmanager
    def _translate_rejections(self) -> Iterator[None]:
        """Convert the broker's rejection of a password or virtual host to ConfigError, since retrying cannot help."""
        try:
            yield
        except (AccessRefused, NotAllowed) as error:
            text = f"The message broker at {self._brokers} refuses transport_url: {error.reply_text}"
            raise ConfigError(text) from None

    def _check_queues(self) -> None:
        """Raise ConfigError if the options ask for transient queues and the broker refuses them."""
        if self._missing_options and transient_queues.are_rejected(self._transport):
            raise ConfigError(
                f"The message broker at {self._brokers} refuses transient queues:"
                f" set {' and '.join(self._missing_options)} to true in [oslo_messaging_rabbit]"
            )

    def _stop(self, key: object, server: _RpcServer) -> None:
        if self._unregister(key) is server:
            server.stop()

    def _unregister(self, key: object) -> _RpcServer | None:
        with self._lock:
            return self._servers.pop(key, None)


class _RpcServer:
    """An oslo.messaging RPC server for one topic and, optionally, one address within that topic."""

    def __init__(self, transport: Any, topic: str, handlers: Mapping[str, Handler], address: str) -> None:
        target = messaging.Target(topic=topic, server=address or _DEFAULT_SERVER_NAME)
        self.topic, self._endpoint = topic, _Endpoint(topic, handlers)
        self._server = messaging.get_rpc_server(
            transport, target, [self._endpoint], server_cls=library_shortcuts.Server
        )

    @property
    def is_consuming(self) -> bool:
        """Whether the server has started, and receives its messages."""
        return bool(self._server.is_consuming)

    def start(self) -> None:
        """Wait for the broker, then start consuming messages."""
        self._server.start()

    def stop(self) -> None:
        """Stop consuming messages and wait for running handlers. Takes about 1 s, or 6 s if no messages arrive."""
        try:
            self._server.stop()
            self._server.wait()
        except _BROKER_ERRORS as error:
            LOG.info("The broker was unreachable when the server of %s stopped: %s", self.topic, error)
        # While the library closes its channel it still acknowledges messages, but does not dispatch them.
        listener = getattr(self._server.listener, "_poll_style_listener", None)
        for incoming in getattr(listener, "incoming", ()):
            incoming.reply(self._endpoint.message({}, incoming.message["args"]["message"]))


class _Endpoint:
    """The oslo.messaging RPC endpoint. It has only one public method, because all are callable remotely."""

    def __init__(self, topic: str, handlers: Mapping[str, Handler]) -> None:
        self._topic, self._handlers = topic, handlers

    def message(self, _context: dict[str, Any], message: str) -> str:
        """Handle one encoded request and return the encoded reply."""
        return handle_message(self._topic, self._handlers, message.encode()).decode()


@contextmanager
def _translate_errors(row: Call[Any, Any], to: str) -> Iterator[None]:
    """Translate oslo.messaging's errors to NoConsumer, RpcTimeout and BrokerUnavailable."""
    started_at = clock.monotonic()
    try:
        yield
    except messaging.MessageUndeliverable:
        raise NoConsumer(topic=row.topic, address=to or "its topic") from None
    except messaging.MessagingTimeout:
        seconds = round(clock.monotonic() - started_at)
        raise RpcTimeout(topic=row.topic, name=row.name, seconds=seconds) from None
    except _BROKER_ERRORS as error:
        LOG.warning("%s could not be sent to %s %s: %s", row.name, row.topic, to, error)
        raise BrokerUnavailable from error


def _run_in_parallel(functions: list[Callable[[], None]], label: str, seconds: float) -> None:
    """Run the functions in parallel, wait at most `seconds`, and log a warning if any has not finished."""
    pool, ended = Pool("bus-close", len(functions)), threading.Semaphore(0)

    def run(function: Callable[[], None]) -> None:
        try:
            function()
        finally:
            ended.release()

    for function in functions:
        pool.submit(run, function)
    end = clock.monotonic() + seconds
    late = sum(not ended.acquire(timeout=max(0.0, end - clock.monotonic())) for _ in functions)
    pool.close(0.0)
    if late:
        LOG.warning("%s of %s %s of the bus did not end within %s seconds", late, len(functions), label, seconds)
