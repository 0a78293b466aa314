"""`[compute]`: options of the agents."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.ListOpt(
        "image_type_exclude_list", default=[], help="Image disk formats that this host does not advertise as supported."
    ),
    cfg.BoolOpt(
        "live_migration_wait_for_vif_plug",
        default=True,
        help="Wait until a guest's ports are plugged on the destination before live-migrating it. Read by conductors.",
    ),
    cfg.StrOpt("cpu_shared_set", help="Host CPUs that unpinned guest CPUs share, such as 0-3,^1; unset means all."),
    cfg.StrOpt(
        "cpu_dedicated_set", help="Host CPUs to which dedicated guest CPUs are pinned, one to one, such as 4-15."
    ),
    cfg.BoolOpt(
        "packing_host_numa_cells_allocation_strategy",
        default=False,
        help="Pack guests onto host NUMA cells that are already in use before using free cells.",
    ),
    cfg.StrOpt(
        "provider_config_location",
        default="/etc/nova/provider_config/",
        help="Directory of YAML files that add custom traits and inventories to this host's resource providers.",
    ),
    cfg.IntOpt(
        "max_disk_devices_to_attach",
        default=-1,
        min=-1,
        help="Maximum number of disks per server, local disks and volumes together; -1 is unlimited, 0 is invalid.",
    ),
)
