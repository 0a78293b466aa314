"""Pools, with their members and health monitors."""

from __future__ import annotations

from collections.abc import Sequence
from operator import itemgetter
from typing import Any, Final

from kilonova.core import clock
from kilonova.embedded.database_access import Row
from kilonova.embedded.network import field_types
from kilonova.embedded.network.load_balancer import errors, protocols, tables
from kilonova.embedded.network.load_balancer.api_conventions import (
    DESCRIPTION,
    HIDDEN,
    NAME,
    NESTED,
    NESTED_LIST,
    PORT_NUMBER,
    TEXT,
    build_id_getter,
    declare,
    insert_part,
    lock_load_balancer,
    lock_parent,
    parse_body,
    require,
    require_writer,
)
from kilonova.embedded.network.load_balancer.listeners import LISTENER
from kilonova.embedded.network.load_balancer.load_balancers import LOAD_BALANCER, find_in_network_service
from kilonova.embedded.network.networks import SUBNET
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Converted, Enum, Field, Int, Obj, Str
from kilonova.sql.connection import Connection

_COUNT: Final = Int(0, 2**31 - 1)

# -- pools -------------------------------------------------------------------------------------------------------


def _create_pool(c: Connection, caller: Caller, row: Row) -> None:
    listener_id = row.get("listener_id")
    require(listener_id or row["loadbalancer_id"], "a pool needs a loadbalancer_id or a listener_id")
    row |= _check_pool(row)
    if not listener_id:
        insert_part(c, caller, POOL, row, lock_parent(c, caller, LOAD_BALANCER, row["loadbalancer_id"]))
        return
    listener = lock_parent(c, caller, LISTENER, listener_id)
    require(row["loadbalancer_id"] in (None, listener["loadbalancer_id"]), "the listener is of another load balancer")
    protocols.check_fit(listener, row)
    if listener["default_pool_id"]:
        raise errors.ResourceConflict("This listener already has a default pool")
    insert_part(c, caller, POOL, row, listener)
    tables.listeners.update(c, listener_id, {"default_pool_id": row["id"]})


def _update_pool(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    if persistence := changes.get("session_persistence"):
        changes["session_persistence"] = {"type": (row["session_persistence"] or {}).get("type")} | persistence
    changes |= _check_pool(row | changes)


def _check_pool(row: Row) -> Row:
    """Check a new or changed pool, and return the values that its defaults complete."""
    require(row["ca_tls_container_ref"] or not row["crl_container_ref"], "a revocation list needs a CA certificate")
    completed = protocols.get_tls_defaults(row) if row["tls_enabled"] else {}
    if not row["session_persistence"]:
        return completed | {"session_persistence": None}
    given = dict.fromkeys(field.name for field in _PERSISTENCE.fields) | row["session_persistence"]
    require(given["type"], "session_persistence needs a type")
    require((given["type"] == "APP_COOKIE") == bool(given["cookie_name"]), "only APP_COOKIE has a cookie_name, always")
    if row["protocol"] in protocols.NOT_TCP:
        require(given["type"] == "SOURCE_IP", f"{row['protocol']} pools support only the persistence SOURCE_IP")
    else:
        timed = given["persistence_timeout"] or given["persistence_granularity"]
        require(not timed, "persistence_timeout and persistence_granularity are only for UDP and SCTP pools")
    return completed | {"session_persistence": given}


def _delete_pool(c: Connection, caller: Caller, row: Row) -> None:
    lock_load_balancer(c, row)
    for policy in tables.l7_policies.find(c, {"redirect_pool_id": row["id"]}):
        raise errors.ResourceConflict(f"Pool {row['id']} is in use by L7 policy {policy['id']}")
    tables.pools.remove(c, row)


_PERSISTENCE: Final = Obj(
    Field("type", Enum("SOURCE_IP", "HTTP_COOKIE", "APP_COOKIE")),
    Field("cookie_name", Str(1, 255, pattern=r"^[^\s,;\\\x00]+$", null=True)),
    Field("persistence_timeout", Int(0, 2**31 - 1, null=True)),
    Field("persistence_granularity", field_types.ADDRESS_OR_NONE),
)
_PROTOCOLS: Final = dict.fromkeys(name for names in protocols.POOL_PROTOCOLS.values() for name in names)
POOL: Final[Resource] = declare(
    "pool", "pools", "Pool", tables.pools,
    (
        NAME,
        DESCRIPTION,
        Attribute("loadbalancer_id", field_types.UUID, set="create", at=HIDDEN),
        Attribute("loadbalancers", column="", get=build_id_getter("loadbalancer_id")),
        Attribute("listener_id", field_types.UUID, set="create", column="", at=HIDDEN),
        Attribute("listeners", column=""),
        Attribute("protocol", Enum(*_PROTOCOLS), REQUIRED, set="create"),
        Attribute("lb_algorithm", Enum("ROUND_ROBIN", "LEAST_CONNECTIONS", "SOURCE_IP", "SOURCE_IP_PORT"), REQUIRED),
        Attribute("session_persistence", _PERSISTENCE),
        Attribute("members", NESTED_LIST, set="create", column="", get=build_id_getter("members")),
        Attribute("healthmonitor", NESTED, set="create", column="", at=HIDDEN),
        Attribute("healthmonitor_id", column=""),
        Attribute("tls_enabled", field_types.FLAG, False),
        Attribute("tls_container_ref", TEXT),
        Attribute("ca_tls_container_ref", TEXT),
        Attribute("crl_container_ref", TEXT),
        *protocols.TLS_ATTRIBUTES,
    ),
    create=_create_pool,
    update=_update_pool,
    delete=_delete_pool,
)  # fmt: skip


# -- members -----------------------------------------------------------------------------------------------------

_get_member_key: Final = itemgetter("address", "protocol_port")
_RESET_IN_BATCHES: Final = ("admin_state_up", "weight", "backup", "monitor_address", "monitor_port")


def _check_member(c: Connection, caller: Caller, values: Row) -> None:
    require(not values.get("request_sriov"), "the load balancer flavor does not allow SR-IOV member ports")
    if values.get("subnet_id"):
        find_in_network_service(c, caller, SUBNET, values["subnet_id"])


def _create_member(c: Connection, caller: Caller, row: Row) -> None:
    pool = lock_parent(c, caller, POOL, row["pool_id"])
    _check_member(c, caller, row)
    taken = caller.read_once(
        ("members", pool["id"]), lambda: set(map(_get_member_key, tables.members.find(c, {"pool_id": pool["id"]})))
    )
    if _get_member_key(row) in taken:
        raise errors.ResourceConflict(
            f"Another member on this pool is already using ip {row['address']} on protocol_port {row['protocol_port']}"
        )
    taken.add(_get_member_key(row))
    insert_part(c, caller, MEMBER, row, pool)


def replace_members(caller: Caller, pool_id: str, bodies: Sequence[Any], *, additive: bool) -> None:
    """Create or update a pool's members, matched by address and port, and delete the others unless `additive`."""
    require_writer(caller)
    complete = [body | {"pool_id": pool_id} for body in bodies]
    parsed = [parse_body(MEMBER, caller, body, "create") for body in complete]
    keys = list(map(_get_member_key, parsed))
    require(len(set(keys)) == len(keys), "a member may be named only once in a request")

    def work(c: Connection) -> None:
        lock_parent(c, caller, POOL, pool_id)
        old = {_get_member_key(row): row for row in tables.members.find(c, {"pool_id": pool_id})}
        for key in () if additive else old.keys() - set(keys):
            tables.members.remove(c, old[key])
        for key, body, values in zip(keys, complete, parsed, strict=True):
            if key not in old:
                crud.create_internal(c, caller, MEMBER, body)
                continue
            _check_member(c, caller, values)
            require(values.get("project_id") in (None, old[key]["project_id"]), "a member's project cannot be changed")
            # Unlike the update of one member, this can change the subnet, and it resets what the request omits.
            reset = {name: MEMBER.defaults[name] for name in _RESET_IN_BATCHES}
            changes = reset | values | {"project_id": old[key]["project_id"], "updated_at": clock.utcnow()}
            tables.members.update(c, old[key]["id"], MEMBER.filter_columns(changes))

    crud.commit(caller, work)


MEMBER: Final[Resource] = declare(
    "member", "members", "Member", tables.members,
    (
        NAME,
        Attribute("pool_id", field_types.UUID, REQUIRED, set="create", at=HIDDEN),
        Attribute("address", field_types.ADDRESS, REQUIRED, set="create"),
        Attribute("protocol_port", PORT_NUMBER, REQUIRED, set="create"),
        Attribute("subnet_id", field_types.UUID, set="create"),
        Attribute("weight", Int(0, 256), 1),
        Attribute("backup", field_types.FLAG, False),
        Attribute("monitor_address", field_types.ADDRESS),
        Attribute("monitor_port", PORT_NUMBER),
        Attribute("request_sriov", field_types.FLAG, False, set="create", column="", at=HIDDEN),
        Attribute("vnic_type", default="normal", column=""),
    ),
    create=_create_member,
)  # fmt: skip


# -- health monitors ---------------------------------------------------------------------------------------------

_HTTP_DEFAULTS: Final = {"http_method": "GET", "url_path": "/", "expected_codes": "200"}
_DATAGRAM_CHECKS: Final = ("UDP-CONNECT", "SCTP")


def _create_monitor(c: Connection, caller: Caller, row: Row) -> None:
    pool = lock_parent(c, caller, POOL, row["pool_id"])
    if pool["protocol"] in protocols.NOT_TCP:
        fits = row["type"] in (*_DATAGRAM_CHECKS, "TCP", "HTTP")
    else:
        fits = row["type"] not in _DATAGRAM_CHECKS
    require(fits, f"a {pool['protocol']} pool cannot have a {row['type']} health monitor")
    row |= _check_monitor(row)
    if tables.health_monitors.any(c, {"pool_id": pool["id"]}):
        raise errors.ResourceConflict("This pool already has a health monitor")
    insert_part(c, caller, HEALTH_MONITOR, row, pool)


def _update_monitor(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    changes |= _check_monitor(row | changes)


def _check_monitor(row: Row) -> Row:
    """Check a new or changed health monitor, and return the defaults that depend on its type."""
    require(not row["domain_name"] or row["http_version"] == "1.1", "domain_name needs the http_version 1.1")
    if row["type"] in ("HTTP", "HTTPS"):
        return {name: value for name, value in _HTTP_DEFAULTS.items() if not row[name]}
    for name in _HTTP_DEFAULTS:
        require(not row[name], f"{name} is not a valid option for health monitors of type {row['type']}")
    return {}


_RETRIES: Final = Int(1, 10)
_METHODS: Final = ("GET", "HEAD", "POST", "PUT", "DELETE", "TRACE", "OPTIONS", "PATCH", "CONNECT")
HEALTH_MONITOR: Final[Resource] = declare(
    "healthmonitor", "healthmonitors", "Health Monitor", tables.health_monitors,
    (
        NAME,
        Attribute("pool_id", field_types.UUID, REQUIRED, set="create", at=HIDDEN),
        Attribute("pools", column="", get=build_id_getter("pool_id")),
        Attribute("type", Enum("HTTP", "HTTPS", "PING", "TCP", "TLS-HELLO", *_DATAGRAM_CHECKS), REQUIRED, set="create"),
        Attribute("delay", _COUNT, REQUIRED),
        Attribute("timeout", _COUNT, REQUIRED),
        Attribute("max_retries", _RETRIES, REQUIRED),
        Attribute("max_retries_down", _RETRIES, 3),
        Attribute("http_method", Enum(*_METHODS)),
        Attribute("url_path", Str(1, 2048, pattern=r"^/[!-~]*$")),
        Attribute("expected_codes", Str(max=64, pattern=r"^([0-9]{3}( *, *[0-9]{3})*|[0-9]{3}-[0-9]{3})$")),
        Attribute("http_version", Converted(Enum(1.0, 1.1, "1.0", "1.1"), lambda value: str(float(value))),
                  get=lambda row, req: row["http_version"] and float(row["http_version"])),
        Attribute("domain_name", Str(1, 255, pattern=r"^[A-Za-z0-9_.-]+$")),
    ),
    create=_create_monitor,
    update=_update_monitor,
)  # fmt: skip
