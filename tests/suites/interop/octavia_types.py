"""Compares the load balancer service with Octavia's API types. Runs in .venv-interop, against the cloud in clouds.yaml.

Each request sets every attribute that Octavia's type has. Each response must have exactly the attributes of its type,
with values that the type reads without a change.
"""

import importlib

import openstack
from wsme import types as wsme_types
from wsme.rest import json as wsme_json

cloud = openstack.connect(cloud="kilonova-admin")
api, network = cloud.load_balancer, cloud.network
REF = "https://keys.invalid/v1/containers/1"
COMMON = {
    "name": "n",
    "description": "d",
    "admin_state_up": True,
    "tags": ["t"],
    "project_id": cloud.current_project_id,
}
TLS = {"tls_ciphers": "AES256-SHA", "tls_versions": ["TLSv1.3"], "alpn_protocols": ["h2"]}
NESTED = {"listeners", "pools", "default_pool", "l7policies", "members", "healthmonitor", "rules", "redirect_pool"}


def list_names(kind):
    return {attribute.name for attribute in wsme_types.list_attributes(kind)} - {"tenant_id"}


def check_response(kind, document):
    assert document.keys() - {"tenant_id"} == list_names(kind), (kind, document.keys() ^ list_names(kind))
    read = wsme_json.tojson(kind, wsme_json.fromjson(kind, document))
    assert all(read[name] == value for name, value in document.items()), (kind, read, document)


def exercise(module, name, path, key, values, *, excluded=(), identifier="id"):
    """Create, show and update a resource. excluded: the attributes that contradict the others."""
    types = importlib.import_module(f"octavia.api.v2.types.{module}")
    post, put, response = (getattr(types, name + suffix) for suffix in ("POST", "PUT", "Response"))
    body = {field: value for field, value in (COMMON | values).items() if field in list_names(post)}
    assert list_names(post) - NESTED - set(excluded) == body.keys(), (name, list_names(post) ^ body.keys())
    wsme_types.validate_value(post, wsme_json.fromjson(post, body))
    made = api.post(path, json={key: body}, raise_exc=True).json()[key]
    check_response(response, made)
    url = f"{path}/{made[identifier]}"
    changes = {field: value for field, value in body.items() if field in list_names(put)}
    check_response(response, api.put(url, json={key: changes}, raise_exc=True).json()[key])
    check_response(response, shown := api.get(url, raise_exc=True).json()[key])
    assert all(shown.get(field, value) == value for field, value in body.items()), (body, shown)
    for field in list_names(post) - list_names(put) - NESTED - set(excluded):
        assert api.put(url, json={key: {field: body[field]}}).status_code == 400, (name, field)
    return made[identifier]


lan = network.create_network(name="lan")
first, second = (network.create_subnet(network_id=lan.id, cidr=f"127.7.{n}.0/24", ip_version=4).id for n in (1, 2))
profile = {"provider_name": "amphora", "flavor_data": "{}", "availability_zone_data": "{}"}
flavor = {
    "flavor_profile_id": exercise("flavor_profile", "FlavorProfile", "/lbaas/flavorprofiles", "flavorprofile", profile)
}
zone = exercise(
    "availability_zone_profile",
    "AvailabilityZoneProfile",
    "/lbaas/availabilityzoneprofiles",
    "availability_zone_profile",
    profile,
)
balancer = exercise("load_balancer", "LoadBalancer", "/lbaas/loadbalancers", "loadbalancer", {
    "vip_address": "127.7.1.9", "vip_subnet_id": first, "vip_network_id": lan.id, "vip_sg_ids": [],
    "vip_qos_policy_id": network.create_qos_policy(name="q").id, "provider": "amphora", "additional_vips": [],
    "flavor_id": exercise("flavors", "Flavor", "/lbaas/flavors", "flavor", flavor | {"enabled": True}),
    "availability_zone": exercise("availability_zones", "AvailabilityZone", "/lbaas/availabilityzones",
                                  "availability_zone", {"availability_zone_profile_id": zone, "enabled": True},
                                  identifier="name"),
}, excluded=["vip_port_id"])  # fmt: skip
pool = exercise("pool", "Pool", "/lbaas/pools", "pool", TLS | {
    "loadbalancer_id": balancer, "protocol": "HTTP", "lb_algorithm": "SOURCE_IP", "tls_enabled": True,
    "session_persistence": {"type": "APP_COOKIE", "cookie_name": "c", "persistence_timeout": None,
                            "persistence_granularity": None},
    "tls_container_ref": REF, "ca_tls_container_ref": REF, "crl_container_ref": REF,
}, excluded=["listener_id"])  # fmt: skip
listener = exercise("listener", "Listener", "/lbaas/listeners", "listener", TLS | {
    "loadbalancer_id": balancer, "protocol": "TERMINATED_HTTPS", "protocol_port": 443, "connection_limit": 5,
    "default_pool_id": pool, "insert_headers": {"X-SSL-Issuer": "true"}, "allowed_cidrs": ["127.0.0.0/8"],
    "timeout_client_data": 1, "timeout_member_connect": 2, "timeout_member_data": 3, "timeout_tcp_inspect": 4,
    "default_tls_container_ref": REF, "sni_container_refs": [REF], "client_ca_tls_container_ref": REF,
    "client_crl_container_ref": REF, "client_authentication": "OPTIONAL",
    "hsts_max_age": 9, "hsts_include_subdomains": True, "hsts_preload": True,
})  # fmt: skip
exercise("member", "Member", f"/lbaas/pools/{pool}/members", "member", {
    "address": "127.7.2.5", "protocol_port": 80, "weight": 3, "backup": True, "subnet_id": second,
    "monitor_port": 81, "monitor_address": "127.7.2.6", "request_sriov": False,
})  # fmt: skip
exercise("health_monitor", "HealthMonitor", "/lbaas/healthmonitors", "healthmonitor", {
    "pool_id": pool, "type": "HTTP", "delay": 5, "timeout": 4, "max_retries": 3, "max_retries_down": 2,
    "http_method": "HEAD", "url_path": "/up", "expected_codes": "200-204", "http_version": 1.1,
    "domain_name": "a.invalid",
})  # fmt: skip
policy = exercise("l7policy", "L7Policy", "/lbaas/l7policies", "l7policy", {
    "listener_id": listener, "action": "REDIRECT_TO_URL", "redirect_url": "https://a.invalid", "position": 1,
    "redirect_http_code": 301,
}, excluded=["redirect_pool_id", "redirect_prefix"])  # fmt: skip
rule = {"type": "HEADER", "compare_type": "CONTAINS", "key": "k", "value": "v", "invert": True}
exercise("l7rule", "L7Rule", f"/lbaas/l7policies/{policy}/rules", "rule", rule)

balancer_types = importlib.import_module("octavia.api.v2.types.load_balancer")
for last, kind, key in (("status", "Status", "statuses"), ("stats", "LoadBalancerStatistics", "stats")):
    document = api.get(f"/lbaas/loadbalancers/{balancer}/{last}", raise_exc=True).json()[key]
    check_response(getattr(balancer_types, f"{kind}Response"), document)
