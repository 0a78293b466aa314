"""Database tables of the image service. The image data itself is stored in files."""

from __future__ import annotations

import sqlalchemy as sa

from kilonova.embedded.database_access import Rows
from kilonova.sql.types import Json, Timestamp

metadata = sa.MetaData()

IMAGES = Rows(
    sa.Table(
        "images",
        metadata,
        sa.Column("id", sa.String(36), primary_key=True),
        sa.Column("name", sa.String(255)),
        sa.Column("status", sa.String(16), nullable=False),
        sa.Column("visibility", sa.String(16), nullable=False),
        sa.Column("owner", sa.String(255)),
        sa.Column("container_format", sa.String(32)),
        sa.Column("disk_format", sa.String(32)),
        sa.Column("size", sa.BigInteger),
        sa.Column("virtual_size", sa.BigInteger),
        sa.Column("checksum", sa.String(32)),
        sa.Column("os_hash_algo", sa.String(16)),
        sa.Column("os_hash_value", sa.String(128)),
        sa.Column("min_disk", sa.Integer, nullable=False),
        sa.Column("min_ram", sa.Integer, nullable=False),
        sa.Column("protected", sa.Boolean, nullable=False),
        sa.Column("os_hidden", sa.Boolean, nullable=False),
        sa.Column("tags", Json, nullable=False),
        sa.Column("properties", Json, nullable=False),
        sa.Column("created_at", Timestamp, nullable=False),
        sa.Column("updated_at", Timestamp, nullable=False),
        # A list reads from each of these as many rows as a page has: see `search`.
        sa.Index("images_of_owner", "owner", "visibility", "os_hidden", "created_at", "id"),
        sa.Index("images_of_visibility", "visibility", "os_hidden", "created_at", "id"),
    )
)

DELETED_IMAGES = Rows(
    sa.Table(
        "deleted_images",
        metadata,
        sa.Column("id", sa.String(36), primary_key=True),
        sa.Column("deleted_at", Timestamp, nullable=False),
    )
)
"""Ids of deleted images, which are never reused: a client that still uses one would get another project's data."""

PROJECTS = Rows(
    sa.Table("projects", metadata, sa.Column("id", sa.String(255), primary_key=True)),
)
"""One row for each project that has created an image, locked while its images are counted (see `quotas`)."""

MEMBERS = Rows(
    sa.Table(
        "image_members",
        metadata,
        sa.Column("image_id", sa.String(36), primary_key=True),
        sa.Column("member_id", sa.String(255), primary_key=True),
        sa.Column("status", sa.String(16), nullable=False),
        sa.Column("created_at", Timestamp, nullable=False),
        sa.Column("updated_at", Timestamp, nullable=False),
        sa.Index("images_of_member", "member_id", "status"),
    ),
    key="image_id",
)
