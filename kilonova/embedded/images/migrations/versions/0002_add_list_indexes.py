"""Replace the single-column indexes with composite indexes for listing images."""

from __future__ import annotations

from alembic import op

revision = "0002"
down_revision = "0001"


def upgrade() -> None:
    with op.batch_alter_table("image_members", schema=None) as batch_op:
        batch_op.drop_index(batch_op.f("ix_image_members_member_id"))
        batch_op.create_index("images_of_member", ["member_id", "status"], unique=False)

    with op.batch_alter_table("images", schema=None) as batch_op:
        batch_op.drop_index(batch_op.f("ix_images_name"))
        batch_op.drop_index(batch_op.f("ix_images_owner"))
        batch_op.create_index("images_of_owner", ["owner", "visibility", "os_hidden", "created_at", "id"], unique=False)
        batch_op.create_index("images_of_visibility", ["visibility", "os_hidden", "created_at", "id"], unique=False)
