"""The tables of the API database, in one module per resource; `metadata` contains all of them."""

from __future__ import annotations

from kilonova.db.api_schema.aggregates import aggregate_hosts, aggregate_metadata, aggregates
from kilonova.db.api_schema.api_transport_url import region
from kilonova.db.api_schema.decisions import scheduler_decision_servers, scheduler_decisions
from kilonova.db.api_schema.failed_checks import failed_checks
from kilonova.db.api_schema.flavors import flavor_extra_specs, flavor_projects, flavors
from kilonova.db.api_schema.ha_modes import ha_modes
from kilonova.db.api_schema.keypairs import key_pairs
from kilonova.db.api_schema.mappings import cell_mappings, host_mappings, instance_mappings
from kilonova.db.api_schema.metadata import metadata
from kilonova.db.api_schema.quotas import project_user_quotas, quota_classes, quota_locks, quota_usages, quotas
from kilonova.db.api_schema.scheduling_requests import build_requests, request_specs
from kilonova.db.api_schema.server_groups import (
    instance_group_host,
    instance_group_member,
    instance_group_policy,
    instance_groups,
)
from kilonova.db.api_schema.takeover import takeover
from kilonova.db.api_schema.way_back import way_back
from kilonova.db.journal_schema import define_journal_tables

workflows, workflow_events, conductors = define_journal_tables(metadata)

__all__ = [
    "aggregate_hosts",
    "aggregate_metadata",
    "aggregates",
    "build_requests",
    "cell_mappings",
    "conductors",
    "failed_checks",
    "flavor_extra_specs",
    "flavor_projects",
    "flavors",
    "ha_modes",
    "host_mappings",
    "instance_group_host",
    "instance_group_member",
    "instance_group_policy",
    "instance_groups",
    "instance_mappings",
    "key_pairs",
    "metadata",
    "project_user_quotas",
    "quota_classes",
    "quota_locks",
    "quota_usages",
    "quotas",
    "region",
    "request_specs",
    "scheduler_decision_servers",
    "scheduler_decisions",
    "takeover",
    "way_back",
    "workflow_events",
    "workflows",
]
