"""A bus leaves a node of the broker that is silent or cut off. Each node is a relay to the same broker."""

import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from urllib.parse import urlsplit

import pytest

from kilonova.bus import amqp, amqp_timeouts, calls, node_failover, oslo_notifier
from kilonova.bus.amqp import AmqpBus
from kilonova.bus.interface import BrokerUnavailable, RpcTimeout
from kilonova.bus.notification_sender import Notification
from kilonova.conf.load import load
from kilonova.wiring.broker import build_broker_check
from tests.rabbitmq import remove_queues
from tests.support.relay import Relay
from tests.support.waiting import wait_until

pytestmark = pytest.mark.rabbitmq
HEARTBEAT_FRAME = b"\x08\0\0\0\0\0\0\xce"
QUESTION = calls.GetConsoleOutput("h1", "s1")
HANDLERS = {"console_output": lambda ctx, request: calls.ConsoleText("here")}


class Cluster:
    """Relays, and the configuration that lists them."""

    def __init__(self, url, size, folder, stack):
        self._stack, parts = stack, urlsplit(url)
        self.relays = [Relay(parts.hostname, parts.port) for _ in range(size)]
        hosts = ",".join(f"{parts.username}:{parts.password}@127.0.0.1:{relay.port}" for relay in self.relays)
        file = folder / f"{self.relays[0].port}.conf"
        file.write_text(
            "[oslo_messaging_rabbit]\nheartbeat_timeout_threshold = 1\n[oslo_messaging_notifications]\n"
            "driver = messagingv2\n"
        )
        self.conf = load([file], {"transport_url": f"rabbit://{hosts}{parts.path}", "rpc_response_timeout": 2})
        for relay in self.relays:
            stack.enter_context(relay)

    def open_bus(self, **options):
        bus = AmqpBus(self.conf, **options)
        self._stack.callback(bus.close)
        return bus

    def list_used(self):
        return [relay for relay in self.relays if relay.accepted]


@pytest.fixture
def cluster(rabbit_url, tmp_path, monkeypatch):
    monkeypatch.setattr(node_failover, "CONNECT_TIMEOUT", 1.0)
    monkeypatch.setattr(amqp.library_shortcuts.amqpdriver, "ACK_REQUEUE_EVERY_SECONDS_MAX", 0.5)
    stacks = []

    def create(size):
        stacks.append(ExitStack())
        return Cluster(rabbit_url, size, tmp_path, stacks[-1])

    yield create
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(ExitStack.close, stacks))
    remove_queues(rabbit_url, ["agent", *(f"agent.n{n}" for n in range(6)), "versioned_notifications.info"])


def is_answered(bus, address):
    with suppress(RpcTimeout):
        return bus.call(calls.console_output, QUESTION, to=address).output == "here"
    return False


def test_consumers_and_publishers_leave_silent_nodes(cluster):
    def fail_over(size):
        nodes, address = cluster(size), f"n{size}"
        bus = nodes.open_bus()
        bus.serve("agent", HANDLERS, address=address)
        wait_until(lambda: is_answered(bus, address))
        working = next((relay for relay in nodes.relays if not relay.accepted), nodes.relays[0])
        for relay in set(nodes.relays) - {working}:
            relay.freeze()
        wait_until(lambda: is_answered(bus, address))
        return working.accepted

    with ThreadPoolExecutor(4) as pool:
        assert min(pool.map(fail_over, (2, 3, 4, 5))) >= 3  # the server, the replies and a publisher


def test_a_consumer_leaves_a_silent_node_by_itself_and_is_not_ready_until_then(cluster, monkeypatch):
    monkeypatch.setattr(AmqpBus, "_check_node", lambda _: None)
    nodes = cluster(3)
    bus = nodes.open_bus()
    bus.serve("agent", HANDLERS, address="n0")
    wait_until(lambda: bus.list_deaf_topics() == [])
    working = next(relay for relay in nodes.relays if not relay.accepted)
    for relay in nodes.relays:
        relay.freeze()
    wait_until(lambda: bus.list_deaf_topics() == ["agent"])
    with monkeypatch.context() as patch:
        patch.setattr(bus, "ping", lambda: None)
        assert build_broker_check(bus).probe() == "not consuming: agent"
    working.thaw()
    wait_until(lambda: bus.list_deaf_topics() == [])
    assert is_answered(cluster(1).open_bus(), "n0")


def test_an_idle_consumer_leaves_a_node_that_only_sends_heartbeats(cluster):
    nodes, caller = cluster(3), cluster(1).open_bus()
    bus = nodes.open_bus()
    bus.connect()
    bus.serve("agent", HANDLERS, address="n1")
    wait_until(lambda: bus.list_deaf_topics() == [])
    for relay in nodes.list_used()[:2]:
        relay.only = HEARTBEAT_FRAME
    wait_until(lambda: is_answered(caller, "n1"))


def test_a_consumer_that_waits_for_its_queue_follows_the_publishers_to_another_node(cluster, monkeypatch):
    nodes, declare = cluster(3), amqp_timeouts._Channel.queue_declare
    bus, cut_off = nodes.open_bus(), []

    def cut_off_and_declare(channel, *arguments, **options):
        if not cut_off:
            cut_off.extend(nodes.list_used())
            for relay in cut_off:
                relay.only = HEARTBEAT_FRAME
        return declare(channel, *arguments, **options)

    bus.connect()
    monkeypatch.setattr(amqp_timeouts, "_PATIENCE", 10_000)
    monkeypatch.setattr(amqp_timeouts._Channel, "queue_declare", cut_off_and_declare)
    serving = threading.Thread(target=partial(bus.serve, "agent", HANDLERS, address="n1"), daemon=True)
    serving.start()
    wait_until(lambda: cut_off)
    bus.ping()
    wait_until(lambda: not serving.is_alive() and is_answered(bus, "n1"))


def test_a_client_gets_an_error_from_a_broker_that_confirms_nothing(cluster, monkeypatch):
    monkeypatch.setattr(amqp, "_TRIAL_WAIT", 0.01)
    nodes = cluster(1)
    bus = nodes.open_bus(for_clients=True)
    bus.connect()
    check = build_broker_check(bus)
    wait_until(lambda: check.probe() == "ok")
    monkeypatch.setattr(node_failover, "CONNECT_TIMEOUT", 0.1)
    nodes.relays[0].only = HEARTBEAT_FRAME
    assert check.probe() == "unreachable"
    ((_, trial),) = bus._failures.values()
    with trial, monkeypatch.context() as patch:  # while another request tries
        patch.delattr(amqp.library_shortcuts, "send_to_self")
        assert check.probe() == "unreachable"
    nodes.relays[0].only = None
    wait_until(lambda: check.probe() == "ok")


def test_a_client_does_not_wait_for_ever_for_its_first_connection(cluster, monkeypatch):
    monkeypatch.setattr(node_failover, "CONNECT_TIMEOUT", 0.1)
    nodes = cluster(2)
    for relay in nodes.relays:
        relay.freeze()
    with pytest.raises(BrokerUnavailable, match="does not answer: timed out"):
        nodes.open_bus(for_clients=True).connect()


def test_notifications_leave_a_silent_node(cluster):
    nodes = cluster(3)
    notifier = oslo_notifier.Notifier(oslo_notifier.build_notifier_options(nodes.conf), ("versioned_notifications",))
    notification = Notification("thing.update", "api:host", {}, True, {})
    notifier.send(notification)
    for relay in (frozen := nodes.list_used()[:2]):
        relay.freeze()
    notifier.send(notification)
    assert set(nodes.list_used()) > set(frozen)
    notifier.close()


@pytest.mark.parametrize("kind", ["server", "cast", "notification"])
def test_nothing_reconnects_after_closing_in_an_outage(cluster, monkeypatch, kind):
    nodes, earlier, attempts = cluster(2), set(threading.enumerate()), Counter()
    connect = node_failover._KombuConnection._connect_to_current
    notification = Notification("thing.update", "api:host", {}, True, {})
    if kind == "notification":
        sender = oslo_notifier.Notifier(oslo_notifier.build_notifier_options(nodes.conf), ("versioned_notifications",))
        sender.send(notification)
    else:
        sender = nodes.open_bus()
        sender.connect()
    if kind == "server":
        sender.serve("agent", HANDLERS, address="n0")

    def count_and_connect(connection):
        attempts[threading.current_thread().name] += 1
        return connect(connection)

    def send():
        if kind == "notification":
            sender.send(notification)
        else:
            with suppress(BrokerUnavailable):
                sender.cast(calls.hosts_changed, calls.HostsChanged())

    monkeypatch.setattr(node_failover._KombuConnection, "_connect_to_current", count_and_connect)
    for relay in nodes.relays:
        relay.close()
    if kind != "server":
        threading.Thread(target=send, name="sender", daemon=True).start()
    wait_until(lambda: attempts["broker-check" if kind == "server" else "sender"] or attempts["Rabbit-heartbeat"] > 4)
    sender.close()
    wait_until(lambda: set(threading.enumerate()) <= earlier, explain=lambda: str(threading.enumerate()))


def test_a_call_without_a_sign_of_life_is_given_up_and_never_executed(cluster, monkeypatch):
    monkeypatch.setattr(amqp, "_SHORT_CALL_MONITOR_TIMEOUT", 2)
    bus, asked = cluster(1).open_bus(), []
    bus._timeouts.update(short=86400)  # the test would hang if it waited for this
    bus.serve("agent", HANDLERS, address="n0")()  # its queue is left
    with pytest.raises(RpcTimeout):
        bus.call(calls.console_output, calls.GetConsoleOutput("h1", "late"), to="n0")
    time.sleep(0.2)  # the broker's timer began a little later
    bus.serve("agent", {"console_output": lambda ctx, r: asked.append(r) or calls.ConsoleText("here")}, address="n0")
    wait_until(lambda: is_answered(bus, "n0"))
    assert set(asked) == {QUESTION}
