"""Network API behaviour and validation that the data plane of QEMU guests depends on.

tests/guests/test_dataplane.py tests with real packets.

tests/guests/test_dataplane.py sends their packets.
"""

from __future__ import annotations

import ipaddress
import subprocess
import sys
import uuid
from dataclasses import replace
from typing import Any
from unittest.mock import Mock

import pytest

from kilonova.embedded.network.app import make_app
from kilonova.embedded.network.dataplane import (
    desired_state,
    dhcp,
    loopback_forwarding,
    model,
    security_group_rules,
)
from kilonova.embedded.network.dataplane.service import report_port_status
from kilonova.sql.engine import Database
from tests.http.network.conftest import NetworkClient, RecordingNotifier


def test_a_port_is_not_reported_active_for_a_host_that_it_has_left(
    database: Database, notifier: RecordingNotifier
) -> None:
    app = make_app(database, notifier=notifier, has_dataplane=True)
    client = NetworkClient(app, "p", ("admin", "service"))
    network = client.make("network")["id"]
    key = client.make("port", network_id=network, device_id=str(uuid.uuid4()), binding__host_id="one")["id"]
    assert client.get(f"/ports/{key}/bindings/one")["binding"]["vif_details"]["bridge_name"] == f"brq{network[:11]}"
    earlier = desired_state.read(database)
    client.put("port", key, binding__host_id="two")
    for rows, status in ((earlier, "DOWN"), (desired_state.read(database), "ACTIVE")):
        report_port_status(app.api, rows.ports, {key})
        assert client.get(f"/ports/{key}")["port"]["status"] == status


def test_a_member_cannot_move_an_interface_into_another_router(demo: NetworkClient, other: NetworkClient) -> None:
    (port,) = demo.get("/ports?device_owner=network:router_interface")["ports"]
    assert demo.put("port", port["id"], device_id=other.make("router")["id"])[0] == 403


def test_leading_zeros_do_not_hide_a_protocol_number_that_is_too_large(demo: NetworkClient) -> None:
    rule = {"security_group_id": demo.make("security_group")["id"], "direction": "ingress", "protocol": "0000300"}
    assert demo.call("POST", "/security-group-rules", {"security_group_rule": rule})[0] == 400


def test_any_protocol_may_be_written_in_capitals(demo: NetworkClient) -> None:
    group = demo.make("security_group")["id"]
    assert not demo.make("security_group_rule", security_group_id=group, direction="ingress", protocol="ANY")[
        "protocol"
    ]


def network(client: NetworkClient, name: str) -> str:
    return str(client.get(f"/networks?name={name}")["networks"][0]["id"])


def server_port(client: NetworkClient, open_ports: range, **rule: Any) -> dict[str, Any]:
    """A bound port on the shared network, in a new group that opens these TCP ports."""
    group = client.make("security_group")["id"]
    for number in open_ports:
        tcp = {"protocol": "tcp", "port_range_min": number, "port_range_max": number}
        client.make("security_group_rule", security_group_id=group, direction="ingress", **tcp, **rule)
    bound = {"device_id": str(uuid.uuid4()), "binding__host_id": "one", "security_groups": [group]}
    return replace(client, roles=("service",)).make("port", network_id=network(client, "private"), **bound)


def test_an_older_router_of_another_project_gets_no_floating_ips(demo: NetworkClient, other: NetworkClient) -> None:
    public = network(demo, "public")
    hostile, own = (one.make("router", external_gateway_info={"network_id": public})["id"] for one in (other, demo))
    (gateway,) = demo.get("/ports?device_owner=network:router_interface")["ports"]
    subnet = {"subnet_id": gateway["fixed_ips"][0]["subnet_id"]}
    port = other.make("port", network_id=gateway["network_id"])
    assert other.call("PUT", f"/routers/{hostile}/add_router_interface", {"port_id": port["id"]})[0] == 200
    assert demo.call("PUT", f"/routers/{gateway['device_id']}/remove_router_interface", subnet)[0] == 200
    assert demo.call("PUT", f"/routers/{own}/add_router_interface", subnet)[0] == 200
    victim = demo.make("port", network_id=gateway["network_id"])
    assert demo.make("floatingip", floating_network_id=public, port_id=victim["id"])["router_id"] == own


def test_the_members_of_a_group_are_not_repeated_for_each_rule(demo: NetworkClient, database: Database) -> None:
    member = server_port(demo, range(0))
    server_port(demo, range(1, 11), remote_group_id=member["security_groups"][0])
    ports = [port for one in desired_state.build_topology(desired_state.read(database)).networks for port in one.ports]
    rules = str(security_group_rules.build_chains(ports, tracked=True))
    assert rules.count(member["fixed_ips"][0]["ip_address"]) == 2  # as source and as destination


def test_one_project_cannot_take_all_ports_on_the_loopback(
    demo: NetworkClient, other: NetworkClient, database: Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(loopback_forwarding, "LOOPBACK", model.LOOPBACK.supernet(new_prefix=0))
    for client, numbers in ((other, range(1, 6)), (demo, range(22, 23))):
        port = server_port(client, numbers)
        client.make("floatingip", floating_network_id=network(client, "public"), port_id=port["id"])
    forwards = loopback_forwarding.list_desired_forwards(desired_state.build_topology(desired_state.read(database)))
    assert {forward.port for forward in forwards[:2]} == {5, 22}


@pytest.mark.integration
def test_a_simulated_cloud_does_not_import_the_data_plane() -> None:
    program = (
        "import sys, kilonova.cmd.cloud.up, kilonova.all_in_one.up_process; "
        "sys.exit('kilonova.embedded.network.dataplane' in sys.modules)"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_a_dhcp_option_is_served_or_causes_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    options = (("domain-search", "a.test, b.test"), ("ntp-server", "x\n--dhcp-script=y"), ("wpad", "z"))
    port = Mock(id=str(uuid.uuid4()), addresses=(), dhcp_options=options)
    subnet = Mock(prefix=ipaddress.ip_network("10.0.0.0/24"), name_servers=(), routes=())
    command = dhcp.build_command(Mock(subnets=[subnet], ports=[port]))
    served = [word for word in command if word.startswith(f"--dhcp-option=tag:{port.id}")]
    assert served == [f"--dhcp-option=tag:{port.id},option:domain-search,a.test,b.test"]
    assert [record.args[0] for record in caplog.records] == ["ntp-server", "wpad"]


def test_a_rule_accepts_the_addresses_of_its_address_group(database: Database, admin: NetworkClient) -> None:
    group = admin.make("address_group", addresses=["192.0.2.0/24", "2001:db8::/64"])["id"]
    server_port(admin, range(22, 23), remote_address_group_id=group)

    def render() -> str:
        networks = desired_state.build_topology(desired_state.read(database)).networks
        return repr(security_group_rules.build_chains([port for one in networks for port in one.ports], tracked=True))

    assert f"th dport 22 jump senders4_{group}" in render()
    assert "192.0.2.0/24" in render()
    assert "2001:db8" not in render()
    admin.call("PUT", f"/address-groups/{group}/remove_addresses", {"addresses": ["192.0.2.0/24"]})
    assert "192.0.2.0/24" not in render()
    assert "dport 22 accept" not in render()


def test_only_an_administrator_connects_a_network_to_the_machine(
    database: Database, notifier: RecordingNotifier
) -> None:
    for has_dataplane, status in ((False, 201), (True, 403)):
        member = NetworkClient(make_app(database, notifier=notifier, has_dataplane=has_dataplane), "p", ("member",))
        policy = {"object_type": "network", "object_id": member.make("network")["id"], "action": "access_as_external"}
        assert (
            member.call("POST", "/rbac-policies", {"rbac_policy": policy | {"target_tenant": "0c" * 16}})[0] == status
        )


@pytest.mark.parametrize(
    ("domains", "served"),
    [("Ab--c.test,A-", ["ab--c.test,a-"]), (",".join(a + b for a in "abc" for b in "abcdefghijklmnopqrstuv"), [])],
)
def test_dnsmasq_gets_no_search_list_with_which_it_would_exit(domains, served):
    port = Mock(id=str(uuid.uuid4()), addresses=(), dhcp_options=(("domain-search", domains),))
    subnet = Mock(prefix=ipaddress.ip_network("10.0.0.0/24"), name_servers=(), routes=())
    command = dhcp.build_command(Mock(subnets=[subnet], ports=[port]))
    assert [word.partition("domain-search,")[2] for word in command if "domain-search" in word] == served
