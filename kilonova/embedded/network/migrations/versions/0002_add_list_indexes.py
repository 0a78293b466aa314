"""Replace the single-column indexes with composite indexes for paginated lists."""

from __future__ import annotations

from alembic import op

revision = "0002"
down_revision = "0001"

_NEW = {
    "floating_ips": ("created_at", "description", "fixed_ip_address", "floating_ip_address",
        "floating_network_id", "name", "own_port_id", "port_id", "project_id", "revision_number", "router_id",
        "status", "updated_at"),
    "networks": ("created_at", "external", "name", "project_id", "shared"),
    "ports": ("admin_state_up", "binding_host_id", "binding_vnic_type", "created_at", "description",
        "device_id", "device_owner", "mac_address", "name", "network_id", "port_security_enabled", "project_id",
        "revision_number", "status", "updated_at"),
    "routers": ("created_at", "gateway_port_id", "name", "project_id"),
    "security_group_rules": ("created_at", "name", "project_id", "remote_group_id", "security_group_id"),
    "security_groups": ("created_at", "name", "project_id"),
    "subnets": ("created_at", "name", "network_id", "project_id"),
}  # fmt: skip
_OLD = {
    "floating_ips": ("port_id", "project_id", "router_id"),
    "networks": ("project_id",),
    "ports": ("device_id", "project_id"),
    "routers": ("project_id",),
    "security_group_rules": ("project_id", "remote_group_id", "security_group_id"),
    "security_groups": ("project_id",),
    "subnets": ("network_id", "project_id"),
}  # fmt: skip
_SINGLE = (
    ("auto_allocated_topologies", "network_id"),
    ("auto_allocated_topologies", "router_id"),
    ("ip_allocations", "ip_address"),
)


def upgrade() -> None:
    for table, columns in _NEW.items():
        for column in columns:
            op.create_index(f"{table}_{column}", table, list(dict.fromkeys((column, "created_at", "id"))))
    # Drop the old indexes last, because foreign keys need an index on MariaDB.
    for table, columns in _OLD.items():
        for column in columns:
            op.drop_index(f"ix_{table}_{column}", table)
    for table, column in _SINGLE:
        op.create_index(f"ix_{table}_{column}", table, [column])
