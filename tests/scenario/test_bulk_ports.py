"""The servers of one request get their ports through bulk requests, with the same result as through single ones."""

import threading

import pytest

from kilonova.all_in_one import assembly
from kilonova.clients import port_batches
from kilonova.clients.network import HttpNetwork
from kilonova.clients.rest import RemoteUnavailable
from kilonova.core.concurrency import run_token
from kilonova.workflows.engine.settings import EngineSettings
from tests.support.cloud import start_cloud
from tests.support.resources import NETWORK, create, wait_for_build
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.integration
COUNT = 1 + port_batches.MAX_SERVERS


@pytest.fixture
def demo(tmp_path, monkeypatch):
    monkeypatch.setattr(assembly, "_STEP_THREADS", EngineSettings().threads)  # as in a separate conductor
    with start_cloud(tmp_path / "state") as cloud:
        yield cloud.demo


@pytest.fixture
def bulk(monkeypatch):
    """Hold the first server's request until the others have sent theirs. Returns the sizes of the bulk requests."""
    sizes, sent, single, several = [], threading.Event(), HttpNetwork.create_port, HttpNetwork.create_ports

    def create_port(client, body):
        with run_token.release():
            assert sent.wait(TIMEOUT)
        return single(client, body)

    def create_ports(client, bodies):
        sizes.append(len(bodies))
        sent.set()
        return several(client, bodies)

    monkeypatch.setattr(port_batches, "MAX_WAIT_S", TIMEOUT)
    monkeypatch.setattr(HttpNetwork, "create_port", create_port)
    monkeypatch.setattr(HttpNetwork, "create_ports", create_ports)
    return sizes


def build(demo, cidr):
    """Return the statuses of `COUNT` servers on a new network, after checking that each ACTIVE one has its own port."""
    network = demo.ok("POST", "/networks", {"network": {}}, service=NETWORK)["network"]["id"]
    subnet = {"network_id": network, "cidr": cidr, "ip_version": 4, "enable_dhcp": False}
    demo.ok("POST", "/subnets", {"subnet": subnet}, service=NETWORK)
    create(demo, networks=[{"uuid": network}], min_count=COUNT)
    servers = [wait_for_build(demo, server) for server in demo.get("/servers")["servers"]]
    ports = demo.get(f"/ports?network_id={network}", service=NETWORK)["ports"]
    addresses = [(one["id"], row["addr"]) for one in servers for rows in one["addresses"].values() for row in rows]
    assert sorted(addresses) == sorted((port["device_id"], port["fixed_ips"][0]["ip_address"]) for port in ports)
    assert len(ports) == sum(server["status"] == "ACTIVE" for server in servers)
    return sorted(server["status"] for server in servers)


def test_each_server_gets_its_own_port(demo, bulk):
    assert build(demo, "192.0.2.0/24") == ["ACTIVE"] * COUNT
    assert bulk == [COUNT - 1]


def test_only_the_servers_without_an_address_fail(demo, bulk):
    assert build(demo, "192.0.2.0/30") == ["ACTIVE"] + ["ERROR"] * (COUNT - 1)
    assert bulk == [COUNT - 1]


def test_a_lost_response_leaves_no_second_port(demo, bulk, monkeypatch):
    create_ports = HttpNetwork.create_ports

    def lose_response(client, bodies):
        create_ports(client, bodies)
        raise RemoteUnavailable(service="network", reason="timed out")

    monkeypatch.setattr(HttpNetwork, "create_ports", lose_response)
    assert build(demo, "192.0.2.0/24") == ["ACTIVE"] * COUNT
    assert bulk == [COUNT - 1]
