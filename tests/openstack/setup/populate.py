"""Creates what the cloud has before the first test. The first argument names one of the functions below.

It runs on the controller as the administrator, and can be repeated.
"""

import os
import sys
from pathlib import Path

from keystoneauth1 import adapter, session
from keystoneauth1.identity import v3

from kilonova.tiny_image.build import PROPERTIES

PASSWORD = os.environ["OS_PASSWORD"]
ADMIN = session.Session(
    v3.Password(
        os.environ["OS_AUTH_URL"],
        username="admin",
        password=PASSWORD,
        project_name="admin",
        user_domain_id="default",
        project_domain_id="default",
    ),
    verify=os.environ["OS_CACERT"],
)
KEYSTONE = adapter.Adapter(ADMIN, endpoint_override=os.environ["OS_AUTH_URL"])
ENDPOINTS = {
    "glance": ("image", "http://controller:9292"),
    "neutron": ("network", "http://controller:9696"),
    "cinder": ("block-storage", "http://controller:8776/v3"),
    "barbican": ("key-manager", "http://controller:9311"),
    "manila": ("shared-file-system", "http://controller:8786/v2"),
    "cyborg": ("accelerator", "http://controller:6666/v2"),
    "heat": ("orchestration", "http://198.51.100.10:8004/v1/%(project_id)s"),  # guests know no name of the controller
    "heat-cfn": ("cloudformation", "http://198.51.100.10:8000/v1"),
    "octavia": ("load-balancer", "http://controller:9876"),
    "designate": ("dns", "http://controller:9001"),
    "ironic": ("baremetal", "http://controller:6385"),
}


def ensure(service, path, kind, key, /, **others):
    """Return the id of the resource that has the fields of `key`, which is created with the others if it is missing."""
    for found in service.get(path).json()[f"{kind}s"]:
        if key.items() <= found.items():
            return found["id"]
    return service.post(path, json={kind: key | others}).json()[kind]["id"]


def named(service, kind, name, /, **others):
    return ensure(service, f"/{kind}s", kind, {"name": name}, **others)


def add_user(name, project, *roles):
    project_id = named(KEYSTONE, "project", project, domain_id="default")
    user_id = named(KEYSTONE, "user", name, domain_id="default", password=PASSWORD)
    for role in roles:
        KEYSTONE.put(f"/projects/{project_id}/users/{user_id}/roles/{named(KEYSTONE, 'role', role)}")


def register(name):
    kind, url = ENDPOINTS[name]
    add_user(name, "service", "admin", "service")
    service_id = named(KEYSTONE, "service", name, type=kind)
    for interface in ("public", "internal"):
        key = {"service_id": service_id, "interface": interface}
        ensure(KEYSTONE, "/endpoints", "endpoint", key, url=url, region_id="RegionOne")


def identity():
    add_user("demo", "demo", "member")
    add_user("alt", "alt", "member")
    for name in ("glance", "neutron", "cinder"):
        register(name)


def barbican():
    register("barbican")


def manila():
    register("manila")


def share_type():
    manila = adapter.Adapter(ADMIN, endpoint_override=ENDPOINTS["manila"][1])
    ensure(manila, "/types", "share_type", {"name": "default"}, extra_specs={"driver_handles_share_servers": False})


def check_share_pools():
    """Fail until Manila's scheduler knows the back end."""
    headers = {"X-OpenStack-Manila-API-Version": "2.82"}
    assert list_pools(f"{ENDPOINTS['manila'][1]}/scheduler-stats/pools", headers)


def cyborg():
    register("cyborg")


def check_device(host):
    """Fail until Cyborg has reported a host's device to Placement."""
    path = f"/resource_providers?name={host}_FakeDevice&resources=FPGA:1&required=CUSTOM_FAKE_DEVICE"
    found = ADMIN.get(f"http://controller:8778{path}", headers={"OpenStack-API-Version": "placement 1.39"})
    assert found.json()["resource_providers"]


def heat():
    register("heat")
    register("heat-cfn")
    named(KEYSTONE, "role", "heat_stack_user")
    domain = named(KEYSTONE, "domain", "heat")
    user = named(KEYSTONE, "user", "heat_admin", domain_id=domain, password=PASSWORD)
    KEYSTONE.put(f"/domains/{domain}/users/{user}/roles/{named(KEYSTONE, 'role', 'admin')}")


def check_heat_engine():
    """Fail until Heat's engine responds."""
    ADMIN.get("/build_info", endpoint_filter={"service_type": "orchestration"}, timeout=20)


def ceilometer():
    add_user("ceilometer", "service", "admin", "service")


def octavia():
    """Amphorae boot from tiny."""
    register("octavia")
    glance = adapter.Adapter(ADMIN, endpoint_override="http://controller:9292/v2")
    glance.put(f"/images/{glance.get('/images?name=tiny').json()['images'][0]['id']}/tags/amphora")


def print_amphora_network():
    neutron = adapter.Adapter(ADMIN, endpoint_override="http://controller:9696/v2.0")
    service = {"project_id": named(KEYSTONE, "project", "service")}
    network = named(neutron, "network", "amphorae", **service)
    named(neutron, "subnet", "amphorae", network_id=network, cidr="10.8.0.0/24", ip_version=4, **service)
    print(network)


def designate():
    register("designate")


def ironic():
    register("ironic")


def image(name, file):
    glance = adapter.Adapter(ADMIN, endpoint_override="http://controller:9292/v2")
    if not glance.get(f"/images?name={name}").json()["images"]:
        fields = {"name": name, "visibility": "public", "disk_format": "qcow2", "container_format": "bare"}
        path = f"/images/{glance.post('/images', json=fields | PROPERTIES).json()['id']}/file"
        glance.put(path, data=Path(file).read_bytes(), headers={"Content-Type": "application/octet-stream"})


def networks():
    neutron = adapter.Adapter(ADMIN, endpoint_override="http://controller:9696/v2.0")
    flat = {"router:external": True, "provider:network_type": "flat", "provider:physical_network": "public"}
    public = named(neutron, "network", "public", **flat)
    named(neutron, "subnet", "public", network_id=public, cidr="172.24.4.0/24", ip_version=4, enable_dhcp=False)
    demo = {"project_id": named(KEYSTONE, "project", "demo")}
    router = named(neutron, "router", "router", external_gateway_info={"network_id": public}, **demo)
    for name, cidr in (("private", "192.0.2.0/26"), ("second", "192.0.2.64/26")):
        network = named(neutron, "network", name, **demo)
        subnet = named(neutron, "subnet", name, network_id=network, cidr=cidr, ip_version=4, **demo)
        if name == "private" and not neutron.get(f"/ports?device_id={router}&network_id={network}").json()["ports"]:
            neutron.put(f"/routers/{router}/add_router_interface", json={"subnet_id": subnet})


def volumes(*backends):
    cinder = adapter.Adapter(ADMIN, endpoint_override="http://controller:8776/v3")
    for name in backends:
        ensure(cinder, "/types", "volume_type", {"name": name}, extra_specs={"volume_backend_name": name})


def list_pools(url, headers=None):
    """A call that an API sends before its scheduler has a queue is lost, so do not wait for the RPC timeout."""
    return ADMIN.get(url, headers=headers or {}, timeout=20).json()["pools"]


def check_pools(*backends):
    """Fail until Cinder's scheduler knows all pools: before that, a new volume would go to `error`."""
    assert len(list_pools(f"{ENDPOINTS['cinder'][1]}/scheduler-stats/get_pools")) == len(backends)


def flavors():
    compute = adapter.Adapter(ADMIN, endpoint_override="http://controller:8774/v2.1")
    named(compute, "flavor", "m1.nano", id="42", vcpus=1, ram=128, disk=1)
    named(compute, "flavor", "m1.micro", id="84", vcpus=1, ram=192, disk=1)


if __name__ == "__main__":
    required = (identity, image, networks, volumes, check_pools, flavors)
    optional = (barbican, manila, share_type, check_share_pools, cyborg, check_device)
    consumers = (heat, check_heat_engine, ceilometer, octavia, print_amphora_network, designate, ironic)
    parts = {part.__name__: part for part in (*required, *optional, *consumers)}
    parts[sys.argv[1]](*sys.argv[2:])
