"""`[api]`: options of the compute and metadata APIs."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.BoolOpt("page", default=True, help="Whether `kilonova api` serves the web page and its sign-in. Not in Nova."),
    cfg.IntOpt("max_limit", default=1000, min=0, help="Maximum number of items in one page of a list."),
    cfg.BoolOpt(
        "list_records_by_skipping_down_cells",
        default=True,
        help="Whether lists of servers leave out the cells that do not answer, in place of failing.",
    ),
    cfg.StrOpt(
        "compute_link_prefix",
        help="Start of the links to compute, in the place of the request's scheme and host. It may include a path.",
    ),
    cfg.StrOpt("glance_link_prefix", help="The same for links from compute to the image service."),
    cfg.BoolOpt(
        "enable_instance_password",
        default=True,
        help="Whether create, rebuild and evacuate answer with adminPass.",
    ),
    cfg.StrOpt("dhcp_domain", default="novalocal", help="Domain that is added to the host names in guests' metadata."),
    cfg.IntOpt(
        "metadata_cache_expiration", default=15, min=0, help="Seconds to cache guests' metadata; 0: not at all."
    ),
    cfg.ListOpt(
        "vendordata_providers",
        default=["StaticJSON"],
        help="Sources of the vendor data in guests' metadata: StaticJSON, DynamicJSON.",
    ),
    cfg.StrOpt("vendordata_jsonfile_path", help="JSON file with the vendor data of StaticJSON."),
    cfg.ListOpt(
        "vendordata_dynamic_targets",
        default=[],
        help="Services that DynamicJSON asks for vendor data, each as name@URL. The name is the key of its answer.",
    ),
    cfg.StrOpt(
        "vendordata_dynamic_ssl_certfile",
        default="",
        help="Certificate authorities for TLS to these services; unset is [vendordata_dynamic_auth] cafile.",
    ),
    cfg.IntOpt(
        "vendordata_dynamic_connect_timeout", default=5, min=3, help="Seconds to wait for a connection to them."
    ),
    cfg.IntOpt(
        "vendordata_dynamic_read_timeout", default=5, min=0, help="Seconds to wait for their answer; more than 0."
    ),
    cfg.BoolOpt(
        "vendordata_dynamic_failure_fatal",
        default=False,
        help="Whether an error of these services is an error for the guest, and fails the creation of servers with a"
        " config drive. Otherwise the answer is taken to be empty.",
    ),
)
