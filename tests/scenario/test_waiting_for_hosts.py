"""Requests that wait for a host report its result, end after a timeout, and do not delay other clients."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from kilonova.core import clock
from kilonova.http.server.settings import ServerSettings
from kilonova.virt.driver import Devices
from tests.http.compute.interfaces import attach, listed
from tests.scenario.lab_helpers import add_fault, clear_faults, command
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.resources import NETWORK, VOLUME, boot, delete, network, volume
from tests.support.waiting import wait_until

Server = dict[str, Any]
NO_TIMEOUT = "[DEFAULT]\nrpc_response_timeout = 3600\n"


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningCloud]:
    with start_cloud(tmp_path_factory.mktemp("waiting"), config=NO_TIMEOUT, listen=True) as made:
        made.admin.ok("PUT", f"/quotas/{made.demo.project}", {"quota": {"port": -1}}, service=NETWORK)
        yield made


@pytest.fixture
def server(running: RunningCloud) -> Iterator[Server]:
    made = boot(running.demo.at("2.37"), networks="none")
    yield made
    clear_faults(running)
    if running.demo.status("GET", f"/servers/{made['id']}") == 200:
        delete(running.demo, made["id"])


def ports(cloud: RunningCloud, server: Server) -> list[str]:
    return [port["id"] for port in cloud.demo.get(f"/ports?device_id={server['id']}", service=NETWORK)["ports"]]


def test_a_failure_of_the_host_is_500_and_has_released_the_port(running: RunningCloud, server: Server) -> None:
    demo, private = running.demo, network(running.demo)
    own = demo.ok("POST", "/ports", {"port": {"network_id": private}}, service=NETWORK)["port"]["id"]
    assert command(running, "fault", "add", "driver-error", "--call", "interface") == 0
    for wanted in ({"net_id": private}, {"port_id": own}):
        assert attach(demo, server, 500, **wanted) == f"Failed to attach network adapter device to {server['id']}"
        assert ports(running, server) == listed(demo, server) == []
    attached = volume(demo)  # the fault spares volumes
    demo.ok("POST", f"/servers/{server['id']}/os-volume_attachments", {"volumeAttachment": {"volumeId": attached}})
    wait_until(lambda: demo.get(f"/volumes/{attached}", service=VOLUME)["volume"]["status"] == "in-use")
    clear_faults(running)
    mac = attach(demo, server, port_id=own)["mac_addr"]
    nics = running.admin.at("2.48").get(f"/servers/{server['id']}/diagnostics")["nic_details"]
    assert [nic["mac_address"] for nic in nics] == [mac]


def test_a_driver_that_cannot_attach_devices_is_400(running: RunningCloud, server: Server, monkeypatch) -> None:
    monkeypatch.setattr("kilonova.agent.commands.offers", lambda _driver, protocol: protocol is not Devices)
    assert "not supported" in attach(running.demo, server, 400, net_id=network(running.demo))
    assert ports(running, server) == []


@pytest.mark.integration
def test_a_deletion_ends_the_wait_with_409(running: RunningCloud, server: Server) -> None:
    add_fault(running, "server-hold", server=server["id"], call="interface")
    with ThreadPoolExecutor(1) as pool:
        response = pool.submit(attach, running.demo, server, 409, net_id=network(running.demo))
        wait_until(lambda: listed(running.demo, server))
        running.demo.ok("DELETE", f"/servers/{server['id']}")
        story = f"/servers/{server['id']}/story"  # a host that finished before the conductor cancels would give 200
        wait_until(lambda: "undo plug" in str(running.admin.get(story, service="/scheduler")))
        clear_faults(running)
        assert "has cancelled" in response.result()


def test_no_volume_is_reserved_for_a_host_that_is_down(running: RunningCloud, server: Server) -> None:
    wanted = volume(running.demo)
    host = running.admin.get(f"/servers/{server['id']}")["server"]["OS-EXT-SRV-ATTR:host"]
    add_fault(running, "agent-silent", host=host)
    path, body = f"/servers/{server['id']}/os-volume_attachments", {"volumeAttachment": {"volumeId": wanted}}
    assert running.demo.at("2.100").refused(503, "POST", path, body).endswith("is down.")
    assert running.demo.get(f"/volumes/{wanted}", service=VOLUME)["volume"]["status"] == "available"
    running.demo.at("2.101").ok("POST", path, body, status=202)


def test_a_silent_host_is_down_at_once_also_after_an_outage_of_the_database(running, server, monkeypatch) -> None:
    monkeypatch.setattr(clock, "heartbeat_age", lambda heartbeat: max(0.0, clock.age(heartbeat) - 600))
    path, admin = f"/servers/{server['id']}", running.admin.at("2.16")
    add_fault(running, "agent-silent", host=admin.get(path)["server"]["OS-EXT-SRV-ATTR:host"])
    assert admin.get(path)["server"]["host_status"] == "UNKNOWN"


@pytest.mark.full
def test_more_requests_wait_than_the_server_has_threads(running: RunningCloud, server: Server) -> None:
    count, private = 3 * ServerSettings().most_workers, network(running.demo)
    add_fault(running, "server-hold", server=server["id"], call="interface")
    with ThreadPoolExecutor(count) as pool:
        responses = [pool.submit(attach, running.demo, server, net_id=private) for _ in range(count)]
        try:
            wait_until(lambda: len(ports(running, server)) == count)
            delete(running.demo, boot(running.demo)["id"])
            assert not any(response.done() for response in responses)
        finally:
            clear_faults(running)
        assert sorted(response.result()["port_id"] for response in responses) == sorted(listed(running.demo, server))


@pytest.mark.full
def test_a_wait_ends_after_its_timeout_and_the_work_continues(tmp_path) -> None:
    with start_cloud(
        tmp_path, config="[DEFAULT]\nrpc_response_timeout = 1\nlong_rpc_timeout = 2\n", listen=True
    ) as cloud:
        server = boot(cloud.admin.at("2.37"), networks="none")
        path = f"/servers/{server['id']}"
        add_fault(cloud, "server-hold", server=server["id"])
        assert "within 1 seconds. The attachment continues" in attach(cloud.admin, server, 503)
        clear_faults(cloud)
        wait_until(lambda: cloud.admin.at("2.48").get(f"{path}/diagnostics")["nic_details"])

        add_fault(cloud, "server-hold", server=server["id"])
        body = {"os-migrateLive": {"host": None, "block_migration": "auto"}}
        said = cloud.admin.at("2.33").refused(503, "POST", f"{path}/action", body)
        assert "within 2 seconds. The migration continues" in said
        clear_faults(cloud)
        wait_until(lambda: cloud.admin.get("/os-migrations")["migrations"][0]["status"] == "completed")


@pytest.mark.full
def test_a_reset_of_the_cloud_ends_the_wait(tmp_path) -> None:
    with start_cloud(tmp_path, config=NO_TIMEOUT, listen=True) as cloud, ThreadPoolExecutor(1) as pool:
        server = boot(cloud.demo.at("2.37"), networks="none")
        add_fault(cloud, "server-hold", server=server["id"])
        response = pool.submit(attach, cloud.demo, server, 503)
        wait_until(lambda: listed(cloud.demo, server))
        assert command(cloud, "reset") == 0
        response.result()
