"""Add trusts and the audit chains of tokens, allow more nulls, and index limits by resource."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0004"
down_revision = "0003"


def upgrade() -> None:
    op.create_table(
        "identity_trusts",
        sa.Column("id", sa.String(length=64), nullable=False),
        sa.Column("trustor_user_id", sa.String(length=64), nullable=False),
        sa.Column("trustee_user_id", sa.String(length=64), nullable=False),
        sa.Column("project_id", sa.String(length=64), nullable=True),
        sa.Column("impersonation", sa.Boolean(), nullable=False),
        sa.Column("role_ids", types.Json, nullable=False),
        sa.Column("expires_at", types.Timestamp, nullable=True),
        sa.Column("remaining_uses", sa.Integer(), nullable=True),
        sa.Column("redelegation_count", sa.Integer(), nullable=False),
        sa.Column("redelegated_trust_id", sa.String(length=64), nullable=True),
        sa.Column("extra", types.Json, nullable=False),
        sa.PrimaryKeyConstraint("id"),
    )
    for column in ("trustor_user_id", "trustee_user_id", "project_id", "redelegated_trust_id"):
        op.create_index(f"identity_trusts_{column}", "identity_trusts", [column, "id"])
    for column in ("trust_id", "audit_chain_id"):
        op.add_column("identity_tokens", sa.Column(column, sa.String(length=64), nullable=True))
        op.create_index(f"ix_identity_tokens_{column}", "identity_tokens", [column])
    for noun in ("domains", "projects", "users", "groups", "roles", "services"):
        with op.batch_alter_table(f"identity_{noun}") as batch:
            batch.alter_column("description", existing_type=sa.Text(), nullable=True)
    with op.batch_alter_table("identity_application_credentials") as batch:
        batch.alter_column("unrestricted", existing_type=sa.Boolean(), nullable=True)
    op.create_index("identity_registered_limits_resource_name", "identity_registered_limits", ["resource_name", "id"])
    op.create_index("identity_limits_resource", "identity_limits", ["resource_name", "project_id"])
