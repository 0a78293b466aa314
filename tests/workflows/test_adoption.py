"""The control plane's part in the adoption of a host from Nova, and servers whose guests are set aside."""

from unittest.mock import Mock

import pytest
import sqlalchemy as sa

from kilonova.bus.adoption import AdoptHost
from kilonova.clients.rest import RemoteUnavailable
from kilonova.compute.servers import actions
from kilonova.compute.servers.network import network_info
from kilonova.compute.servers.set_aside import ServerSetAside
from kilonova.conductor import adoption
from kilonova.core import ids, json, states
from kilonova.core.context import service_context
from kilonova.db import cell_schema
from kilonova.db.queries import block_devices, servers, shares, takeover
from kilonova.operate.doctor import cells
from kilonova.operate.doctor.report import Report
from tests.workflows import move_requests
from tests.workflows.fake_manila import share
from tests.workflows.invariants import get_server, guests, ports
from tests.workflows.repairs import run_twice
from tests.workflows.scenarios import attach, attach_share, booted, detach_share, remove, request_action, volume

REASON = "Its directory /somewhere is missing. Restore it."


@pytest.fixture
def server(cloud):
    with cloud.api.cells.api.write() as connection:
        takeover.set_phase(connection, takeover.FINISHED)
    return get_server(cloud, *booted(cloud))


def ask(cloud, server, api=None, **fields):
    (handle,) = adoption.build_handlers(api or cloud.api, cloud.files["cell1"]).values()
    return handle(cloud.context, AdoptHost(server.host, server.compute_id, **fields))


def test_requests_for_a_server_that_is_set_aside_change_nothing_until_it_is_adopted(cloud, server):
    before = guests(cloud), ports(cloud)
    ask(cloud, server, set_aside={server.uuid: REASON})
    assert takeover.list_set_aside(cloud.files["cell1"]) == [(server.host, server.uuid, REASON)]
    with pytest.raises(ServerSetAside, match="An administrator can see the reason"):
        remove(cloud, server.uuid)
    current, admin = get_server(cloud, server.uuid), service_context(overwrite=False)
    errors = {row.name: actions.find_rejection(cloud.api, row, current, admin) for row in actions.ACTIONS}
    allowed = {name for name, error in errors.items() if not (error and error.text.endswith(REASON))}
    assert allowed == {"lock", "unlock", "os-resetState", "metadata", "tags"}
    cloud.run()
    assert (guests(cloud), ports(cloud)) == before

    ask(cloud, server, set_aside={})
    assert takeover.list_set_aside(cloud.files["cell1"]) == []
    remove(cloud, server.uuid)
    cloud.run()
    assert guests(cloud) == set()


def test_a_server_that_is_set_aside_can_leave_a_host_that_is_forced_down(cloud, server):
    ask(cloud, server, set_aside={server.uuid: REASON})
    move_requests.force_down(cloud, server.host)
    current, admin = get_server(cloud, server.uuid), service_context(overwrite=False)
    errors = [actions.find_rejection(cloud.api, actions.ROWS[name], current, admin) for name in ("delete", "evacuate")]
    assert errors == [None, None]
    assert isinstance(actions.find_rejection(cloud.api, actions.ROWS["recover"], current, admin), ServerSetAside)


def test_reconcilers_leave_a_server_alone_while_its_guest_is_set_aside(cloud, server):
    cloud.driver.remove(server.host, server.uuid, ())  # an agent does not list such a guest
    ask(cloud, server, set_aside={server.uuid: REASON})
    cloud.clock.seconds += 600
    run_twice(cloud)
    assert get_server(cloud, server.uuid).vm_state == states.ACTIVE
    ask(cloud, server, set_aside={})
    cloud.clock.seconds += 600
    run_twice(cloud)
    assert get_server(cloud, server.uuid).vm_state == states.ERROR


def test_a_leftover_on_another_host_does_not_block_its_server(cloud, server):
    with cloud.files["cell1"].write() as connection:
        servers.update(connection, server.uuid, {"host": "elsewhere"})
    ask(cloud, server, set_aside={server.uuid: REASON, ids.new_uuid(): REASON})
    assert len(takeover.list_set_aside(cloud.files["cell1"])) == 2
    assert not get_server(cloud, server.uuid).is_set_aside


def test_a_deleted_port_starts_no_workflow_for_a_guest_that_is_set_aside(cloud, server):
    ask(cloud, server, set_aside={server.uuid: REASON})
    cell = next(cell.uuid for cell in cloud.api.cells if servers.get(cell.database, server.uuid))
    assert network_info.remove_interfaces(cloud.api, cell, server.uuid, [server.network_info[0]["id"]])
    with cloud.files["cell1"].read() as connection:
        assert "detach_interface" not in connection.execute(sa.select(cell_schema.workflows.c.name)).scalars()


def test_the_doctor_names_the_guests_that_are_set_aside(cloud, server):
    ask(cloud, server, set_aside={server.uuid: REASON})
    cells._check_set_aside(report := Report(1, lambda _: None), cloud.files["cell1"])
    (finding,) = report.findings
    assert (finding.check, server.uuid in finding.details) == (f"guests of {server.host}", True)


def break_binding(cloud, server):
    vifs = [vif | {"vif_type": "binding_failed"} for vif in server.network_info]
    with cloud.files["cell1"].write() as connection:
        servers.update(connection, server.uuid, {"network_info": vifs})


def test_a_failed_binding_in_the_cache_is_read_again(cloud, server):
    break_binding(cloud, server)
    (spec,) = ask(cloud, server, guests={server.uuid: {}}).guests
    assert spec.vifs[0].vif_type == server.network_info[0]["vif_type"]


def test_a_server_that_cannot_be_described_does_not_fail_its_host(cloud, server):
    break_binding(cloud, server)
    api = Mock(wraps=cloud.api, cells=cloud.api.cells)
    api.network = Mock(list_ports=Mock(side_effect=RemoteUnavailable("Neutron is down.")))
    reply = ask(cloud, server, api, guests={server.uuid: {}, ids.new_uuid(): {}})
    assert (reply.guests, reply.failures) == ((), {server.uuid: "Neutron is down."})


def test_an_encrypted_volume_gets_the_id_of_its_key(cloud, server, monkeypatch):
    attach(cloud, server.uuid, volume(cloud))
    cloud.run()
    device = block_devices.list_for_server(cloud.files["cell1"], server.uuid)[-1]
    with cloud.files["cell1"].write() as connection:
        block_devices.update(connection, device.uuid, connection_info=json.dump_str({"data": {"encrypted": True}}))
    attachment = {"connection_info": {"encryption": {"encryption_key_id": "key"}}}
    monkeypatch.setattr(type(cloud.api.volumes), "show_attachment", lambda *_: attachment)
    (spec,) = ask(cloud, server, guests={server.uuid: {}}).guests
    assert spec.disks[-1].connection == {"data": {"encrypted": True}} | attachment["connection_info"]


@pytest.mark.parametrize(("protocol", "grantee"), [("NFS", "192.0.2.1"), ("CEPHFS", "nova")])
def test_the_access_rule_of_nova_is_used_and_deleted(cloud, server, protocol, grantee):
    request_action(cloud, server.uuid, "os-stop")
    cloud.run()
    cloud.manila.shares = [made := share(protocol)]
    attach_share(cloud, server.uuid, made["id"])
    cloud.run()
    (rule,), (row,) = cloud.manila.rules.values(), shares.list_for_server(cloud.files["cell1"], server.uuid)
    rule |= {"access_to": grantee, "metadata": {}}
    with cloud.files["cell1"].write() as connection:
        shares.set_access(connection, row.uuid, None)

    (spec,) = ask(cloud, server, guests={server.uuid: {}}, share_address="192.0.2.1").guests
    assert [each.id for each in spec.shares] == [made["id"]]
    detach_share(cloud, server.uuid, made["id"])
    cloud.run()
    assert cloud.manila.rules == {}
