"""Oddities of services, compute nodes, host mappings and aggregates."""

import json

from tests.takeover.aging.catalogue import of_cloud
from tests.takeover.aging.old_cloud import LONG_AGO


def _update_node(cloud, **values):
    node = cloud.random.choice(cloud.nodes[cloud.cell])
    cloud.cell.update("compute_nodes", {"id": node["id"]}, **values)
    cloud.expect("cell1", f"SELECT host FROM compute_nodes WHERE uuid = '{node['uuid']}'", (node["host"],))


def _add_service(cloud, host, binary="nova-compute", **columns):
    row = {"topic": binary.removeprefix("nova-"), "report_count": 9, "disabled": 0, "forced_down": 0, "version": 74}
    times = {"created_at": LONG_AGO, "updated_at": LONG_AGO, "last_seen_up": LONG_AGO, "deleted": 0}
    return cloud.cell.insert("services", host=host, binary=binary, **row | times | {"uuid": cloud.new_uuid()} | columns)


def _add_node(cloud, host, service, **columns):
    names = {"host": host, "hypervisor_hostname": host, "uuid": cloud.new_uuid(), "service_id": service}
    unused = {"running_vms": 0, "vcpus_used": 0, "updated_at": LONG_AGO}
    return cloud.cell.insert_like("compute_nodes", cloud.nodes[cloud.cell][0], **names | unused | columns)


def _map(cloud, host):
    cloud.api.insert("host_mappings", host=host, cell_id=cloud.cell_id)


@of_cloud()
def node_without_ratios(cloud):
    _update_node(cloud, cpu_allocation_ratio=0.0, ram_allocation_ratio=0.0, disk_allocation_ratio=None)


@of_cloud()
def node_without_service_id(cloud):
    """Nova did not set it from Kilo to Bobcat."""
    _update_node(cloud, service_id=None, mapped=None)


@of_cloud()
def node_with_null_documents(cloud):
    _update_node(cloud, stats=None, metrics=None, supported_instances=None, cpu_info="", disk_available_least=None)


@of_cloud()
def node_with_documents_of_juno(cloud):
    cell = {"id": 0, "cpus": "0,1,2,3", "cpu_usage": 0, "mem": {"total": 4096, "used": 0}}
    _update_node(cloud, numa_topology=json.dumps({"cells": [cell]}), pci_stats="[]", extra_resources="{}")


@of_cloud()
def host_that_was_switched_off(cloud):
    service = _add_service(cloud, "switched-off", disabled=1, disabled_reason=None, forced_down=1)
    _add_node(cloud, "switched-off", service)
    _map(cloud, "switched-off")


@of_cloud()
def host_that_was_never_mapped(cloud):
    _add_node(cloud, "unmapped", _add_service(cloud, "unmapped", disabled=1), mapped=0)


@of_cloud()
def service_without_node(cloud):
    """Its `nova-compute` has never reached libvirt."""
    _add_service(cloud, "without-node", last_seen_up=None, updated_at=None, report_count=0)


@of_cloud()
def node_of_a_deleted_service(cloud):
    service = _add_service(cloud, "without-service")
    _add_node(cloud, "without-service", service)
    cloud.cell.soft_delete("services", id=service)


@of_cloud()
def second_node_after_a_change_of_domain(cloud):
    node = cloud.random.choice(cloud.nodes[cloud.cell])
    _add_node(cloud, node["host"], node["service_id"], hypervisor_hostname=f"{node['host']}.localdomain")
    cloud.expect("cell1", f"SELECT host FROM compute_nodes WHERE uuid = '{node['uuid']}'", (node["host"],))


@of_cloud()
def host_that_was_registered_again(cloud):
    host = cloud.nodes[cloud.cell][0]["host"]
    service = _add_service(cloud, host, deleted=4711, version=9, uuid=None)
    _add_node(cloud, host, service, deleted=4711, uuid=None)
    cloud.expect("cell1", f"SELECT count(*) FROM services WHERE host = '{host}'", (1,))


@of_cloud()
def mapping_of_a_removed_host(cloud):
    _map(cloud, "removed")


@of_cloud()
def services_that_nova_no_longer_has(cloud):
    for binary in ("nova-cert", "nova-consoleauth", "nova-network", "nova-ec2"):
        _add_service(cloud, "former-controller", binary, version=0, last_seen_up=None)


@of_cloud()
def services_in_cell0(cloud):
    """The API's `[database]` has named cell0."""
    row = {"host": "controller", "report_count": 0, "disabled": 0, "deleted": 0, "uuid": cloud.new_uuid()}
    cloud.cell0.insert("services", binary="nova-osapi_compute", version=74, forced_down=0, created_at=LONG_AGO, **row)


@of_cloud()
def ironic_node(cloud):
    service, name = _add_service(cloud, "ironic"), cloud.new_uuid()
    _add_node(cloud, "ironic", service, hypervisor_type="ironic", hypervisor_hostname=name, uuid=name, cpu_info="")
    _map(cloud, "ironic")


@of_cloud()
def pci_devices_of_ocata(cloud):
    """They have no UUID, and one is claimed by a server that has been archived."""
    node = cloud.nodes[cloud.cell][0]["id"]
    kind = {"vendor_id": "8086", "product_id": "10ed", "dev_type": "type-PCI", "label": "label_8086_10ed"}
    for number, (status, user) in enumerate((("claimed", cloud.new_uuid()), ("removed", None))):
        row = {"address": f"0000:81:00.{number}", "status": status, "instance_uuid": user, "extra_info": "{}"}
        cloud.cell.insert("pci_devices", compute_node_id=node, deleted=0, **kind, **row)


@of_cloud()
def aggregate_with_removed_host(cloud):
    aggregate = cloud.api.insert("aggregates", name="former-rack", uuid=cloud.new_uuid(), created_at=LONG_AGO)
    cloud.api.insert("aggregate_hosts", aggregate_id=aggregate, host="removed-long-ago")
    cloud.api.insert("aggregate_metadata", aggregate_id=aggregate, key="availability_zone", value="former:zone")
    cloud.expect("api", "SELECT count(*) FROM aggregates WHERE name = 'former-rack'", (1,))


@of_cloud()
def aggregate_that_placement_lacks(cloud):
    """It is older than Rocky, and `sync_aggregates` has never run."""
    aggregate = cloud.api.insert("aggregates", name="ssd", uuid=cloud.new_uuid(), created_at=LONG_AGO)
    cloud.api.insert("aggregate_hosts", aggregate_id=aggregate, host="sim-0001")
    cloud.api.insert("aggregate_metadata", aggregate_id=aggregate, key="ssd", value="")
    cloud.expect("api", f"SELECT host FROM aggregate_hosts WHERE aggregate_id = {aggregate}", ("sim-0001",))
