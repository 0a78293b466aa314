"""Runs with the Python of a Nova release: reads each server with Nova's own classes, and stores it again with them.

So the documents in the rows are those that the release writes. It also creates a server, and prints what it has read.
Arguments: the nova.conf.
"""

import json
import sys
import uuid

from nova import config, context, exception, objects
from nova.db.main import api as database

config.parse_args(["nova"], default_config_files=sys.argv[1:])
objects.register_all()

DOCUMENTS = ("flavor", "numa_topology", "pci_requests", "keypairs", "trusted_certs", "device_metadata", "resources")
OTHERS = ("metadata", "system_metadata", "info_cache", "tags", "fault")


def store_again(cell, server):
    for name in (*DOCUMENTS, *OTHERS):
        getattr(server, name)
    server._changed_fields.update(DOCUMENTS)
    server.save()
    server.info_cache.network_info = server.info_cache.network_info
    server.info_cache.save()
    spec = objects.RequestSpec.get_by_instance_uuid(cell, server.uuid)
    spec.flavor = spec.flavor
    spec.save()
    actions = objects.InstanceActionList.get_by_instance_uuid(cell, server.uuid)
    return {
        "name": server.display_name,
        "flavor": spec.flavor.name,
        "image": server.image_meta.properties.get("hw_architecture"),
        "ports": [vif["id"] for vif in server.get_network_info()],
        "devices": len(objects.BlockDeviceMappingList.get_by_instance_uuid(cell, server.uuid)),
        "events": sum(len(objects.InstanceActionEventList.get_by_action(cell, action.id)) for action in actions),
        "ec2": find_ec2_id(cell, server),
        "flavorid": server.flavor.flavorid,
        "zones": [server.availability_zone, spec.availability_zone],
        "keys": [key.public_key for key in server.keypairs],
        "tags": sorted(tag.tag for tag in server.tags),
        "pci": [device.address for device in objects.PciDeviceList.get_by_instance_uuid(cell, server.uuid)],
    }


def find_ec2_id(cell, server):
    try:
        return objects.EC2InstanceMapping.get_by_uuid(cell, server.uuid).id
    except exception.InstanceNotFound:
        return None


def read_settings(admin, user):
    return {
        "keys": sorted(key.name for key in objects.KeyPairList.get_by_user(admin, user)),
        "flavors": {row.flavorid: row.extra_specs for row in objects.FlavorList.get_all(admin)},
        "aggregates": {row.name: row.metadata for row in objects.AggregateList.get_all(admin)},
        "groups": [row.name for row in objects.InstanceGroupList.get_all(admin)],
        "defaults": objects.Quotas.get_default_class(admin),
    }


def create_like(cell, mapping, model):
    fields = ("project_id", "user_id", "image_ref", "flavor", "instance_type_id")
    fields += ("vcpus", "memory_mb", "root_gb", "ephemeral_gb")
    server = objects.Instance(cell, uuid=str(uuid.uuid4()), **{name: getattr(model, name) for name in fields})
    server.update({"display_name": "new", "hostname": "new", "reservation_id": "r-new", "launch_index": 0})
    server.update({"vm_state": "shelved_offloaded", "power_state": 4})
    server.create()
    owner = {"instance_uuid": server.uuid, "project_id": server.project_id, "user_id": server.user_id}
    objects.InstanceMapping(cell, cell_mapping=mapping, **owner).create()
    spec = objects.RequestSpec.from_components(
        cell, server.uuid, model.image_meta, model.flavor, None, None, {}, None, None, user_id=server.user_id
    )
    spec.project_id = server.project_id
    spec.create()


def main():
    admin, servers, hosts = context.get_admin_context(), {}, []
    for mapping in objects.CellMappingList.get_all(admin):
        with context.target_cell(admin, mapping) as cell:
            found = objects.InstanceList.get_all(cell)
            servers |= {server.uuid: store_again(cell, server) for server in found}
            objects.MigrationList.get_by_filters(cell, {})
            hosts += [(node.host, node.service_id) for node in objects.ComputeNodeList.get_all(cell)]
            for service in objects.ServiceList.get_by_binary(cell, "nova-compute", include_disabled=True):
                assert service.version <= objects.service.SERVICE_VERSION, "nova-compute would refuse to start"
                database.service_update(cell, service.id, {"version": objects.service.SERVICE_VERSION})
            if mapping.name == "cell1":
                create_like(cell, mapping, found[0])
                settings = read_settings(admin, found[0].user_id)
    print(json.dumps({"servers": servers, "hosts": sorted(host for host, _ in hosts), "settings": settings}))


if __name__ == "__main__":
    main()
