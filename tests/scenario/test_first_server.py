"""One server through every service: token, image, network, boot, instance actions, and a leak-free delete."""

from __future__ import annotations

import socket
import threading
import urllib.request
from pathlib import Path
from typing import Any

import pytest

from kilonova.all_in_one.up_process import all_in_one
from kilonova.http.server.settings import ServerSettings
from kilonova.http.transport import SocketTransport
from tests.databases import CloudDatabases
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, create_http_server, settings, start_cloud
from tests.support.compute_client import ComputeClient, login
from tests.support.resources import IMAGE, NETWORK, boot, create, delete, image, network, upload_image, wait_for_status

pytestmark = pytest.mark.slow(sample=2)


def own_image(client: ComputeClient) -> str:
    """An image of a user's own, with bytes."""
    made = upload_image(client, b"x" * 512, name="mine")
    assert client.get(f"/images/{made}", service=IMAGE)["status"] == "active"
    return str(made)


def own_network(client: ComputeClient) -> str:
    """A network of a user's own, with a subnet."""
    made = client.ok("POST", "/networks", {"network": {"name": "mine"}}, service=NETWORK, status=201)["network"]["id"]
    subnet = {"network_id": made, "cidr": "127.150.0.0/24", "ip_version": 4}
    client.ok("POST", "/subnets", {"subnet": subnet}, service=NETWORK, status=201)
    return str(made)


@pytest.mark.locking
def test_a_server_from_its_request_to_its_end(tmp_path: Path, cloud_databases: CloudDatabases) -> None:
    with start_cloud(tmp_path / "state", cloud_databases) as here:
        demo = here.demo.at("2.96")
        nets, pictures = own_network(demo), own_image(demo)
        server = boot(demo, name="first", imageRef=pictures, networks=[{"uuid": nets}])
        assert server["image"]["id"] == pictures
        (address,) = server["addresses"]["mine"]
        assert address["addr"].startswith("127.150.0.")
        (port,) = demo.get(f"/ports?device_id={server['id']}", service=NETWORK)["ports"]
        assert (port["status"], port["device_owner"]) == ("ACTIVE", "compute:nova")
        assert port["fixed_ips"][0]["ip_address"] == address["addr"]
        assert_create_action_recorded(here, demo, server["id"])
        assert_placed(here, server["id"])
        delete(demo, server["id"])
        assert here.left() == NO_LEFTOVERS
        assert here.allocations(server["id"]) == {}
        demo.ok("DELETE", f"/networks/{nets}", service=NETWORK, status=204)
        demo.ok("DELETE", f"/images/{pictures}", service=IMAGE, status=204)


def assert_create_action_recorded(here: RunningCloud, demo: ComputeClient, server: str) -> None:
    """Assert that the instance action `create` and its events are recorded and visible to an administrator."""
    (action,) = demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    assert (action["action"], action["message"]) == ("create", None)
    shown = here.admin.at("2.96").get(f"/servers/{server}/os-instance-actions/{action['request_id']}")["instanceAction"]
    assert {event["result"] for event in shown["events"]} == {"Success"}
    assert "compute__do_build_and_run_instance" in {event["event"] for event in shown["events"]}


def assert_placed(here: RunningCloud, server: str) -> None:
    """Assert that only the server's host has allocations, and that they match the flavor."""
    shown = here.admin.at("2.96").get(f"/servers/{server}")["server"]
    expected = {"VCPU": 1, "MEMORY_MB": 192, "DISK_GB": 1}
    provider = here.provider(shown["OS-EXT-SRV-ATTR:hypervisor_hostname"])
    assert {key: row["resources"] for key, row in here.allocations(server).items()} == {provider: expected}
    assert here.used() == expected


class _NoConnections:
    """Refuses every connection of a new thread, and those to `port` of any thread but the test's."""

    def __init__(self, patch: pytest.MonkeyPatch, port: int) -> None:
        self.refused: list[Any] = []
        test, earlier, real = threading.current_thread(), set(threading.enumerate()), socket.socket.connect

        def connect(this: socket.socket, address: Any) -> None:
            thread = threading.current_thread()
            if thread is not test and this.family != socket.AF_UNIX and (thread not in earlier or address[1] == port):
                self.refused.append(address)
                raise AssertionError(f"a connection to {address}")
            real(this, address)

        patch.setattr(socket.socket, "connect", connect)


@pytest.mark.integration
def test_one_http_thread_is_enough_because_the_cloud_never_calls_its_own_socket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    connections = _NoConnections(monkeypatch, port)
    cloud = all_in_one(settings(tmp_path / "state", port=port))
    server = create_http_server(cloud, ServerSettings(workers=1, most_workers=1))
    server.start()
    try:
        cloud.start(listen=False)
        over = PortRedirectTransport(SocketTransport(timeout=60), port)
        demo = login(over, "demo", "demo").at("2.96")
        made = boot(demo)
        assert made["addresses"]["private"]
        delete(demo, made["id"])
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://127.0.0.1:{port}/healthz", timeout=60) as answer:
            assert answer.status == 200
        assert connections.refused == []
    finally:
        server.stop()
        cloud.stop()


class PortRedirectTransport:
    """A transport that redirects requests for port 8774 to another port."""

    def __init__(self, inner: SocketTransport, port: int) -> None:
        self._inner, self._port = inner, port

    def send(self, method: str, url: str, headers: Any, body: Any) -> Any:
        return self._inner.send(method, url.replace(":8774/", f":{self._port}/"), headers, body)

    def open(self, method: str, url: str, headers: Any, body: Any) -> Any:
        return self._inner.open(method, url.replace(":8774/", f":{self._port}/"), headers, body)


def test_the_request_id_of_a_create_stands_in_the_log_lines_of_every_service_that_worked_for_it(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state") as here:
        nets = [{"uuid": network(here.demo)}]
        server = {"name": "s", "flavorRef": "42", "imageRef": image(here.demo), "networks": nets}
        answer = here.demo.at("2.96").request("POST", "/servers", {"server": server})
        request_id = answer.headers["x-openstack-request-id"]
        assert answer.headers["x-compute-request-id"] == request_id
        wait_for_status(here.demo.at("2.96"), answer.body["server"]["id"], "ACTIVE")
        services = {line.split()[4] for line in here.log(request_id)}
        assert services >= {"compute", "conductor", "scheduler", "placement", "agent", "network", "image"}


def test_a_request_id_that_the_client_chose_is_followed_too(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state") as here:
        made = create(
            _FixedRequestIdClient(here.transport, here.demo.token, here.demo.project, here.demo.user, "2.96"),
            name="named",
        )
        wait_for_status(here.demo.at("2.96"), made, "ACTIVE")
        services = {line.split()[4] for line in here.log(CHOSEN)}
        assert services >= {"compute", "conductor", "scheduler", "agent"}


CHOSEN = "req-11111111-2222-4333-8444-555555555555"


class _FixedRequestIdClient(ComputeClient):
    """A client that sends a fixed request ID with every request."""

    def request(self, method: str, path: str, body: Any = None, **more: Any) -> Any:
        return super().request(method, path, body, X_OpenStack_Request_ID=CHOSEN, **more)


def test_guests_have_a_console_log_with_their_name(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", hosts=1) as here:
        made = boot(here.demo.at("2.96"), name="talkative")
        answer = here.demo.request("POST", f"/servers/{made['id']}/action", {"os-getConsoleOutput": {}})
        assert answer.status == 200
        assert "talkative login:" in answer.body["output"]
