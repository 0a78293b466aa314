"""The RabbitMQ transport's options and timeouts, which the common conformance suite does not cover."""

from __future__ import annotations

import threading
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from oslo_config import cfg

from kilonova.bus import amqp, calls, queue_manager
from kilonova.bus.amqp import AmqpBus, build_messaging_options
from kilonova.bus.interface import BrokerUnavailable, BrokerUnreachable, NoConsumer, RpcTimeout
from kilonova.conf.load import ConfigError, load
from kilonova.conf.url_templates import expand_transport_url
from kilonova.core import log
from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from tests.deploy.balancer import Balancer
from tests.rabbitmq import free_ports, remove_queues
from tests.support.waiting import wait_until

URL = "rabbit://user:hidden@127.0.0.1:5672/vhost"
QUESTION = calls.GetConsoleOutput("h1", "s1")
CHOICE = calls.SelectDestinations(RequestSpec("p", "u", FlavorSpec(1, "1", "f", 64, 1, 1)), ("s",))


def options(tmp_path: Path, text: str = "", url: str = URL) -> Any:
    file = tmp_path / "kilonova.conf"
    file.write_text(text)
    return build_messaging_options(load([file], {"transport_url": url, "rpc_response_timeout": 7}))


def test_our_defaults_hold_and_what_the_operator_sets_wins(tmp_path: Path) -> None:
    made = options(tmp_path, "[oslo_messaging_rabbit]\nrabbit_interval_max = 9\nheartbeat_rate = 2\n")
    rabbit = made.oslo_messaging_rabbit
    assert (rabbit.rabbit_quorum_queue, rabbit.kombu_reconnect_delay, rabbit.rabbit_retry_backoff) == (True, 0.1, 1)
    assert (rabbit.rabbit_interval_max, rabbit.heartbeat_rate) == (9, 2)
    assert (made.control_exchange, made.rpc_response_timeout, made.transport_url) == ("kilonova", 7, URL)
    assert made.oslo_messaging_metrics.metrics_enabled is False


@pytest.mark.parametrize(
    ("text", "durable"), [("", True), ("rabbit_quorum_queue = false", False), ("use_queue_manager = true", False)]
)
def test_reply_queues_are_durable_unless_other_options_rule_that_out(tmp_path: Path, text: str, durable: bool) -> None:
    made = options(tmp_path, f"[oslo_messaging_rabbit]\n{text}\n")
    assert made.oslo_messaging_rabbit.rabbit_transient_quorum_queue is durable


@pytest.fixture
def managed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Any]:
    """A function that returns the options of a service's bus with the queue manager."""

    def configure(service: str | None, text: str = "") -> Any:
        monkeypatch.setattr(log, "_process_service", service)
        made = options(tmp_path, f"[oslo_messaging_rabbit]\nuse_queue_manager = true\nhostname = {tmp_path}\n{text}")
        queue_manager.configure(made, str(tmp_path))
        return made.oslo_messaging_rabbit

    yield configure
    cfg.CONF.clear_override("lock_path", "oslo_concurrency")


@pytest.mark.integration
def test_processes_of_one_service_get_different_reply_queues(managed: Any, tmp_path: Path) -> None:
    assert [managed("kilonova-api").processname for _ in range(2)] == ["kilonova-api"] * 2  # two cells, one process
    assert cfg.CONF.oslo_concurrency.lock_path == str(tmp_path / "locks")
    name, holder = queue_manager._reserve_name.__wrapped__(str(tmp_path), "kilonova-api")
    holder.close()
    assert name == "kilonova-api.2"
    assert managed("kilonova-api", "processname = nova-api").processname == "nova-api"


def test_a_command_does_not_use_the_queue_manager(managed: Any) -> None:
    assert managed(None).use_queue_manager is False


@pytest.mark.integration
def test_the_queue_manager_needs_a_writable_lock_path(managed: Any, tmp_path: Path) -> None:
    managed("kilonova-api", f"[oslo_concurrency]\nlock_path = {tmp_path}/own")
    assert cfg.CONF.oslo_concurrency.lock_path == f"{tmp_path}/own"
    with pytest.raises(ConfigError, match=r"lock_path cannot be used.*Not a directory"):
        managed("kilonova-api", f"[oslo_concurrency]\nlock_path = {tmp_path}/kilonova.conf/locks")


def test_a_cell_may_have_a_broker_of_its_own(tmp_path: Path) -> None:
    conf = load([], {"transport_url": URL})
    other = "rabbit://u:p@127.0.0.2:5672/cell2"
    assert (build_messaging_options(conf, other).transport_url, build_messaging_options(conf).transport_url) == (
        other,
        URL,
    )


@pytest.mark.parametrize("url", ["fake://", "kombu+memory://", "amqps://h", "rabbit://u:hidden@h:port/v", "hidden"])
def test_a_url_that_is_no_rabbitmqs_is_refused_without_its_password(tmp_path: Path, url: str) -> None:
    with pytest.raises(ConfigError, match="transport_url cannot be used") as caught:
        options(tmp_path, url=url)
    assert "hidden" not in str(caught.value)


@pytest.mark.parametrize("rest", ["a..b/", "h:99999999999999999999/", "h:-1/", "h/?hidden=1", "h/?ssl=hidden"])
def test_a_host_port_or_query_that_the_libraries_cannot_parse_is_refused(tmp_path, rest):
    with pytest.raises(ConfigError, match="transport_url cannot be used") as caught:
        options(tmp_path, url=f"rabbit://u:hidden@{rest}")
    assert "hidden" not in str(caught.value)


def test_a_url_may_have_the_drivers_options_and_several_kinds_of_hosts(tmp_path):
    url = "rabbit://u:p@[::1]:5671,u:p@my_host./v?ssl=1&heartbeat_rate=3&amqp_durable_queues=true"
    assert options(tmp_path, url=url).transport_url == url


@pytest.mark.parametrize("account", ["", "u:p@"])
@pytest.mark.parametrize("hosts", [("[::1]", "b"), ("a", "[::2]"), ("[::1]", "[::2]")])
def test_an_ipv6_address_may_stand_beside_other_hosts(tmp_path, account, hosts):
    url = f"rabbit://{','.join(f'{account}{host}:5671' for host in hosts)}/v?ssl=1"
    parsed = amqp.parse_url(options(tmp_path, url=url))
    assert [(host.hostname, host.port) for host in parsed.hosts] == [(host.strip("[]"), 5671) for host in hosts]
    assert (parsed.virtual_host, parsed.query) == ("v", {"ssl": "1"})
    assert expand_transport_url("{scheme}://{hostname2},{hostname1}/{path}", url) == f"rabbit://{hosts[1]},{hosts[0]}/v"


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("heartbeat_rate = x", "heartbeat_rate"),
        ("rabbit_interval_max = 0", "rabbit_interval_max"),
        ("rabbit_stream_fanout = true\nrabbit_transient_quorum_queue = false", "rabbit_transient_quorum_queue"),
    ],
)
def test_an_option_of_the_library_that_is_wrong_is_refused_at_start(tmp_path: Path, text: str, words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        options(tmp_path, f"[oslo_messaging_rabbit]\n{text}\n")


@pytest.fixture
def bus(rabbit_url: str) -> Iterator[AmqpBus]:
    conf = load([], {"transport_url": rabbit_url, "rpc_response_timeout": 2, "long_rpc_timeout": 30})
    made = AmqpBus(conf)
    yield made
    made.close()
    remove_queues(rabbit_url, ["agent", "agent.a1", "agent.a2", "scheduler", "scheduler.any", "conductor"])


@pytest.mark.rabbitmq
def test_connecting_to_a_broker_needs_no_consumer(bus: AmqpBus) -> None:
    bus.connect()
    with pytest.raises(NoConsumer):
        bus.cast(calls.wake_workflow, calls.WakeWorkflow("api", "w"))


@pytest.mark.rabbitmq
def test_a_broker_is_reached_beside_an_ipv6_address(rabbit_url):
    with closing(AmqpBus(load([], {"transport_url": rabbit_url.replace("://", "://u:p@[::1]:1,")}))) as bus:
        bus.connect()
        assert bus._brokers.startswith("::1:1, 127.0.0.1:")


@pytest.mark.rabbitmq
def test_a_ping_of_the_broker_needs_no_consumer(bus: AmqpBus) -> None:
    bus.ping()


@pytest.mark.full
def test_a_ping_fails_without_a_broker() -> None:
    bus = AmqpBus(load([], {"transport_url": "rabbit://nobody:x@127.0.0.1:1/"}), for_clients=True)
    with pytest.raises(BrokerUnavailable):
        bus.ping()
    bus.close()


@pytest.mark.rabbitmq
def test_a_server_answers_pings_if_they_are_enabled(bus: AmqpBus, rabbit_url: str, tmp_path: Path) -> None:
    (file := tmp_path / "kilonova.conf").write_text("[DEFAULT]\nrpc_ping_enabled = true\n")
    pinged = AmqpBus(load([file], {"transport_url": rabbit_url}))
    try:
        pinged.serve("agent", {}, address="a1")
        assert bus._client.prepare(topic="agent", server="a1").call({}, "oslo_rpc_server_ping") == "pong"
    finally:
        pinged.close()


@pytest.mark.rabbitmq
def test_a_bus_works_beside_a_server_with_the_transient_queues_of_earlier_releases(
    bus: AmqpBus, rabbit_url: str, tmp_path: Path
) -> None:
    earlier = options(tmp_path, "[oslo_messaging_rabbit]\nrabbit_transient_quorum_queue = false\n", rabbit_url)
    transport = amqp.messaging.get_rpc_transport(earlier)
    handlers = {"console_output": lambda ctx, r: calls.ConsoleText("text")}
    server = amqp._RpcServer(transport, "agent", handlers, "a1")
    server.start()
    try:
        bus.serve("agent", handlers, address="a2")
        assert [bus.call(calls.console_output, QUESTION, to=to).output for to in ("a1", "a2")] == ["text", "text"]
    finally:
        server.stop()
        transport.cleanup()


@pytest.mark.integration
def test_a_broker_that_is_not_there_is_said_at_once_with_its_address_and_without_the_password() -> None:
    url = "rabbit://me:secret@127.0.0.1:1,me:secret@127.0.0.1:2/cloud"
    bus = AmqpBus(load([], {"transport_url": url}))
    with pytest.raises(BrokerUnreachable) as error:
        bus.connect()
    assert error.value.text == (
        "The message broker at 127.0.0.1:1, 127.0.0.1:2 /cloud does not answer: connection refused."
    )


@pytest.mark.rabbitmq
def test_a_broker_that_refuses_us_is_said_in_one_sentence_without_the_password(rabbit_url: str) -> None:
    begin, end = rabbit_url.split("@")
    scheme, name = begin.split("//")
    user = name.split(":")[0]
    wrong = AmqpBus(load([], {"transport_url": f"{scheme}//{user}:hidden@{end}"}))
    with pytest.raises(ConfigError, match="refuses transport_url") as caught:
        wrong.connect()
    assert "hidden" not in str(caught.value)
    nowhere = AmqpBus(load([], {"transport_url": f"{rabbit_url}_not"}))
    with pytest.raises(ConfigError, match="_not not found"):
        nowhere.serve("conductor", {"wake_workflow": lambda ctx, r: None})


@pytest.mark.rabbitmq
def test_a_handler_that_takes_too_long_is_no_answer_and_a_long_call_may_take_longer(bus: AmqpBus) -> None:
    release = threading.Event()

    def slow(_ctx: Any, _request: Any) -> Any:
        release.wait(60)
        return calls.ConsoleText("late")

    def choose(_ctx: Any, _request: Any) -> Any:
        time.sleep(3.5)
        return calls.Destinations(())

    bus.serve("agent", {"console_output": slow}, address="a1")
    bus.serve("scheduler", {"select_destinations": choose})
    waiting = threading.Thread(
        target=pytest.raises, args=(RpcTimeout, bus.call, calls.console_output, QUESTION), kwargs={"to": "a1"}
    )
    waiting.start()
    assert bus.call(calls.select_destinations, CHOICE) == calls.Destinations(())
    waiting.join()
    with pytest.raises(RpcTimeout, match="agent did not answer console_output in 2 seconds"):
        bus.call(calls.console_output, QUESTION, to="a1")
    release.set()


@pytest.mark.rabbitmq
def test_a_lost_heartbeat_is_given_up_in_time_for_the_next_one_to_keep_the_host_up(bus):
    conf = load([], {"transport_url": "rabbit://127.0.0.1:1/"})
    assert AmqpBus(conf)._timeouts["heartbeat"] + 3 * conf.report_interval < conf.service_down_time
    bus._timeouts.update(short=86400, heartbeat=1)  # the test would hang if it waited for the first
    bus.serve("conductor", {"agent_beat": lambda ctx, r: calls.HeartbeatReply()})()  # its queue is left
    with pytest.raises(RpcTimeout):
        bus.call(calls.agent_beat, calls.AgentHeartbeat("a1", 1, 1))


@pytest.mark.rabbitmq
def test_a_long_call_whose_server_dies_ends_long_before_its_time(bus: AmqpBus) -> None:
    bus._timeouts.update(long=86400)  # the test would hang if it waited for this
    bus.serve("scheduler", {"select_destinations": lambda ctx, r: calls.Destinations(())})()  # its queue is left
    with pytest.raises(RpcTimeout):
        bus.call(calls.select_destinations, CHOICE)


@pytest.mark.rabbitmq
def test_a_dead_server_of_a_long_call_is_noticed_within_the_short_timeout(
    bus: AmqpBus, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(amqp, "_CALL_MONITOR_TIMEOUT", 2)
    bus._timeouts.update(short=86400, long=2 * 86400)
    bus.serve("scheduler", {"select_destinations": lambda ctx, r: calls.Destinations(())})()
    with pytest.raises(RpcTimeout):
        bus.call(calls.select_destinations, CHOICE)


@pytest.mark.rabbitmq
def test_an_address_is_served_once_by_a_bus_and_can_be_again_after_it_stopped(bus: AmqpBus) -> None:
    handlers = {"console_output": lambda ctx, r: calls.ConsoleText("again")}
    stop = bus.serve("agent", handlers, address="a2")
    with pytest.raises(ValueError, match="a2 already"):
        bus.serve("agent", handlers, address="a2")
    stop()
    stop()
    bus.serve("agent", handlers, address="a2")
    assert bus.call(calls.console_output, QUESTION, to="a2").output == "again"


@pytest.mark.rabbitmq
def test_a_clients_send_fails_although_the_heartbeat_thread_has_noticed_the_outage_first(rabbit_url, tmp_path, caplog):
    port, file = urlsplit(rabbit_url).port, tmp_path / "kilonova.conf"
    proxy = Balancer(free_ports(1)[0], [port])
    proxy.start()
    file.write_text("[oslo_messaging_rabbit]\nheartbeat_timeout_threshold = 3\n")
    bus = AmqpBus(load([file], {"transport_url": rabbit_url.replace(f":{port}/", f":{proxy.port}/")}), for_clients=True)
    bus.connect()
    proxy.stop()
    wait_until(lambda: any(record.getMessage().startswith("Connection failed") for record in caplog.records))
    with pytest.raises(BrokerUnavailable):  # or the test hangs
        bus.cast(calls.hosts_changed, calls.HostsChanged())
    bus.close()
