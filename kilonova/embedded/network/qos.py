"""QoS policies and their rules, which apply to networks, ports and floating IPs.

Simulated guests have no traffic, so limits and DSCP marks have no effect on them. Minimum bandwidth and packet rate
guarantees do have an effect: they become the port's resource request for scheduling (`port_resources`).
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final

import sqlalchemy as sa

from kilonova.embedded.database_access import Row
from kilonova.embedded.list_queries import match_columns
from kilonova.embedded.network import errors, sharing
from kilonova.embedded.network.api_conventions import (
    CONVENTIONS,
    MANAGERS,
    NAMED,
    POLICY,
    Op,
    Request,
    require_owner,
    store_revision,
)
from kilonova.embedded.network.field_types import FLAG
from kilonova.embedded.network.listing import build_search, filter_by_default, render_page
from kilonova.embedded.network.tables import (
    FLOATING_IPS,
    NETWORKS,
    PORTS,
    QOS_RULES,
    qos_policies,
    qos_rules,
)
from kilonova.embedded.resource import crud, handlers, lists
from kilonova.embedded.resource.crud import fetch
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource, When, get_caller
from kilonova.http.fields import Any_, Converted, Enum, Field, Int, Obj, Query
from kilonova.sql.connection import Connection

BANDWIDTH_LIMIT: Final = "bandwidth_limit"
DSCP_MARKING: Final = "dscp_marking"
MINIMUM_BANDWIDTH: Final = "minimum_bandwidth"
MINIMUM_PACKET_RATE: Final = "minimum_packet_rate"
GUARANTEES: Final = (MINIMUM_BANDWIDTH, MINIMUM_PACKET_RATE)
"""The rule types that reserve resources on the host."""

_POLICIES = sa.bindparam("policies", type_=sa.String, expanding=True)
_RULES_OF = (
    sa.select(QOS_RULES)
    .where(QOS_RULES.c.qos_policy_id.in_(_POLICIES))
    .order_by(QOS_RULES.c.type, QOS_RULES.c.direction)
)
_BOUND_PORTS = sa.select(PORTS.c.id, PORTS.c.device_id, PORTS.c.binding_profile).where(PORTS.c.binding_host_id != "")
_POLICY_OF = sa.func.coalesce(PORTS.c.qos_policy_id, PORTS.c.qos_network_policy_id)
_BOUND_PORTS_OF = {
    "port": _BOUND_PORTS.where(PORTS.c.id == sa.bindparam("port", type_=sa.String)),
    "network": _BOUND_PORTS.where(
        PORTS.c.network_id == sa.bindparam("network", type_=sa.String), PORTS.c.qos_policy_id.is_(None)
    ),
    "policy": _BOUND_PORTS.where(sa.bindparam("policy", type_=sa.String) == _POLICY_OF),
}


def _skip_check(*_: Any) -> None:
    """Do nothing; replaces the quota and ownership checks that do not apply to QoS policies or rules."""


# -- policies ----------------------------------------------------------------------------------------------------


def check_usable(c: Connection, caller: Caller, row: Row) -> None:
    """Raise QosPolicyNotFound if the row refers to a QoS policy that the caller cannot see."""
    if row.get("qos_policy_id") is not None:
        fetch(c, caller, QOS_POLICY, row["qos_policy_id"])


def find_default_id(c: Connection, project: str) -> str | None:
    """Return the id of the project's default QoS policy, which new networks get, or None."""
    policies = qos_policies.find(c, {"project_id": project, "is_default": True})
    return policies[0]["id"] if policies else None


def check_unreserved(c: Connection, **selector: str) -> None:
    """Raise QosGuaranteeReserved if a port's QoS guarantee is allocated in Placement and so cannot change.

    One keyword argument selects the ports to check: `port` for a single port, or `network` or `policy` for all ports
    that get their guarantee from that network or QoS policy.
    """
    (kind,) = selector
    for port in c.execute(_BOUND_PORTS_OF[kind], selector).mappings():
        if "allocation" in port["binding_profile"]:
            raise errors.QosGuaranteeReserved(port=port["id"], server=port["device_id"])


def load_rules(c: Connection, policies: Sequence[str]) -> dict[str, list[Row]]:
    """Return the QoS rules of the given policies, by policy id."""
    by_policy: dict[str, list[Row]] = {policy: [] for policy in policies}
    for rule in c.execute(_RULES_OF, {"policies": list(by_policy)}).mappings() if by_policy else ():
        by_policy[rule["qos_policy_id"]].append(dict(rule))
    return by_policy


def _require_manager(caller: Caller, resource: Resource, row: Row) -> None:
    """Raise PolicyNotAuthorized unless the caller is a manager of the policy's project or an administrator."""
    if caller.roles.isdisjoint(POLICY.rules[MANAGERS]):
        raise errors.PolicyNotAuthorized(action="changing QoS policies and their rules")
    require_owner(caller, resource, row)


def _accept(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    values = CONVENTIONS.accept(resource, caller, body, when)
    if when == "create":
        _require_manager(caller, resource, values | {"id": ""})
    return values


def _create(c: Connection, caller: Caller, row: Row) -> None:
    _normalize_default(c, row, row)
    QOS_POLICY.insert(c, row)


def _change(c: Connection, caller: Caller, row: Row, changed: Row) -> None:
    if "is_default" in changed:
        _normalize_default(c, row, changed)


def _normalize_default(c: Connection, row: Row, changed: Row) -> None:
    """Normalize a false `is_default` to null.

    Raises QoSPolicyDefaultAlreadyExists if the project has another default policy.
    """
    changed["is_default"] = changed["is_default"] or None
    if changed["is_default"] and find_default_id(c, row["project_id"]) not in (None, row["id"]):
        raise errors.QoSPolicyDefaultAlreadyExists(project=row["project_id"])


def _delete(c: Connection, caller: Caller, row: Row) -> None:
    for table in (NETWORKS, PORTS, FLOATING_IPS):
        user = c.execute(sa.select(table.c.id).where(table.c.qos_policy_id == row["id"]).limit(1)).scalar()
        if user is not None:
            raise errors.QosPolicyInUse(id=row["id"], what=table.name.rstrip("s").replace("_", " "), user=user)
    sharing.delete_with_policies(c, QOS_POLICY, row)


def _derive(c: Connection, rows: list[Row]) -> None:
    by_policy = load_rules(c, [row["id"] for row in rows])
    for row in rows:
        row["rules"] = by_policy[row["id"]]


def _render_rules(row: Row, req: Request) -> list[Row]:
    return [
        RULES[rule["type"]].view.render(rule, req) | {"type": rule["type"], "qos_policy_id": row["id"]}
        for rule in row.get("rules", ())
    ]


QOS_POLICY = sharing.make_shareable("qos_policy", Resource(
    "policy", "policies", qos_policies, errors.QosPolicyNotFound,
    replace(CONVENTIONS, accept=_accept, claim=_skip_check, may_change=_require_manager, may_delete=_require_manager),
    (
        *NAMED,
        Attribute("shared", FLAG, False),
        Attribute("is_default", FLAG, False, get=lambda row, req: bool(row["is_default"])),
        Attribute("rules", column="", get=_render_rules),
    ),
    filters={"is_default": filter_by_default},
    create=_create,
    update=_change,
    delete=_delete,
    derive=_derive,
))  # fmt: skip


# -- rules -------------------------------------------------------------------------------------------------------

_MARKS = (0, 8, 10, 12, 14, 16, 18, 20, 22, 24, 26, 28, 30, 32, 34, 36, 38, 40, 44, 46, 48, 56)
_MARK = Converted(Enum(*_MARKS, *map(str, _MARKS)), int)
_RATE = Int(0, 2**31 - 1)
_RULE_CONVENTIONS = replace(CONVENTIONS, claim=_skip_check, may_change=_skip_check, may_delete=_skip_check)
"""Rules have no owner and no quota: whoever may change a policy may change its rules."""


def _store_rule(c: Connection, caller: Caller, row: Row) -> None:
    _check_rule(c, caller, row)
    RULES[row["type"]].insert(c, row)
    if row["type"] in GUARANTEES:
        caller.api.guaranteed()


def _change_rule(c: Connection, caller: Caller, row: Row, changed: Row) -> None:
    _check_rule(c, caller, row | changed)


def _delete_rule(c: Connection, caller: Caller, row: Row) -> None:
    if row["type"] in GUARANTEES:
        check_unreserved(c, policy=row["qos_policy_id"])
    store_revision(c, QOS_POLICY, fetch(c, caller, QOS_POLICY, row["qos_policy_id"], lock=True), {})
    qos_rules.delete(c, row["id"])


def _check_rule(c: Connection, caller: Caller, rule: Row) -> None:
    """Validate a new or changed QoS rule against the other rules of its policy.

    Raises QosPolicyNotFound, QosGuaranteeReserved, QoSRulesConflict or QoSRuleParameterConflict.
    """
    policy = store_revision(c, QOS_POLICY, fetch(c, caller, QOS_POLICY, rule["qos_policy_id"], lock=True), {})["id"]
    if rule["type"] in GUARANTEES:
        check_unreserved(c, policy=policy)
    others = [other for other in load_rules(c, [policy])[policy] if other["id"] != rule["id"]]
    for other in others:
        directions = {other["direction"], rule["direction"]}
        if other["type"] == rule["type"] and len(directions) == 1:
            raise errors.QoSRulesConflict(type=rule["type"], id=other["id"], policy=policy)
        if other["type"] == rule["type"] and "any" in directions:
            raise errors.QoSRuleParameterConflict(reason="count packets in any direction and in one", policy=policy)
    rates = {other["type"]: other["rate"] for other in (*others, rule) if other["direction"] == rule["direction"]}
    minimum, limit = rates.get(MINIMUM_BANDWIDTH), rates.get(BANDWIDTH_LIMIT)
    if minimum is not None and limit is not None and limit < minimum:
        reason = f"guarantee {minimum} kbit/s and limit the same direction to {limit} kbit/s"
        raise errors.QoSRuleParameterConflict(reason=reason, policy=policy)


def _direction(*directions: str) -> Attribute:
    return Attribute("direction", Enum(*directions), "egress")


def _define_rule(kind: str, *attributes: Attribute) -> Resource:
    """Define the API resource for one type of QoS rule, nested under its policy."""
    return Resource(
        f"{kind}_rule", f"{kind}_rules", qos_rules, errors.QosRuleNotFound, _RULE_CONVENTIONS,
        (Attribute("id"), *attributes),
        owned=False, create=_store_rule, update=_change_rule, delete=_delete_rule,
    )  # fmt: skip


RULES: Final[dict[str, Resource]] = {
    BANDWIDTH_LIMIT: _define_rule(
        BANDWIDTH_LIMIT,
        Attribute("max_kbps", _RATE, REQUIRED, column="rate"),
        Attribute("max_burst_kbps", _RATE, 0, column="burst"),
        _direction("egress", "ingress"),
    ),
    DSCP_MARKING: _define_rule(
        DSCP_MARKING,
        Attribute("dscp_mark", _MARK, REQUIRED, column="rate"),
        Attribute("direction", default="", at={}),
    ),
    MINIMUM_BANDWIDTH: _define_rule(
        MINIMUM_BANDWIDTH, Attribute("min_kbps", _RATE, REQUIRED, column="rate"), _direction("egress", "ingress")
    ),
    MINIMUM_PACKET_RATE: _define_rule(
        MINIMUM_PACKET_RATE,
        Attribute("min_kpps", _RATE, REQUIRED, column="rate"),
        _direction("egress", "ingress", "any"),
    ),
}
"""The resource of each type of rule."""


# -- operations on rules -----------------------------------------------------------------------------------------


def _resolve_path(req: Request, resource: Resource, *, change: bool) -> Row:
    """Check access to the QoS policy and rule in the URL path, and return the policy id and rule type.

    Raises QosPolicyNotFound, QosRuleNotFound, or, with `change`, PolicyNotAuthorized if the caller may not change the
    policy.
    """
    caller, kind = get_caller(req), resource.name.removesuffix("_rule")
    with req.api.database.read() as c:
        policy = fetch(c, caller, QOS_POLICY, req.path["policy"])
        if change:
            _require_manager(caller, QOS_POLICY, policy)
        scope = {"qos_policy_id": policy["id"], "type": kind}
        if "id" in req.path and not qos_rules.find(c, scope | {"id": req.path["id"]}):
            raise errors.QosRuleNotFound(id=req.path["id"])
    return scope


def _list_rules(resource: Resource, req: Request) -> Row:
    scope = _resolve_path(req, resource, change=False)
    caller = get_caller(req)
    search = build_search(req, caller, resource)
    conditions, order = search.conditions & match_columns(scope, "path"), search.order or [("direction", False)]
    with req.api.database.read() as c:
        page = lists.fetch_page(c, caller, resource, replace(search, conditions=conditions, order=order))
    return render_page(req, resource, handlers.render_many(req, resource, page.rows, fields=search.fields), page)


def _show_rule(resource: Resource, req: Request) -> Row:
    _resolve_path(req, resource, change=False)
    return handlers.render_one(req, resource, crud.show(get_caller(req), resource, req.path["id"]))


def _create_rule(resource: Resource, req: Request) -> Row:
    _require_manager(get_caller(req), QOS_POLICY, {"project_id": req.ctx.project_id})
    scope = _resolve_path(req, resource, change=True)
    (row,) = crud.create(get_caller(req), resource, [req.body[resource.name]], scope)
    return handlers.render_one(req, resource, row)


def _update_rule(resource: Resource, req: Request) -> Row:
    _resolve_path(req, resource, change=True)
    row = crud.update(get_caller(req), resource, req.path["id"], req.body[resource.name])
    return handlers.render_one(req, resource, row)


def _remove_rule(resource: Resource, req: Request) -> None:
    _resolve_path(req, resource, change=True)
    crud.delete(get_caller(req), resource, req.path["id"])


def _build_ops(resource: Resource) -> tuple[Op, ...]:
    path = f"/v2.0/qos/policies/{{policy}}/{resource.plural}"
    item_path, body = path + "/{id}", Obj(Field(resource.name, Any_, required=True), open=True)
    return (
        Op("GET", path, partial(_list_rules, resource), query=_QUERY),
        Op("POST", path, partial(_create_rule, resource), body=body, ok=201, errors=(409,)),
        Op("GET", item_path, partial(_show_rule, resource), query=_QUERY),
        Op("PUT", item_path, partial(_update_rule, resource), body=body, errors=(409,)),
        Op("DELETE", item_path, partial(_remove_rule, resource), ok=204, errors=(409,)),
    )


def _list_types(req: Request) -> Row:
    return {"rule_types": [{"type": kind} for kind in RULES]}


def _show_type(req: Request) -> Row:
    kind = req.path["type"]
    if not get_caller(req).privileged:
        raise errors.PolicyNotAuthorized(action="seeing the details of QoS rule types")
    if kind not in RULES:
        raise errors.QosRuleNotFound(id=kind)
    settable = [attribute for attribute in RULES[kind].attributes if attribute.type is not None]
    driver = {"name": "openvswitch", "supported_parameters": [_describe_parameter(attribute) for attribute in settable]}
    return {"rule_type": {"type": kind, "drivers": [driver]}}


def _describe_parameter(attribute: Attribute) -> Row:
    """Describe the allowed values of a QoS rule attribute in Neutron's `supported_parameters` format."""
    assert attribute.type is not None
    schema = attribute.type.schema(None)
    if "enum" in schema:
        choices = list(_MARKS) if attribute.type is _MARK else schema["enum"]
        allowed = {"parameter_type": "choices", "parameter_values": choices}
    else:
        span = {"start": schema["minimum"], "end": schema["maximum"]}
        allowed = {"parameter_type": "range", "parameter_values": span}
    return {"parameter_name": attribute.name} | allowed


_QUERY = Query(open=True)
OPS: Final[tuple[Op, ...]] = (
    Op("GET", "/v2.0/qos/rule-types", _list_types, query=_QUERY),
    Op("GET", "/v2.0/qos/rule-types/{type}", _show_type, query=_QUERY),
    *(op for resource in RULES.values() for op in _build_ops(resource)),
)
"""The API operations for QoS rules. Policies use the generic operations of all resources."""
