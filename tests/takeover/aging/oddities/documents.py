"""Oddities of the serialized objects in `instance_extra` and `request_specs`."""

import json

from tests.takeover.aging.catalogue import exists, is_active, is_deleted, is_placed, of_server
from tests.takeover.aging.old_cloud import downgrade, get_fields, serialize


def has_key(server):
    return exists(server) and bool(server.row["key_name"])


def is_in_group(server):
    return exists(server) and bool(server.groups)


def _build_topology(server, version, **fields):
    cpus = list(range(server.row["vcpus"]))
    cell = serialize("InstanceNUMACell", version, id=0, cpuset=cpus, memory=server.row["memory_mb"], pagesize=None)
    get_fields(cell).update(fields)
    return serialize("InstanceNUMATopology", "1.1", instance_uuid=server.uuid, cells=[cell])


def _set_topology(server, topology):
    server.update("instance_extra", numa_topology=json.dumps(topology))
    server.expect(has_topology=True)
    server.operable = False  # the hosts have no NUMA cells


@of_server("extra.flavor", exists)
def flavor_of_kilo(server):
    with server.edit("instance_extra", "flavor") as flavors:
        downgrade(flavors["cur"], "1.1", "description", "disabled", "is_public")


@of_server("extra.flavor")
def flavor_from_system_metadata(server):
    """The migration to `instance_extra` knew only the values of the system metadata."""
    with server.edit("instance_extra", "flavor") as flavors:
        times = ("created_at", "updated_at", "deleted_at", "deleted")
        downgrade(flavors["cur"], "1.1", "description", "disabled", "is_public", *times)
        get_fields(flavors["cur"]).update(vcpu_weight=None, extra_specs={})


@of_server("extra.flavor")
def deleted_flavor(server):
    with server.edit("instance_extra", "flavor") as flavors:
        get_fields(flavors["cur"]).update(id=4711, flavorid="former", name="m1.former", deleted=True)
    server.set(instance_type_id=4711)
    server.expect(flavor_name="m1.former")


@of_server("extra.flavor")
def flavor_with_obsolete_extra_specs(server):
    """Nova validates extra specs only since Ussuri, and ignores those that it does not know."""
    specs = {"ssd": "true", "hw:cpu_max_socket": "2", "vmware:hw_version": "vmx-09", "quota:disk_read_iops_sec": "500"}
    with server.edit("instance_extra", "flavor") as flavors:
        get_fields(flavors["cur"])["extra_specs"] |= specs | {"hw_rng:allowed": "yes", "hw:boot_menu": "On"}


@of_server("extra.flavor state", is_active)
def flavors_of_a_failed_resize(server):
    with server.edit("instance_extra", "flavor") as flavors:
        flavors["old"], flavors["new"] = flavors["cur"], json.loads(json.dumps(flavors["cur"]))
        get_fields(flavors["new"]).update(memory_mb=8192, name="m1.larger")


@of_server("extra.context state", is_placed)
def context_of_an_ended_migration(server):
    fields = {"instance_uuid": server.uuid, "migration_id": 4711, "old_numa_topology": None, "new_numa_topology": None}
    server.update("instance_extra", migration_context=json.dumps(serialize("MigrationContext", "1.0", **fields)))


@of_server("extra.numa", is_placed)
def topology_of_juno(server):
    """It is no serialized object."""
    cpus = ",".join(map(str, range(server.row["vcpus"])))
    _set_topology(server, {"cells": [{"id": 0, "cpus": cpus, "mem": {"total": server.row["memory_mb"]}}]})


@of_server("extra.numa", is_placed)
def topology_of_kilo(server):
    _set_topology(server, _build_topology(server, "1.2", cpu_pinning_raw=None, cpu_topology=None))


@of_server("extra.numa spec.numa", is_placed)
def pinned_cpus_without_pcpuset(server):
    """Before Victoria, `cpuset` had the dedicated CPUs."""
    policy = {"cpu_policy": "dedicated", "cpu_thread_policy": None, "cpuset_reserved": None}
    pinning = {str(cpu): cpu + 4 for cpu in range(server.row["vcpus"])}
    _set_topology(server, _build_topology(server, "1.4", cpu_pinning_raw=pinning, **policy))
    with server.edit_spec() as spec:
        spec["numa_topology"] = _build_topology(server, "1.4", cpu_pinning_raw=None, **policy)


@of_server("extra.pci", exists)
def null_pci_requests(server):
    server.update("instance_extra", pci_requests=None)


@of_server("extra.pci", is_placed)
def pci_request_of_a_detached_port(server):
    """It lacks the fields of Queens and Stein."""
    request = {"count": 1, "spec": [{"physical_network": "physnet1"}], "alias_name": None, "is_new": False}
    server.update("instance_extra", pci_requests=json.dumps([request | {"request_id": server.cloud.new_uuid()}]))
    server.operable = False


@of_server("extra.cpu", is_placed)
def stored_cpu_model(server):
    topology = serialize("VirtCPUTopology", "1.0", sockets=server.row["vcpus"], cores=1, threads=1)
    fields = {"arch": None, "vendor": None, "model": None, "mode": "host-model", "match": "exact", "features": []}
    model = serialize("VirtCPUModel", "1.0", topology=topology, **fields)
    server.update("instance_extra", vcpu_model=json.dumps(model))


@of_server("extra.keys", has_key)
def key_pair_only_in_instances(server):
    """Before Newton, servers had no copy of their key pair."""
    server.update("instance_extra", keypairs=None)


@of_server("extra.keys", has_key)
def key_pair_that_was_deleted_before_newton(server):
    server.set(key_name="former")
    server.update("instance_extra", keypairs=json.dumps(serialize("KeyPairList", "1.2", objects=[])))
    server.expect(key_name="former")


@of_server("extra")
def duplicate_extra_row(server):
    server.cell.insert_like("instance_extra", server.select("instance_extra")[0])


@of_server("extra", is_deleted)
def deleted_server_without_extra_row(server):
    """An interrupted `archive_deleted_rows` has moved only the rows that refer to it."""
    for table in ("instance_extra", "instance_info_caches", "block_device_mapping", "instance_system_metadata"):
        server.delete(table)
    server.expected.clear()


@of_server("spec", exists)
def no_request_spec(server):
    server.delete("request_specs")


@of_server("spec", is_deleted)
def deleted_server_without_request_spec(server):
    server.delete("request_specs")


@of_server("spec")
def request_spec_of_newton(server):
    """The migration that made specs for older servers has left out the project."""
    with server.edit("request_specs", "spec") as document:
        later = ("user_id", "is_bfv", "requested_resources", "security_groups", "requested_destination")
        downgrade(document, "1.5", *later)
        get_fields(document).update(project_id=None, pci_requests=None)
        downgrade(get_fields(document)["flavor"], "1.1", "description")


@of_server("spec.hosts", is_placed)
def request_spec_with_forced_host(server):
    with server.edit_spec() as spec:
        spec.update(force_hosts=["former"], force_nodes=["former.example"])


@of_server("spec.hosts", is_placed)
def request_spec_with_state_of_a_move(server):
    """Nova bugs 1669054, 1718512 and 1797580."""
    with server.edit_spec() as spec:
        nodes = serialize("ComputeNodeList", "1.14", objects=[])
        spec["retry"] = serialize("SchedulerRetries", "1.1", num_attempts=3, hosts=nodes)
        spec["requested_destination"] = serialize("Destination", "1.0", host="former", node="former")
        spec["ignore_hosts"] = [node["host"] for node in server.cloud.nodes[server.cell]]


@of_server("spec.count")
def request_spec_of_several_servers(server):
    with server.edit_spec() as spec:
        spec["num_instances"] = 50


@of_server("spec.limits")
def request_spec_with_nulls(server):
    with server.edit_spec() as spec:
        spec.update(limits=None, pci_requests=None, availability_zone=None)


@of_server("spec.image")
def request_spec_without_image(server):
    with server.edit_spec() as spec:
        spec["image"] = None


@of_server("spec.image")
def request_spec_with_bare_image(server):
    with server.edit_spec() as spec:
        properties = serialize("ImageMetaProps", "1.12", hw_architecture="x86_64", hw_vm_mode="hvm")
        spec["image"] = serialize("ImageMeta", "1.8", properties=properties, min_disk=0, disk_format="qcow2")


@of_server("spec.flavor")
def request_spec_with_flavor_of_a_failed_resize(server):
    """Nova moves such a server with its real flavor."""
    with server.edit_spec() as spec:
        get_fields(spec["flavor"]).update(memory_mb=8192, name="m1.larger")
    del server.expected["requested_memory_mb"]


@of_server("spec.hints", lambda server: exists(server) and not server.groups)
def request_spec_with_obsolete_hints(server):
    with server.edit_spec() as spec:
        spec["scheduler_hints"] = {"target_cell": ["top!child"], "query": ['[">=", "$free_ram_mb", 1]'], "own": []}


@of_server("spec.group", is_in_group)
def request_spec_with_group_of_ocata(server):
    """Nova bug 1830747: only the hint has the group's UUID."""
    with server.edit_spec() as spec:
        members = {"members": [server.cloud.new_uuid()], "hosts": ["former"]}
        spec["instance_group"] = serialize("InstanceGroup", "1.10", policies=["anti-affinity"], **members)


@of_server("spec.group spec.hints", is_in_group)
def request_spec_with_deleted_group(server):
    group = server.cloud.new_uuid()
    with server.edit_spec() as spec:
        get_fields(spec["instance_group"]).update(uuid=group, id=4711)
        spec["scheduler_hints"] = {"group": [group]}
    server.delete("instance_group_member")
    server.expect(groups=0)


@of_server("spec.group", is_in_group)
def duplicate_group_member(server):
    server.insert("instance_group_member", group_id=server.groups[0]["group_id"])
    del server.expected["groups"]
