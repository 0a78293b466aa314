"""Add QoS policies and rules, and references to them from networks, ports and floating IPs."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0003"
down_revision = "0002"


def upgrade() -> None:
    op.create_table(
        "qos_policies",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("project_id", sa.String(length=255), nullable=False),
        sa.Column("name", sa.String(length=255), nullable=False),
        sa.Column("description", sa.String(length=255), nullable=False),
        sa.Column("created_at", types.Timestamp, nullable=False),
        sa.Column("updated_at", types.Timestamp, nullable=False),
        sa.Column("revision_number", sa.Integer(), nullable=False),
        sa.Column("shared", sa.Boolean(), nullable=False),
        sa.Column("is_default", sa.Boolean(), nullable=True),
        sa.PrimaryKeyConstraint("id"),
        sa.UniqueConstraint("project_id", "is_default"),
    )
    with op.batch_alter_table("qos_policies", schema=None) as batch_op:
        batch_op.create_index("qos_policies_created_at", ["created_at", "id"])
        batch_op.create_index("qos_policies_project_id", ["project_id", "created_at", "id"])
        batch_op.create_index("qos_policies_name", ["name", "created_at", "id"])

    op.create_table(
        "qos_rules",
        sa.Column("id", types.Uuid, nullable=False),
        sa.Column("qos_policy_id", types.Uuid, nullable=False),
        sa.Column("type", sa.String(length=32), nullable=False),
        sa.Column("direction", sa.String(length=8), nullable=False),
        sa.Column("rate", sa.Integer(), nullable=False),
        sa.Column("burst", sa.Integer(), nullable=True),
        sa.ForeignKeyConstraint(["qos_policy_id"], ["qos_policies.id"], ondelete="CASCADE"),
        sa.PrimaryKeyConstraint("id"),
        sa.UniqueConstraint("qos_policy_id", "type", "direction"),
    )
    with op.batch_alter_table("floating_ips", schema=None) as batch_op:
        batch_op.add_column(sa.Column("qos_policy_id", types.Uuid, nullable=True))
        batch_op.create_index("floating_ips_qos_policy_id", ["qos_policy_id", "created_at", "id"])
        batch_op.create_foreign_key(
            "fk_floating_ips_qos_policy_id", "qos_policies", ["qos_policy_id"], ["id"], ondelete="RESTRICT"
        )

    with op.batch_alter_table("networks", schema=None) as batch_op:
        batch_op.add_column(sa.Column("qos_policy_id", types.Uuid, nullable=True))
        batch_op.create_index("networks_qos_policy_id", ["qos_policy_id", "created_at", "id"])
        batch_op.create_foreign_key(
            "fk_networks_qos_policy_id", "qos_policies", ["qos_policy_id"], ["id"], ondelete="RESTRICT"
        )

    with op.batch_alter_table("ports", schema=None) as batch_op:
        batch_op.add_column(sa.Column("qos_policy_id", types.Uuid, nullable=True))
        batch_op.add_column(sa.Column("qos_network_policy_id", types.Uuid, nullable=True))
        batch_op.create_index("ports_qos_policy_id", ["qos_policy_id", "created_at", "id"])
        batch_op.create_index("ports_qos_network_policy_id", ["qos_network_policy_id", "created_at", "id"])
        batch_op.create_foreign_key(
            "fk_ports_qos_policy_id", "qos_policies", ["qos_policy_id"], ["id"], ondelete="RESTRICT"
        )
