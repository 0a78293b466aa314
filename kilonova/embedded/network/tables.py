"""Tables of the network service, with the constraints that keep concurrent requests consistent.

Unique keys prevent two ports from holding the same IP address in a subnet or the same MAC in a network. Foreign keys
prevent additions to a network, subnet or security group that another request is deleting.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Rows
from kilonova.embedded.list_queries import index_for_lists
from kilonova.embedded.network.load_balancer import tables as load_balancer
from kilonova.embedded.project_usage import ONE, ProjectUsage, define_usage_table
from kilonova.sql.types import Json, Timestamp, Uuid

METADATA = load_balancer.METADATA
"""The schema of the database, which also has the tables of the load balancer service."""


def _flag(name: str, default: bool = False) -> sa.Column[Any]:
    return sa.Column(name, sa.Boolean, nullable=False, default=default)


def _ref(name: str, target: str, *, cascade: bool = False, **options: Any) -> sa.Column[Any]:
    return sa.Column(name, Uuid, sa.ForeignKey(target, ondelete="CASCADE" if cascade else "RESTRICT"), **options)


def _qos_policy(table: str) -> sa.Column[Any]:
    return _later_ref(table, "qos_policy_id", "qos_policies.id")


def _later_ref(table: str, name: str, target: str) -> sa.Column[Any]:
    """Return a nullable reference. Its foreign key is named, because a migration added it."""
    return sa.Column(name, Uuid, sa.ForeignKey(target, name=f"fk_{table}_{name}", ondelete="RESTRICT"))


def _later_flag(name: str) -> sa.Column[Any]:
    return sa.Column(name, sa.Boolean, nullable=False, server_default=sa.false())


def _dns(name: str) -> sa.Column[Any]:
    return sa.Column(name, sa.String(255), nullable=False, server_default="")


_COMMON = ("created_at", "project_id", "name")


def _define_resource_table(table: str, *columns: Any, lists: Sequence[str] = (), later: Sequence[Any] = ()) -> sa.Table:
    """Define a network resource's table, with the standard columns plus its own.

    lists: the columns to index for list filters. The default is all columns, which suits large tables such as ports.
    later: columns that schema migrations appended.
    """
    new_table = sa.Table(
        table,
        METADATA,
        sa.Column("id", Uuid, primary_key=True),
        sa.Column("project_id", sa.String(255), nullable=False),
        sa.Column("name", sa.String(255), nullable=False, default=""),
        sa.Column("description", sa.String(255), nullable=False, default=""),
        sa.Column("created_at", Timestamp, nullable=False),
        sa.Column("updated_at", Timestamp, nullable=False),
        sa.Column("revision_number", sa.Integer, nullable=False, default=0),
        *columns,
        sa.Column("tags", Json),  # null in rows that are older than the column
        *later,
    )
    index_for_lists(new_table, *lists)
    return new_table


QOS_POLICIES = _define_resource_table(
    "qos_policies",
    _flag("shared"),
    # True or null, so that a project has one default policy at most.
    sa.Column("is_default", sa.Boolean),
    sa.UniqueConstraint("project_id", "is_default"),
    lists=_COMMON,
)
# Rules of every type. `rate` and `burst` hold the limit or guarantee; `direction` is "" if not applicable.
QOS_RULES = sa.Table(
    "qos_rules",
    METADATA,
    sa.Column("id", Uuid, primary_key=True),
    _ref("qos_policy_id", "qos_policies.id", cascade=True, nullable=False),
    sa.Column("type", sa.String(32), nullable=False),
    sa.Column("direction", sa.String(8), nullable=False, default=""),
    sa.Column("rate", sa.Integer, nullable=False),
    sa.Column("burst", sa.Integer),
    sa.UniqueConstraint("qos_policy_id", "type", "direction"),
)
ADDRESS_SCOPES = _define_resource_table(
    "address_scopes", sa.Column("ip_version", sa.Integer, nullable=False), _flag("shared"), lists=_COMMON
)
SUBNET_POOLS = _define_resource_table(
    "subnet_pools",
    sa.Column("ip_version", sa.Integer, nullable=False),
    sa.Column("prefixes", Json, nullable=False),
    sa.Column("default_prefixlen", sa.Integer, nullable=False),
    sa.Column("min_prefixlen", sa.Integer, nullable=False),
    sa.Column("max_prefixlen", sa.Integer, nullable=False),
    sa.Column("default_quota", sa.Integer),
    _ref("address_scope_id", "address_scopes.id"),
    _flag("shared"),
    # True or null, so that an IP version has one default pool at most.
    sa.Column("is_default", sa.Boolean),
    sa.UniqueConstraint("ip_version", "is_default"),
    lists=(*_COMMON, "address_scope_id"),
)
ADDRESS_GROUPS = _define_resource_table("address_groups", sa.Column("addresses", Json, nullable=False), lists=_COMMON)
NETWORKS = _define_resource_table(
    "networks",
    _flag("admin_state_up", True),
    sa.Column("status", sa.String(16), nullable=False, default="ACTIVE"),
    _flag("shared"),
    _flag("external"),
    _flag("is_default"),
    _flag("port_security_enabled", True),
    sa.Column("mtu", sa.Integer, nullable=False),
    sa.Column("network_type", sa.String(32)),
    sa.Column("physical_network", sa.String(64)),
    sa.Column("segmentation_id", sa.Integer),
    _qos_policy("networks"),
    lists=(*_COMMON, "shared", "external", "qos_policy_id"),
    later=[
        _dns("dns_domain"),
        sa.Column("availability_zone_hints", Json),
        _later_flag("vlan_transparent"),
        sa.Column("segments", Json),
    ],
)
SUBNETS = _define_resource_table(
    "subnets",
    _ref("network_id", "networks.id", nullable=False),
    sa.Column("ip_version", sa.Integer, nullable=False),
    sa.Column("cidr", sa.String(64), nullable=False),
    sa.Column("gateway_ip", sa.String(64)),
    sa.Column("allocation_pools", Json, nullable=False),
    _flag("enable_dhcp", True),
    sa.Column("dns_nameservers", Json, nullable=False),
    sa.Column("host_routes", Json, nullable=False),
    sa.Column("ipv6_ra_mode", sa.String(16)),
    sa.Column("ipv6_address_mode", sa.String(16)),
    # Where the search for the next free address begins, as `to_sort_key` formats it; None is the first pool's start.
    sa.Column("next_key", sa.String(32)),
    lists=(*_COMMON, "network_id", "subnetpool_id"),
    later=[
        _later_ref("subnets", "subnetpool_id", "subnet_pools.id"),
        sa.Column("service_types", Json),
        _later_flag("dns_publish_fixed_ip"),
    ],
)
PORTS = _define_resource_table(
    "ports",
    _ref("network_id", "networks.id", nullable=False),
    _flag("admin_state_up", True),
    sa.Column("status", sa.String(16), nullable=False, default="DOWN"),
    sa.Column("mac_address", sa.String(32), nullable=False),
    sa.Column("fixed_ips", Json, nullable=False),
    sa.Column("device_id", sa.String(255), nullable=False, default=""),
    sa.Column("device_owner", sa.String(255), nullable=False, default=""),
    sa.Column("security_groups", Json, nullable=False),
    _flag("port_security_enabled", True),
    sa.Column("allowed_address_pairs", Json, nullable=False),
    sa.Column("extra_dhcp_opts", Json, nullable=False),
    sa.Column("binding_host_id", sa.String(255), nullable=False, default=""),
    sa.Column("binding_vnic_type", sa.String(64), nullable=False, default="normal"),
    sa.Column("binding_profile", Json, nullable=False),
    _qos_policy("ports"),
    sa.Column("qos_network_policy_id", Uuid),  # copied from the network, to avoid a join
    sa.UniqueConstraint("network_id", "mac_address"),
    later=[
        _dns("dns_name"),
        sa.Column("ip_allocation", sa.String(16), nullable=False, server_default="immediate"),
        _dns("dns_domain"),
    ],
)
# The active binding of a port is in the port's row.
INACTIVE_BINDINGS = sa.Table(
    "inactive_port_bindings",
    METADATA,
    _ref("port_id", "ports.id", cascade=True, primary_key=True),
    sa.Column("host", sa.String(255), primary_key=True),
    sa.Column("vnic_type", sa.String(64), nullable=False),
    sa.Column("profile", Json, nullable=False),
    sa.Column("was_active", sa.Boolean),
)
ALLOCATIONS = sa.Table(
    "ip_allocations",
    METADATA,
    _ref("subnet_id", "subnets.id", primary_key=True),
    sa.Column("key", sa.String(32), primary_key=True),
    sa.Column("ip_address", sa.String(64), nullable=False, index=True),
    _ref("port_id", "ports.id", cascade=True, nullable=False, index=True),
)
GROUPS = _define_resource_table("security_groups", _flag("stateful", True), lists=_COMMON)
RULES = _define_resource_table(
    "security_group_rules",
    _ref("security_group_id", "security_groups.id", cascade=True, nullable=False),
    sa.Column("direction", sa.String(8), nullable=False),
    sa.Column("ethertype", sa.String(8), nullable=False),
    sa.Column("protocol", sa.String(32)),
    sa.Column("port_range_min", sa.Integer),
    sa.Column("port_range_max", sa.Integer),
    sa.Column("remote_ip_prefix", sa.String(64)),
    _ref("remote_group_id", "security_groups.id", cascade=True),
    lists=(*_COMMON, "security_group_id", "remote_group_id", "remote_address_group_id"),
    later=[_later_ref("security_group_rules", "remote_address_group_id", "address_groups.id")],
)
RBAC_POLICIES = _define_resource_table(
    "rbac_policies",
    sa.Column("object_type", sa.String(32), nullable=False),
    sa.Column("object_id", Uuid, nullable=False),  # the object is locked while its policies change
    sa.Column("action", sa.String(32), nullable=False),
    sa.Column("target_project", sa.String(255), nullable=False),
    lists=("created_at", "project_id", "object_id", "target_project"),
)
# One default group per project: the primary key stops concurrent requests from creating two.
DEFAULT_GROUPS = sa.Table(
    "default_security_groups",
    METADATA,
    sa.Column("project_id", sa.String(255), primary_key=True),
    _ref("group_id", "security_groups.id", cascade=True, nullable=False, unique=True),
)
PORT_GROUPS = sa.Table(
    "port_security_groups",
    METADATA,
    _ref("port_id", "ports.id", cascade=True, primary_key=True),
    _ref("group_id", "security_groups.id", primary_key=True, index=True),
)
ROUTERS = _define_resource_table(
    "routers",
    _flag("admin_state_up", True),
    sa.Column("status", sa.String(16), nullable=False, default="ACTIVE"),
    sa.Column("external_gateway_info", Json),
    sa.Column("routes", Json, nullable=False),
    _ref("gateway_port_id", "ports.id"),
    lists=(*_COMMON, "gateway_port_id"),
    later=[sa.Column("availability_zone_hints", Json), _later_flag("distributed"), _later_flag("ha")],
)
FLOATING_IPS = _define_resource_table(
    "floating_ips",
    _ref("floating_network_id", "networks.id", nullable=False),
    sa.Column("floating_ip_address", sa.String(64), nullable=False),
    sa.Column("fixed_ip_address", sa.String(64)),
    _ref("port_id", "ports.id"),
    _ref("router_id", "routers.id"),
    sa.Column("status", sa.String(16), nullable=False, default="DOWN"),
    _ref("own_port_id", "ports.id", nullable=False),
    _qos_policy("floating_ips"),
    # MariaDB and SQLite take any number of nulls in a unique key, PostgreSQL too.
    sa.UniqueConstraint("port_id", "fixed_ip_address"),
    later=[_dns("dns_name"), _dns("dns_domain")],
)
QUOTAS = sa.Table(
    "quotas",
    METADATA,
    sa.Column("project_id", sa.String(255), primary_key=True),
    sa.Column("limits", Json, nullable=False),
)
TOPOLOGIES = sa.Table(
    "auto_allocated_topologies",
    METADATA,
    sa.Column("project_id", sa.String(255), primary_key=True),
    _ref("network_id", "networks.id", cascade=True, nullable=False, index=True),
    _ref("router_id", "routers.id", cascade=True, index=True),
)
MILESTONES = sa.Table("milestones", METADATA, sa.Column("name", sa.String(32), primary_key=True))
USAGE = ProjectUsage(
    define_usage_table(METADATA),
    {
        NETWORKS: {"network": ONE},
        SUBNETS: {"subnet": ONE},
        PORTS: {"port": ONE},
        ROUTERS: {"router": ONE},
        FLOATING_IPS: {"floatingip": ONE},
        GROUPS: {"security_group": ONE},
        RULES: {"security_group_rule": ONE},
        RBAC_POLICIES: {"rbac_policy": ONE},
        SUBNET_POOLS: {"subnetpool": ONE},
        ADDRESS_SCOPES: {"address_scope": ONE},
        ADDRESS_GROUPS: {"address_group": ONE},
    },
)
"""The resources that quotas limit. Delete rows through `Rows`: a cascading delete does not update the usage."""

qos_policies = Rows(QOS_POLICIES)
qos_rules = Rows(QOS_RULES)
address_scopes = Rows(ADDRESS_SCOPES, usage=USAGE)
subnet_pools = Rows(SUBNET_POOLS, usage=USAGE)
address_groups = Rows(ADDRESS_GROUPS, usage=USAGE)
networks = Rows(NETWORKS, usage=USAGE)
subnets = Rows(SUBNETS, usage=USAGE)
ports = Rows(PORTS, usage=USAGE)
inactive_bindings = Rows(INACTIVE_BINDINGS, key="port_id")
allocations = Rows(ALLOCATIONS, key="port_id")
groups = Rows(GROUPS, usage=USAGE)
rules = Rows(RULES, usage=USAGE)
rbac_policies = Rows(RBAC_POLICIES, usage=USAGE)
default_groups = Rows(DEFAULT_GROUPS, key="project_id")
port_groups = Rows(PORT_GROUPS, key="port_id")
routers = Rows(ROUTERS, usage=USAGE)
floating_ips = Rows(FLOATING_IPS, usage=USAGE)
quotas = Rows(QUOTAS, key="project_id")
topologies = Rows(TOPOLOGIES, key="project_id")
milestones = Rows(MILESTONES, key="name")
