"""`[api]`: options of the compute and metadata APIs."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.BoolOpt("page", default=True, help="Whether `kilonova api` serves the web UI and its sign-in. Not in Nova."),
    cfg.IntOpt("max_limit", default=1000, min=0, help="Maximum number of items in one page of a list."),
    cfg.BoolOpt(
        "list_records_by_skipping_down_cells",
        default=True,
        help="Whether server lists skip unreachable cells instead of failing.",
    ),
    cfg.StrOpt(
        "compute_link_prefix",
        help="Base URL of Compute API links in responses, instead of the request's scheme and host; may have a path.",
    ),
    cfg.StrOpt("glance_link_prefix", help="Base URL of image service links in Compute API responses."),
    cfg.BoolOpt(
        "enable_instance_password",
        default=True,
        help="Whether the responses to create, rebuild and evacuate include adminPass.",
    ),
    cfg.StrOpt("dhcp_domain", default="novalocal", help="Domain appended to the host names in guests' metadata."),
    cfg.IntOpt(
        "metadata_cache_expiration", default=15, min=0, help="Seconds to cache guests' metadata; 0 disables the cache."
    ),
    cfg.ListOpt(
        "vendordata_providers",
        default=["StaticJSON"],
        help="Sources of the vendor data in guests' metadata: StaticJSON, DynamicJSON.",
    ),
    cfg.StrOpt("vendordata_jsonfile_path", help="JSON file that the StaticJSON vendor data provider serves to guests."),
    cfg.ListOpt(
        "vendordata_dynamic_targets",
        default=[],
        help="Services that DynamicJSON queries for vendor data, each as name@URL. Each response is keyed by the name.",
    ),
    cfg.StrOpt(
        "vendordata_dynamic_ssl_certfile",
        default="",
        help="CA file for TLS to dynamic vendor data services; unset means [vendordata_dynamic_auth] cafile.",
    ),
    cfg.IntOpt(
        "vendordata_dynamic_connect_timeout",
        default=5,
        min=3,
        help="Connect timeout in seconds for dynamic vendor data requests.",
    ),
    cfg.IntOpt(
        "vendordata_dynamic_read_timeout",
        default=5,
        min=0,
        help="Read timeout in seconds for dynamic vendor data requests; must be more than 0.",
    ),
    cfg.BoolOpt(
        "vendordata_dynamic_failure_fatal",
        default=False,
        help="Whether a failed dynamic vendor data request fails the guest's request and the creation of servers with"
        " a config drive. Otherwise the response is treated as empty.",
    ),
)
