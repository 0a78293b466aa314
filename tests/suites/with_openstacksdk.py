"""Updates a server with openstacksdk as Terraform would. Runs in the Python environment of the client.

Like Terraform, it waits for a status and nothing else, and then goes on at once.
"""

from __future__ import annotations

import time
from typing import Any

import openstack

cloud = openstack.connect("kilonova")
compute, network = cloud.compute, cloud.network


def becomes(status: str) -> Any:
    """The server once it has the status."""
    return compute.wait_for_server(compute.get_server(server.id), status, interval=0.1)


first = cloud.image.find_image("cirros-0.6.3-x86_64-disk", ignore_missing=False)
second = next(image for image in cloud.image.images() if image.id != first.id)
other = network.create_network(name="other")
network.create_subnet(network_id=other.id, cidr="127.102.0.0/24", ip_version=4)
server = cloud.create_server("web", image=first, flavor="m1.nano", network="private", auto_ip=False, wait=True)
volume = cloud.create_volume(1)
cloud.attach_volume(server, volume)

compute.resize_server(server, compute.find_flavor("m1.small", ignore_missing=False))
becomes("VERIFY_RESIZE")
compute.confirm_server_resize(server)
assert becomes("ACTIVE").flavor.original_name == "m1.small"

(old,) = compute.server_interfaces(server)
compute.delete_server_interface(old, server)
while list(compute.server_interfaces(server)):
    time.sleep(0.1)
address = compute.create_server_interface(server, net_id=other.id).fixed_ips[0]["ip_address"]

compute.rebuild_server(server, second.id)
assert becomes("ACTIVE").image.id == second.id

compute.shelve_server(server)
becomes("SHELVED_OFFLOADED")
compute.unshelve_server(server)
shown = becomes("ACTIVE")
assert (shown.image.id, shown.flavor.original_name) == (second.id, "m1.small")
assert {name: [one["addr"] for one in found] for name, found in shown.addresses.items()} == {"other": [address]}
assert [one.id for one in shown.attached_volumes] == [volume.id]

cloud.delete_server(server.id, wait=True)
cloud.delete_volume(volume.id)
network.delete_network(other)
assert list(network.ports(device_id=server.id)) == list(cloud.image.images(owner=cloud.current_project_id)) == []
assert compute.get_limits().absolute.total_cores_used == 0
