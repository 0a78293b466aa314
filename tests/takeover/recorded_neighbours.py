"""Neutron and Cinder as they were beside the recorded Nova, derived from its info caches and block device mappings."""

import json
from copy import deepcopy
from functools import cache

from kilonova.clients.volumes import VolumeNotFound
from kilonova.takeover.formats.interfaces import NeutronCache
from kilonova.takeover.importing.neighbours import CinderCache, Neighbours
from tests.takeover import recorded


def _select(rows, filters):
    wanted = {
        name: value if isinstance(value, list) else [value] for name, value in filters.items() if name != "fields"
    }
    return [deepcopy(row) for row in rows if all(row[name] in values for name, values in wanted.items())]


class RecordedNeighbours:
    """The clients of both services. A test may change the dictionaries, which have the services' documents by id.

    A volume's `attachments` have the keys attachment_id, server_id and host_name.
    """

    def __init__(self):
        self.networks, self.subnets, self.ports, self.floating_ips, self.volumes = deepcopy(_derive())

    def connect(self):
        return Neighbours(NeutronCache(self), CinderCache(self))

    def list_networks(self, ids):
        return _select(self.networks.values(), {"id": ids})

    def list_subnets(self, **filters):
        return _select(self.subnets.values(), filters)

    def list_ports(self, **filters):
        return _select(self.ports.values(), filters)

    def list_floatingips(self, port_ids):
        return _select(self.floating_ips.values(), {"port_id": port_ids})

    def show(self, _ctx, volume):
        if volume not in self.volumes:
            raise VolumeNotFound(volume=volume)
        return deepcopy(self.volumes[volume])

    def list_attachments(self, _ctx, all_tenants, instance_id=None, **filters):
        rows = [
            {"id": row["attachment_id"], "volume_id": volume["id"], "instance": row["server_id"], "status": "attached"}
            for volume in self.volumes.values()
            for row in volume["attachments"]
        ]
        return _select(rows, filters | ({"instance": instance_id} if instance_id else {}))

    def iter_attachment_pages(self, ctx, **filters):
        yield self.list_attachments(ctx, **filters)


@cache
def _derive():
    documents = networks, subnets, ports, floating_ips, volumes = {}, {}, {}, {}, {}
    for database in recorded.DATABASES[1:4]:
        servers = {row["uuid"]: row for row in recorded.list_rows(database, "instances") if not row["deleted"]}
        for row in recorded.list_rows(database, "instance_info_caches"):
            for vif in json.loads(row["network_info"] or "[]") if row["instance_uuid"] in servers else ():
                network = vif["network"]
                networks[network["id"]] = {"id": network["id"], "name": network["label"], "mtu": network["meta"]["mtu"]}
                ports[vif["id"]] = _to_port(vif, servers[row["instance_uuid"]])
                for subnet in network["subnets"]:
                    key = _get_subnet_id(network, subnet)
                    subnets[key] = {"id": key, "network_id": network["id"], "cidr": subnet["cidr"], "enable_dhcp": True}
                    subnets[key]["gateway_ip"] = subnet["gateway"]["address"]
                    floating_ips |= {row["floating_ip_address"]: row for row in _list_floating_ips(vif, subnet)}
        for row in recorded.list_rows(database, "block_device_mapping"):
            if row["volume_id"] and not row["deleted"]:
                server = servers[row["instance_uuid"]]
                attached = {
                    "attachment_id": row["attachment_id"],
                    "server_id": server["uuid"],
                    "host_name": server["host"],
                }
                volumes[row["volume_id"]] = {"id": row["volume_id"], "status": "in-use", "attachments": [attached]}
    return documents


def _get_subnet_id(network, subnet):
    return f"{network['id'][:8]}-{subnet['cidr']}"


def _list_floating_ips(vif, subnet):
    return [
        {"port_id": vif["id"], "fixed_ip_address": fixed["address"], "floating_ip_address": floating["address"]}
        for fixed in subnet["ips"]
        for floating in fixed["floating_ips"]
    ]


def _to_port(vif, server):
    network = vif["network"]
    return {
        "id": vif["id"],
        "device_id": server["uuid"],
        "device_owner": "compute:nova",
        "network_id": network["id"],
        "mac_address": vif["address"],
        "fixed_ips": [
            {"ip_address": row["address"], "subnet_id": _get_subnet_id(network, subnet)}
            for subnet in network["subnets"]
            for row in subnet["ips"]
        ],
        "status": "ACTIVE" if vif["active"] else "DOWN",
        "binding:host_id": server["host"],
        **{f"binding:{name}": vif[key] for name, key in _BINDING.items()},
    }


_BINDING = {"vif_type": "type", "vif_details": "details", "vnic_type": "vnic_type", "profile": "profile"}
