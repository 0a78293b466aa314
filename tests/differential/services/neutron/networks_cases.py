"""Networks, their segments, and what all resources have in common."""

from kilonova.embedded.network.app import RESOURCES
from tests.differential.services.neutron.api import EXTERNAL, UNKNOWN, each, users

TYPE, PHYSICAL, NUMBER = "provider:network_type", "provider:physical_network", "provider:segmentation_id"
FLAT = {TYPE: "flat", PHYSICAL: "unmapped"}


def case_fields(run):
    (member,) = users(run, "member")
    member.probe("network")
    network = member.make("network", mtu=1400)
    member.put(
        network, *each("name", None, "", " a ", "x" * 255, "x" * 256, 5, "ü"), *each("description", None, "x" * 256)
    )
    member.put(network, *each("admin_state_up", "tRue", "0", 1, 2, "yes", None, ""))
    member.put(network, *each("mtu", "1300", 67, 68, -1, 99999, None, "x", 1400))
    member.put(network, *each("dns_domain", "Example.org.", "example.org", "-a.org.", "a_b.org.", None, "a.1.", ""))
    member.put(
        network, {}, {"id": UNKNOWN}, {"status": "DOWN"}, {"subnets": []}, {"nope": 1}, {"project_id": run.project}
    )
    member.put(
        network, {"tags": ["a"]}, {"vlan_transparent": True}, {"availability_zone_hints": []}, {"revision_number": 1}
    )
    member.put(network, {"qos_policy_id": UNKNOWN}, {"qos_policy_id": "x"}, {"qos_policy_id": None})
    member.put(network, *each("port_security_enabled", False, None, "True"))
    member.probe("network", {"status": "DOWN"}, {"id": UNKNOWN}, {"tags": ["a"]}, {"vlan_transparent": True}, mtu=1400)
    member.probe("network", *each("availability_zone_hints", ["nope"], "nova", None), {"mtu": 99999}, {"mtu": 0})


def case_bodies(run):
    member = run.member
    network = member.create("/networks", {"network": {"mtu": 1400}})
    for body in (
        {},
        [],
        {"network": None},
        {"network": []},
        {"networks": []},
        {"networks": {}},
        {"nope": {}},
        b"{",
        b"",
    ):
        member.post("/networks", body)
        member.put(f"/networks/{network['id']}", body)
    member.post("/networks", {"networks": [{"name": "a", "mtu": 1400}, {"name": "b", "mtu": 1400}]})
    member.post("/networks", {"networks": [{"name": "c"}, {"name": None}]})
    member.post("/networks", {"networks": [{"network": {"name": "d", "mtu": 1400}}]})
    member.get(f"/networks?project_id={run.project}&fields=name")
    member.delete(f"/networks/{network['id']}", {"network": {}})
    for path in (f"/networks/{UNKNOWN}", "/networks/x", "/nope", "/extensions/nope"):
        member.get(path)
    member.put(f"/networks/{UNKNOWN}", {"network": {"name": "a"}})
    member.delete(f"/networks/{UNKNOWN}")
    run.anonymous.get("/networks")


def case_access(run):
    member, reader, other, admin = users(run, "member", "reader", "other", "admin")
    network = member.make("network", mtu=1400)
    for user in (reader, other):
        user.get(network)
        user.put(network, name="a")
        user.delete(network)
    reader.probe("network")
    restricted = ({"shared": True}, {"shared": False}, EXTERNAL, {"router:external": False}, {"is_default": True})
    member.probe("network", *restricted, FLAT, {TYPE: "local"}, {"segments": [FLAT]}, mtu=1400)
    member.put(network, *restricted, {NUMBER: 5})
    member.probe("network", {"project_id": run.other_project}, {"project_id": run.project}, mtu=1400)
    admin.probe("network", {"project_id": run.project, "tenant_id": run.other_project}, {"project_id": ""}, mtu=1400)
    admin.probe("network", {"tenant_id": run.other_project}, mtu=1400)
    admin.put(network, shared=True)
    other.get(network)
    other.put(network, name="a")
    other.delete(network)
    port = other.unrecorded.make("port", network_id=network.id)
    admin.put(network, shared=False)
    member.delete(network)
    other.delete(port)
    admin.put(network, shared=False)
    member.delete(network)


def case_segments(run):
    (admin,) = users(run, "admin")
    flat = admin.make("network", **FLAT)
    admin.probe("network", FLAT, {"segments": [FLAT]}, {"segments": [{TYPE: "geneve", NUMBER: 5001}, FLAT]})
    admin.put(flat, {NUMBER: 5}, {TYPE: "geneve"}, {PHYSICAL: "other"}, FLAT, {"mtu": 1500})
    admin.delete(flat)
    admin.probe(
        "network", FLAT, {TYPE: "flat"}, FLAT | {NUMBER: 5}, {TYPE: "nope"}, {PHYSICAL: "unmapped"}, {NUMBER: 5}
    )
    admin.probe(
        "network", {TYPE: "geneve", PHYSICAL: "unmapped"}, {"segments": [FLAT, FLAT]}, FLAT | {"segments": [FLAT]}
    )
    tunnel = admin.make("network", mtu=1400, **{TYPE: "geneve", NUMBER: 5002})
    admin.probe("network", *each(NUMBER, 5002, "5003", 2**24, -1, "x"), mtu=1400, **{TYPE: "geneve"})
    admin.put(tunnel, {NUMBER: 5004}, {NUMBER: 5002})
    several = admin.make("network", mtu=1400, segments=[{TYPE: "geneve", NUMBER: 5005}, FLAT])
    admin.probe("network", FLAT, {TYPE: "geneve", NUMBER: 5005})
    admin.put(several, {NUMBER: 5006})
    admin.list("network", f"project_id={run.project}&fields=id&{TYPE}=flat", f"fields=id&{NUMBER}=5005")


def case_mtu_and_subnets(run):
    (member,) = users(run, "member")
    network, _ = member.network(mtu=1279)
    member.probe("subnet", network_id=network.id, ip_version=6, cidr="fd00:1::/64")
    member.put(network, mtu=1280)
    member.subnet(network, "fd00:1::")
    member.put(network, mtu=1279)
    member.get(network)
    member.delete(network)
    member.list("subnet", f"network_id={network.id}")


def case_external(run):
    member, admin = users(run, "other", "admin")
    network, subnet = admin.network(mtu=1400, **EXTERNAL)
    member.get(network, subnet)
    member.probe("port", network_id=network.id)
    member.probe("subnet", network_id=network.id, ip_version=4, cidr="10.2.0.0/24")
    admin.list("rbac_policy", f"object_id={network.id}")
    router = member.unrecorded.make("router", external_gateway_info={"network_id": network.id})
    admin.put(network, {"router:external": False})
    admin.delete(subnet, network)
    member.delete(router)
    floating = member.unrecorded.make("floatingip", floating_network_id=network.id)
    admin.delete(subnet, network)
    member.get(floating)


def case_default_external(run):
    (admin,) = users(run, "admin")
    admin.probe("network", {"is_default": True}, EXTERNAL, mtu=1400)


def case_lists(run):
    (member,) = users(run, "member")
    made = [member.unrecorded.make("network", name=name, admin_state_up=name != "b", mtu=1400) for name in "abc"]
    own = f"project_id={run.project}&fields=name&fields=id"
    filters = (
        "name=a", "name=a&name=c", "name=", "admin_state_up=false", "admin_state_up=nope", "mtu=1400", "mtu=x",
        "status=ACTIVE", "shared=false", "router:external=False", "description=", "nope=1", "subnets=x", "fields=nope",
        "changed_since=2020-01-01T00:00:00Z", "changed_since=2050-01-01T00:00:00", "changed_since=x",
        f"id={made[1].id}", "id=x", "is_default=false", "port_security_enabled=true", "vlan_transparent=false",
    )  # fmt: skip
    pages = (
        "limit=2", f"limit=2&marker={made[1].id}", f"limit=1&marker={made[2].id}&page_reverse=True", "limit=0",
        "limit=2&page_reverse=True", "limit=3", "limit=-1", "limit=x", f"limit=1&marker={UNKNOWN}",
    )  # fmt: skip
    member.list("network", *(f"{own}&{query}" for query in filters))
    member.list("network", *(f"{own}&sort_key=name&sort_dir=asc&{query}" for query in pages))
    orders = ("sort_key=name&sort_dir=desc", "sort_key=name", "sort_dir=asc", "sort_key=nope&sort_dir=asc")
    member.list("network", *(f"{own}&{query}" for query in (*orders, "sort_key=name&sort_dir=up")))
    member.list("network", f"project_id={run.project}&fields=name,id")
    member.client.get(f"{made[0].path}?fields=name&fields=mtu")


def case_tags(run):
    member, other = run.member, run.other
    path = f"/networks/{member.unrecorded.create('/networks', {'network': {}})['id']}"
    for tags in (
        ["b", "a"],
        ["a", "a"],
        "a",
        [1],
        [None],
        [""],
        ["x" * 255],
        ["x" * 256],
        list(map(str, range(51))),
        ["a", "b"],
    ):
        member.put(f"{path}/tags", {"tags": tags})
    member.put(f"{path}/tags", {})
    member.post(f"{path}/tags", {"tags": ["c"]})
    member.post(f"{path}/tags", {"tags": ["a"]})
    for query in ("tags=a,b", "tags=a,z", "tags-any=a,z", "not-tags=a,z", "not-tags-any=a,z"):
        member.get(f"/networks?project_id={run.project}&fields=tags&{query}")
    for method, tag in (("PUT", "d"), ("PUT", "d"), ("GET", "d"), ("DELETE", "d"), ("GET", "d"), ("DELETE", "d")):
        member.request(method, f"{path}/tags/{tag}")
    for user in (other, run.reader):
        user.get(f"{path}/tags")
        user.put(f"{path}/tags/e")
    member.get(f"/networks/{UNKNOWN}/tags")
    member.delete(f"{path}/tags")
    member.get(f"{path}/tags")


def case_revisions(run):
    member = run.member
    network = member.unrecorded.create("/networks", {"network": {"mtu": 1400}})
    path, current = f"/networks/{network['id']}", f"revision_number={network['revision_number']}"
    for header in ("revision_number=99", "revision_number=x", f"{current},{current}", current, current):
        member.put(path, {"network": {"name": "a"}}, {"If-Match": header})
    member.delete(path, None, {"If-Match": current})


def case_quotas(run):
    member, admin = users(run, "member", "admin")
    path = f"/quotas/{run.project}"
    for user in (run.member, run.reader, run.manager, run.other):
        user.get(path)
    for part in ("default", "details"):
        run.admin.get(f"{path}/{part}")
    run.member.put(path, {"quota": {"network": 5}})
    run.member.delete(path)
    run.member.get("/quotas")
    for limits in (*each("network", "2", -2, 2**31, "x", None), {"nope": 1}, {}, {"network": 1, "router": 0}):
        run.admin.put(path, {"quota": limits})
    member.make("network", mtu=1400)
    member.probe("network")
    member.probe("router")
    admin.probe("network", project_id=run.project)
    for options in ({}, {"force": False}, {"check_limit": True}, {"force": True}):
        run.admin.put(path, {"quota": {"network": 0} | options})
    run.admin.delete(path)
    run.admin.delete(path)
    run.admin.get(path)


def _try_attributes(run, query):
    (admin,) = users(run, "admin")
    for resource in RESOURCES:
        queries = (f"project_id={run.other_project}&fields=id&{query.format(name)}" for name in resource.named)
        admin.list(
            resource.name, *(one for one in queries if one.count("project_id=") == 1 and "tenant_id=" not in one)
        )


def case_filters(run):
    _try_attributes(run, "id=" + UNKNOWN + "&{}=1")


def case_sort_keys(run):
    _try_attributes(run, "id=" + UNKNOWN + "&sort_key={}&sort_dir=asc")


def case_names(run):
    (admin,) = users(run, "admin")
    own = {"project_id": run.project}
    network = admin.unrecorded.make("network", **own)
    kinds = {
        "subnet": {"network_id": network.id, "ip_version": 4, "cidr": "10.1.0.0/24", "enable_dhcp": False},
        "port": {"network_id": admin.unrecorded.make("network", **own).id},
        "router": {},
        "security_group": {},
        "address_group": {},
        "address_scope": {"ip_version": 4},
        "subnetpool": {"prefixes": ["10.2.0.0/16"]},
        "policy": {},
    }
    for kind, fields in kinds.items():
        admin.probe(kind, *each("name", " a ", "a\tb", "a  b", ""), **own, **fields)
