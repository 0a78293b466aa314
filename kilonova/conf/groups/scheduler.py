"""`[scheduler]`: options of the scheduler, most of them about its queries to Placement."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.IntOpt("max_attempts", default=3, min=1, help="Maximum number of hosts tried for one server."),
    cfg.IntOpt(
        "max_placement_results",
        default=1000,
        min=1,
        help="Maximum number of allocation candidates to request from Placement; a server group gets more if needed.",
    ),
    cfg.IntOpt(
        "discover_hosts_in_cells_interval",
        default=-1,
        min=-1,
        help="Seconds between discoveries of new hosts in cells; -1 means never.",
    ),
    cfg.BoolOpt(
        "limit_tenants_to_placement_aggregate",
        default=False,
        help="Schedule the servers of a project that is assigned to aggregates only to those aggregates.",
    ),
    cfg.BoolOpt(
        "placement_aggregate_required_for_tenants",
        default=False,
        help="With limit_tenants_to_placement_aggregate, fail scheduling for projects assigned to no aggregate.",
    ),
    cfg.BoolOpt(
        "query_placement_for_image_type_support",
        default=False,
        help="Require hosts that support the disk format of the image.",
    ),
    cfg.BoolOpt(
        "enable_isolated_aggregate_filtering",
        default=False,
        help="Exclude aggregates that are reserved for traits which the request does not require.",
    ),
    cfg.BoolOpt(
        "query_placement_for_routed_network_aggregates",
        default=False,
        help="Require hosts that have the segments of the requested networks.",
    ),
    cfg.ListOpt(
        "request_filters",
        default=[],
        help="Request filters of installed packages, in their order; they run after the built-in ones.",
    ),
    cfg.IntOpt(
        "log_hosts",
        default=20,
        min=0,
        help="Maximum number of hosts named in a filter's log line; the others are only counted.",
    ),
    cfg.BoolOpt(
        "image_metadata_prefilter",
        default=False,
        help="Require hosts to have the traits that the image's properties imply.",
    ),
    cfg.IntOpt(
        "decisions_kept",
        default=10000,
        min=0,
        help="Number of scheduling decisions stored for `kilonova explain`; 0 stores none.",
    ),
    cfg.IntOpt(
        "decisions_kept_seconds",
        default=604800,
        min=0,
        help="Seconds for which a scheduling decision is stored; 0 means that only decisions_kept limits it.",
    ),
)
