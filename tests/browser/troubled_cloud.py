"""Fills a cloud of 12 hosts in three zones with networks, volumes and servers, drains a host and breaks another."""

from __future__ import annotations

from typing import Any

from tests.browser import busy_cloud
from tests.browser.cloud import SECONDS, Cloud
from tests.support.waiting import wait_until

CONFIGURATION = f"{busy_cloud.CONFIGURATION}[DEFAULT]\nreport_interval = 1\nservice_down_time = 6\n"
DOWN, DRAINED = "sim-0007", "sim-0003"
MARKUP = "<script>alert(1)</script>"


def fill(cloud: Cloud) -> None:
    """Afterwards there are 55 servers, of which two are in ERROR. The host DOWN has stopped sending heartbeats."""
    for number, zone in enumerate(("east", "north", "west")):
        busy_cloud.add_aggregate(cloud, zone, range(4 * number + 1, 4 * number + 5), {"availability_zone": zone})
    project = cloud.session("demo")["project"]["id"]
    cloud.call("PUT", f"compute/v2.1/os-quota-sets/{project}", {"quota_set": {"instances": 60, "cores": 200}})
    _add_servers(cloud, *_add_networks(cloud))
    cloud.call("POST", f"scheduler/hosts/{DRAINED}/batch", {"batch": {"kind": "drain", "parallel": 5}})
    wait_until(lambda: cloud.call("GET", f"scheduler/hosts/{DRAINED}/batch")["batch"]["status"] == "done", SECONDS)
    cloud.call("POST", "lab/faults", {"fault": {"kind": "host-unreachable", "host": DOWN}})
    wait_until(lambda: cloud.call("GET", "scheduler/problems")["problems"]["hosts_down"] == 1, SECONDS)


def create(cloud: Cloud, kind: str, **fields: Any) -> Any:
    """A new resource of the network service, in the project demo."""
    return cloud.call("POST", f"networking/v2.0/{kind.replace('_', '-')}s", {kind: fields}, "demo")[kind]


def _add_networks(cloud: Cloud) -> list[str]:
    public = cloud.call("GET", "networking/v2.0/networks?name=public")["networks"][0]["id"]
    router = create(cloud, "router", name="shop-gateway", external_gateway_info={"network_id": public})["id"]
    networks = []
    for number, name in enumerate(("frontend", "backend", MARKUP), 1):
        networks.append(create(cloud, "network", name=name)["id"])
        subnet = create(cloud, "subnet", network_id=networks[-1], cidr=f"10.{number}.0.0/24", ip_version=4)["id"]
        if name != MARKUP:
            cloud.call("PUT", f"networking/v2.0/routers/{router}/add_router_interface", {"subnet_id": subnet}, "demo")
    group = create(cloud, "security_group", name="web")["id"]
    for port in (22, 443):
        ports = {"protocol": "tcp", "port_range_min": port, "port_range_max": port, "remote_ip_prefix": "0.0.0.0/0"}
        create(cloud, "security_group_rule", security_group_id=group, direction="ingress", **ports)
    balancer = {"loadbalancer": {"name": "shop", "vip_network_id": networks[0]}}
    vip = cloud.call("POST", "load-balancer/v2/lbaas/loadbalancers", balancer, "demo")["loadbalancer"]["vip_port_id"]
    create(cloud, "floatingip", floating_network_id=public, port_id=vip)
    create(cloud, "floatingip", floating_network_id=public)
    return [public, *networks]


def _add_servers(cloud: Cloud, public: str, frontend: str, backend: str, isolated: str) -> None:
    def start(name: str, flavor: str, count: int, *networks: str, **more: Any) -> str:
        return cloud.start_server(name, flavor, min_count=count, networks=[{"uuid": n} for n in networks], **more)

    web = [{"name": "web"}]
    bastion = start("bastion", "m1.small", 1, frontend, backend, security_groups=web)
    start("web", "m1.small", 12, frontend, security_groups=web)
    start("worker", "m1.medium", 28, backend)
    database = start("db", "m1.large", 3, backend, availability_zone="west")
    marked = start(MARKUP, "m1.tiny", 1, isolated)
    start("cache", "m1.medium", 6, cloud.call("GET", "networking/v2.0/networks?name=private")["networks"][0]["id"])
    cloud.start_server("monitor", "m1.small", "admin", min_count=2)
    cloud.call("POST", "compute/v2.1/flavors", {"flavor": {"name": "m1.huge", "ram": 2**20, "vcpus": 4, "disk": 10}})
    start("warehouse", "m1.huge", 2, backend)
    wait_until(lambda: not cloud.call("GET", "compute/v2.1/servers?all_tenants=1&status=BUILD")["servers"], SECONDS)
    port = cloud.call("GET", f"networking/v2.0/ports?device_id={bastion}&network_id={frontend}")["ports"][0]["id"]
    create(cloud, "floatingip", floating_network_id=public, port_id=port)
    busy_cloud.act(cloud, marked, {"os-stop": None})
    for name, size in ((MARKUP, 5), ("backups", 200), ("db-data", 50)):
        volume = cloud.call("POST", "volume/v3/volumes", {"volume": {"name": name, "size": size}}, "demo")["volume"]
    wait_until(lambda: cloud.call("GET", f"volume/v3/volumes/{volume['id']}")["volume"]["status"] == "available")
    attachment = {"volumeAttachment": {"volumeId": volume["id"]}}
    cloud.call("POST", f"compute/v2.1/servers/{database}/os-volume_attachments", attachment, "demo")
