"""Add DNS names, RBAC policies, and `ip_allocation` for ports without addresses."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0007"
down_revision = "0006"


def upgrade() -> None:
    op.create_table(
        "rbac_policies",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=False),
        sa.Column("revision_number", sa.Integer(), nullable=False),
        sa.Column("object_type", sa.String(length=32), nullable=False),
        sa.Column("object_id", types.Uuid, nullable=False),
        sa.Column("action", sa.String(length=32), nullable=False),
        sa.Column("target_project", sa.String(length=255), nullable=False),
        sa.Column("tags", types.Json, nullable=True),
        sa.ForeignKeyConstraint(["object_id"], ["security_groups.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
    )
    with op.batch_alter_table("rbac_policies", schema=None) as batch_op:
        batch_op.create_index("rbac_policies_created_at", ["created_at", "id"], unique=False)
        batch_op.create_index("rbac_policies_object_id", ["object_id", "created_at", "id"], unique=False)
        batch_op.create_index("rbac_policies_project_id", ["project_id", "created_at", "id"], unique=False)
        batch_op.create_index("rbac_policies_target_project", ["target_project", "created_at", "id"], unique=False)

    with op.batch_alter_table("floating_ips", schema=None) as batch_op:
        batch_op.add_column(sa.Column("dns_name", sa.String(length=255), server_default="", nullable=False))
        batch_op.add_column(sa.Column("dns_domain", sa.String(length=255), server_default="", nullable=False))
        batch_op.create_index("floating_ips_dns_domain", ["dns_domain", "created_at", "id"], unique=False)
        batch_op.create_index("floating_ips_dns_name", ["dns_name", "created_at", "id"], unique=False)

    with op.batch_alter_table("inactive_port_bindings", schema=None) as batch_op:
        batch_op.add_column(sa.Column("was_active", sa.Boolean(), nullable=True))

    with op.batch_alter_table("networks", schema=None) as batch_op:
        batch_op.add_column(sa.Column("dns_domain", sa.String(length=255), server_default="", nullable=False))

    with op.batch_alter_table("ports", schema=None) as batch_op:
        batch_op.add_column(sa.Column("dns_name", sa.String(length=255), server_default="", nullable=False))
        batch_op.add_column(
            sa.Column("ip_allocation", sa.String(length=16), server_default="immediate", nullable=False)
        )
        batch_op.create_index("ports_dns_name", ["dns_name", "created_at", "id"], unique=False)
        batch_op.create_index("ports_ip_allocation", ["ip_allocation", "created_at", "id"], unique=False)
