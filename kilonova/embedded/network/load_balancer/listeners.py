"""Listeners. References to certificates are stored without being fetched, because there is no key manager."""

from __future__ import annotations

import ipaddress
from typing import Final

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
    require,
)
from kilonova.embedded.network.load_balancer.load_balancers import LOAD_BALANCER
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource
from kilonova.http.fields import Enum, Int, Map
from kilonova.sql.connection import Connection

_TLS: Final = "TERMINATED_HTTPS"
_HTTP_HEADERS: Final = frozenset(("X-Forwarded-For", "X-Forwarded-Port", "X-Forwarded-Proto"))
_TLS_HEADERS: Final = frozenset(
    f"X-SSL-{name}"
    for name in ("Client-Verify", "Client-Has-Cert", "Client-DN", "Client-CN", "Issuer", "Client-SHA1",
                 "Client-Not-Before", "Client-Not-After")
)  # fmt: skip
_HEADERS: Final = {"HTTP": _HTTP_HEADERS, _TLS: _HTTP_HEADERS | _TLS_HEADERS}
"""The headers that a listener can insert, by its protocol."""


def _create(c: Connection, caller: Caller, row: Row) -> None:
    load_balancer = lock_parent(c, caller, LOAD_BALANCER, row["loadbalancer_id"])
    row |= _check(c, load_balancer, row)
    siblings = {"loadbalancer_id": load_balancer["id"]}
    taken = caller.read_once(
        ("listeners", load_balancer["id"]),
        lambda: {_get_socket(one): one for one in tables.listeners.find(c, siblings)},
    )
    if (other := taken.setdefault(_get_socket(row), row)) is not row:
        raise errors.ResourceConflict(
            f"Another listener on this load balancer is already using protocol {other['protocol']} "
            f"and protocol_port {row['protocol_port']}"
        )
    insert_part(c, caller, LISTENER, row, load_balancer)


def _get_socket(row: Row) -> tuple[str, int]:
    return row["protocol"] if row["protocol"] in protocols.NOT_TCP else "TCP", row["protocol_port"]


def _update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
    changes |= _check(c, lock_load_balancer(c, row), row | changes)


def _check(c: Connection, load_balancer: Row, row: Row) -> Row:
    """Check a new or changed listener, and return the defaults that depend on its protocol."""
    protocol = row["protocol"]
    unknown = ", ".join(sorted(row["insert_headers"].keys() - _HEADERS.get(protocol, frozenset())))
    require(not unknown, f"a {protocol} listener cannot insert the headers {unknown}")
    _check_cidrs(load_balancer, row["allowed_cidrs"] or [])
    _check_tls(row)
    if row["default_pool_id"]:
        protocols.check_pool(c, row, row["default_pool_id"])
    defaults = protocols.get_tls_defaults(row) if protocol == _TLS else {}
    return defaults | {"allowed_cidrs": row["allowed_cidrs"] or None}


def _check_cidrs(load_balancer: Row, cidrs: list[str]) -> None:
    require(not (cidrs and load_balancer["vip_sg_ids"]), "allowed_cidrs excludes a load balancer with vip_sg_ids")
    vips = (load_balancer["vip_address"], *(vip["ip_address"] for vip in load_balancer["additional_vips"]))
    versions = {ipaddress.ip_address(vip).version for vip in vips}
    for cidr in cidrs:
        require(ipaddress.ip_network(cidr).version in versions, f"{cidr} has another IP version than the VIP")


def _check_tls(row: Row) -> None:
    protocol, authority = row["protocol"], row["client_ca_tls_container_ref"]
    certificate = row["default_tls_container_ref"] or row["sni_container_refs"]
    require(protocol in (_TLS, "PROMETHEUS") or not certificate, f"a {protocol} listener cannot have certificates")
    require(certificate or protocol != _TLS, f"a {_TLS} listener needs an SNI or default certificate")
    require(certificate or not authority, "a client CA needs an SNI or default certificate")
    require(authority or row["client_authentication"] == "NONE", "client authentication needs a client CA")
    require(authority or not row["client_crl_container_ref"], "a revocation list needs a client CA")
    has_hsts = row["hsts_max_age"] is not None
    require(has_hsts or not (row["hsts_include_subdomains"] or row["hsts_preload"]), "HSTS needs hsts_max_age")
    require(protocol == _TLS or not has_hsts, f"HSTS needs the protocol {_TLS}")


_TIMEOUT: Final = Int(0, 24 * 24 * 60 * 60 * 1000)
LISTENER: Final[Resource] = declare(
    "listener", "listeners", "Listener", tables.listeners,
    (
        NAME,
        DESCRIPTION,
        Attribute("loadbalancer_id", field_types.UUID, REQUIRED, set="create", at=HIDDEN),
        Attribute("loadbalancers", column="", get=build_id_getter("loadbalancer_id")),
        Attribute("protocol", Enum(*protocols.POOL_PROTOCOLS), REQUIRED, set="create"),
        Attribute("protocol_port", PORT_NUMBER, REQUIRED, set="create"),
        Attribute("connection_limit", Int(-1, 2**31 - 1), -1),
        Attribute("default_pool_id", field_types.UUID),
        Attribute("default_pool", NESTED, set="create", column="", at=HIDDEN),
        Attribute("l7policies", NESTED_LIST, set="create", column="", get=build_id_getter("l7policies")),
        Attribute("insert_headers", Map(r"^[A-Za-z0-9-]{1,255}$", TEXT), {}),
        Attribute("allowed_cidrs", field_types.List(field_types.CIDR, 1000, merge=True)),
        Attribute("timeout_client_data", _TIMEOUT, 50000),
        Attribute("timeout_member_connect", _TIMEOUT, 5000),
        Attribute("timeout_member_data", _TIMEOUT, 50000),
        Attribute("timeout_tcp_inspect", _TIMEOUT, 0),
        Attribute("default_tls_container_ref", TEXT),
        Attribute("sni_container_refs", field_types.List(TEXT, merge=True), []),
        Attribute("client_ca_tls_container_ref", TEXT),
        Attribute("client_crl_container_ref", TEXT),
        Attribute("client_authentication", Enum("NONE", "OPTIONAL", "MANDATORY"), "NONE"),
        *protocols.TLS_ATTRIBUTES,
        Attribute("hsts_max_age", Int(0, 2**31 - 1)),
        Attribute("hsts_include_subdomains", field_types.FLAG, False),
        Attribute("hsts_preload", field_types.FLAG, False),
    ),
    create=_create,
    update=_update,
)  # fmt: skip
