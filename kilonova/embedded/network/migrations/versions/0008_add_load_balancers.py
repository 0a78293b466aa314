"""Add the tables of the load balancer service."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0008"
down_revision = "0007"


def upgrade() -> None:
    op.create_table(
        "lb_flavor_profiles",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("name", sa.String(length=255)),
        sa.Column("provider_name", sa.String(length=255)),
        sa.Column("data", sa.String(length=4096)),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_flavor_profiles_created_at", "lb_flavor_profiles", ["created_at", "id"])

    op.create_table(
        "lb_quotas",
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("limits", types.Json, nullable=False),
        sa.PrimaryKeyConstraint("project_id"),
    )
    op.create_table(
        "lb_zone_profiles",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("name", sa.String(length=255)),
        sa.Column("provider_name", sa.String(length=255)),
        sa.Column("data", sa.String(length=4096)),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_zone_profiles_created_at", "lb_zone_profiles", ["created_at", "id"])

    op.create_table(
        "lb_flavors",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("name", sa.String(length=255)),
        sa.Column("description", sa.String(length=255)),
        sa.Column("enabled", sa.Boolean()),
        sa.Column("profile_id", types.Uuid, nullable=False),
        sa.ForeignKeyConstraint(["profile_id"], ["lb_flavor_profiles.id"], ondelete="RESTRICT"),
        sa.PrimaryKeyConstraint("id"),
        sa.UniqueConstraint("name"),
    )
    op.create_index("lb_flavors_created_at", "lb_flavors", ["created_at", "id"])
    op.create_index("lb_flavors_profile_id", "lb_flavors", ["profile_id", "created_at", "id"])

    op.create_table(
        "lb_zones",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("name", sa.String(length=255)),
        sa.Column("description", sa.String(length=255)),
        sa.Column("enabled", sa.Boolean()),
        sa.Column("profile_id", types.Uuid, nullable=False),
        sa.ForeignKeyConstraint(["profile_id"], ["lb_zone_profiles.id"], ondelete="RESTRICT"),
        sa.PrimaryKeyConstraint("id"),
        sa.UniqueConstraint("name"),
    )
    op.create_index("lb_zones_created_at", "lb_zones", ["created_at", "id"])
    op.create_index("lb_zones_profile_id", "lb_zones", ["profile_id", "created_at", "id"])

    op.create_table(
        "load_balancers",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("name", sa.String(length=255)),
        sa.Column("description", sa.String(length=255)),
        sa.Column("availability_zone", sa.String(length=255)),
        sa.Column("provider", sa.String(length=64)),
        sa.Column("vip_address", sa.String(length=64)),
        sa.Column("vip_vnic_type", sa.String(length=64)),
        sa.Column("vip_port_id", types.Uuid),
        sa.Column("vip_subnet_id", types.Uuid),
        sa.Column("vip_network_id", types.Uuid),
        sa.Column("vip_qos_policy_id", types.Uuid),
        sa.Column("vip_sg_ids", types.Json),
        sa.Column("additional_vips", types.Json),
        sa.Column("owns_port", sa.Boolean(), nullable=False),
        sa.Column("flavor_id", types.Uuid),
        sa.ForeignKeyConstraint(["flavor_id"], ["lb_flavors.id"], ondelete="RESTRICT"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("load_balancers_created_at", "load_balancers", ["created_at", "id"])
    op.create_index("load_balancers_flavor_id", "load_balancers", ["flavor_id", "created_at", "id"])
    op.create_index("load_balancers_project_id", "load_balancers", ["project_id", "created_at", "id"])
    op.create_index("load_balancers_vip_port_id", "load_balancers", ["vip_port_id", "created_at", "id"])

    op.create_table(
        "lb_pools",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("loadbalancer_id", types.Uuid, nullable=False),
        sa.Column("name", sa.String(length=255)),
        sa.Column("description", sa.String(length=255)),
        sa.Column("tls_container_ref", sa.String(length=255)),
        sa.Column("ca_tls_container_ref", sa.String(length=255)),
        sa.Column("crl_container_ref", sa.String(length=255)),
        sa.Column("protocol", sa.String(length=64)),
        sa.Column("lb_algorithm", sa.String(length=64)),
        sa.Column("session_persistence", types.Json),
        sa.Column("tls_enabled", sa.Boolean()),
        sa.Column("tls_ciphers", sa.String(length=2048)),
        sa.Column("tls_versions", types.Json),
        sa.Column("alpn_protocols", types.Json),
        sa.ForeignKeyConstraint(["loadbalancer_id"], ["load_balancers.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_pools_created_at", "lb_pools", ["created_at", "id"])
    op.create_index("lb_pools_loadbalancer_id", "lb_pools", ["loadbalancer_id", "created_at", "id"])
    op.create_index("lb_pools_project_id", "lb_pools", ["project_id", "created_at", "id"])

    op.create_table(
        "lb_health_monitors",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("loadbalancer_id", types.Uuid, nullable=False),
        sa.Column("pool_id", types.Uuid, nullable=False),
        sa.Column("name", sa.String(length=255)),
        sa.Column("domain_name", sa.String(length=255)),
        sa.Column("type", sa.String(length=64)),
        sa.Column("http_method", sa.String(length=64)),
        sa.Column("http_version", sa.String(length=64)),
        sa.Column("expected_codes", sa.String(length=64)),
        sa.Column("url_path", sa.String(length=2048)),
        sa.Column("delay", sa.Integer()),
        sa.Column("timeout", sa.Integer()),
        sa.Column("max_retries", sa.Integer()),
        sa.Column("max_retries_down", sa.Integer()),
        sa.ForeignKeyConstraint(["loadbalancer_id"], ["load_balancers.id"], ondelete="CASCADE"),
        sa.ForeignKeyConstraint(["pool_id"], ["lb_pools.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_health_monitors_created_at", "lb_health_monitors", ["created_at", "id"])
    op.create_index("lb_health_monitors_loadbalancer_id", "lb_health_monitors", ["loadbalancer_id", "created_at", "id"])
    op.create_index("lb_health_monitors_pool_id", "lb_health_monitors", ["pool_id", "created_at", "id"])
    op.create_index("lb_health_monitors_project_id", "lb_health_monitors", ["project_id", "created_at", "id"])

    op.create_table(
        "lb_listeners",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("loadbalancer_id", types.Uuid, nullable=False),
        sa.Column("name", sa.String(length=255)),
        sa.Column("description", sa.String(length=255)),
        sa.Column("default_tls_container_ref", sa.String(length=255)),
        sa.Column("client_ca_tls_container_ref", sa.String(length=255)),
        sa.Column("client_crl_container_ref", sa.String(length=255)),
        sa.Column("protocol", sa.String(length=64)),
        sa.Column("client_authentication", sa.String(length=64)),
        sa.Column("protocol_port", sa.Integer()),
        sa.Column("connection_limit", sa.Integer()),
        sa.Column("hsts_max_age", sa.Integer()),
        sa.Column("timeout_client_data", sa.Integer()),
        sa.Column("timeout_member_connect", sa.Integer()),
        sa.Column("timeout_member_data", sa.Integer()),
        sa.Column("timeout_tcp_inspect", sa.Integer()),
        sa.Column("hsts_include_subdomains", sa.Boolean()),
        sa.Column("hsts_preload", sa.Boolean()),
        sa.Column("sni_container_refs", types.Json),
        sa.Column("insert_headers", types.Json),
        sa.Column("allowed_cidrs", types.Json),
        sa.Column("tls_ciphers", sa.String(length=2048)),
        sa.Column("tls_versions", types.Json),
        sa.Column("alpn_protocols", types.Json),
        sa.Column("default_pool_id", types.Uuid),
        sa.ForeignKeyConstraint(["default_pool_id"], ["lb_pools.id"], ondelete="SET NULL"),
        sa.ForeignKeyConstraint(["loadbalancer_id"], ["load_balancers.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_listeners_created_at", "lb_listeners", ["created_at", "id"])
    op.create_index("lb_listeners_default_pool_id", "lb_listeners", ["default_pool_id", "created_at", "id"])
    op.create_index("lb_listeners_loadbalancer_id", "lb_listeners", ["loadbalancer_id", "created_at", "id"])
    op.create_index("lb_listeners_project_id", "lb_listeners", ["project_id", "created_at", "id"])

    op.create_table(
        "lb_members",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("loadbalancer_id", types.Uuid, nullable=False),
        sa.Column("pool_id", types.Uuid, nullable=False),
        sa.Column("name", sa.String(length=255)),
        sa.Column("address", sa.String(length=64)),
        sa.Column("monitor_address", sa.String(length=64)),
        sa.Column("protocol_port", sa.Integer()),
        sa.Column("monitor_port", sa.Integer()),
        sa.Column("weight", sa.Integer()),
        sa.Column("backup", sa.Boolean()),
        sa.Column("subnet_id", types.Uuid),
        sa.ForeignKeyConstraint(["loadbalancer_id"], ["load_balancers.id"], ondelete="CASCADE"),
        sa.ForeignKeyConstraint(["pool_id"], ["lb_pools.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_members_created_at", "lb_members", ["created_at", "id"])
    op.create_index("lb_members_loadbalancer_id", "lb_members", ["loadbalancer_id", "created_at", "id"])
    op.create_index("lb_members_pool_id", "lb_members", ["pool_id", "created_at", "id"])
    op.create_index("lb_members_project_id", "lb_members", ["project_id", "created_at", "id"])

    op.create_table(
        "lb_l7_policies",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("loadbalancer_id", types.Uuid, nullable=False),
        sa.Column("listener_id", types.Uuid, nullable=False),
        sa.Column("name", sa.String(length=255)),
        sa.Column("description", sa.String(length=255)),
        sa.Column("redirect_url", sa.String(length=255)),
        sa.Column("redirect_prefix", sa.String(length=255)),
        sa.Column("action", sa.String(length=64)),
        sa.Column("position", sa.Integer()),
        sa.Column("redirect_http_code", sa.Integer()),
        sa.Column("redirect_pool_id", types.Uuid),
        sa.ForeignKeyConstraint(["listener_id"], ["lb_listeners.id"], ondelete="CASCADE"),
        sa.ForeignKeyConstraint(["loadbalancer_id"], ["load_balancers.id"], ondelete="CASCADE"),
        sa.ForeignKeyConstraint(["redirect_pool_id"], ["lb_pools.id"], ondelete="SET NULL"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_l7_policies_created_at", "lb_l7_policies", ["created_at", "id"])
    op.create_index("lb_l7_policies_listener_id", "lb_l7_policies", ["listener_id", "created_at", "id"])
    op.create_index("lb_l7_policies_loadbalancer_id", "lb_l7_policies", ["loadbalancer_id", "created_at", "id"])
    op.create_index("lb_l7_policies_project_id", "lb_l7_policies", ["project_id", "created_at", "id"])
    op.create_index("lb_l7_policies_redirect_pool_id", "lb_l7_policies", ["redirect_pool_id", "created_at", "id"])

    op.create_table(
        "lb_l7_rules",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("admin_state_up", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=False),
        sa.Column("loadbalancer_id", types.Uuid, nullable=False),
        sa.Column("l7policy_id", types.Uuid, nullable=False),
        sa.Column("type", sa.String(length=64)),
        sa.Column("compare_type", sa.String(length=64)),
        sa.Column("key", sa.String(length=255)),
        sa.Column("value", sa.String(length=255)),
        sa.Column("invert", sa.Boolean()),
        sa.ForeignKeyConstraint(["l7policy_id"], ["lb_l7_policies.id"], ondelete="CASCADE"),
        sa.ForeignKeyConstraint(["loadbalancer_id"], ["load_balancers.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("lb_l7_rules_created_at", "lb_l7_rules", ["created_at", "id"])
    op.create_index("lb_l7_rules_l7policy_id", "lb_l7_rules", ["l7policy_id", "created_at", "id"])
    op.create_index("lb_l7_rules_loadbalancer_id", "lb_l7_rules", ["loadbalancer_id", "created_at", "id"])
    op.create_index("lb_l7_rules_project_id", "lb_l7_rules", ["project_id", "created_at", "id"])
