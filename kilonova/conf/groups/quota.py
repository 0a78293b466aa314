"""`[quota]`: default quotas; -1 is unlimited."""

from __future__ import annotations

from oslo_config import cfg

_DRIVERS = ("nova.quota.DbQuotaDriver", "nova.quota.NoopQuotaDriver", "nova.quota.UnifiedLimitsDriver")

OPTS = (
    cfg.StrOpt(
        "driver",
        default=_DRIVERS[0],
        choices=_DRIVERS,
        help="Quota driver: limits from the API database, no limits, or the identity service's unified limits.",
    ),
    cfg.StrOpt(
        "unified_limits_resource_strategy",
        default="require",
        choices=("require", "ignore"),
        help="Whether the resources in unified_limits_resource_list need a registered limit, or all others do. A "
        "resource that needs one and has none has the limit 0.",
    ),
    cfg.ListOpt(
        "unified_limits_resource_list",
        default=["servers"],
        help="Names of resources in the identity service, for unified_limits_resource_strategy.",
    ),
    cfg.IntOpt("instances", default=10, min=-1, help="Default quota of servers per project; -1 is unlimited."),
    cfg.IntOpt("cores", default=20, min=-1, help="Default quota of virtual CPUs per project; -1 is unlimited."),
    cfg.IntOpt("ram", default=51200, min=-1, help="Default quota of memory per project in MiB; -1 is unlimited."),
    cfg.IntOpt(
        "metadata_items", default=128, min=-1, help="Maximum number of metadata items per server; -1 is unlimited."
    ),
    cfg.IntOpt(
        "injected_files", default=5, min=-1, help="Maximum number of injected files per request; -1 is unlimited."
    ),
    cfg.IntOpt(
        "injected_file_content_bytes",
        default=10240,
        min=-1,
        help="Maximum size of an injected file in bytes; -1 is unlimited.",
    ),
    cfg.IntOpt(
        "injected_file_path_length",
        default=255,
        min=-1,
        help="Maximum length of an injected file's path in characters; -1 is unlimited.",
    ),
    cfg.IntOpt("key_pairs", default=100, min=-1, help="Default quota of key pairs per user; -1 is unlimited."),
    cfg.IntOpt(
        "server_groups", default=10, min=-1, help="Default quota of server groups per project; -1 is unlimited."
    ),
    cfg.IntOpt(
        "server_group_members", default=10, min=-1, help="Default quota of a user's servers per group; -1 is unlimited."
    ),
)
