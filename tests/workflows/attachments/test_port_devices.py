"""SR-IOV and vDPA ports get a free function of their physical network, and keep one through every action and fault."""

import shutil
from dataclasses import replace
from functools import partial

import pytest

from kilonova.compute.servers.network.port_devices import NoPortDevice
from kilonova.core import ids, states
from kilonova.db.queries import servers
from tests.workflows import fault_injection, move_requests, scenarios
from tests.workflows.cloud import new_cloud
from tests.workflows.invariants import assert_stable, get_server
from tests.workflows.live_migration_scenarios import HOST, migrate_live, on_host
from tests.workflows.scenario_runner import ScenarioRunner
from tests.workflows.scenarios import attach_interface, boot, booted, detach_interface, remove, request_action
from tests.workflows.sr_iov_ports import OPTIONS, assert_functions_agree, get_slot, list_held, sr_iov_port
from tests.workflows.temp_folders import create_fast_temp_folder
from tests.workflows.workflow_scenarios import BY_NAME

pytestmark = pytest.mark.slow(sample=10)
FIRST, SECOND = "0000:80:02.0", "0000:80:02.1"


@pytest.fixture
def cloud(clouds):
    return clouds(**OPTIONS)


def networks(*ports):
    return [{"port": port} for port in ports]


def run(cloud, request, *arguments):
    request(cloud, *arguments)
    cloud.run()
    assert_stable(cloud)
    assert_functions_agree(cloud)


def get_fault(cloud, uuid):
    (fault,) = (row for name in ("cell0", "cell1") for row in servers.get_faults(cloud.files[name], [uuid]).values())
    return fault.message


def test_each_type_of_port_gets_its_kind_of_function_and_gives_it_back(cloud):
    ports = [
        sr_iov_port(cloud, "direct-physical"),
        sr_iov_port(cloud, "direct", "physnet2", trusted="true"),
        sr_iov_port(cloud, "macvtap", "physnet2"),
        sr_iov_port(cloud, "direct", None),
        sr_iov_port(cloud, "vdpa", None),
    ]
    (uuid,) = booted(cloud, networks=networks(*ports))
    shown = [cloud.network.show_port(port) for port in ports]
    assert [(port["binding:vif_type"], port["binding:vif_details"].get("vlan")) for port in shown] == [
        ("hostdev_physical", "42"), ("hw_veb", "42"), ("hw_veb", "42"), ("ovs", None), ("ovs", None),
    ]  # fmt: skip
    card = {"pci_vendor_info": "8086:154c", "physical_network": "physnet2"}
    offloaded = {"physical_network": None, "vf_num": 0, "capabilities": ["switchdev"]}
    assert [{k: v for k, v in port["binding:profile"].items() if "kilonova" not in k} for port in shown] == [
        {"pci_slot": "0000:80:00.0", "pci_vendor_info": "8086:1572", "physical_network": "physnet1"},
        {"pci_slot": "0000:81:02.0", "vf_num": 0, "trusted": "true"} | card,
        {"pci_slot": "0000:81:02.1", "vf_num": 1} | card,
        {"pci_slot": "0000:82:02.0", "pci_vendor_info": "15b3:1018"} | offloaded,
        {"pci_slot": "0000:83:02.0", "pci_vendor_info": "15b3:101e", "physical_network": None},
    ]
    assert_functions_agree(cloud)
    run(cloud, remove, uuid)
    assert list_held(cloud) == []
    assert [cloud.network.show_port(port)["binding:profile"] for port in ports] == [{}, {"trusted": "true"}, {}, {}, {}]


@pytest.mark.parametrize(
    "kinds",
    [
        [{}] * 5,
        [{"physnet": "physnet3"}],
        [{"trusted": "true"}],
        [{"vnic_type": "direct-physical"}, {}],
        [{"physnet": None}] * 5,  # the GPU has no physical network either
    ],
)
def test_a_server_finds_no_host_without_functions_for_all_its_ports(cloud, kinds):
    (uuid,) = booted(cloud, networks=networks(*(sr_iov_port(cloud, **kind) for kind in kinds)))
    assert get_server(cloud, uuid).vm_state == states.ERROR
    assert "no host has enough free PCI devices" in get_fault(cloud, uuid)
    assert_functions_agree(cloud)


def test_without_the_filter_the_hosts_refuse_and_the_fault_says_why(clouds):
    cloud = clouds(**OPTIONS | {"options": {}})
    (uuid,) = booted(cloud, networks=networks(sr_iov_port(cloud, physnet="physnet3")))
    assert "(physical_network=physnet3), wanted 1" in get_fault(cloud, uuid)
    assert_stable(cloud)


def test_concurrent_builds_get_different_functions(cloud):
    forced = {"availability_zone": f"nova:{HOST}", "may_force_host": True}
    for _ in range(4):
        boot(cloud, networks=networks(sr_iov_port(cloud)), **forced)
    cloud.run()
    assert list_held(cloud) == [(HOST, f"0000:80:02.{number}") for number in range(4)]
    assert_functions_agree(cloud)


def test_a_build_that_moves_to_the_next_host_gets_a_function_there(cloud):
    cloud.failing_spawns, port = 1, sr_iov_port(cloud)
    (uuid,) = booted(cloud, networks=networks(port))
    assert list_held(cloud) == [get_slot(cloud, port)] == [(get_server(cloud, uuid).host, FIRST)]


def test_a_port_cannot_be_attached_without_a_free_function(cloud):
    (uuid,) = on_host(cloud, networks=networks(*(sr_iov_port(cloud) for _ in range(3))))
    last, surplus = sr_iov_port(cloud), sr_iov_port(cloud)
    run(cloud, attach_interface, uuid, last)
    with pytest.raises(NoPortDevice, match="it has 0 free devices of port"):
        attach_interface(cloud, uuid, surplus)
    run(cloud, detach_interface, uuid)
    run(cloud, attach_interface, uuid, surplus)
    assert (get_slot(cloud, last), get_slot(cloud, surplus)) == ((None, None), (HOST, "0000:80:02.3"))


def test_of_two_ports_that_were_promised_the_last_function_only_one_gets_it(cloud):
    (first,) = on_host(cloud, networks=networks(*(sr_iov_port(cloud) for _ in range(3))))
    (second,) = on_host(cloud, networks="none")
    attach_interface(cloud, first, sr_iov_port(cloud))
    run(cloud, attach_interface, second, sr_iov_port(cloud))
    assert sum(len(get_server(cloud, uuid).network_info) for uuid in (first, second)) == len(list_held(cloud)) == 4


def test_a_move_requests_the_present_ports_and_not_those_of_the_creation(cloud):
    (uuid,) = on_host(cloud, networks=networks(sr_iov_port(cloud, physnet="physnet2")))
    for host in cloud.driver.hosts()[1:]:  # no other host has a function of physnet2, and only the last one of physnet1
        taken = ["physnet2"] if host == cloud.driver.hosts()[-1] else ["physnet1", "physnet2"]
        on_host(cloud, host=host, networks=networks(*(sr_iov_port(cloud, "direct-physical", name) for name in taken)))
    run(cloud, detach_interface, uuid)
    run(cloud, attach_interface, uuid, port := sr_iov_port(cloud))
    run(cloud, migrate_live, uuid)
    assert get_slot(cloud, port) == (cloud.driver.hosts()[-1], FIRST)


def test_a_resize_on_one_host_holds_two_functions_until_it_ends(cloud):
    (uuid,) = on_host(cloud, networks=networks(port := sr_iov_port(cloud)))
    for host in cloud.driver.hosts()[1:]:
        move_requests.force_down(cloud, host)
    cloud.kill(whole=True)
    for end, kept in ((move_requests.revert, FIRST), (move_requests.confirm, SECOND)):
        run(cloud, move_requests.resize_on_its_host, uuid)
        assert (get_slot(cloud, port), list_held(cloud)) == ((HOST, SECOND), [(HOST, FIRST), (HOST, SECOND)])
        run(cloud, end, uuid)
        assert [get_slot(cloud, port)] == list_held(cloud) == [(HOST, kept)]


def test_a_function_that_an_administrator_has_assigned_stays_with_its_port(cloud):
    port = sr_iov_port(cloud, pci_slot=FIRST)
    (uuid,) = on_host(cloud, networks=networks(port))
    on_host(cloud, networks=networks(other := sr_iov_port(cloud)))
    assert (get_slot(cloud, port), get_slot(cloud, other)) == ((HOST, FIRST), (HOST, SECOND))
    request_action(cloud, uuid, "reboot-hard")
    cloud.run()
    assert cloud.driver.spec(HOST, uuid).vifs[0].pci_slot == FIRST
    remove(cloud, uuid)
    cloud.run()
    assert get_slot(cloud, port) == (None, FIRST)


def test_a_start_corrects_a_port_that_names_another_function(cloud):
    (uuid,) = on_host(cloud, networks=networks(port := sr_iov_port(cloud)))
    profile = cloud.network.show_port(port)["binding:profile"]
    cloud.network.update_port(port, {"binding:profile": profile | {"pci_slot": SECOND}})
    run(cloud, request_action, uuid, "reboot-hard")
    assert get_slot(cloud, port) == (HOST, FIRST)


def test_a_port_gets_a_function_of_the_card_on_which_its_bandwidth_is_claimed(clouds):
    one_network = replace(OPTIONS["agent_settings"].device_spec[0], devname=None)
    cloud = clouds(**OPTIONS | {"agent_settings": replace(OPTIONS["agent_settings"], device_spec=(one_network,))})
    port, rest, placement = sr_iov_port(cloud), cloud.network._rest, cloud.placement
    policy = rest.call("POST", "/v2.0/qos/policies", json={"policy": {"shared": True}})["policy"]["id"]
    rule = {"minimum_bandwidth_rule": {"min_kbps": 1000}}
    rest.call("POST", f"/v2.0/qos/policies/{policy}/minimum_bandwidth_rules", json=rule)
    cloud.network.update_port(port, {"qos_policy_id": policy})
    card, traits = ids.new_uuid(), ["CUSTOM_PHYSNET_PHYSNET1", "CUSTOM_VNIC_TYPE_DIRECT"]
    for trait in traits:
        placement.ensure_trait(trait)
    generation = placement.ensure_provider(card, f"{HOST}:NIC Switch agent:nic1", cloud.driver.identity(HOST).uuid)
    generation = placement.set_inventory(card, {"NET_BW_EGR_KILOBIT_PER_SEC": {"total": 9000}}, generation)
    placement.set_traits(card, traits, generation)
    booted(cloud, networks=networks(port))
    assert get_slot(cloud, port) == (HOST, "0000:81:02.0")


# -- every action, with faults -----------------------------------------------------------------------------------------


def server_with_a_function(cloud):
    """An ACTIVE server whose function has another address than the one that it will get on another host."""
    on_host(cloud, networks=networks(sr_iov_port(cloud)))
    return on_host(cloud, networks=networks(sr_iov_port(cloud)))[0]


def server_on_a_dead_host(cloud):
    uuid = on_host(cloud, networks=networks(sr_iov_port(cloud), sr_iov_port(cloud)))[0]
    move_requests.force_down(cloud, HOST)
    return uuid


def free_port(cloud, *, with_server=False):
    uuid = server_with_a_function(cloud) if with_server else ""
    sr_iov_port(cloud, physnet="physnet2")
    return uuid


def find_free_port(cloud):
    (network,) = cloud.network.list_networks(name="physnet2")
    return next(port["id"] for port in cloud.network.list_ports(network_id=network["id"]) if not port["device_owner"])


ACTIONS = (
    "reboot-hard", "rebuild", "resize", "confirmResize", "revertResize", "os-migrateLive", "shelveOffload", "unshelve",
    "delete",
)  # fmt: skip
SCENARIOS = [
    replace(
        BY_NAME["create"],
        prepare=free_port,
        start=lambda cloud, _: scenarios.boot(cloud, networks=networks(find_free_port(cloud)))[0],
    ),
    replace(
        BY_NAME["attach-interface"],
        prepare=partial(free_port, with_server=True),
        start=lambda cloud, uuid: attach_interface(cloud, uuid, find_free_port(cloud)),
    ),
    replace(BY_NAME["detach-interface"], prepare=server_with_a_function, after=()),
    replace(BY_NAME["evacuate"], prepare=server_on_a_dead_host),
    *(replace(BY_NAME[name], prepare=server_with_a_function) for name in ACTIONS),
]


class CheckingRunner(ScenarioRunner):
    def _end(self, scenario, **how):
        super()._end(scenario, **how)
        assert_functions_agree(self.cloud)


@pytest.fixture(scope="module")
def runner():
    folder = create_fast_temp_folder()
    cloud = new_cloud(folder / "cloud", slow_plug=True, **OPTIONS)
    yield CheckingRunner(cloud)
    cloud.close()
    shutil.rmtree(folder, ignore_errors=True)


each_scenario = pytest.mark.parametrize("scenario", SCENARIOS, ids=lambda scenario: scenario.name)


@pytest.mark.full
@each_scenario
def test_ports_and_guests_agree_after_each_action(runner, scenario):
    told = runner.plain(scenario)
    assert (told.after.vm_state, told.failed) == (scenario.ends, ())


@pytest.mark.full
@each_scenario
def test_ports_and_guests_agree_after_a_kill_anywhere(runner, scenario):
    assert fault_injection.kill(runner, scenario) > 0


@pytest.mark.full
@each_scenario
def test_ports_and_guests_agree_after_a_failure_of_each_step(runner, scenario):
    assert fault_injection.fail(runner, scenario) > 0


@pytest.mark.full
@each_scenario
@pytest.mark.parametrize("how", [fault_injection.TAKE_OVER, fault_injection.DELETE], ids=lambda how: how.name)
def test_ports_and_guests_agree_after_a_disturbance_anywhere(runner, scenario, how):
    assert fault_injection.disturb(runner, scenario, how) > 0
