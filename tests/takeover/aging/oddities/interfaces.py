"""Oddities of a server's info cache and virtual interfaces, and of its ports in Neutron."""

from contextlib import contextmanager

from tests.takeover.aging.catalogue import is_offloaded, is_placed, of_server


def has_port(server):
    return is_placed(server) and bool(server.vifs)


def has_two_ports(server):
    return is_placed(server) and len(server.vifs) > 1


@contextmanager
def _edit_last_vif(server):
    with server.edit("instance_info_caches", "network_info") as vifs:
        yield vifs[-1]


def _expect_ports_in_any_order(server):
    server.expect(port_set=set(server.expected.pop("ports")))


@of_server("cache", has_port)
def empty_info_cache(server):
    """Nova bug 1751923."""
    server.update("instance_info_caches", network_info="[]")
    _expect_ports_in_any_order(server)


@of_server("cache", has_port)
def no_info_cache(server):
    server.delete("instance_info_caches")
    _expect_ports_in_any_order(server)


@of_server("cache", has_port)
def deleted_info_cache(server):
    """An operator has restored a deleted server, and has forgotten this row."""
    server.cell.soft_delete("instance_info_caches", instance_uuid=server.uuid)


@of_server("cache", has_two_ports)
def info_cache_without_second_port(server):
    with server.edit("instance_info_caches", "network_info") as vifs:
        vifs.pop()


@of_server("cache", has_port)
def port_twice_in_info_cache(server):
    with server.edit("instance_info_caches", "network_info") as vifs:
        vifs.append(vifs[-1])


@of_server("cache.type", has_port)
def failed_binding_in_info_cache(server):
    """Nova bug 1784579. Neutron has bound the port since."""
    with _edit_last_vif(server) as vif:
        vif.update(type="binding_failed", details={}, ovs_interfaceid=None)
        vif["network"]["bridge"] = None
    server.expect(vif_types={"ovs"})


@of_server("cache.type", has_port)
def unbound_port_in_info_cache(server):
    with _edit_last_vif(server) as vif:
        vif.update(type="unbound", details={}, active=False)
    server.expect(vif_types={"ovs"})


@of_server("cache.type cache.profile cache.subnet", has_port)
def info_cache_of_icehouse(server):
    with _edit_last_vif(server) as vif:
        for name in ("vnic_type", "profile", "details", "preserve_on_delete", "delegate_create", "active"):
            del vif[name]
        vif["network"]["meta"] = {"injected": False, "tenant_id": server.row["project_id"]}
        vif["network"]["subnets"][0]["meta"] = {}


@of_server("cache.type", has_port)
def hybrid_plugging_in_info_cache(server):
    with _edit_last_vif(server) as vif:
        vif.update(details={"port_filter": True, "ovs_hybrid_plug": True}, delegate_create=False)


@of_server("cache.profile", has_port)
def profile_of_a_failed_live_migration(server):
    with _edit_last_vif(server) as vif:
        vif["profile"] = {"migrating_to": server.find_other_node()["host"]}
    server.cloud.neighbours.update_port(vif["id"], profile=vif["profile"])


@of_server("cache.profile", has_port)
def null_profile_in_info_cache(server):
    with _edit_last_vif(server) as vif:
        vif.update(profile=None, active=False)


@of_server("cache.subnet", has_port)
def released_floating_ip_in_info_cache(server):
    with _edit_last_vif(server) as vif:
        address = {"address": "172.24.4.254", "type": "floating", "version": 4, "meta": {}}
        vif["network"]["subnets"][0]["ips"][0]["floating_ips"].append(address)


@of_server("cache.subnet", has_port)
def deleted_subnet_in_info_cache(server):
    with _edit_last_vif(server) as vif:
        subnet = vif["network"]["subnets"][0]
        subnet["cidr"], subnet["gateway"]["address"] = "192.0.2.0/24", "192.0.2.1"
        subnet["ips"][0]["address"] = "192.0.2.7"


@of_server("cache.subnet", has_port)
def subnet_with_routes_and_without_gateway(server):
    with _edit_last_vif(server) as vif:
        subnet = vif["network"]["subnets"][0]
        route = {"cidr": "192.0.2.0/24", "gateway": subnet["gateway"], "interface": None, "meta": {}}
        subnet.update(routes=[route], gateway={"address": None, "type": "gateway", "version": None, "meta": {}})
        subnet["dns"] = [{"address": "10.0.0.2", "type": "dns", "version": 4, "meta": {}}]
        subnet["meta"] = {"dhcp_server": "10.0.0.2"}


@of_server("cache.subnet", has_port)
def info_cache_without_subnets(server):
    with _edit_last_vif(server) as vif:
        vif["network"]["subnets"] = []


@of_server("cache.label", has_port)
def former_network_name_in_info_cache(server):
    with _edit_last_vif(server) as vif:
        vif["network"]["label"] = ""


@of_server("cache.type", lambda server: is_offloaded(server) and bool(server.vifs))
def offloaded_server_with_bound_port(server):
    """Before Antelope, offloading left the binding."""
    with _edit_last_vif(server) as vif:
        vif["type"] = "ovs"
    server.cloud.neighbours.update_port(vif["id"], host=server.find_other_node()["host"], vif_type="ovs")


@of_server("cache", has_port)
def port_deleted_in_neutron(server):
    """Nova has missed the event."""
    server.cloud.neighbours.delete_port(server.expected["ports"].pop())


@of_server("cache", has_port)
def port_detached_in_neutron(server):
    port = server.expected["ports"].pop()
    server.cloud.neighbours.update_port(port, device_id="", device_owner="", host="", vif_type="unbound")


@of_server("cache.type", has_port)
def port_bound_to_former_host(server):
    server.cloud.neighbours.update_port(server.vifs[-1]["id"], host=server.find_other_node()["host"])
    server.has_unbound_port = True


@of_server("cache", has_port)
def binding_that_has_failed_in_neutron(server):
    """The host's agent was down. The guest has kept its connection."""
    with _edit_last_vif(server) as vif:
        vif.update(type="binding_failed", details={})
    server.cloud.neighbours.update_port(vif["id"], vif_type="binding_failed")
    server.has_unbound_port = True
    server.expect(vif_types={"ovs"})


@of_server("interfaces", has_port)
def no_virtual_interfaces(server):
    """Before Newton, Neutron's ports had no such rows."""
    server.delete("virtual_interfaces")


@of_server("interfaces", has_port)
def virtual_interface_of_a_former_port(server):
    port = server.cloud.new_uuid()
    server.insert("virtual_interfaces", uuid=port, address=f"fa:16:3e:00:00:01/{port}", tag="former")


@of_server("interfaces", has_port)
def virtual_interface_of_nova_network(server):
    server.insert("virtual_interfaces", uuid=server.cloud.new_uuid(), address=server.vifs[0]["address"], network_id=1)
