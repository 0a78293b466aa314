"""Tables of the load balancer service, to whose schema `network.tables` adds those of the network service.

Each part of a load balancer refers to it directly, so that one query per table reads all its parts, and a cascading
delete removes them. No foreign key refers to a port or subnet: as in Neutron, a user can delete a VIP port.
"""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Rows
from kilonova.embedded.list_queries import index_for_lists
from kilonova.sql.types import Json, Timestamp, Uuid

METADATA = sa.MetaData()


def _columns(kind: Any, names: str) -> list[sa.Column[Any]]:
    return [sa.Column(name, kind) for name in names.split()]


def _ref(name: str, table: str, on_delete: str, **options: Any) -> sa.Column[Any]:
    return sa.Column(name, Uuid, sa.ForeignKey(f"{table}.id", ondelete=on_delete), **options)


def _define(name: str, *columns: Any, lists: tuple[str, ...] = ()) -> Rows:
    table = sa.Table(
        name,
        METADATA,
        sa.Column("id", Uuid, primary_key=True),
        sa.Column("created_at", Timestamp, nullable=False),
        sa.Column("updated_at", Timestamp),
        *columns,
    )
    index_for_lists(table, "created_at", *lists)
    return Rows(table)


def _define_owned(name: str, *columns: Any, lists: tuple[str, ...] = ()) -> Rows:
    return _define(
        name,
        sa.Column("project_id", sa.String(255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean, nullable=False),
        sa.Column("tags", Json, nullable=False),
        *columns,
        lists=("project_id", *lists),
    )


def _define_part(name: str, *columns: Any, lists: tuple[str, ...] = ()) -> Rows:
    parent = _ref("loadbalancer_id", "load_balancers", "CASCADE", nullable=False)
    return _define_owned(name, parent, *columns, lists=("loadbalancer_id", *lists))


def _define_profile(name: str) -> Rows:
    return _define(name, *_columns(_TEXT, "name provider_name"), sa.Column("data", sa.String(4096)))


def _define_choice(name: str, profiles: str) -> Rows:
    return _define(
        name,
        *_columns(_TEXT, "name description"),
        sa.Column("enabled", sa.Boolean),
        _ref("profile_id", profiles, "RESTRICT", nullable=False),
        sa.UniqueConstraint("name"),
        lists=("profile_id",),
    )


def _tls() -> list[sa.Column[Any]]:
    return [sa.Column("tls_ciphers", sa.String(2048)), *_columns(Json, "tls_versions alpn_protocols")]


_TEXT, _WORD = sa.String(255), sa.String(64)

flavor_profiles = _define_profile("lb_flavor_profiles")
flavors = _define_choice("lb_flavors", "lb_flavor_profiles")
zone_profiles = _define_profile("lb_zone_profiles")
zones = _define_choice("lb_zones", "lb_zone_profiles")
load_balancers = _define_owned(
    "load_balancers",
    *_columns(_TEXT, "name description availability_zone"),
    *_columns(_WORD, "provider vip_address vip_vnic_type"),
    *_columns(Uuid, "vip_port_id vip_subnet_id vip_network_id vip_qos_policy_id"),
    *_columns(Json, "vip_sg_ids additional_vips"),
    sa.Column("owns_port", sa.Boolean, nullable=False),  # false if the user supplied the VIP port
    _ref("flavor_id", "lb_flavors", "RESTRICT"),
    lists=("flavor_id", "vip_port_id"),
)
pools = _define_part(
    "lb_pools",
    *_columns(_TEXT, "name description tls_container_ref ca_tls_container_ref crl_container_ref"),
    *_columns(_WORD, "protocol lb_algorithm"),
    sa.Column("session_persistence", Json),
    sa.Column("tls_enabled", sa.Boolean),
    *_tls(),
)
listeners = _define_part(
    "lb_listeners",
    *_columns(_TEXT, "name description default_tls_container_ref client_ca_tls_container_ref client_crl_container_ref"),
    *_columns(_WORD, "protocol client_authentication"),
    *_columns(sa.Integer, "protocol_port connection_limit hsts_max_age"),
    *_columns(sa.Integer, "timeout_client_data timeout_member_connect timeout_member_data timeout_tcp_inspect"),
    *_columns(sa.Boolean, "hsts_include_subdomains hsts_preload"),
    *_columns(Json, "sni_container_refs insert_headers allowed_cidrs"),
    *_tls(),
    _ref("default_pool_id", "lb_pools", "SET NULL"),
    lists=("default_pool_id",),
)
members = _define_part(
    "lb_members",
    _ref("pool_id", "lb_pools", "CASCADE", nullable=False),
    sa.Column("name", _TEXT),
    *_columns(_WORD, "address monitor_address"),
    *_columns(sa.Integer, "protocol_port monitor_port weight"),
    sa.Column("backup", sa.Boolean),
    sa.Column("subnet_id", Uuid),
    lists=("pool_id",),
)
health_monitors = _define_part(
    "lb_health_monitors",
    _ref("pool_id", "lb_pools", "CASCADE", nullable=False),
    *_columns(_TEXT, "name domain_name"),
    *_columns(_WORD, "type http_method http_version expected_codes"),
    sa.Column("url_path", sa.String(2048)),
    *_columns(sa.Integer, "delay timeout max_retries max_retries_down"),
    lists=("pool_id",),
)
l7_policies = _define_part(
    "lb_l7_policies",
    _ref("listener_id", "lb_listeners", "CASCADE", nullable=False),
    *_columns(_TEXT, "name description redirect_url redirect_prefix"),
    sa.Column("action", _WORD),
    *_columns(sa.Integer, "position redirect_http_code"),
    _ref("redirect_pool_id", "lb_pools", "SET NULL"),
    lists=("listener_id", "redirect_pool_id"),
)
l7_rules = _define_part(
    "lb_l7_rules",
    _ref("l7policy_id", "lb_l7_policies", "CASCADE", nullable=False),
    *_columns(_WORD, "type compare_type"),
    *_columns(_TEXT, "key value"),
    sa.Column("invert", sa.Boolean),
    lists=("l7policy_id",),
)
quotas = Rows(
    sa.Table(
        "lb_quotas",
        METADATA,
        sa.Column("project_id", _TEXT, primary_key=True),
        sa.Column("limits", Json, nullable=False),
    ),
    key="project_id",
)
