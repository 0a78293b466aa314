"""The tables of a cell database, in one module per resource; `metadata` contains all of them."""

from __future__ import annotations

from kilonova.db.cell_schema import server_indexes as server_indexes  # adds them to the table
from kilonova.db.cell_schema.actions import instance_actions, instance_actions_events, instance_faults
from kilonova.db.cell_schema.archive import archived_rows
from kilonova.db.cell_schema.devices import block_device_mapping, console_auth_tokens
from kilonova.db.cell_schema.host_recoveries import host_recoveries
from kilonova.db.cell_schema.hosts import agents, compute_nodes, services
from kilonova.db.cell_schema.metadata import metadata
from kilonova.db.cell_schema.migrations import migrations
from kilonova.db.cell_schema.move_batches import move_batches
from kilonova.db.cell_schema.servers import instance_addresses, instance_extra, instances, tags
from kilonova.db.cell_schema.set_aside_guests import set_aside_guests
from kilonova.db.cell_schema.shares import share_mapping
from kilonova.db.cell_schema.stray_guests import stray_guests
from kilonova.db.cell_schema.usage_audits import usage_audits
from kilonova.db.cell_schema.volume_usages import volume_usages
from kilonova.db.journal_schema import define_journal_tables

workflows, workflow_events, conductors = define_journal_tables(metadata)

__all__ = [
    "agents",
    "archived_rows",
    "block_device_mapping",
    "compute_nodes",
    "conductors",
    "console_auth_tokens",
    "host_recoveries",
    "instance_actions",
    "instance_actions_events",
    "instance_addresses",
    "instance_extra",
    "instance_faults",
    "instances",
    "metadata",
    "migrations",
    "move_batches",
    "services",
    "set_aside_guests",
    "share_mapping",
    "stray_guests",
    "tags",
    "usage_audits",
    "volume_usages",
    "workflow_events",
    "workflows",
]
