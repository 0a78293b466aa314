"""Tables of servers: `instances` holds everything that server lists show, `instance_extra` rarely used data."""

from typing import Any

import sqlalchemy as sa

from kilonova.core.server import normalize_vifs
from kilonova.db.cell_schema.metadata import metadata
from kilonova.db.columns import timestamps
from kilonova.sql.types import Json, LongText, Timestamp, Uuid


class _Vifs(sa.TypeDecorator[Any]):
    """A JSON list of vifs, which every query returns in the current shape."""

    impl, cache_ok, python_type = Json, True, list

    def process_result_value(self, value: Any, dialect: sa.Dialect) -> Any:
        normalize_vifs(value or ())
        return value


instances = sa.Table(
    "instances",
    metadata,
    sa.Column("id", sa.Integer, primary_key=True, autoincrement=True),
    sa.Column("uuid", Uuid, nullable=False, unique=True),
    sa.Column("version", sa.Integer, nullable=False, default=1),  # incremented by every change, for compare-and-swap
    sa.Column("project_id", sa.String(255), nullable=False),
    sa.Column("user_id", sa.String(255), nullable=False),
    sa.Column("display_name", sa.String(255), nullable=False),
    sa.Column("display_description", sa.String(255)),
    sa.Column("hostname", sa.String(255), nullable=False),
    sa.Column("vm_state", sa.String(32), nullable=False),
    sa.Column("task_state", sa.String(64)),
    sa.Column("power_state", sa.Integer, nullable=False, default=0),
    sa.Column("progress", sa.Integer, nullable=False, default=0),
    sa.Column("host", sa.String(255)),
    sa.Column("node", sa.String(255)),
    sa.Column("launched_on", sa.String(255)),
    sa.Column("compute_id", Uuid),  # uuid of the compute node and of its resource provider
    sa.Column("availability_zone", sa.String(255)),
    sa.Column("image_ref", sa.String(255), nullable=False, default=""),
    sa.Column("kernel_id", sa.String(255), nullable=False, default=""),
    sa.Column("ramdisk_id", sa.String(255), nullable=False, default=""),
    sa.Column("instance_type_id", sa.Integer, nullable=False),
    sa.Column("memory_mb", sa.Integer, nullable=False),
    sa.Column("vcpus", sa.Integer, nullable=False),
    sa.Column("root_gb", sa.Integer, nullable=False),
    sa.Column("ephemeral_gb", sa.Integer, nullable=False, default=0),
    sa.Column("reservation_id", sa.String(255), nullable=False),
    sa.Column("launch_index", sa.Integer, nullable=False, default=0),
    sa.Column("key_name", sa.String(255)),
    sa.Column("key_data", sa.Text),
    sa.Column("locked_by", sa.String(16)),  # owner, admin
    sa.Column("locked_reason", sa.String(255)),
    sa.Column("os_type", sa.String(255)),
    sa.Column("architecture", sa.String(255)),
    sa.Column("root_device_name", sa.String(255)),
    sa.Column("access_ip_v4", sa.String(39)),
    sa.Column("access_ip_v6", sa.String(39)),
    sa.Column("config_drive", sa.Boolean, nullable=False, default=False),
    sa.Column("auto_disk_config", sa.Boolean, nullable=False, default=False),
    sa.Column("disable_terminate", sa.Boolean, nullable=False, default=False),
    sa.Column("hidden", sa.Boolean, nullable=False, default=False),
    sa.Column("launched_at", Timestamp),
    sa.Column("terminated_at", Timestamp),
    sa.Column("deleted", sa.Boolean, nullable=False, default=False),
    sa.Column("deleted_at", Timestamp),
    sa.Column("metadata", Json, nullable=False),
    sa.Column("system_metadata", Json, nullable=False),  # image properties as image_*, and internal values
    sa.Column("flavor", Json, nullable=False),  # core.request_spec.FlavorSpec
    sa.Column("network_info", _Vifs, nullable=False),
    sa.Column("security_groups", Json, nullable=False),  # requested names or ids, until the ports have them
    sa.Column("attachments", Json, nullable=False),  # [{id, delete_on_termination}] copied from block_device_mapping
    *timestamps(),
    sa.Column("owner", sa.String(16)),  # of `core.owners`
)
"""The table of servers. Its indexes are defined in `server_indexes`."""

instance_addresses = sa.Table(
    "instance_addresses",
    metadata,
    sa.Column("instance_uuid", Uuid, primary_key=True),
    sa.Column("address", sa.String(45), primary_key=True),
    sa.Column("version", sa.Integer, nullable=False),  # 4, 6
    sa.Index("instance_addresses_address", "address", "version", "instance_uuid"),
)
"""Fixed IP addresses of non-deleted servers, copied from `network_info` so that they can be searched."""

instance_extra = sa.Table(
    "instance_extra",
    metadata,
    sa.Column("instance_uuid", Uuid, primary_key=True),
    sa.Column("keypairs", LongText),
    sa.Column("user_data", LongText),
    sa.Column("personality", LongText),
    sa.Column("trusted_certs", LongText),
    sa.Column("numa_topology", LongText),
    sa.Column("pci_requests", LongText),
    *timestamps(),
)

tags = sa.Table(
    "tags",
    metadata,
    sa.Column("resource_id", Uuid, primary_key=True),
    sa.Column("tag", sa.String(60), primary_key=True),
    sa.Index("tags_tag", "tag"),
)
