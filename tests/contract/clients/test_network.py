"""The network client with the embedded network service and with Neutron."""

import pytest

from kilonova.clients import network as errors
from kilonova.clients.network import HttpNetwork
from kilonova.clients.rest import QuotaExceeded, RemoteConflict, RemoteForbidden, RemoteInvalid, RemoteNotFound
from kilonova.core import ids
from tests.contract.clients.cases import ABSENT, covers, fields, refusal
from tests.contract.clients.network_resources import default_networks, make, make_subnet, networks

pytestmark = pytest.mark.slow(sample=2)
HOST, OTHER_HOST = "host1", "host2"
BINDING = ("binding:host_id", "binding:profile", "binding:vif_type", "binding:vif_details")


@pytest.fixture(scope="module")
def nets(cloud):
    with networks(cloud) as made:
        yield made


@pytest.fixture
def service(cloud):
    return cloud.clients.network


@pytest.fixture
def new_port(cloud, nets, service, undo):
    """Creates a port of the member's project, by default on its network."""

    def create(client=service, **values):
        body = {"network_id": nets.own, "tenant_id": cloud.member.project_id}
        port = client.create_port(body | {name.replace("__", ":"): value for name, value in values.items()})
        undo(service.delete_port, port["id"])
        return port

    return create


@pytest.fixture
def bound(new_port):
    """The port of a server on HOST."""
    return new_port(device_id=ids.new_uuid(), device_owner="compute:nova", binding__host_id=HOST)["id"]


@pytest.fixture
def group(member, undo):
    made = member.create_security_group({"name": "contract", "description": "of a test"})
    undo(member.delete_security_group, made["id"])
    return made


@pytest.fixture
def limit(cloud, undo):
    """Sets a quota of the other member's project."""

    def change(**limits):
        rest, path = cloud.rest("neutron"), f"/v2.0/quotas/{cloud.other.project_id}"
        undo(rest.call, "DELETE", path)
        rest.call("PUT", path, json={"quota": limits | {"force": True}})

    return change


def ids_of(rows):
    return {row["id"] for row in rows}


# -- networks --------------------------------------------------------------------------------------------------------


@covers(HttpNetwork, "as_user", "list_networks")
def test_a_project_boots_on_its_own_networks_and_on_shared_ones(cloud, nets, service):
    member, every = service.as_user(cloud.member), [nets.own, nets.shared, nets.external, nets.foreign]
    assert ids_of(service.list_networks(ids=every)) == set(every)
    assert ids_of(member.list_networks(ids=every)) == {nets.own, nets.shared, nets.external}
    for client in (member, service):
        assert [one["id"] for one in client.list_networks(cloud.member.project_id, every)] == [nets.own, nets.shared]
    assert ids_of(member.list_networks(ids=every, **{"router:external": True})) == {nets.external}
    assert member.list_networks(ids=[]) == []
    assert refusal(cloud, member.list_networks, colour="red") == (400, RemoteInvalid)


@covers(HttpNetwork, "show_network", "list_subnets")
def test_a_network_and_its_subnets_have_what_a_guest_needs(cloud, nets, service, member, other):
    network = {"name": "contract", "mtu": 1400, "subnets": [nets.subnet], "shared": False, "router:external": False}
    network |= {"admin_state_up": True, "port_security_enabled": True, "dns_domain": "", "qos_policy_id": None}
    subnet = {"id": nets.subnet, "cidr": "198.18.0.0/24", "gateway_ip": "198.18.0.1", "ip_version": 4}
    subnet |= {"enable_dhcp": False, "dns_nameservers": [], "host_routes": [], "ipv6_address_mode": None}
    for client in (member, service):
        fields(client.show_network(nets.own), network | {"project_id": cloud.member.project_id})
        (found,) = client.list_subnets(network_id=nets.own)
        fields(found, subnet)
        assert refusal(cloud, client.show_network, ABSENT) == (404, errors.NetworkNotFound)
    assert "provider:network_type" in service.show_network(nets.own).keys() - member.show_network(nets.own).keys()
    assert refusal(cloud, other.show_network, nets.own) == (404, errors.NetworkNotFound)
    assert other.list_subnets(network_id=nets.own) == []


@covers(HttpNetwork, "list_extensions")
def test_the_extensions_that_compute_uses_are_listed(service, member):
    used = {"binding-extended", "dns-integration", "quota_details", "router", "security-groups-shared-filtering"}
    assert (
        used | {"port-resource-request-groups", "ip_allocation"}
        <= service.list_extensions()
        == member.list_extensions()
    )


def test_a_path_that_is_not_served_has_a_404_in_json(cloud):
    """Any other 404 counts as an outage, and a Neutron without routers answers so for floating IPs."""
    assert refusal(cloud, cloud.rest("neutron").get, "/v2.0/unknown-things") == (404, RemoteNotFound)


@covers(HttpNetwork, "auto_allocate")
def test_no_network_is_allocated_without_a_default_external_network(cloud, service, other, undo):
    rest = cloud.rest("neutron")
    for default in default_networks(service):
        path = f"/v2.0/networks/{default['id']}"
        undo(rest.call, "PUT", path, json={"network": {"is_default": True}})
        rest.call("PUT", path, json={"network": {"is_default": False}})
    for client, dry_run in ((service, False), (other, True)):
        found = refusal(cloud, client.auto_allocate, cloud.other.project_id, dry_run=dry_run)
        assert found == (409, errors.AutoAllocationFailed)


@covers(HttpNetwork, "auto_allocate")
def test_a_project_gets_one_allocated_network(cloud, nets, service, other, undo):
    rest, project = cloud.rest("neutron"), cloud.other.project_id
    if not default_networks(service):
        undo(rest.call, "PUT", f"/v2.0/networks/{nets.external}", json={"network": {"is_default": False}})
        rest.call("PUT", f"/v2.0/networks/{nets.external}", json={"network": {"is_default": True}})
    if cloud.real and not rest.get("/v2.0/subnetpools?is_default=true")["subnetpools"]:
        pool = {"name": "contract", "prefixes": ["198.19.0.0/16"], "default_prefixlen": 26}
        make(cloud, undo, cloud.admin, "subnetpool", is_default=True, shared=True, **pool)
    assert other.auto_allocate(project, dry_run=True) == "dry-run=pass"
    undo(rest.call, "DELETE", f"/v2.0/auto-allocated-topology/{project}")
    network = service.auto_allocate(project)
    assert other.auto_allocate(project) == network
    fields(other.show_network(network), {"project_id": project, "admin_state_up": True, "dns_domain": ""})


# -- ports -----------------------------------------------------------------------------------------------------------


@covers(HttpNetwork, "create_port", "show_port")
def test_a_members_port_gets_an_address_and_the_default_group_and_hides_its_binding(
    cloud, nets, service, member, new_port
):
    port = new_port(member)
    (default,) = member.list_security_groups(cloud.member.project_id, name="default")
    expected = {"network_id": nets.own, "project_id": cloud.member.project_id, "mac_address": str, "status": "DOWN"}
    expected |= {"device_id": "", "device_owner": "", "admin_state_up": True, "port_security_enabled": True}
    expected |= {"security_groups": [default["id"]], "ip_allocation": "immediate", "dns_name": ""}
    expected |= {"binding:vnic_type": "normal", "qos_policy_id": None, "qos_network_policy_id": None}
    for shown in (port, member.show_port(port["id"])):
        fields(shown, expected)
        assert [fixed["subnet_id"] for fixed in shown["fixed_ips"]] == [nets.subnet]
        assert shown.keys().isdisjoint((*BINDING, "resource_request"))
    hidden = dict(zip(BINDING, ("", {}, "unbound", {}), strict=True)) | {"resource_request": None}
    fields(service.show_port(port["id"]), expected | hidden)


@covers(HttpNetwork, "create_port")
def test_the_service_creates_a_bound_port_in_a_members_project(cloud, service, new_port, group):
    server, profile = ids.new_uuid(), {"kilonova_server": "a"}
    asked = {"device_id": server, "device_owner": "compute:nova", "binding:host_id": HOST, "binding:profile": profile}
    asked |= {"security_groups": [group["id"]]}
    port = new_port(fixed_ips=[{"ip_address": "198.18.0.77"}], dns_name="Web-1", **asked)
    fields(port, asked | {"project_id": cloud.member.project_id, "binding:vif_type": "ovs", "dns_name": "web-1"})
    fields(port["binding:vif_details"], {"port_filter": True, "connectivity": "l2", "bridge_name": "br-int"})
    fields(service.list_ports(id=port["id"])[0]["binding:vif_details"]["bound_drivers"], {"0": str})
    fields(port["dns_assignment"][0], {"ip_address": "198.18.0.77", "hostname": "web-1", "fqdn": str})


@covers(HttpNetwork, "create_port")
def test_a_port_may_be_disabled_or_have_no_address(member, new_port):
    port = new_port(member, fixed_ips=[], admin_state_up=False)
    fields(port, {"fixed_ips": [], "ip_allocation": "none", "admin_state_up": False, "status": "DOWN"})


@covers(HttpNetwork, "create_port")
def test_refusals_of_a_new_port(cloud, nets, service, member, other, new_port, limit):
    taken = new_port()
    address = taken["fixed_ips"][0]["ip_address"]
    new_port(network_id=nets.shared)  # which has one address
    cases = [
        ({"network_id": ABSENT}, 404, errors.NetworkNotFound),
        ({"security_groups": [ABSENT]}, 404, errors.SecurityGroupNotFound),
        ({"fixed_ips": [{"ip_address": address}]}, 409, errors.FixedIpInUse),
        ({"fixed_ips": [{"ip_address": "198.18.9.9"}]}, 400, errors.InvalidFixedIp),
        ({"mac_address": taken["mac_address"]}, 409, errors.MacInUse),
        ({"network_id": nets.shared}, 409, errors.NoMoreFixedIps),
        ({"port_security_enabled": False, "security_groups": taken["security_groups"]}, 400, RemoteInvalid),
        ({"dns_name": "web.1"}, 400, RemoteInvalid),
        ({"dns_name": "web.example.com."}, 400, RemoteInvalid),
    ]
    assert [refusal(cloud, new_port, **body) for body, *_ in cases] == [tuple(case[1:]) for case in cases]
    of_members = [
        ({"binding:host_id": HOST}, 403, RemoteForbidden),
        ({"binding:profile": {"a": "b"}}, 403, RemoteForbidden),
        ({"network_id": nets.external}, 403, RemoteForbidden),
        ({"network_id": nets.foreign}, 404, errors.NetworkNotFound),
    ]
    assert [refusal(cloud, new_port, member, **body) for body, *_ in of_members] == [one[1:] for one in of_members]
    limit(port=0)
    body = {"network_id": nets.foreign, "tenant_id": cloud.other.project_id}
    for client in (service, other):
        assert refusal(cloud, client.create_port, body) == (409, errors.PortQuotaExceeded)


@covers(HttpNetwork, "create_ports")
def test_several_ports_are_created_in_order_or_not_at_all(cloud, nets, service, undo):
    body = {"network_id": nets.own, "tenant_id": cloud.member.project_id, "device_id": ids.new_uuid()}
    body |= {"device_owner": "compute:nova", "binding:host_id": HOST, "binding:profile": {"a": "b"}}
    first, second = (body | {"fixed_ips": [{"ip_address": f"198.18.0.{last}"}]} for last in (91, 90))
    assert refusal(cloud, service.create_ports, [first, first]) == (409, errors.FixedIpInUse)
    assert refusal(cloud, service.create_ports, [first, body | {"network_id": ABSENT}]) == (404, errors.NetworkNotFound)
    assert service.list_ports(device_id=body["device_id"]) == []
    ports = service.create_ports([first | {"dns_name": "web"}, second | {"dns_name": "web"}])
    for port in ports:
        undo(service.delete_port, port["id"])
        fields(port, {"binding:vif_type": "ovs", "binding:profile": {"a": "b"}, "dns_name": "web"})
        fields(port, {"project_id": cloud.member.project_id, "resource_request": None, "admin_state_up": True})
    assert [port["fixed_ips"][0]["ip_address"] for port in ports] == ["198.18.0.91", "198.18.0.90"]


@covers(HttpNetwork, "list_ports")
def test_ports_are_found_by_device_host_and_address(nets, service, member, other, new_port, bound):
    port, free = service.show_port(bound), new_port()["id"]
    address = f"ip_address={port['fixed_ips'][0]['ip_address']}"
    for client in (service, member):
        assert ids_of(client.list_ports(device_id=port["device_id"])) == {bound}
        assert ids_of(client.list_ports(network_id=nets.own, fixed_ips=address)) == {bound}
    assert other.list_ports(id=[bound, free]) == service.list_ports(id=[]) == []
    on_hosts = {"binding:host_id": [HOST, OTHER_HOST], "fields": ["id", "binding:host_id", "unknown"]}
    assert service.list_ports(network_id=nets.own, **on_hosts) == [{"id": bound, "binding:host_id": HOST}]
    many = [bound, *(ids.new_uuid() for _ in range(400)), free, bound]
    assert [one["id"] for one in service.list_ports(id=many)] == [bound, free]


@covers(HttpNetwork, "update_port")
def test_the_service_binds_and_unbinds_a_members_port(service, member, new_port):
    port = new_port(member)["id"]
    body = {"device_id": ids.new_uuid(), "device_owner": "compute:nova", "binding:host_id": HOST, "dns_name": "web"}
    body |= {"binding:profile": {"a": "b"}}
    fields(service.update_port(port, body), body | {"binding:vif_type": "ovs"})
    fields(
        member.update_port(port, {"dns_name": "db", "security_groups": []}), {"dns_name": "db", "security_groups": []}
    )
    moved = service.update_port(port, {"binding:host_id": OTHER_HOST})
    fields(moved, {"binding:host_id": OTHER_HOST, "binding:profile": {"a": "b"}, "binding:vif_type": "ovs"})
    free = {"device_id": "", "device_owner": "", "binding:host_id": None, "binding:profile": {}, "dns_name": ""}
    expected = {"binding:host_id": "", "binding:vif_type": "unbound", "status": "DOWN"}
    fields(service.update_port(port, free), free | expected)


@covers(HttpNetwork, "create_port", "update_port", "create_binding")
def test_a_binding_that_fails_is_no_refusal_of_a_port(cloud, service, new_port):
    """No mechanism driver of either service has this type of interface."""
    port = new_port(device_owner="compute:nova", binding__host_id=HOST, binding__vnic_type="smart-nic")
    fields(port, {"binding:vif_type": "binding_failed", "binding:host_id": HOST, "status": "DOWN"})
    found = refusal(cloud, service.create_binding, port["id"], OTHER_HOST, vnic_type="smart-nic")
    assert found == (500, errors.BindingRefused)
    assert service.update_port(port["id"], {"binding:host_id": OTHER_HOST})["binding:vif_type"] == "binding_failed"


@covers(HttpNetwork, "show_port", "update_port")
def test_refusals_of_a_change_of_a_port(cloud, service, member, other, new_port, bound):
    address = new_port()["fixed_ips"][0]["ip_address"]
    cases = [
        (service, ABSENT, {"name": "a"}, 404, errors.PortNotFound),
        (other, bound, {"name": "a"}, 404, errors.PortNotFound),
        (member, bound, {"binding:host_id": OTHER_HOST}, 403, RemoteForbidden),
        (member, bound, {"binding:profile": {"a": "b"}}, 403, RemoteForbidden),
        (service.as_user(cloud.admin), bound, {"binding:profile": {"a": "b"}}, 403, RemoteForbidden),
        (member, bound, {"security_groups": [ABSENT]}, 404, errors.SecurityGroupNotFound),
        (service, bound, {"fixed_ips": [{"ip_address": address}]}, 409, errors.FixedIpInUse),
        (service, bound, {"mac_address": "fa:16:3e:00:00:01"}, 409, RemoteConflict),
        (service, bound, {"binding:vnic_type": "direct"}, 409, errors.PortInUse),
    ]
    assert [refusal(cloud, client.update_port, port, body) for client, port, body, *_ in cases] == [
        case[3:] for case in cases
    ]
    assert refusal(cloud, service.show_port, ABSENT) == (404, errors.PortNotFound)
    assert refusal(cloud, other.show_port, bound) == (404, errors.PortNotFound)


@covers(HttpNetwork, "delete_port")
def test_a_member_deletes_the_port_of_a_server_only_through_compute(cloud, service, member, other, bound):
    alone = cloud.without_service_token.network.as_user(cloud.member)
    assert refusal(cloud, alone.delete_port, bound) == (403, RemoteForbidden)
    assert (other.delete_port(bound), cloud.status) == (False, 404)
    assert (member.delete_port(bound), cloud.status) == (True, 204)
    assert (service.delete_port(bound), cloud.status) == (False, 404)


# -- bindings --------------------------------------------------------------------------------------------------------


def states(client, port):
    return {one["host"]: (one["status"], one["vif_type"]) for one in client.list_bindings(port)}


@covers(HttpNetwork, "list_bindings", "create_binding", "activate_binding", "delete_binding")
def test_the_calls_of_a_live_migration_move_a_port_and_can_be_repeated(cloud, service, bound):
    expected = {"host": OTHER_HOST, "status": "INACTIVE", "vif_type": "ovs", "vnic_type": "normal"}
    for status in (201, 200):
        binding = service.create_binding(bound, OTHER_HOST, profile={"a": "b"})
        fields(binding, expected | {"profile": {"a": "b"}, "vif_details": dict})
        assert cloud.status == status
    announced = service.update_port(bound, {"binding:profile": {"migrating_to": OTHER_HOST}})
    fields(announced, {"binding:host_id": HOST, "binding:vif_type": "ovs"})
    assert states(service, bound) == {HOST: ("ACTIVE", "ovs"), OTHER_HOST: ("INACTIVE", "ovs")}
    for status in (200, 409):
        assert (service.activate_binding(bound, OTHER_HOST), cloud.status) == (None, status)
    fields(service.show_port(bound), {"binding:host_id": OTHER_HOST, "binding:profile": {"a": "b"}})
    assert states(service, bound) == {HOST: ("INACTIVE", "unbound"), OTHER_HOST: ("ACTIVE", "ovs")}
    for status in (204, 404):
        assert (service.delete_binding(bound, HOST), cloud.status) == (None, status)
    assert states(service, bound) == {OTHER_HOST: ("ACTIVE", "ovs")}


@covers(HttpNetwork, "create_binding")
def test_a_binding_that_an_earlier_migration_has_left_is_replaced(service, bound):
    service.create_binding(bound, OTHER_HOST, profile={"a": "old"})
    assert service.create_binding(bound, OTHER_HOST, profile={"a": "b"})["profile"] == {"a": "b"}
    service.activate_binding(bound, OTHER_HOST)
    fields(service.create_binding(bound, HOST), {"status": "INACTIVE", "vif_type": "ovs"})


@covers(HttpNetwork, "list_bindings", "create_binding", "activate_binding", "delete_binding")
def test_refusals_of_bindings(cloud, service, member, new_port, bound):
    service.create_binding(bound, OTHER_HOST)
    cases = [
        (service.list_bindings, ABSENT, 404, errors.PortNotFound),
        (service.create_binding, ABSENT, HOST, 404, errors.PortNotFound),
        (service.activate_binding, ABSENT, HOST, 404, errors.PortNotFound),
        (service.activate_binding, bound, "host3", 404, errors.BindingRefused),
        (service.create_binding, new_port()["id"], HOST, 400, RemoteInvalid),
        (service.list_bindings, new_port()["id"], 400, RemoteInvalid),
        (member.create_binding, bound, "host3", 403, RemoteForbidden),
        (member.activate_binding, bound, OTHER_HOST, 404, errors.PortNotFound),
        (service.as_user(cloud.admin).delete_binding, bound, OTHER_HOST, 403, RemoteForbidden),
        (service.as_user(cloud.admin).create_binding, bound, "host3", 403, RemoteForbidden),
    ]
    assert [refusal(cloud, *case[:-2]) for case in cases] == [case[-2:] for case in cases]
    assert member.list_bindings(bound) == []
    assert (service.delete_binding(ABSENT, HOST), cloud.status) == (None, 404)


# -- security groups -------------------------------------------------------------------------------------------------


@covers(HttpNetwork, "create_security_group", "update_security_group", "list_security_groups", "delete_security_group")
def test_a_member_manages_a_security_group_that_others_do_not_see(cloud, service, member, other, new_port, undo):
    group = member.create_security_group({"name": "contract", "description": "a"})
    key = group["id"]
    undo(service.delete_security_group, key)
    fields(group, {"name": "contract", "description": "a", "project_id": cloud.member.project_id, "shared": False})
    rules = sorted((rule["direction"], rule["ethertype"]) for rule in group["security_group_rules"])
    assert rules == [("egress", "IPv4"), ("egress", "IPv6")]
    fields(member.update_security_group(key, {"name": "b", "description": ""}), {"name": "b", "description": ""})
    assert service.list_security_groups(id=[key], fields=["id", "name"]) == [{"id": key, "name": "b"}]
    assert ids_of(member.list_security_groups(cloud.member.project_id, name="b")) == {key}
    assert other.list_security_groups(id=key) == []
    assert refusal(cloud, other.update_security_group, key, {"name": "c"}) == (404, errors.SecurityGroupNotFound)
    assert (other.delete_security_group(key), cloud.status) == (False, 404)
    port = new_port(security_groups=[key])
    assert refusal(cloud, member.delete_security_group, key) == (409, RemoteConflict)
    service.delete_port(port["id"])
    assert (member.delete_security_group(key), member.delete_security_group(key)) == (True, False)


@covers(HttpNetwork, "get_security_group_names", "update_security_group")
def test_only_the_name_of_a_default_group_is_remembered_because_it_cannot_change(cloud, service, member, undo):
    default = member.list_security_groups(cloud.member.project_id, name="default")[0]["id"]
    own = member.create_security_group({"name": "before"})["id"]
    undo(service.delete_security_group, own)
    assert service.get_security_group_names([default, own, ABSENT]) == {default: "default", own: "before"}
    for group, name in ((default, "other"), (own, "default")):
        assert refusal(cloud, service.update_security_group, group, {"name": name}) == (409, RemoteConflict)
    member.update_security_group(own, {"name": "after"})
    assert service.get_security_group_names([default, own]) == {default: "default", own: "after"}


@covers(HttpNetwork, "create_security_group", "update_security_group", "delete_security_group")
def test_the_default_group_stays_and_the_quota_limits_others(cloud, other, limit):
    (default,) = other.list_security_groups(cloud.other.project_id, name="default")
    assert refusal(cloud, other.create_security_group, {"name": "default"}) == (409, RemoteConflict)
    assert refusal(cloud, other.update_security_group, default["id"], {"name": "a"}) == (409, RemoteConflict)
    assert refusal(cloud, other.delete_security_group, default["id"]) == (409, RemoteConflict)
    limit(security_group=1, security_group_rule=0)
    assert refusal(cloud, other.create_security_group, {"name": "a"}) == (409, QuotaExceeded)
    rule = {"security_group_id": default["id"], "direction": "ingress", "protocol": "udp"}
    assert refusal(cloud, other.create_security_group_rule, rule) == (409, QuotaExceeded)


@covers(HttpNetwork, "create_security_group_rule", "delete_security_group_rule")
def test_a_member_manages_the_rules_of_a_group(cloud, member, other, group):
    body = {"security_group_id": group["id"], "direction": "ingress", "ethertype": "IPv4", "protocol": "tcp"}
    body |= {"port_range_min": 22, "port_range_max": 23, "remote_ip_prefix": "192.0.2.0/24"}
    rule = member.create_security_group_rule(body)
    fields(rule, body | {"remote_group_id": None, "project_id": cloud.member.project_id})
    cases = [
        (member, {}, 409, RemoteConflict),
        (member, {"port_range_min": 24}, 400, RemoteInvalid),
        (member, {"security_group_id": ABSENT}, 404, errors.SecurityGroupNotFound),
        (member, {"remote_ip_prefix": None, "remote_group_id": ABSENT}, 404, errors.SecurityGroupNotFound),
    ]
    found = [refusal(cloud, client.create_security_group_rule, body | change) for client, change, *_ in cases]
    assert found == [case[2:] for case in cases]
    assert [client.delete_security_group_rule(rule["id"]) for client in (other, member, member)] == [False, True, False]


@covers(HttpNetwork, "list_security_groups")
def test_a_shared_group_is_listed_and_used_but_not_changed(cloud, nets, service, member, other, group, undo):
    key, project = group["id"], cloud.other.project_id
    port = other.create_port({"network_id": nets.foreign})["id"]
    undo(service.delete_port, port)
    assert refusal(cloud, other.update_port, port, {"security_groups": [key]}) == (404, errors.SecurityGroupNotFound)
    grant = {"object_type": "security_group", "object_id": key, "action": "access_as_shared", "target_tenant": project}
    policy = make(cloud, undo, cloud.member, "rbac_policy", **grant)
    assert refusal(cloud, make, cloud, undo, cloud.member, "rbac_policy", **grant) == (409, RemoteConflict)
    everybody = grant | {"target_tenant": "*"}
    assert refusal(cloud, make, cloud, undo, cloud.member, "rbac_policy", **everybody) == (403, RemoteForbidden)
    assert other.list_security_groups(project, id=key) == member.list_security_groups(id=key, shared=True) == []
    (shown,) = other.list_security_groups(id=key, shared=True)
    fields(shown, {"shared": True, "project_id": cloud.member.project_id, "name": "contract"})
    assert refusal(cloud, other.update_security_group, key, {"name": "a"}) == (403, RemoteForbidden)
    assert refusal(cloud, other.delete_security_group, key) == (403, RemoteForbidden)
    rule = {"security_group_id": key, "direction": "ingress"}
    assert refusal(cloud, other.create_security_group_rule, rule) == (403, RemoteForbidden)
    assert other.update_port(port, {"security_groups": [key]})["security_groups"] == [key]
    undo(service.update_port, port, {"security_groups": []})
    revoke = cloud.rest("neutron", cloud.member).call
    assert refusal(cloud, revoke, "DELETE", f"/v2.0/rbac-policies/{policy}") == (409, RemoteConflict)


# -- floating IPs and quotas -----------------------------------------------------------------------------------------


@covers(HttpNetwork, "create_floatingip", "update_floatingip", "list_floatingips", "delete_floatingip")
def test_a_floating_ip_leads_to_a_port_behind_a_router(cloud, nets, service, member, other, bound, undo):
    router = make(cloud, undo, cloud.member, "router", external_gateway_info={"network_id": nets.external})
    change, subnet = cloud.rest("neutron", cloud.member).call, {"subnet_id": nets.subnet}
    first, second = (member.create_floatingip({"floating_network_id": nets.external}) for _ in range(2))
    key, fixed = first["id"], service.show_port(bound)["fixed_ips"][0]["ip_address"]
    target = {"port_id": bound, "fixed_ip_address": fixed}
    for one in (first, second):
        undo(service.delete_floatingip, one["id"])
    fields(first, {"floating_network_id": nets.external, "floating_ip_address": str} | dict.fromkeys(target))
    assert refusal(cloud, member.update_floatingip, key, target) == (404, RemoteNotFound)
    change("PUT", f"/v2.0/routers/{router}/add_router_interface", json=subnet)
    undo(change, "PUT", f"/v2.0/routers/{router}/remove_router_interface", json=subnet)
    undo(service.delete_floatingip, key)
    fields(member.update_floatingip(key, target), target)
    assert refusal(cloud, member.update_floatingip, second["id"], target) == (409, RemoteConflict)
    assert refusal(cloud, other.update_floatingip, key, {"port_id": None}) == (404, errors.FloatingIpNotFound)
    assert ids_of(service.list_floatingips([bound])) == {key}
    assert ids_of(member.list_floatingips(floating_ip_address=first["floating_ip_address"])) == {key}
    assert ids_of(member.list_floatingips(tenant_id=cloud.member.project_id)) >= {key, second["id"]}
    assert other.list_floatingips(id=key) == service.list_floatingips([]) == []
    fields(member.update_floatingip(key, {"port_id": None}), dict.fromkeys(target))
    assert [client.delete_floatingip(key) for client in (other, member, member)] == [False, True, False]


@covers(HttpNetwork, "create_floatingip")
def test_refusals_of_a_new_floating_ip(cloud, nets, member, other, limit, undo):
    full = make(cloud, undo, cloud.admin, "network", **{"router:external": True})
    make_subnet(cloud, undo, cloud.admin, full, "198.18.3.0/30")
    undo(member.delete_floatingip, member.create_floatingip({"floating_network_id": full})["id"])
    limit(floatingip=0)
    cases = [
        (member, full, 409, errors.NoMoreFixedIps),
        (member, nets.own, 400, RemoteInvalid),
        (member, ABSENT, 404, RemoteNotFound),
        (other, nets.external, 409, QuotaExceeded),
    ]
    found = [refusal(cloud, client.create_floatingip, {"floating_network_id": net}) for client, net, *_ in cases]
    assert found == [case[2:] for case in cases]


@covers(HttpNetwork, "get_quota_usage")
def test_a_project_reads_only_its_own_quotas(cloud, nets, service, member, other, limit, undo):
    project = cloud.other.project_id
    limit(port=77, floatingip=-1)
    _, used = other.get_quota_usage(project, "port")
    undo(other.delete_port, other.create_port({"network_id": nets.foreign})["id"])
    for client in (service, other):
        assert client.get_quota_usage(project, "port") == (77, used + 1)
    assert refusal(cloud, member.get_quota_usage, project, "port") == (403, RemoteForbidden)
