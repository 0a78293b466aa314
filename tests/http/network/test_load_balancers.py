"""The simulated load balancer service. tests/suites/interop/test_octavia.py compares it with Octavia's own types."""

from dataclasses import dataclass
from unittest import mock

import pytest

from kilonova.core.context import Context
from kilonova.embedded.network.load_balancer import tables
from kilonova.embedded.network.load_balancer.app import make_app
from kilonova.embedded.network.tables import METADATA
from kilonova.sql.connection import Connection
from tests.databases import KINDS
from tests.support.api_client import ApiClient, call_wsgi

pytestmark = pytest.mark.slow(sample=2)
UNKNOWN = "0b6c6a8e-1111-4222-8333-444444444444"
MONITOR = {"type": "HTTP", "delay": 5, "timeout": 2, "max_retries": 3}
POOL = {"protocol": "HTTP", "lb_algorithm": "ROUND_ROBIN"}


@dataclass(frozen=True)
class Octavia(ApiClient):
    """Requests with the account of a network client."""

    network: object
    root: str = "/v2/lbaas"

    def request(self, method, path, body=None):
        context = Context(project_id=self.network.project, user_id="u", roles=list(self.network.roles), overwrite=False)
        environ = {"HTTP_HOST": "cloud", "kilonova.context": context}
        return call_wsgi(make_app(self.network.app.api), method, self.root + path, body, environ)

    def post(self, path, **values):
        return self.call("POST", path, {noun(path): values})

    def make(self, path, **values):
        return self.ok("POST", path, {noun(path): values}, status=201)[noun(path)]

    def put(self, path, key, **values):
        return self.ok("PUT", f"{path}/{key}", {noun(path): values}, status=200)[noun(path)]

    def show(self, path, key):
        return self.get(f"{path}/{key}")[noun(path)]

    def names(self, path):
        return [row["name"] for row in self.get(path)[path.partition("?")[0].rpartition("/")[2]]]


def noun(path):
    name = path.rpartition("/")[2].replace("ies", "ys").removesuffix("s")
    return name.replace("zoneprofile", "zone_profile").replace("availability", "availability_")


on_each_database = pytest.mark.parametrize("database", KINDS, indirect=True)


@pytest.fixture
def database(request, shared):
    return shared.empty(getattr(request, "param", "sqlite"), "network", METADATA)


@pytest.fixture
def lb(demo):
    return Octavia(demo)


@pytest.fixture
def subnet(demo):
    return next(one for one in demo.get("/subnets")["subnets"] if one["project_id"] == "pdemo")


@pytest.fixture
def tree(lb, subnet):
    """The ids of a load balancer with an HTTP listener and its pool."""
    balancer = lb.make("/loadbalancers", name="web", vip_subnet_id=subnet["id"])["id"]
    listener = lb.make("/listeners", loadbalancer_id=balancer, protocol="HTTP", protocol_port=80)["id"]
    return {"lb": balancer, "listener": listener, "pool": lb.make("/pools", listener_id=listener, **POOL)["id"]}


def test_a_load_balancer_is_pending_in_the_response_and_then_active(lb, subnet):
    made = lb.make("/loadbalancers", vip_network_id=subnet["network_id"])
    assert (made["provisioning_status"], made["operating_status"]) == ("PENDING_CREATE", "OFFLINE")
    shown = Octavia(lb.network, "/v2.0/lbaas").show("/loadbalancers", made["id"])
    assert (shown["provisioning_status"], shown["operating_status"]) == ("ACTIVE", "ONLINE")
    assert (shown["vip_subnet_id"], shown["provider"], shown["updated_at"]) == (subnet["id"], "amphora", None)
    assert lb.put("/loadbalancers", made["id"], admin_state_up=False)["provisioning_status"] == "PENDING_UPDATE"
    assert lb.show("/loadbalancers", made["id"])["operating_status"] == "OFFLINE"


def test_the_vip_port_takes_a_floating_ip_and_is_deleted_with_the_load_balancer(lb, demo, subnet):
    made = lb.make("/loadbalancers", vip_subnet_id=subnet["id"], vip_address="10.0.0.77")
    port = demo.get(f"/ports/{made['vip_port_id']}")["port"]
    assert (port["device_owner"], port["device_id"]) == ("Octavia", f"lb-{made['id']}")
    public = demo.get("/networks?name=public")["networks"][0]["id"]
    address = demo.make("floatingip", floating_network_id=public, port_id=port["id"])
    assert address["fixed_ip_address"] == made["vip_address"] == "10.0.0.77"
    assert lb.post("/loadbalancers", vip_subnet_id=subnet["id"], vip_address="10.0.0.77")[0] == 409
    lb.ok("DELETE", f"/loadbalancers/{made['id']}", status=204)
    assert demo.status("GET", f"/ports/{port['id']}") == 404
    assert demo.get(f"/floatingips/{address['id']}")["floatingip"]["port_id"] is None


def test_a_port_of_the_user_gets_the_security_groups_and_outlives_the_load_balancer(lb, demo, subnet):
    port, group = demo.make("port", network_id=subnet["network_id"]), demo.make("security_group", name="vip")["id"]
    made = lb.make("/loadbalancers", vip_port_id=port["id"])
    assert made["vip_address"] == port["fixed_ips"][0]["ip_address"]
    assert lb.post("/loadbalancers", vip_port_id=port["id"])[0] == 409
    lb.put("/loadbalancers", made["id"], vip_sg_ids=[group])
    lb.ok("DELETE", f"/loadbalancers/{made['id']}")
    assert demo.get(f"/ports/{port['id']}")["port"]["security_groups"] == [group]


@on_each_database
def test_only_a_cascading_delete_removes_the_parts(lb, tree, database):
    lb.make(f"/pools/{tree['pool']}/members", address="10.0.0.9", protocol_port=80)
    lb.make("/healthmonitors", pool_id=tree["pool"], **MONITOR)
    rule = {"type": "PATH", "compare_type": "EQUAL_TO", "value": "/"}
    target = {"action": "REDIRECT_TO_POOL", "redirect_pool_id": tree["pool"]}
    lb.make("/l7policies", listener_id=tree["listener"], rules=[rule], **target)
    assert lb.status("DELETE", f"/pools/{tree['pool']}") == 409
    status, body = lb.call("DELETE", f"/loadbalancers/{tree['lb']}")
    assert (status, body["faultcode"]) == (400, "Client")
    assert "with children" in body["faultstring"]
    lb.ok("DELETE", f"/loadbalancers/{tree['lb']}?cascade=True", status=204)
    with database.read() as c:
        assert [name for name, rows in vars(tables).items() if type(rows) is tables.Rows and rows.find(c)] == []


def test_deleting_a_pool_deletes_its_members_and_frees_its_listener(lb, tree):
    lb.make("/healthmonitors", pool_id=tree["pool"], **MONITOR)
    assert lb.show("/listeners", tree["listener"])["default_pool_id"] == tree["pool"]
    lb.ok("DELETE", f"/pools/{tree['pool']}")
    assert lb.show("/listeners", tree["listener"])["default_pool_id"] is None
    assert lb.names("/healthmonitors") == []


@on_each_database
def test_operating_statuses_follow_the_ports_of_the_members(lb, tree, subnet, service):
    bound = {"device_id": UNKNOWN, "device_owner": "compute:nova", "binding__host_id": "h", "project_id": "pdemo"}
    port = service.make("port", network_id=subnet["network_id"], **bound)
    members = f"/pools/{tree['pool']}/members"
    lb.make(members, name="there", address=port["fixed_ips"][0]["ip_address"], protocol_port=80)
    lb.make(members, name="absent", address="10.0.9.9", protocol_port=80)

    def statuses():
        top = lb.get(f"/loadbalancers/{tree['lb']}/status")["statuses"]["loadbalancer"]
        (pool,) = top["listeners"][0]["pools"]
        return [row["operating_status"] for row in (top, pool, *sorted(pool["members"], key=lambda row: row["name"]))]

    assert statuses() == ["ONLINE", "ONLINE", "NO_MONITOR", "NO_MONITOR"]
    lb.make("/healthmonitors", pool_id=tree["pool"], **MONITOR)
    assert statuses() == ["DEGRADED", "DEGRADED", "ERROR", "ONLINE"]
    assert lb.names(f"{members}?operating_status=ERROR") == ["absent"]
    service.ok("DELETE", f"/ports/{port['id']}")
    assert statuses() == ["ERROR"] * 4


def test_one_request_creates_all_parts_or_none(lb, demo, subnet):
    member = {"address": "10.0.0.9", "protocol_port": 80}
    pool = {"name": "p", "members": [member], "healthmonitor": MONITOR, **POOL}
    listeners = [{"protocol": "HTTP", "protocol_port": port, "default_pool": {"name": "p"}} for port in (80, 81)]
    ports = demo.get("/ports")
    assert lb.post("/loadbalancers", vip_subnet_id=subnet["id"], pools=[pool], listeners=listeners[:1] * 2)[0] == 409
    assert (lb.names("/loadbalancers"), demo.get("/ports")) == ([], ports)
    made = lb.make("/loadbalancers", vip_subnet_id=subnet["id"], pools=[pool], listeners=listeners)
    (new,) = made["pools"]
    assert (new["members"][0]["weight"], new["healthmonitor"]["url_path"]) == (1, "/")
    assert [listener["default_pool_id"] for listener in made["listeners"]] == [new["id"]] * 2


def test_a_batch_keeps_updates_adds_and_removes_members(lb, tree, subnet):
    path = f"/pools/{tree['pool']}/members"
    a, b, c = ({"name": name, "address": "10.0.0.9", "protocol_port": port} for port, name in enumerate("abc", 1))
    kept, _ = lb.make(path, subnet_id=subnet["id"], **a), lb.make(path, **b)
    lb.ok("PUT", path, {"members": [a | {"weight": 7, "subnet_id": None}, c]}, status=202)
    assert (lb.names(f"{path}?sort=name:desc"), lb.show(path, kept["id"])["weight"]) == (["c", "a"], 7)
    assert lb.show(path, kept["id"])["subnet_id"] is None
    lb.ok("PUT", f"{path}?additive_only=True", {"members": [b]})
    assert sorted(lb.names(path)) == ["a", "b", "c"]
    assert lb.status("PUT", path, {"members": [a, a]}) == 400


def test_l7_policies_are_numbered_without_gaps(lb, tree):
    def add(name, **values):
        return lb.make("/l7policies", name=name, listener_id=tree["listener"], action="REJECT", **values)["id"]

    a, _, c = add("a"), add("b"), add("c", position=1)
    changed = lb.put("/l7policies", a, position=9, redirect_url="https://example.org")
    assert (changed["action"], changed["redirect_http_code"]) == ("REDIRECT_TO_URL", 302)
    lb.ok("DELETE", f"/l7policies/{c}")
    assert {one["name"]: one["position"] for one in lb.get("/l7policies")["l7policies"]} == {"b": 1, "a": 2}


def test_lists_filter_and_page(lb, tree, subnet):
    assert lb.make("/loadbalancers", name="db", vip_subnet_id=subnet["id"], tags=["y", "x"])["tags"] == ["x", "y"]
    assert lb.names("/loadbalancers?tags=x") == lb.names("/loadbalancers?name=db&provisioning_status=ACTIVE") == ["db"]
    assert lb.names("/loadbalancers?provisioning_status=ERROR") == lb.names(f"/pools?listener_id={UNKNOWN}") == []
    assert len(lb.names(f"/listeners?load_balancer_id={tree['lb']}")) == 1
    link = lb.get("/loadbalancers?limit=1&sort=name")["loadbalancers_links"][0]["href"]
    assert lb.names("/loadbalancers?" + link.partition("?")[2]) == ["web"]
    for query in ("colour=red", "sort=tags", "sort=name:up", "listeners=x", "limit=x", "vip_sg_ids=x"):
        assert lb.status("GET", f"/loadbalancers?{query}") == 400, query


def test_bad_input_is_refused(lb, tree, subnet):
    listener = {"loadbalancer_id": tree["lb"], "protocol": "HTTP", "protocol_port": 8}
    pool, members = {"loadbalancer_id": tree["lb"], **POOL}, f"/pools/{tree['pool']}/members"
    monitor, policy = {"pool_id": tree["pool"], **MONITOR}, {"listener_id": tree["listener"], "action": "REJECT"}
    for path, values, status, words in (
        ("/loadbalancers", {}, 400, "VIP must contain one of"),
        ("/loadbalancers", {"vip_subnet_id": UNKNOWN}, 400, "not found"),
        ("/loadbalancers", {"vip_subnet_id": subnet["id"], "colour": "red"}, 400, "colour"),
        ("/loadbalancers", {"vip_subnet_id": subnet["id"], "provider": "f5"}, 400, "provider"),
        ("/loadbalancers", {"vip_subnet_id": subnet["id"], "flavor_id": UNKNOWN}, 400, "flavor_id"),
        ("/loadbalancers", {"vip_subnet_id": subnet["id"], "project_id": "pother"}, 403, "Policy"),
        ("/loadbalancers", {"vip_network_id": subnet["network_id"], "vip_address": "9.9.9.9"}, 400, "9.9.9.9"),
        ("/listeners", listener | {"protocol": "TCP", "protocol_port": 80}, 409, "Another listener"),
        ("/listeners", listener | {"protocol_port": 65536}, 400, "protocol_port"),
        ("/listeners", listener | {"protocol": None}, 400, "mandatory"),
        ("/listeners", listener | {"protocol": "TERMINATED_HTTPS"}, 400, "certificate"),
        ("/listeners", listener | {"protocol": "UDP", "default_pool_id": tree["pool"]}, 400, "pool protocol"),
        ("/listeners", listener | {"insert_headers": {"X-Other": "true"}}, 400, "X-Other"),
        ("/listeners", listener | {"allowed_cidrs": ["2001:db8::/64"]}, 400, "IP version"),
        ("/listeners", listener | {"project_id": "pother"}, 400, "project"),
        ("/listeners", listener | {"loadbalancer_id": UNKNOWN}, 404, "Load Balancer"),
        ("/pools", POOL, 400, "loadbalancer_id"),
        ("/pools", POOL | {"listener_id": tree["listener"]}, 409, "default pool"),
        ("/pools", pool | {"session_persistence": {"type": "APP_COOKIE"}}, 400, "cookie_name"),
        (members, {"address": "web", "protocol_port": 1}, 400, "address"),
        (members, {"address": "10.0.0.9", "protocol_port": 1, "subnet_id": UNKNOWN}, 400, "subnet"),
        ("/healthmonitors", monitor | {"type": "TCP", "url_path": "/"}, 400, "url_path"),
        ("/healthmonitors", monitor | {"type": "UDP-CONNECT"}, 400, "HTTP pool"),
        ("/healthmonitors", monitor | {"domain_name": "example.org"}, 400, "http_version"),
        ("/l7policies", policy | {"redirect_url": "http://example.org"}, 400, "excludes"),
        ("/l7policies", policy | {"rules": [{"type": "PATH", "compare_type": "REGEX", "value": "("}]}, 400, "regular"),
    ):
        actual, body = lb.post(path, **values)
        assert (actual, words in body.get("faultstring", "")) == (status, True), (values, body)


def test_other_projects_see_nothing_and_readers_change_nothing(lb, tree, other, admin, demo):
    stranger, reader = Octavia(other), Octavia(type(demo)(demo.app, "pdemo", ("reader",)))
    members = f"/pools/{tree['pool']}/members"
    member = lb.make(members, address="10.0.0.9", protocol_port=80)["id"]
    assert (stranger.names("/loadbalancers"), Octavia(admin).names("/loadbalancers")) == ([], ["web"])
    hidden = demo.make("subnet", network_id=demo.make("network")["id"], cidr="10.9.0.0/24", ip_version=4)
    assert [client.post("/loadbalancers", vip_subnet_id=hidden["id"])[0] for client in (stranger, reader)] == [400, 403]
    for path, key in (("/loadbalancers", tree["lb"]), ("/pools", tree["pool"]), (members, member)):
        for method, body in (("GET", None), ("PUT", {noun(path): {"name": "x"}}), ("DELETE", None)):
            statuses = [client.status(method, f"{path}/{key}", body) for client in (stranger, reader)]
            assert statuses == [404, 200 if method == "GET" else 403], (method, path)
    assert [client.status("PUT", members, {"members": []}) for client in (stranger, reader)] == [404, 403]
    assert stranger.status("GET", f"/loadbalancers/{tree['lb']}/status") == 404
    second = lb.make("/pools", loadbalancer_id=tree["lb"], **POOL)["id"]
    assert lb.status("GET", f"/pools/{second}/members/{member}") == 404
    assert lb.status("PUT", f"/loadbalancers/{tree['lb']}/failover") == 403


def test_a_quota_limits_the_project(lb, tree, admin):
    body = {"quota": {"pool": 1, "load_balancer": 5}}
    assert lb.status("PUT", "/quotas/pdemo", body) == 403
    assert Octavia(admin, "/v2.0").ok("PUT", "/quotas/pdemo", body)["quota"]["loadbalancer"] == 5
    status, refusal = lb.post("/pools", loadbalancer_id=tree["lb"], **POOL)
    assert (status, refusal["faultstring"]) == (403, "Quota has been met for resources: pool")
    Octavia(admin).ok("DELETE", "/quotas/pdemo")
    assert lb.get("/quotas/pdemo")["quota"]["pool"] == 1000
    lb.make("/pools", loadbalancer_id=tree["lb"], **POOL)


def test_flavors_and_zones_are_for_administrators_and_stay_while_in_use(lb, subnet, admin):
    operator, profile = Octavia(admin), {"name": "p", "provider_name": "ovn"}
    assert (lb.post("/flavorprofiles", flavor_data="{}", **profile)[0], lb.status("GET", "/flavorprofiles")) == (
        403,
        403,
    )
    assert operator.post("/flavorprofiles", flavor_data='{"colour": 1}', **profile)[0] == 400
    first = operator.make("/flavorprofiles", flavor_data="{}", **profile)["id"]
    flavor = operator.make("/flavors", name="small", flavor_profile_id=first)["id"]
    second = operator.make("/availabilityzoneprofiles", availability_zone_data="{}", **profile)["id"]
    operator.make("/availabilityzones", name="az1", availability_zone_profile_id=second)
    made = lb.make("/loadbalancers", vip_subnet_id=subnet["id"], flavor_id=flavor, availability_zone="az1")
    assert made["provider"] == "ovn"
    for path in (f"/flavors/{flavor}", f"/flavorprofiles/{first}", "/availabilityzones/az1"):
        assert (operator.status("DELETE", path), lb.status("DELETE", path)) == (409, 403)
    operator.put("/availabilityzones", "az1", enabled=False)
    assert lb.post("/loadbalancers", vip_subnet_id=subnet["id"], availability_zone="az1")[0] == 400


def test_a_list_has_the_requested_fields(lb, tree):
    lb.make("/l7policies", listener_id=lb.get("/listeners")["listeners"][0]["id"], action="REJECT")
    for plural in ("loadbalancers", "listeners", "pools", "l7policies"):
        (whole,) = lb.get(f"/{plural}")[plural]
        for name, value in whole.items():
            assert lb.get(f"/{plural}?fields={name}")[plural] == [{name: value}]


def _make_listener(lb, subnet, policies):
    listener = {"protocol": "HTTP", "protocol_port": 80, "l7policies": policies}
    return lb.make("/loadbalancers", vip_subnet_id=subnet["id"], listeners=[listener])["listeners"][0]


def test_the_policies_of_one_request_are_inserted_at_their_positions_in_turn(lb, subnet):
    positions = {"a": None, "b": 1, "c": 9, "d": 2, "e": 1}
    policies = [{"name": name, "action": "REJECT", "position": position} for name, position in positions.items()]
    made = _make_listener(lb, subnet, policies)["l7policies"]
    assert [(one["position"], one["name"]) for one in made] == list(enumerate("ebdac", 1))


@pytest.mark.parametrize("position", [None, 1])
def test_each_policy_of_a_request_takes_the_same_number_of_statements(lb, subnet, position):
    def count(policies):
        with mock.patch.object(Connection, "execute", autospec=True, side_effect=Connection.execute) as execute:
            _make_listener(lb, subnet, [{"action": "REJECT", "position": position}] * policies)
        return execute.call_count

    _, small, medium, large = map(count, (1, 10, 20, 30))
    assert large - medium == medium - small


def test_the_parts_of_one_request_conflict_with_each_other_and_share_the_quota(lb, subnet, admin):
    member, listener = {"address": "10.0.0.9", "protocol_port": 80}, {"protocol": "HTTP", "protocol_port": 80}
    own = {"vip_subnet_id": subnet["id"]}
    assert lb.post("/loadbalancers", **own, pools=[POOL | {"members": [member] * 2}])[0] == 409
    assert lb.post("/loadbalancers", **own, listeners=[listener, listener | {"protocol": "TCP"}])[0] == 409
    Octavia(admin).ok("PUT", "/quotas/pdemo", {"quota": {"pool": 2}})
    assert [lb.post("/loadbalancers", **own, pools=[POOL] * size)[0] for size in (3, 2)] == [403, 201]
