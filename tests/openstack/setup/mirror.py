"""Gives the cloud with Nova the contents of `kilonova up`. The first argument names one of the functions below.

It runs on the controller as the administrator, and can be repeated.
"""

import sys

from keystoneauth1 import adapter

from kilonova.compute.initial_data import FLAVORS
from kilonova.embedded.images.bootstrap import DEFAULT_IMAGES
from kilonova.embedded.images.placeholders import build_empty_qcow2
from tests.openstack.setup.populate import ADMIN, ENDPOINTS, KEYSTONE, add_user, ensure, named

CATALOG = {name: ENDPOINTS[name] for name in ("glance", "neutron", "cinder")} | {
    "cinderv3": ("volumev3", "http://controller:8776/v3"),
    "nova": ("compute", "http://controller:8774/v2.1"),
    "placement": ("placement", "http://controller:8778"),
}


def connect(name, path=""):
    return adapter.Adapter(ADMIN, endpoint_override=CATALOG[name][1] + path)


def identity():
    add_user("demo", "demo", "member")
    add_user("alt_demo", "alt_demo", "member")
    add_user("admin", "demo", "admin")
    KEYSTONE.put(f"/domains/default/users/{ADMIN.get_user_id()}/roles/{named(KEYSTONE, 'role', 'admin')}")
    for name in ("glance", "neutron", "placement"):
        add_user(name, "service", "service")
    for name in ("cinder", "nova"):
        add_user(name, "service", "admin", "service")
    for name, (kind, url) in CATALOG.items():
        service_id = named(KEYSTONE, "service", name, type=kind)
        for interface in ("public", "internal"):
            key = {"service_id": service_id, "interface": interface}
            ensure(KEYSTONE, "/endpoints", "endpoint", key, url=url, region_id="RegionOne")


def images():
    glance = connect("glance", "/v2")
    for name, size in DEFAULT_IMAGES:
        if not glance.get(f"/images?name={name}").json()["images"]:
            fields = {
                "name": name,
                "visibility": "public",
                "disk_format": "qcow2",
                "container_format": "bare",
                "architecture": "x86_64",
                "description": f"A placeholder: an empty disk of {size} MiB without an operating system",
            }
            path = f"/images/{glance.post('/images', json=fields).json()['id']}/file"
            glance.put(path, data=build_empty_qcow2(size << 20), headers={"Content-Type": "application/octet-stream"})


def networks():
    neutron = connect("neutron", "/v2.0")
    external = {"router:external": True, "is_default": True, "port_security_enabled": False}
    public = named(neutron, "network", "public", **external)
    named(neutron, "subnet", "public-subnet", network_id=public, cidr="172.24.4.0/24", ip_version=4, enable_dhcp=False)
    demo = {"project_id": named(KEYSTONE, "project", "demo")}
    private = named(neutron, "network", "private", shared=True, **demo)
    subnet = named(neutron, "subnet", "private-subnet", network_id=private, cidr="10.0.0.0/16", ip_version=4, **demo)
    router = named(neutron, "router", "router1", external_gateway_info={"network_id": public}, **demo)
    if not neutron.get(f"/ports?device_id={router}&network_id={private}").json()["ports"]:
        neutron.put(f"/routers/{router}/add_router_interface", json={"subnet_id": subnet})


def volume_types():
    fields = {"description": "For several servers at once", "extra_specs": {"multiattach": "<is> True"}}
    ensure(connect("cinder"), "/types", "volume_type", {"name": "multiattach"}, **fields)


def check_pool():
    """Fail until Cinder's scheduler knows the pool: before that, a new volume would go to `error`."""
    assert connect("cinder").get("/scheduler-stats/get_pools").json()["pools"]


def check_host(name):
    """Fail until Placement has the host's inventory."""
    placement = connect("placement")
    (provider,) = placement.get(f"/resource_providers?name={name}").json()["resource_providers"]
    assert placement.get(f"/resource_providers/{provider['uuid']}/inventories").json()["inventories"]


def flavors():
    for name, flavor_id, ram, disk, vcpus in FLAVORS:
        named(connect("nova"), "flavor", name, id=flavor_id, vcpus=vcpus, ram=ram, disk=disk)


if __name__ == "__main__":
    parts = (identity, images, networks, volume_types, check_pool, check_host, flavors)
    {part.__name__: part for part in parts}[sys.argv[1]](*sys.argv[2:])
