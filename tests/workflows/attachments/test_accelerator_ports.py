"""Ports with a device profile: Cyborg's function reaches the port and the guest, and is released with the server."""

from kilonova.clients.accelerators import HttpAccelerators
from kilonova.compute import accelerators
from kilonova.compute.servers.network import network_info
from kilonova.db.queries import build_requests
from tests.workflows.invariants import assert_stable, get_live_servers
from tests.workflows.scenarios import (
    NIC_PROFILE,
    PROFILE,
    add_accelerators,
    boot_with_accelerator_ports,
    delete_all_servers,
    fault,
    rebuild,
    request_action,
)


def booted(cloud, count=1, **values):
    uuid = boot_with_accelerator_ports(add_accelerators(cloud), count, **values)
    cloud.run()
    return assert_stable(cloud)[uuid]


def get_guest(cloud, server):
    return cloud.driver._store.get(server.host, server.uuid).spec


def list_arqs(cloud, profile):
    return sorted(uuid for uuid, arq in cloud.cyborg.arqs.items() if arq["device_profile_name"] == profile)


def test_each_port_has_its_own_arq_and_the_guest_gets_only_the_flavors_as_host_devices(cloud):
    server = booted(cloud, 2, flavor_ref="fpga")
    for change in (lambda: None, lambda: request_action(cloud, server.uuid, "reboot-hard")):
        change()
        cloud.run()
        guest = get_guest(cloud, server)
        assert sorted(vif.profile["arq_uuid"] for vif in guest.vifs) == list_arqs(cloud, "nic")
        assert [vif.pci_slot for vif in guest.vifs] == ["0000:3b:00.1"] * 2
        assert [arq["uuid"] for arq in guest.accelerators] == list_arqs(cloud, "crypto")
    groups = build_requests.get_specs(cloud.api.cells.api, [server.uuid])[server.uuid].requested_resources
    of_ports = [f"device_profile_0{vif.id}" for vif in guest.vifs]
    assert [group.requester for group in accelerators.exclude_profile_groups(groups)] == of_ports
    delete_all_servers(cloud)
    assert [cloud.network.show_port(vif.id)["binding:profile"] for vif in guest.vifs] == [{}, {}]


def test_a_failed_attempt_deletes_only_its_own_arqs_because_its_conductor_may_be_late(cloud, monkeypatch):
    monkeypatch.delattr(HttpAccelerators, "delete_for_server")
    cloud.failing_spawns = 1
    server = booted(cloud)
    assert (server.vm_state, [arq["hostname"] for arq in cloud.cyborg.arqs.values()]) == ("active", [server.node])


def test_a_server_keeps_the_device_of_a_deleted_port_until_its_end(cloud):
    server = booted(cloud, flavor_ref="fpga")
    (vif,) = server.network_info
    cloud.network.delete_port(vif["id"])
    network_info.remove_interfaces(cloud.api, next(iter(cloud.api.cells)).uuid, server.uuid, [vif["id"]])
    cloud.run()
    rebuild(cloud, server.uuid)
    cloud.run()
    guest = get_guest(cloud, server)
    assert (guest.vifs, [arq["uuid"] for arq in guest.accelerators]) == ((), list_arqs(cloud, "crypto"))
    assert accelerators.has_port_devices(assert_stable(cloud)[server.uuid])
    delete_all_servers(cloud)


def test_a_guest_does_not_start_with_a_function_that_its_port_has_lost(cloud):
    server = booted(cloud)
    request_action(cloud, server.uuid, "os-stop")
    cloud.run()
    cloud.cyborg.arqs.clear()
    request_action(cloud, server.uuid, "os-start")
    cloud.run()
    assert get_live_servers(cloud)[server.uuid][1].vm_state == "stopped"
    assert f"no accelerators for port {server.network_info[0]['id']}" in fault(cloud, server.uuid)


def test_a_start_restores_a_binding_profile_that_was_overwritten(cloud):
    server = booted(cloud)
    (vif,) = server.network_info
    cloud.network.update_port(vif["id"], {"binding:profile": {"pci_slot": "0000:01:00.0"}})
    request_action(cloud, server.uuid, "reboot-hard")
    cloud.run()
    (started,) = get_guest(cloud, server).vifs
    assert (started.profile["arq_uuid"], started.pci_slot) == (*cloud.cyborg.arqs, "0000:3b:00.1")


def test_a_mediated_device_is_not_given_to_a_port(cloud):
    cloud.cyborg.handle_type = "MDEV"
    assert "no PCI functions" in fault(cloud, booted(cloud).uuid)


def test_a_profile_that_has_grown_since_the_request_ends_the_build(cloud):
    uuid = boot_with_accelerator_ports(add_accelerators(cloud))
    cloud.cyborg.profiles = [PROFILE, NIC_PROFILE | {"groups": [{"resources:FPGA": "2"}]}]
    cloud.run()
    assert assert_stable(cloud)[uuid].vm_state == "error"
    assert "the device profile was changed" in fault(cloud, uuid)
