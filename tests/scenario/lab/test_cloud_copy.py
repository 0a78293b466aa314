"""A cloud from the file that `kilonova cloud-file` writes answers like the original, or the command says how not."""

import pytest

from kilonova.conf import cloud_file
from kilonova.embedded.images.bootstrap import build_empty_qcow2
from tests.scenario.lab_helpers import command, lab_cloud
from tests.support.cloud import start_cloud
from tests.support.resources import IMAGE, NETWORK, VOLUME

pytestmark = pytest.mark.slow
KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIDnvtGkkLVN8kBmYpFpYcGE6nCMxRmVBh9BkVD0nKz1N ci"
NOT_COMPARED = {"created_at", "updated_at", "revision_number", "links", "description", "tenant_id"}
NOT_COMPARED |= {"size", "checksum", "os_hash_value", "external_fixed_ips"}  # the data, and the router's own address


def create(client, kind, **body):
    return client.ok("POST", f"/{kind.replace('_', '-')}s", {kind: body}, service=NETWORK)[kind]["id"]


def create_image(cloud, data, **body):
    made = cloud.demo.ok("POST", "/images", {"container_format": "bare", **body}, service=IMAGE)
    headers = {"X-Auth-Token": cloud.demo.token, "Content-Type": "application/octet-stream"}
    assert (
        cloud.transport.send("PUT", f"{cloud.cloud.base_url}{IMAGE}/images/{made['id']}/file", headers, data)[0] == 204
    )


def create_networks(demo, admin):
    (public,) = demo.get("/networks?name=public", service=NETWORK)["networks"]
    dual = create(demo, "network", name="dual", port_security_enabled=False, mtu=1400, dns_domain="example.org.")
    demo.ok("PUT", f"/networks/{dual}/tags", {"tags": ["b", "a"]}, service=NETWORK)
    pools, routes = (
        [{"start": "10.5.0.50", "end": "10.5.0.60"}],
        [{"destination": "10.9.0.0/16", "nexthop": "10.5.0.7"}],
    )
    four = {
        "name": "four",
        "cidr": "10.5.0.0/24",
        "gateway_ip": "10.5.0.254",
        "dns_nameservers": ["192.0.2.9", "192.0.2.1"],
    }
    four = create(demo, "subnet", network_id=dual, ip_version=4, allocation_pools=pools, host_routes=routes, **four)
    modes = {"ipv6_address_mode": "slaac", "ipv6_ra_mode": "slaac", "dns_publish_fixed_ip": True}
    create(demo, "subnet", network_id=dual, ip_version=6, name="six", cidr="fd00:5::/64", **modes)
    off = create(demo, "network", name="off", admin_state_up=False, vlan_transparent=True)
    isolated = {"gateway_ip": None, "enable_dhcp": False, "service_types": ["compute:nova"]}
    isolated = create(demo, "subnet", network_id=off, ip_version=4, name="isolated", cidr="10.6.0.0/24", **isolated)
    create(admin, "network", name="theirs", shared=True)
    gateway = {"network_id": public["id"], "enable_snat": False}
    router = create(admin, "router", name="edge", project_id=demo.project, external_gateway_info=gateway)
    demo.ok("PUT", f"/routers/{router}/add_router_interface", {"subnet_id": four}, service=NETWORK)
    demo.ok("PUT", f"/routers/{router}", {"router": {"routes": routes}}, service=NETWORK)
    for subnet in (isolated, *public["subnets"]):
        admin.ok("PUT", f"/subnets/{subnet}", {"subnet": {"allocation_pools": []}}, service=NETWORK)


def create_groups(demo, admin):
    web, closed = create(demo, "security_group", name="web"), create(demo, "security_group", name="no", stateful=False)
    for rule in demo.get(f"/security-groups/{closed}", service=NETWORK)["security_group"]["security_group_rules"]:
        demo.ok("DELETE", f"/security-group-rules/{rule['id']}", service=NETWORK)
    (default,) = demo.get("/security-groups?name=default", service=NETWORK)["security_groups"]
    for group, rule in (
        (web, {"protocol": "tcp", "port_range_min": 80, "port_range_max": 443, "remote_ip_prefix": "0.0.0.0/0"}),
        (web, {"protocol": "icmp", "port_range_min": 0, "port_range_max": 0}),
        (web, {"protocol": "112", "ethertype": "IPv6", "remote_group_id": default["id"]}),
        (default["id"], {"protocol": "udp", "remote_group_id": web}),
    ):
        create(demo, "security_group_rule", security_group_id=group, direction="ingress", **rule)
    policy = {"object_type": "security_group", "action": "access_as_shared", "target_tenant": "*"}
    policy["object_id"] = create(admin, "security_group", name="monitoring")
    admin.ok("POST", "/rbac-policies", {"rbac_policy": policy}, service=NETWORK)


def read_all(demo):
    """Everything that a member sees of the copied kinds, with a flag in place of each project's id."""

    def clean(value):
        if isinstance(value, list):
            return sorted(map(clean, value), key=str)
        if not isinstance(value, dict):
            return value
        has_new_id = "direction" in value or "is_public" in value or value.get("id") == demo.project
        return {
            name: item == demo.project
            if name in ("project_id", "owner")
            else item
            if name == "dns_nameservers"
            else clean(item)
            for name, item in sorted(value.items())
            if name not in NOT_COMPARED and not (name == "id" and has_new_id)
        }

    paths = {
        NETWORK: ("/networks", "/subnets", "/routers", "/security-groups", f"/quotas/{demo.project}"),
        IMAGE: ("/images",),
        VOLUME: ("/types", f"/os-quota-sets/{demo.project}"),
    }
    answers = {
        (service, path.split("/")[1]): demo.get(path, service=service) for service in paths for path in paths[service]
    }
    answers |= {
        path: demo.at("2.92").get(path)
        for path in ("/flavors/detail", "/os-keypairs", "/limits", "/os-availability-zone")
    }
    ports = demo.get("/ports?device_owner=network:router_interface", service=NETWORK)["ports"]
    answers["interfaces"] = [[port["device_id"], port["fixed_ips"]] for port in ports]
    return {key: clean(answer) for key, answer in answers.items()}


@pytest.fixture
def original(tmp_path):
    text = "region: GRA11\nprojects: [{name: demo, quotas: {network: {rbac_policy: 3}, volume: {backups: 2}}}]"
    with start_cloud(tmp_path / "state", listen=True, cloud_file=cloud_file.parse("f", text)) as cloud:
        yield cloud


def test_the_copy_answers_like_the_original(original, tmp_path):
    demo, admin = original.demo, original.admin
    create_networks(demo, admin)
    create_groups(demo, admin)
    demo.at("2.92").ok("POST", "/os-keypairs", {"keypair": {"name": "ci@example.org", "public_key": KEY}})
    own = {"visibility": "private", "protected": True, "tags": ["lts"], "os_distro": "debian", "min_ram": 64}
    own["hw_qemu_guest_agent"] = "yes"
    create_image(original, build_empty_qcow2(3 * 2**28), name="mine", disk_format="qcow2", **own)
    kind = {"name": "wide", "extra_specs": {"multiattach": "<is> True"}}
    admin.ok("POST", "/types", {"volume_type": kind}, service=VOLUME)
    (initial,) = (one for one in admin.get("/types", service=VOLUME)["volume_types"] if one["name"] == "multiattach")
    admin.ok("DELETE", f"/types/{initial['id']}", service=VOLUME, status=202)
    admin.ok("PUT", f"/os-quota-sets/{demo.project}", {"quota_set": {"gigabytes_wide": 7}}, service=VOLUME)
    path = tmp_path / "cloud.yaml"
    assert command(original, "cloud-file", "-o", path) == 0
    with lab_cloud(original, cloud_file={"name": "f", "text": path.read_text()}) as copy:
        assert copy.shown["credentials"]["demo"]["region_name"] == "GRA11"
        expected, copied = read_all(demo), read_all(copy.demo)
        for key in expected:
            assert copied[key] == expected[key], key


def test_the_command_names_what_it_leaves_out(original, tmp_path, capsys):
    demo, admin = original.demo, original.admin
    policy = admin.ok("POST", "/qos/policies", {"policy": {"name": "q", "shared": True}}, service=NETWORK)["policy"]
    network = create(demo, "network", name="backend", qos_policy_id=policy["id"], description="hunter2")
    admin.ok("PUT", f"/networks/{network}", {"network": {"is_default": True}}, service=NETWORK)
    subnet = create(demo, "subnet", network_id=network, ip_version=4, cidr="10.6.0.0/24")
    port = create(demo, "port", network_id=network, fixed_ips=[{"ip_address": "10.6.0.9"}])
    router = create(demo, "router", name="inner")
    demo.ok("PUT", f"/routers/{router}/add_router_interface", {"port_id": port}, service=NETWORK)
    routes = [{"destination": "10.9.0.0/16", "nexthop": "10.6.0.7"}]
    demo.ok("PUT", f"/routers/{router}", {"router": {"routes": routes}}, service=NETWORK)
    rule = {"direction": "ingress", "remote_address_group_id": create(demo, "address_group", name="office")}
    create(demo, "security_group_rule", security_group_id=create(demo, "security_group", name="web"), **rule)
    admin.ok("POST", "/flavors/1/os-extra_specs", {"extra_specs": {"hw:cpu_policy": "dedicated"}})
    create_image(original, b"data", name="plain", disk_format="raw", hw_disk_bus="scsi")
    path = tmp_path / "cloud.yaml"
    assert command(original, "cloud-file", "-o", path) == 0
    said, text = capsys.readouterr().err, path.read_text()
    for part in (
        "description, is_default, qos_policy_id of the network backend",
        f"the exact name of the subnet {subnet}",
        "the interface 10.6.0.9, some routes of the router inner",
        "the rules for address groups or for other projects' groups of the security group web",
        "the extra spec hw:cpu_policy of the flavor m1.tiny",
        "hw_disk_bus, virtual_size of the image plain",
    ):
        assert (f"Warning: Not copied: {part}.\n" in said, f"# Not copied: {part}.\n" in text) == (True, True), said
    assert "hunter2" not in said + text
    with lab_cloud(original, cloud_file={"name": "f", "text": text}) as copy:
        assert copy.demo.get(f"/routers/{router}", service=NETWORK)["router"]["routes"] == []
