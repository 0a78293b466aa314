"""Add subnet pools, address scopes and groups, RBAC policies of all types, and attributes that Terraform sets."""

from __future__ import annotations

import uuid

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0009"
down_revision = "0008"


def upgrade() -> None:
    _create_address_tables()
    _create_subnet_pools()
    _add_columns()
    _drop_group_reference()
    _add_wildcard_policies()


def _create_address_tables() -> None:
    op.create_table(
        "address_groups",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=False),
        sa.Column("revision_number", sa.Integer(), nullable=False),
        sa.Column("addresses", types.Json, nullable=False),
        sa.Column("tags", types.Json, nullable=True),
        sa.PrimaryKeyConstraint("id"),
    )
    with op.batch_alter_table("address_groups", schema=None) as batch_op:
        batch_op.create_index("address_groups_created_at", ["created_at", "id"], unique=False)
        batch_op.create_index("address_groups_name", ["name", "created_at", "id"], unique=False)
        batch_op.create_index("address_groups_project_id", ["project_id", "created_at", "id"], unique=False)

    op.create_table(
        "address_scopes",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=False),
        sa.Column("revision_number", sa.Integer(), nullable=False),
        sa.Column("ip_version", sa.Integer(), nullable=False),
        sa.Column("shared", sa.Boolean(), nullable=False),
        sa.Column("tags", types.Json, nullable=True),
        sa.PrimaryKeyConstraint("id"),
    )
    with op.batch_alter_table("address_scopes", schema=None) as batch_op:
        batch_op.create_index("address_scopes_created_at", ["created_at", "id"], unique=False)
        batch_op.create_index("address_scopes_name", ["name", "created_at", "id"], unique=False)
        batch_op.create_index("address_scopes_project_id", ["project_id", "created_at", "id"], unique=False)


def _create_subnet_pools() -> None:
    op.create_table(
        "subnet_pools",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=False),
        sa.Column("revision_number", sa.Integer(), nullable=False),
        sa.Column("ip_version", sa.Integer(), nullable=False),
        sa.Column("prefixes", types.Json, nullable=False),
        sa.Column("default_prefixlen", sa.Integer(), nullable=False),
        sa.Column("min_prefixlen", sa.Integer(), nullable=False),
        sa.Column("max_prefixlen", sa.Integer(), nullable=False),
        sa.Column("default_quota", sa.Integer(), nullable=True),
        sa.Column("address_scope_id", types.Uuid, nullable=True),
        sa.Column("shared", sa.Boolean(), nullable=False),
        sa.Column("is_default", sa.Boolean(), nullable=True),
        sa.Column("tags", types.Json, nullable=True),
        sa.ForeignKeyConstraint(["address_scope_id"], ["address_scopes.id"], ondelete="RESTRICT"),
        sa.PrimaryKeyConstraint("id"),
        sa.UniqueConstraint("ip_version", "is_default"),
    )
    with op.batch_alter_table("subnet_pools", schema=None) as batch_op:
        batch_op.create_index("subnet_pools_address_scope_id", ["address_scope_id", "created_at", "id"], unique=False)
        batch_op.create_index("subnet_pools_created_at", ["created_at", "id"], unique=False)
        batch_op.create_index("subnet_pools_name", ["name", "created_at", "id"], unique=False)
        batch_op.create_index("subnet_pools_project_id", ["project_id", "created_at", "id"], unique=False)


def _add_columns() -> None:
    with op.batch_alter_table("networks", schema=None) as batch_op:
        batch_op.add_column(sa.Column("availability_zone_hints", types.Json, nullable=True))
        batch_op.add_column(sa.Column("vlan_transparent", sa.Boolean(), server_default=sa.false(), nullable=False))
        batch_op.add_column(sa.Column("segments", types.Json, nullable=True))

    with op.batch_alter_table("ports", schema=None) as batch_op:
        batch_op.add_column(sa.Column("dns_domain", sa.String(length=255), server_default="", nullable=False))
        batch_op.create_index("ports_dns_domain", ["dns_domain", "created_at", "id"], unique=False)

    with op.batch_alter_table("routers", schema=None) as batch_op:
        batch_op.add_column(sa.Column("availability_zone_hints", types.Json, nullable=True))
        batch_op.add_column(sa.Column("distributed", sa.Boolean(), server_default=sa.false(), nullable=False))
        batch_op.add_column(sa.Column("ha", sa.Boolean(), server_default=sa.false(), nullable=False))

    with op.batch_alter_table("security_group_rules", schema=None) as batch_op:
        batch_op.add_column(sa.Column("remote_address_group_id", types.Uuid, nullable=True))
        batch_op.create_index(
            "security_group_rules_remote_address_group_id",
            ["remote_address_group_id", "created_at", "id"],
            unique=False,
        )
        batch_op.create_foreign_key(
            "fk_security_group_rules_remote_address_group_id",
            "address_groups",
            ["remote_address_group_id"],
            ["id"],
            ondelete="RESTRICT",
        )

    with op.batch_alter_table("subnets", schema=None) as batch_op:
        batch_op.add_column(sa.Column("subnetpool_id", types.Uuid, nullable=True))
        batch_op.add_column(sa.Column("service_types", types.Json, nullable=True))
        batch_op.add_column(sa.Column("dns_publish_fixed_ip", sa.Boolean(), server_default=sa.false(), nullable=False))
        batch_op.create_index("subnets_subnetpool_id", ["subnetpool_id", "created_at", "id"], unique=False)
        batch_op.create_foreign_key(
            "fk_subnets_subnetpool_id", "subnet_pools", ["subnetpool_id"], ["id"], ondelete="RESTRICT"
        )


def _drop_group_reference() -> None:
    """Let policies refer to any table. The key has a name chosen by the database, or none on SQLite."""
    (key,) = sa.inspect(op.get_bind()).get_foreign_keys("rbac_policies")
    with op.batch_alter_table("rbac_policies", naming_convention={"fk": "fk_%(column_0_name)s"}) as batch_op:
        batch_op.drop_constraint(key["name"] or "fk_object_id", type_="foreignkey")


def _add_wildcard_policies() -> None:
    """Give shared and external resources the policies for all projects that their flags now stand for."""
    connection = op.get_bind()
    names = ("id", "project_id", "name", "description", "created_at", "updated_at", "revision_number", "object_type",
             "object_id", "action", "target_project")  # fmt: skip
    policies = sa.table("rbac_policies", *map(sa.column, names))
    for table, flag, kind in (
        ("networks", "shared", "network"),
        ("networks", "external", "network"),
        ("qos_policies", "shared", "qos_policy"),
    ):
        flagged = sa.text(f"SELECT id, project_id, created_at FROM {table} WHERE {flag}")
        for key, project, created in connection.execute(flagged).all():
            policy_id = str(uuid.uuid5(uuid.UUID(str(key)), flag))
            values = (policy_id, project, "", "", created, created, 0, kind, key, f"access_as_{flag}", "*")
            connection.execute(sa.insert(policies), dict(zip(names, values, strict=True)))
