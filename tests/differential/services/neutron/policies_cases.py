"""QoS policies and RBAC policies."""

from tests.differential.services.neutron.api import EXTERNAL, UNKNOWN, each, users

LIMIT, MARK, MINIMUM, RATE = (
    f"{name}_rule" for name in ("bandwidth_limit", "dscp_marking", "minimum_bandwidth", "minimum_packet_rate")
)


def case_qos_policies(run):
    member, manager, other, admin = users(run, "member", "manager", "other", "admin")
    member.probe("policy", name="a")
    manager.probe("policy", {}, {"shared": True}, {"rules": []})
    policy = manager.make("policy", name="a", is_default=True)
    manager.probe("policy", is_default=True)
    network = member.make("network", mtu=1400)
    member.probe("network", qos_policy_id=None, mtu=1400)
    port = member.make("port", network_id=network.id)
    member.put(policy, name="b")
    member.delete(policy)
    manager.delete(policy)
    other.get(policy)
    other.probe("network", qos_policy_id=policy.id)
    admin.put(policy, shared=True, is_default=False)
    foreign = other.make("network", qos_policy_id=policy.id, mtu=1400)
    admin.put(policy, shared=False)
    other.delete(foreign)
    member.put(port, *each("qos_policy_id", UNKNOWN, policy.id))
    member.put(network, qos_policy_id=None)
    manager.delete(policy, port, policy)


def case_qos_rules(run):
    member, manager, other, admin = users(run, "member", "manager", "other", "admin")
    policy = manager.make("policy", name="a")
    rules = manager.below(policy)
    member.below(policy).probe(LIMIT, max_kbps=5)
    other.below(policy).list(LIMIT, "")
    rules.probe(LIMIT, {}, *each("max_kbps", "5", 0, -1, 2**31, None, "x"), {"max_kbps": 5, "direction": "any"})
    rules.probe(MARK, {}, *each("dscp_mark", 0, 44, "26", 5, 58))
    rules.probe(MINIMUM, {}, *each("min_kbps", 0, -1))
    limit = rules.make(LIMIT, max_kbps=100, max_burst_kbps=10)
    rules.probe(LIMIT, {}, {"direction": "ingress"}, max_kbps=5)
    rules.probe(MINIMUM, {}, {"direction": "ingress"}, min_kbps=101)
    minimum = rules.make(MINIMUM, min_kbps=50)
    rules.put(limit, *each("max_kbps", 49, 50), {"direction": "ingress"}, {"max_burst_kbps": -1})
    rules.put(minimum, {"direction": "ingress", "min_kbps": 51})
    rules.make(MARK, dscp_mark=8)
    rules.probe(MARK, dscp_mark=10)
    admin.below(policy).make(RATE, min_kpps=5, direction="any")  # Neutron's policy check fails for a manager
    admin.below(policy).probe(RATE, {}, {"direction": "any"}, min_kpps=5)
    member.get(policy, limit)
    member.below(policy).list(LIMIT, "", "max_kbps=7", "fields=max_kbps")
    run.manager.get(f"{policy.path}/{MARK}s/{limit.id}")
    run.manager.get(f"/qos/policies/{UNKNOWN}/{LIMIT}s")
    run.member.get("/qos/rule-types/bandwidth_limit")
    member.delete(limit)
    manager.delete(limit, limit, policy)


def case_rbac_of_networks(run):
    member, other, admin = users(run, "member", "other", "admin")
    network, subnet = member.network(mtu=1400)
    own = {
        "object_type": "network",
        "object_id": network.id,
        "action": "access_as_shared",
        "target_tenant": run.other_project,
    }
    invalid = ({"object_type": "port"}, {"object_type": "qos_policy"}, {"object_id": UNKNOWN}, {"action": "nope"})
    member.probe("rbac_policy", *invalid, *each("target_tenant", "*", "", None), **own)
    other.probe("rbac_policy", **own)
    policy = member.make("rbac_policy", **own)
    member.probe("rbac_policy", **own)
    other.get(network, subnet, policy)
    other.probe("rbac_policy", **own | {"target_tenant": "third"})
    member.get(network)
    port = other.unrecorded.make("port", network_id=network.id)
    member.put(policy, *each("target_tenant", "third", "*"), {"action": "access_as_external"})
    member.delete(policy)
    admin.put(policy, target_tenant="*")
    member.get(network)
    other.delete(port)
    member.delete(policy)
    other.get(network)


def case_rbac_of_external_networks(run):
    member, other, admin = users(run, "member", "other", "admin")
    network, _ = member.network(mtu=1400)
    policy = member.share(network, run.other_project, "access_as_external")
    other.get(network)
    router = other.unrecorded.make("router", external_gateway_info={"network_id": network.id})
    member.delete(policy)
    other.delete(router)
    member.delete(policy)
    member.get(network)
    admin.put(network, EXTERNAL, {"router:external": False})
    admin.list("rbac_policy", f"object_id={network.id}")


def case_rbac_of_other_objects(run):
    manager, other = users(run, "manager", "other")
    network = other.unrecorded.make("network")
    group, qos = manager.unrecorded.make("security_group"), manager.unrecorded.make("policy", name="a")
    manager.probe(
        "rbac_policy", object_type="security_group", object_id=group.id, action="access_as_external", target_tenant="a"
    )
    policies = [manager.share(one, run.other_project) for one in (group, qos)]
    other.get(group, qos)
    other.probe("security_group_rule", security_group_id=group.id, direction="ingress")
    other.delete(group)
    port = other.make("port", network_id=network.id, security_groups=[group.id], qos_policy_id=qos.id)
    manager.delete(*policies, group)
    other.delete(port)
    manager.delete(*policies)
    scope = manager.make("address_scope", name="a", ip_version=4)
    pool = manager.make(
        "subnetpool", name="a", prefixes=["10.0.0.0/16"], default_prefixlen=24, address_scope_id=scope.id
    )
    manager.probe(
        "rbac_policy", object_type="subnetpool", object_id=pool.id, action="access_as_shared", target_tenant="a"
    )
    policies = [manager.share(one, run.other_project) for one in (scope, pool)]
    other.make("subnet", network_id=network.id, ip_version=4, subnetpool_id=pool.id)
    manager.delete(policies[1])
    run.delete_later(network.path)


def case_rbac_targets(run):
    (member,) = users(run, "member")
    own = {"object_type": "network", "object_id": member.unrecorded.make("network").id, "action": "access_as_shared"}
    member.probe("rbac_policy", {}, {"target_tenant": "a"}, {"target_project": run.other_project}, **own)
