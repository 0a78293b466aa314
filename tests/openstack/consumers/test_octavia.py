"""Octavia's compute and network drivers manage amphorae. These are guests of tiny, with the no-op amphora driver."""

import json
import uuid
from base64 import b64decode
from contextlib import ExitStack

import pytest

from tests.openstack.access import HOSTS, control, virsh, wait_long

pytestmark = pytest.mark.octavia
SOFT_AND_ON_VOLUMES = """
[nova]
anti_affinity_policy = soft-anti-affinity
[controller_worker]
volume_driver = volume_cinder_driver
"""


class LoadBalancer:
    """A member's load balancer with an active and a standby amphora."""

    def __init__(self, project, flavor):
        self._octavia, self._admin = project.member.load_balancer, project.admin
        fields = {"vip_network_id": project.network, "flavor_id": flavor}
        self.id = self._octavia.post("/lbaas/loadbalancers", {"loadbalancer": fields})["loadbalancer"]["id"]
        self.path = f"/lbaas/loadbalancers/{self.id}"

    def settle(self, expected="ACTIVE"):
        def get_status():
            return self._octavia.get(self.path)["loadbalancer"]["provisioning_status"]

        wait_long(lambda: not get_status().startswith("PENDING"), seconds=900)
        assert get_status() == expected

    def list_amphorae(self):
        """Return the server of each amphora, by the amphora's id."""
        rows = self._admin.load_balancer.get(f"/octavia/amphorae?loadbalancer_id={self.id}")["amphorae"]
        return {row["id"]: self._admin.compute.get(f"/servers/{row['compute_id']}")["server"] for row in rows}

    def delete(self):
        self._octavia.delete(f"{self.path}?cascade=true")
        wait_long(lambda: self._octavia.lacks(self.path), explain=lambda: self._octavia.get(self.path))


def list_remains(admin):
    """Octavia's servers, groups and ports, and the domains without a server."""
    service = admin.identity.get("/projects?name=service")["projects"][0]["id"]
    domains = {name for host in HOSTS for name in virsh(host, "list", "--all", "--uuid").split()}
    servers = admin.compute.get("/servers/detail?all_tenants=1")["servers"]
    groups = admin.compute.get("/os-server-groups?all_projects=1")["server_groups"]
    ports = admin.network.get(f"/ports?project_id={service}&device_owner=compute:nova")["ports"]
    owned = [row for row in servers + groups + ports if service in (row.get("tenant_id"), row.get("project_id"))]
    return [row["name"] or row["id"] for row in owned] + sorted(domains - {server["id"] for server in servers})


@pytest.fixture
def new_load_balancer(project):
    """A function that creates one with more options for the worker. Deleting it must leave nothing behind."""
    octavia, name = project.admin.load_balancer, uuid.uuid4().hex

    def add(kind, **fields):
        made = octavia.post(f"/lbaas/{kind}s", {kind: {"name": name} | fields})[kind]["id"]
        undo.callback(octavia.delete, f"/lbaas/{kind}s/{made}")
        return made

    def restart_worker(options=""):
        control("stop", "octavia-worker")
        control("call", "up_octavia", options)

    def create(options=None):
        if options:
            restart_worker(options)
            undo.callback(restart_worker)
        data = json.dumps({"loadbalancer_topology": "ACTIVE_STANDBY"})
        profile = add("flavorprofile", provider_name="amphora", flavor_data=data)
        made = LoadBalancer(project, add("flavor", flavor_profile_id=profile))
        undo.callback(made.delete)
        made.settle()
        return made

    with ExitStack() as undo:
        yield create
    wait_long(lambda: not list_remains(project.admin), explain=lambda: list_remains(project.admin))


def check_pair(project, balancer, policy):
    """Check that two amphorae run in one group with a port of the member's network, and return them."""
    compute, amphorae = project.admin.compute, balancer.list_amphorae()
    assert [server["status"] for server in amphorae.values()] == ["ACTIVE", "ACTIVE"]
    assert all(server["addresses"].keys() >= {"amphorae", "private"} for server in amphorae.values())
    (group,) = {group for server in amphorae.values() for group in server["server_groups"]}
    path, members = f"/os-server-groups/{group}", {server["id"] for server in amphorae.values()}
    wait_long(lambda: set(compute.get(path)["server_group"]["members"]) == members, explain=lambda: compute.get(path))
    assert compute.get(path)["server_group"]["policy"] == policy
    return amphorae


def read_file(server, path):
    """Read a file through the guest agent, because amphorae have no key pair."""

    def execute(command, **arguments):
        request = json.dumps({"execute": command, "arguments": arguments})
        return json.loads(virsh(server["OS-EXT-SRV-ATTR:host"], "qemu-agent-command", server["id"], request))["return"]

    return b64decode(execute("guest-file-read", handle=execute("guest-file-open", path=path))["buf-b64"]).decode()


def list_hosts(amphorae):
    return tuple(sorted(server["OS-EXT-SRV-ATTR:host"] for server in amphorae.values()))


def test_a_lost_amphora_is_replaced_on_the_host_that_anti_affinity_leaves(project, new_load_balancer):
    admin, balancer = project.admin, new_load_balancer()
    before = check_pair(project, balancer, "anti-affinity")
    assert list_hosts(before) == HOSTS
    (lost, server), (kept, _) = before.items()
    path = f"/servers/{server['id']}"
    wait_long(lambda: "GUEST: ready" in admin.compute.post(f"{path}/action", {"os-getConsoleOutput": {}})["output"])
    assert f"amphora_id = {lost}" in read_file(server, "/etc/octavia/amphora-agent.conf")
    assert "BEGIN CERTIFICATE" in read_file(server, "/etc/octavia/certs/server.pem")

    admin.compute.delete(path)
    wait_long(lambda: admin.compute.lacks(path))
    admin.load_balancer.put(f"/octavia/amphorae/{lost}/failover")
    balancer.settle()
    after = check_pair(project, balancer, "anti-affinity")
    assert (list_hosts(after), after.keys() & before.keys()) == (HOSTS, {kept})


def test_anti_affinity_refuses_a_third_amphora_on_two_hosts(project, new_load_balancer):
    """Octavia builds a replacement before it deletes an amphora."""
    balancer = new_load_balancer()
    servers = [f"/servers/{server['id']}" for server in balancer.list_amphorae().values()]
    project.admin.load_balancer.put(f"{balancer.path}/failover")
    balancer.settle("ERROR")
    assert [project.admin.compute.get(path)["server"]["status"] for path in servers] == ["ACTIVE", "ACTIVE"]


def test_a_failover_replaces_both_running_amphorae_and_their_volumes(project, new_load_balancer):
    admin, balancer = project.admin, new_load_balancer(SOFT_AND_ON_VOLUMES)
    before = check_pair(project, balancer, "soft-anti-affinity")
    first, second = [row["id"] for server in before.values() for row in server["os-extended-volumes:volumes_attached"]]
    admin.load_balancer.put(f"{balancer.path}/failover")
    balancer.settle()
    assert not check_pair(project, balancer, "soft-anti-affinity").keys() & before.keys()
    wait_long(lambda: admin.volume.lacks(f"/volumes/{first}") and admin.volume.lacks(f"/volumes/{second}"))


def test_amphorae_have_an_interface_in_the_network_of_a_member_while_it_exists(project, new_load_balancer):
    octavia, network = project.member.load_balancer, project.new_isolated_network()
    (subnet,) = project.member.network.get(f"/networks/{network}")["network"]["subnets"]
    balancer = new_load_balancer()

    def count_interfaces():
        servers = balancer.list_amphorae().values()
        return [virsh(row["OS-EXT-SRV-ATTR:host"], "dumpxml", row["id"]).count("<interface ") for row in servers]

    fields = {"loadbalancer_id": balancer.id, "protocol": "TCP", "lb_algorithm": "ROUND_ROBIN"}
    members = f"/lbaas/pools/{octavia.post('/lbaas/pools', {'pool': fields})['pool']['id']}/members"
    balancer.settle()
    member = octavia.post(members, {"member": {"address": "10.9.0.99", "protocol_port": 80, "subnet_id": subnet}})
    balancer.settle()
    assert count_interfaces() == [3, 3]
    octavia.delete(f"{members}/{member['member']['id']}")
    balancer.settle()
    wait_long(lambda: count_interfaces() == [2, 2], explain=count_interfaces)


@pytest.mark.parametrize(
    ("module", "regex", "count"),
    [
        ("api.v2.test_amphora", "test_amphora_(failover|list_and_show)", 2),
        ("api.v2.test_load_balancer", r"test_load_balancer_(failover|delete_cascade)", 2),
    ],
)
def test_octavias_own_tests_pass(run_suite, module, regex, count):
    run_suite(f"octavia_tempest_plugin.tests.{module}", regex, count)
