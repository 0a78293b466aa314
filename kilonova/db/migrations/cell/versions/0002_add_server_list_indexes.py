"""Add indexes for server lists, and the `instance_addresses` table for searches by IP address."""

from __future__ import annotations

import sqlalchemy as sa
from alembic import op

from kilonova.sql import types

revision = "0002"
down_revision = "0001"

_INDEXED = (
    "access_ip_v4", "access_ip_v6", "auto_disk_config", "availability_zone", "config_drive", "created_at",
    "display_description", "display_name", "host", "hostname", "image_ref", "instance_type_id", "kernel_id", "key_name",
    "launch_index", "launched_at", "locked_by", "node", "power_state", "progress", "project_id", "ramdisk_id",
    "reservation_id", "root_device_name", "task_state", "terminated_at", "updated_at", "user_id", "uuid", "vm_state",
)  # fmt: skip
_OF_DELETED = ("created_at", "project_id", "updated_at")

_instances = sa.table(
    "instances", sa.column("id"), sa.column("uuid"), sa.column("network_info", types.Json), sa.column("deleted")
)
_addresses = sa.table("instance_addresses", sa.column("instance_uuid"), sa.column("address"), sa.column("version"))
_CHUNK = 1000


def upgrade() -> None:
    op.create_table(
        "instance_addresses",
        sa.Column("instance_uuid", types.Uuid, nullable=False),
        sa.Column("address", sa.String(length=45), nullable=False),
        sa.Column("version", sa.Integer(), nullable=False),
        sa.PrimaryKeyConstraint("instance_uuid", "address", name=op.f("pk_instance_addresses")),
    )
    op.create_index("instance_addresses_address", "instance_addresses", ["address", "version", "instance_uuid"])
    _copy_addresses(op.get_bind())
    for name in ("instances_project", "instances_updated", "instances_host"):
        op.drop_index(name, "instances")
    if op.get_bind().dialect.name in ("sqlite", "postgresql"):
        _create_partial_indexes()
    else:
        for column in _INDEXED:
            op.create_index(f"instances_deleted_{column}", "instances", _columns("deleted", column))


def _create_partial_indexes() -> None:
    deleted = sa.column("deleted", sa.Boolean)
    for prefix, columns, where in (
        ("instances", _INDEXED, deleted == sa.false()),
        ("instances_of_deleted", _OF_DELETED, deleted == sa.true()),
    ):
        for column in columns:
            indexed = [*_columns(column), "deleted"]
            op.create_index(f"{prefix}_{column}", "instances", indexed, sqlite_where=where, postgresql_where=where)


def _columns(*first: str) -> list[str]:
    return list(dict.fromkeys((*first, "created_at", "id", "project_id")))


def _copy_addresses(connection: sa.Connection) -> None:
    """Populate `instance_addresses` from the `network_info` of non-deleted servers."""
    server, last = _instances.c, 0
    page = sa.select(server.id, server.uuid, server.network_info).where(server.deleted == sa.false())
    while rows := connection.execute(page.where(server.id > last).order_by(server.id).limit(_CHUNK)).all():
        last = rows[-1].id
        ip_versions = {
            (row.uuid, fixed["address"]): fixed["version"]
            for row in rows
            for vif in row.network_info
            for fixed in vif["fixed_ips"]
        }
        if ip_versions:
            values = [{"instance_uuid": key[0], "address": key[1], "version": ip_versions[key]} for key in ip_versions]
            connection.execute(sa.insert(_addresses), values)
