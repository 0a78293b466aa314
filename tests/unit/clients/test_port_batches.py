"""Servers that are built at the same time share requests for their ports, and each gets its own ports or error."""

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from kilonova.clients import port_batches
from kilonova.clients.network import NoMoreFixedIps
from kilonova.clients.port_batches import MAX_SERVERS, PortBatches
from kilonova.clients.rest import RemoteUnavailable
from tests.support.waiting import TIMEOUT, wait_until

pytestmark = pytest.mark.integration


class Neutron:
    """Holds the request for the server `first` until `respond` is set."""

    def __init__(self):
        self.requests, self.respond, self.addresses, self.error = [], threading.Event(), 100, None
        self._lock = threading.Lock()

    def create_port(self, body):
        return self.create_ports([body])[0]

    def create_ports(self, bodies):
        self.requests.append([body["device_id"] for body in bodies])
        if bodies[0]["device_id"] == "first":
            assert self.respond.wait(TIMEOUT)
        elif self.error is not None:
            raise self.error
        with self._lock:
            if len(bodies) > self.addresses:
                raise NoMoreFixedIps(network="n")
            self.addresses -= len(bodies)
        return [body | {"id": f"{body['device_id']}-{body['network_id']}"} for body in bodies]


class Builds:
    """Builds in threads, of which the one for the server `first` is waiting for Neutron."""

    def __init__(self, pool):
        self.neutron, self.batches, self._pool = Neutron(), PortBatches(), pool
        self.first = self.start("first")

    def start(self, server, networks="a", key="request"):
        """Start a build, and wait until it has joined a batch or sent a request."""
        bodies = [{"device_id": server, "network_id": network} for network in networks]
        result = self._pool.submit(self.batches.create, self.neutron, key, bodies)

        def has_joined():
            batch = self.batches._collecting.get(key)
            return (batch and bodies in batch.servers) or any(server in sent for sent in self.neutron.requests)

        wait_until(has_joined)
        return result


@pytest.fixture
def builds(monkeypatch):
    monkeypatch.setattr(port_batches, "MAX_WAIT_S", TIMEOUT)
    with ThreadPoolExecutor(20) as pool:
        made = Builds(pool)
        yield made
        made.neutron.respond.set()
    assert (made.batches._collecting, made.batches._sending) == ({}, {})


def ids_of(result):
    return [port["id"] for port in result.result(TIMEOUT)]


def test_servers_that_arrive_during_a_request_share_the_next_one(builds):
    results = [builds.start(server, "ab") for server in "xy"]
    assert builds.neutron.requests == [["first"]]
    builds.neutron.respond.set()
    assert [ids_of(result) for result in (builds.first, *results)] == [["first-a"], ["x-a", "x-b"], ["y-a", "y-b"]]
    assert builds.neutron.requests == [["first"], ["x", "x", "y", "y"]]


def test_a_full_batch_does_not_wait(builds):
    servers = [f"s{number}" for number in range(MAX_SERVERS)]
    results = [builds.start(server) for server in servers]
    assert [ids_of(result) for result in results] == [[f"{server}-a"] for server in servers]
    assert builds.neutron.requests == [["first"], servers]


def test_servers_of_another_request_neither_wait_nor_join(builds):
    builds.start("x")
    assert ids_of(builds.start("y", key="other")) == ["y-a"]
    assert builds.neutron.requests == [["first"], ["y"]]


def test_a_request_that_hangs_delays_the_others_only_for_a_time(builds, monkeypatch):
    monkeypatch.setattr(port_batches, "MAX_WAIT_S", 0.01)
    assert ids_of(builds.start("x")) == ["x-a"]
    assert not builds.first.done()


def test_after_a_refusal_as_many_servers_get_ports_as_without_a_batch(builds):
    builds.neutron.addresses = 3
    results = [builds.start(server) for server in "xyz"]
    builds.neutron.respond.set()
    errors = [type(result.exception(TIMEOUT)) for result in results]
    assert (errors.count(NoMoreFixedIps), errors.count(type(None))) == (1, 2)


def test_a_request_with_an_unknown_result_is_not_repeated(builds):
    builds.neutron.error = RemoteUnavailable(service="network", reason="timed out")
    results = [builds.start(server) for server in "xy"]
    builds.neutron.respond.set()
    assert [type(result.exception(TIMEOUT)) for result in results] == [RemoteUnavailable] * 2
    assert builds.neutron.requests == [["first"], ["x", "y"]]
