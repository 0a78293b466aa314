"""Ports with a device profile, with real Neutron and the fake devices of real Cyborg: `make openstack-accelerators`.

No host has such a PCI function, so libvirt must refuse the guest. Servers that run are on a third, simulated host.
Neutron's SR-IOV driver binds the ports, for agents that exist only in its database. Ports therefore stay down.
"""

import re
import subprocess
import uuid
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest
from keystoneauth1.exceptions import ConnectFailure

from tests.openstack.access import CLOUD, ETC, HOSTS, Refused, control, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import MICRO, MIGRATE

pytestmark = pytest.mark.cyborg
SIMULATED = "smartnic-0001"
CYBORG_AGENT = CLOUD.parents[2] / ".venv-manila-cyborg/bin/cyborg-agent"
AGENT = """INSERT INTO agents (id, agent_type, `binary`, topic, host, admin_state_up, created_at, started_at,
    heartbeat_timestamp, configurations, `load`) VALUES ('{}', 'NIC Switch agent', 'neutron-sriov-nic-agent', 'N/A',
    '{}', 1, NOW(), NOW(), NOW() + INTERVAL 1 DAY, '{{"device_mappings": {{"unmapped": ["eth9"]}}}}', 0)"""


def restart_neutron(project, text):
    def is_up():
        with suppress(ConnectFailure):
            return project.admin.network.send("GET", "/extensions").ok

    (ETC / "neutron.conf").write_text(text)
    control("stop", "neutron")
    control("start", "neutron")
    wait_long(is_up)


@pytest.fixture(scope="module")
def network(module_project):
    """A flat network whose ports Neutron's SR-IOV driver binds on each host."""
    before = (ETC / "neutron.conf").read_text()
    text = re.sub(r"(?m)^mechanism_drivers = .*", r"\g<0>,sriovnicswitch", before)
    with ExitStack() as undo:
        undo.callback(restart_neutron, module_project, before)
        restart_neutron(module_project, re.sub(r"(?m)^extension_drivers = .*", r"\g<0>,port_device_profile", text))
        undo.callback(control, "sql", "neutron", "-e", "DELETE FROM agents WHERE agent_type = 'NIC Switch agent'")
        for host in (*HOSTS, SIMULATED):
            control("sql", "neutron", "-e", AGENT.format(uuid.uuid4(), host))
        yield module_project.new_isolated_network("unmapped")


@contextmanager
def running(folder, name, program, base, options):
    """Run an agent on the controller, with more options than its usual configuration file has."""
    (config := folder / f"{name}.conf").write_text(options)
    with (ETC.with_name("log") / f"{SIMULATED}-{name}.log").open("a") as log:
        words = [*program, "--config-file", ETC / base, "--config-file", config]
        process = subprocess.Popen(words, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.kill()
        process.wait()


def find_providers(project, name):
    return project.admin.placement.get(f"/resource_providers?name={name}")["resource_providers"]


def remove_host(project):
    compute = project.admin.compute
    for service in compute.get(f"/os-services?host={SIMULATED}")["services"]:
        compute.delete(f"/os-services/{service['id']}")
    devices = f"(SELECT id FROM devices WHERE hostname = '{SIMULATED}')"
    deployables = f"(SELECT id FROM deployables WHERE device_id IN {devices})"
    statements = (
        *(f"DELETE FROM {table} WHERE deployable_id IN {deployables}" for table in ("attach_handles", "attributes")),
        *(f"DELETE FROM {table} WHERE device_id IN {devices}" for table in ("deployables", "controlpath_ids")),
        f"DELETE FROM devices WHERE hostname = '{SIMULATED}'",
    )
    control("sql", "cyborg", "-e", "; ".join(statements))


@pytest.fixture
def simulated(project, tmp_path):
    """The fields of a server on the simulated host, which has an agent of Cyborg."""
    options = f"[DEFAULT]\nhost = {SIMULATED}\nstate_path = {tmp_path}\n"
    driver = "compute_driver = simulated\n[simulated]\nhosts = 1\nhost_prefix = smartnic-\n"
    compute = project.admin.compute
    with ExitStack() as undo:
        undo.callback(remove_host, project)
        undo.enter_context(running(tmp_path, "agent", ["kilonova", "agent"], "agent1.conf", options + driver))
        wait_long(lambda: find_providers(project, SIMULATED))
        control("on", "controller", "kilonova", "cell", "discover_hosts", "--config-file", ETC / "kilonova.conf")
        undo.enter_context(running(tmp_path, "cyborg", [CYBORG_AGENT], "cyborg.conf", options))
        (device,) = wait_long(lambda: find_providers(project, f"{SIMULATED}_FakeDevice"))
        wait_long(lambda: project.admin.placement.get(f"/resource_providers/{device['uuid']}/traits")["traits"])
        zone = compute.post("/os-aggregates", {"aggregate": {"name": "smartnic", "availability_zone": "smartnic"}})
        path = f"/os-aggregates/{zone['aggregate']['id']}"
        undo.callback(compute.delete, path)
        compute.post(f"{path}/action", {"add_host": {"host": SIMULATED}})
        undo.callback(compute.post, f"{path}/action", {"remove_host": {"host": SIMULATED}})
        undo.callback(project.clear)
        yield {"availability_zone": "smartnic"}


def new_port(project, network, *amounts, **fields):
    profile = {"device_profile": project.new_device_profile(*amounts)} if amounts else {}
    kind = {"binding:vnic_type": "accelerator-direct", "admin_state_up": False}
    return project.new_port(network_id=network, **kind | profile | fields)


def show_port(project, port):
    return project.admin.network.get(f"/ports/{port}")["port"]


def list_arqs(project):
    return {arq["uuid"]: arq for arq in project.admin.accelerator.get("/accelerator_requests")["arqs"]}


def assert_released(project, *ports):
    for port in (show_port(project, port) for port in ports):
        assert (port["device_id"], port["binding:host_id"], port["binding:profile"]) == ("", "", {})
    assert_no_leftovers(project)


def test_a_server_has_the_functions_of_its_ports_until_it_is_deleted(project, network, simulated):
    ports, spare = [new_port(project, network, 1) for _ in range(2)], new_port(project, network, 1)
    fields = {"flavorRef": project.new_accelerator_flavor(1), "networks": [{"port": port} for port in ports]}
    server = project.create(**fields | simulated).becomes("ACTIVE")
    arqs, shown = list_arqs(project), [show_port(project, port) for port in ports]
    for port in shown:
        profile = port["binding:profile"]
        arq = arqs[profile["arq_uuid"]]
        assert (arq["device_profile_name"], arq["instance_uuid"]) == (port["device_profile"], server.id)
        assert profile["pci_slot"] == "0000:0c:0{device}.{function}".format_map(arq["attach_handle_info"])
        assert (port["binding:host_id"], port["binding:vif_type"]) == (SIMULATED, "hw_veb")
    allocations = project.admin.placement.get(f"/allocations/{server.id}")["allocations"]
    assert (len(arqs), allocations[arq["device_rp_uuid"]]["resources"]) == (3, {"FPGA": 3})

    for action in server.act_on_its_host():
        assert list_arqs(project).keys() == arqs.keys(), action
    assert [show_port(project, port["id"])["binding:profile"] for port in shown] == [
        port["binding:profile"] for port in shown
    ]
    with pytest.raises(Refused, match=r": 400 .*has an accelerator"):
        project.member.compute.post(f"{server.path}/os-interface", {"interfaceAttachment": {"port_id": spare}})
    with pytest.raises(Refused, match=r": 400 .*has an accelerator"):
        project.member.compute.delete(f"{server.path}/os-interface/{ports[0]}")
    server.delete()
    assert_released(project, *ports)


def test_a_server_stays_on_its_host_and_keeps_the_device_of_a_deleted_port(project, network, simulated):
    def assert_moves_are_refused():
        moves = {"resize": {"flavorRef": MICRO}, "os-migrateLive": MIGRATE, "evacuate": {}}
        for action, value in (moves | dict.fromkeys(("suspend", "shelve", "migrate"))).items():
            with pytest.raises(Refused, match=r": 400 .*accelerators"):
                server.act(action, value, user=project.admin)

    port = new_port(project, network, 1)
    server = project.create(networks=[{"port": port}], **simulated).becomes("ACTIVE")
    assert_moves_are_refused()
    project.admin.network.delete(f"/ports/{port}")
    project.ports.remove(port)
    wait_long(lambda: not server.show()["addresses"])
    assert_moves_are_refused()
    server.act("reboot", {"type": "HARD"})
    assert len(list_arqs(project)) == 1
    server.delete()
    assert_released(project)


def test_a_build_that_waits_for_its_port_survives_a_killed_conductor(project, network, simulated):
    port = new_port(project, network, 1, admin_state_up=True)
    server = project.create(networks=[{"port": port}], **simulated)
    wait_long(lambda: server.show()["OS-EXT-STS:task_state"] == "spawning")
    control("signal", "KILL", "kn-conductor")
    control("start", "kn-conductor")
    project.member.network.put(f"/ports/{port}", {"port": {"admin_state_up": False}})
    server.becomes("ACTIVE")
    assert list(list_arqs(project)) == [show_port(project, port)["binding:profile"]["arq_uuid"]]
    server.delete()
    assert_released(project, port)


@pytest.mark.parametrize(
    ("vnic_type", "reason"),
    [("accelerator-direct", "host PCI devices|0000:0c:"), ("accelerator-direct-physical", "Binding failed for port")],
)
def test_a_build_that_libvirt_or_neutron_refuses_on_each_host_leaves_nothing(project, network, vnic_type, reason):
    """Neutron has no driver for the second type. libvirt's reason depends on whether the machine has an IOMMU."""
    if any(Path("/sys/bus/pci/devices").glob("0000:0c:*")):
        pytest.skip("this machine has a real device on the bus of Cyborg's fake ones")
    port = new_port(project, network, 1, **{"binding:vnic_type": vnic_type})
    server = project.create(networks=[{"port": port}])
    wait_long(lambda: server.show()["status"] == "ERROR", explain=server.show)
    assert re.search(reason, str(server.show()["fault"]))
    assert_released(project, port)


@pytest.mark.parametrize(("amounts", "reason"), [((), "no device_profile"), ((1, 1), "asks for 2 devices")])
def test_a_port_without_exactly_one_device_is_refused(project, network, amounts, reason):
    with pytest.raises(Refused, match=f": 400 .*{reason}"):
        project.create(networks=[{"port": new_port(project, network, *amounts)}])
