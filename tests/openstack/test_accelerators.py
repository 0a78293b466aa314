"""A member's servers with the fake devices of real Cyborg: `make openstack-accelerators`."""

import re

import pytest

from tests.openstack.access import ETC, HOSTS, Refused, control, failed, other_host, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.support.doctor import doctor, faults

pytestmark = pytest.mark.cyborg
DEVICES_PER_HOST = 16


def arqs(server):
    """The ids of a server's ARQs, as its owner sees them."""
    found = server.project.member.accelerator.get(f"/accelerator_requests?instance={server.id}")["arqs"]
    return {arq["uuid"] for arq in found}


def device(project, host):
    (found,) = project.admin.placement.get(f"/resource_providers?name={host}_FakeDevice")["resource_providers"]
    return found


def allocated(server):
    allocations = server.project.admin.placement.get(f"/allocations/{server.id}")["allocations"]
    return allocations[device(server.project, server.host)["uuid"]]["resources"]


def fault(server):
    wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
    return server.project.member.compute.get(server.path)["server"]["fault"]["message"]


def test_the_doctor_accepts_cyborg(module_project, tmp_path):
    checks = doctor(tmp_path, [ETC / "kilonova.conf"])
    assert (faults(checks), checks["tokens at cyborg"]["result"]) == ({}, "success"), checks


def test_cyborgs_providers_are_children_of_the_hosts_also_after_an_agents_restart(project):
    control("stop", "kn-agent1")
    control("start", "kn-agent1")
    placement = project.admin.placement
    for host in HOSTS:
        provider = device(project, host)
        assert placement.get(f"/resource_providers/{provider['parent_provider_uuid']}")["name"] == host
        inventories = placement.get(f"/resource_providers/{provider['uuid']}/inventories")["inventories"]
        assert {name: row["total"] for name, row in inventories.items()} == {"FPGA": DEVICES_PER_HOST}


def test_a_server_has_the_devices_of_its_profile_until_it_is_deleted(project):
    server = project.boot(flavorRef=project.new_accelerator_flavor(2, 1))
    assert (len(arqs(server)), allocated(server)) == (3, {"FPGA": 3})
    assert_no_leftovers(project)

    log = (ETC.with_name("log") / "cyborg-conductor.log").read_text()
    (events,) = re.findall(f"Successfully sent events to Nova.*{server.id}.*", log)
    assert set(re.findall(r"'tag': '([-\w]+)', 'status': 'completed'", events)) == arqs(server)
    with pytest.raises(Refused, match=": 403 "):
        project.member.accelerator.delete(f"/accelerator_requests?instance={server.id}")


def test_a_server_keeps_its_devices_while_it_stays_on_its_host(project):
    server = project.boot(flavorRef=project.new_accelerator_flavor(1))
    before = arqs(server)
    for action in server.act_on_its_host():
        assert arqs(server) == before, action
    server.booted().snapshot()
    for action, value in (
        ("suspend", None),
        ("resize", {"flavorRef": "84"}),
        ("migrate", None),
        ("os-migrateLive", {"host": None, "block_migration": "auto"}),
    ):
        with pytest.raises(Refused, match=r": 40\d .*accelerators"):
            server.act(action, value, user=project.admin)
    assert_no_leftovers(project)


def test_a_server_gets_new_devices_when_it_is_unshelved_or_evacuated(project):
    server = project.boot(flavorRef=project.new_accelerator_flavor(2))
    server.act("shelve", then="SHELVED_OFFLOADED")
    assert arqs(server) == set()
    assert_no_leftovers(project)
    server.act("unshelve")
    assert_no_leftovers(project)

    source = server.booted().host
    with failed(project, source):
        server.act("evacuate", {}, then="SHUTOFF", user=project.admin)
    server.act("os-start")
    assert (server.booted().host, allocated(server)) == (other_host(source), {"FPGA": 2})
    assert_no_leftovers(project)


def test_a_server_finds_no_host_until_a_device_is_free(project):
    flavor = project.new_accelerator_flavor(DEVICES_PER_HOST)
    first, second = (project.create(flavorRef=flavor).becomes("ACTIVE") for _ in HOSTS)
    assert fault(project.create(flavorRef=flavor)).startswith("No valid host was found.")
    first.delete()
    assert project.create(flavorRef=flavor).becomes("ACTIVE").host == other_host(second.host)


def test_a_binding_that_cyborg_cannot_complete_fails_the_build_and_frees_the_other_devices(project):
    """Each host has one free device for the two ARQs, although Placement has 16."""
    taken = 'UPDATE attach_handles SET in_use = {} WHERE attach_info NOT LIKE \'%"device": "2"%\''
    flavor = project.new_accelerator_flavor(2)
    control("sql", "cyborg", "-e", taken.format(1))
    try:
        message = fault(project.create(flavorRef=flavor))
    finally:
        control("sql", "cyborg", "-e", taken.format(0))
    assert re.search(r"could not be bound\. .* AttachHandle not found Matching deployable_id \d+\.$", message)
    assert_no_leftovers(project)


def test_a_flavor_with_an_unknown_profile_is_refused(project):
    flavor = project.new_accelerator_flavor(1)
    project.admin.compute.post(f"/flavors/{flavor}/os-extra_specs", {"extra_specs": {"accel:device_profile": "none"}})
    with pytest.raises(Refused, match=r": 400 .*there is none of that name"):
        project.create(flavorRef=flavor)
