"""Add groups, access rules, resource options and roles of domains, and make the catalogue writable."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    _add_groups()
    _add_access_rules()
    for table in ("identity_domains", "identity_projects", "identity_users", "identity_roles"):
        op.add_column(table, sa.Column("options", types.Json, nullable=True))
    op.add_column("identity_domains", sa.Column("tags", types.Json, nullable=True))
    op.create_index("identity_projects_parent_id", "identity_projects", ["parent_id", "id"])
    with op.batch_alter_table("identity_roles") as batch:
        batch.add_column(sa.Column("domain_id", sa.String(length=64), nullable=False, server_default=""))
        batch.drop_constraint("identity_role_name", type_="unique")
        batch.create_unique_constraint("identity_role_name_in_domain", ["domain_id", "name"])
    _open_catalogue()


def _add_groups() -> None:
    op.create_table(
        "identity_groups",
        sa.Column("id", sa.String(length=64), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.Text(), nullable=False),
        sa.Column("extra", types.Json, nullable=False),
        sa.Column("domain_id", sa.String(length=64), nullable=False),
        sa.PrimaryKeyConstraint("id"),
        sa.UniqueConstraint("domain_id", "name", name="identity_group_name"),
    )
    op.create_table(
        "identity_memberships",
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("group_id", sa.String(length=64), nullable=False),
        sa.PrimaryKeyConstraint("user_id", "group_id"),
    )
    op.create_index("ix_identity_memberships_group_id", "identity_memberships", ["group_id"])
    op.create_table(
        "identity_group_grants",
        sa.Column("group_id", sa.String(length=64), nullable=False),
        sa.Column("target_kind", sa.String(length=16), nullable=False),
        sa.Column("target_id", sa.String(length=64), nullable=False),
        sa.Column("role_id", sa.String(length=64), nullable=False),
        sa.PrimaryKeyConstraint("group_id", "target_kind", "target_id", "role_id"),
    )
    op.create_index("ix_identity_group_grants_target_id", "identity_group_grants", ["target_id"])


def _add_access_rules() -> None:
    op.create_table(
        "identity_access_rules",
        sa.Column("id", sa.String(length=64), nullable=False),
        sa.Column("user_id", sa.String(length=64), nullable=False),
        sa.Column("service", sa.String(length=64), nullable=False),
        sa.Column("method", sa.String(length=16), nullable=False),
        sa.Column("path", sa.String(length=255), nullable=False),
        sa.PrimaryKeyConstraint("id"),
    )
    op.create_index("ix_identity_access_rules_user_id", "identity_access_rules", ["user_id"])
    op.add_column("identity_application_credentials", sa.Column("access_rule_ids", types.Json, nullable=True))


def _open_catalogue() -> None:
    op.add_column("identity_regions", sa.Column("extra", types.Json, nullable=True))
    with op.batch_alter_table("identity_endpoints") as batch:
        batch.add_column(sa.Column("extra", types.Json, nullable=True))
        batch.drop_constraint("identity_endpoint_place", type_="unique")
        batch.alter_column("region_id", existing_type=sa.String(length=255), nullable=True)
    op.create_table(
        "identity_default_endpoints",
        sa.Column("endpoint_id", sa.String(length=64), nullable=False),
        sa.Column("service_id", sa.String(length=64), nullable=False),
        sa.Column("type", sa.String(length=255), nullable=False),
        sa.Column("interface", sa.String(length=8), nullable=False),
        sa.Column("region_id", sa.String(length=255), nullable=False),
        sa.Column("url", sa.Text(), nullable=False),
        sa.PrimaryKeyConstraint("endpoint_id"),
        sa.UniqueConstraint("type", "interface", "region_id", name="identity_default_endpoint_place"),
    )
    # The catalogue was read-only, so bootstrap has created every existing endpoint.
    op.execute(
        "INSERT INTO identity_default_endpoints (endpoint_id, service_id, type, interface, region_id, url) "
        "SELECT e.id, s.id, s.type, e.interface, e.region_id, e.url "
        "FROM identity_endpoints e JOIN identity_services s ON s.id = e.service_id"
    )
