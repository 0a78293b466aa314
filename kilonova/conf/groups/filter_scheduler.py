"""`[filter_scheduler]`, `[metrics]` and `[workarounds]`: options of the scheduler's filters and weighers."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.IntOpt("host_subset_size", default=1, min=1, help="Number of best hosts from which one is chosen at random."),
    cfg.IntOpt(
        "max_io_ops_per_host",
        default=8,
        min=0,
        help="Maximum number of building, resizing or snapshotting servers per host (IoOpsFilter).",
    ),
    cfg.IntOpt(
        "max_instances_per_host", default=50, min=1, help="Maximum number of servers per host (NumInstancesFilter)."
    ),
    cfg.MultiStrOpt(
        "available_filters",
        default=["nova.scheduler.filters.all_filters"],
        help="Scheduler filters that may be enabled.",
    ),
    cfg.ListOpt(
        "enabled_filters",
        default=[
            "ComputeFilter",
            "ComputeCapabilitiesFilter",
            "ImagePropertiesFilter",
            "ServerGroupAntiAffinityFilter",
            "ServerGroupAffinityFilter",
        ],
        help="Scheduler filters to apply, in the order they run.",
    ),
    cfg.ListOpt(
        "weight_classes",
        default=["nova.scheduler.weights.all_weighers"],
        help="Weighers that the scheduler uses to rank hosts.",
    ),
    cfg.FloatOpt(
        "ram_weight_multiplier", default=1.0, help="Weight multiplier for free memory; a negative value packs hosts."
    ),
    cfg.FloatOpt(
        "cpu_weight_multiplier", default=1.0, help="Weight multiplier for free CPUs; a negative value packs hosts."
    ),
    cfg.FloatOpt(
        "disk_weight_multiplier", default=1.0, help="Weight multiplier for free disk; a negative value packs hosts."
    ),
    cfg.FloatOpt(
        "hypervisor_version_weight_multiplier", default=1.0, help="Weight multiplier for newer hypervisor versions."
    ),
    cfg.FloatOpt(
        "num_instances_weight_multiplier", default=0.0, help="Weight multiplier for the number of servers on a host."
    ),
    cfg.FloatOpt(
        "io_ops_weight_multiplier",
        default=-1.0,
        help="Weight multiplier for a host's running I/O operations; a negative value avoids busy hosts.",
    ),
    cfg.FloatOpt(
        "soft_affinity_weight_multiplier",
        default=1.0,
        min=0.0,
        help="Weight multiplier for hosts with members of the same server group (soft-affinity).",
    ),
    cfg.FloatOpt(
        "soft_anti_affinity_weight_multiplier",
        default=1.0,
        min=0.0,
        help="Weight multiplier for hosts with few members of the same server group (soft-anti-affinity).",
    ),
    cfg.FloatOpt(
        "build_failure_weight_multiplier",
        default=1000000.0,
        help="Weight multiplier for avoiding hosts with recent build failures.",
    ),
    cfg.FloatOpt(
        "cross_cell_move_weight_multiplier",
        default=1000000.0,
        help="Weight multiplier for hosts in the current cell of a server that is being moved.",
    ),
    cfg.FloatOpt(
        "pci_weight_multiplier", default=1.0, min=0.0, help="Weight multiplier for hosts with few free PCI devices."
    ),
    cfg.BoolOpt("pci_in_placement", default=False, help="Include PCI devices in the queries to Placement."),
    cfg.FloatOpt(
        "image_props_weight_multiplier",
        default=0.0,
        help="Weight multiplier for hosts with servers that have the same image properties.",
    ),
    cfg.ListOpt(
        "image_props_weight_setting",
        default=[],
        help="Image properties that ImagePropertiesWeigher compares, as name=ratio; empty means all, with the ratio 1.",
    ),
    cfg.ListOpt(
        "project_tags_allowed",
        default=["preemptible"],
        help="Project tags that restrict a project to hosts with a common tag (ProjectTagsFilter).",
    ),
    cfg.BoolOpt("shuffle_best_same_weighed_hosts", default=False, help="Shuffle the hosts that share the best weight."),
    cfg.StrOpt(
        "image_properties_default_architecture",
        choices=[
            "alpha",
            "armv6",
            "armv7l",
            "armv7b",
            "aarch64",
            "cris",
            "i686",
            "ia64",
            "lm32",
            "m68k",
            "microblaze",
            "microblazeel",
            "mips",
            "mipsel",
            "mips64",
            "mips64el",
            "openrisc",
            "parisc",
            "parisc64",
            "ppc",
            "ppcle",
            "ppc64",
            "ppc64le",
            "ppcemb",
            "s390",
            "s390x",
            "sh4",
            "sh4eb",
            "sparc",
            "sparc64",
            "unicore32",
            "x86_64",
            "xtensa",
            "xtensaeb",
        ],
        help="CPU architecture that ImagePropertiesFilter assumes for images that name none.",
    ),
    cfg.ListOpt(
        "isolated_images", default=[], help="Ids of images that may run only on isolated_hosts (IsolatedHostsFilter)."
    ),
    cfg.ListOpt("isolated_hosts", default=[], help="Hosts on which isolated_images run (IsolatedHostsFilter)."),
    cfg.BoolOpt(
        "restrict_isolated_hosts_to_isolated_images",
        default=True,
        help="Whether isolated_hosts accept only isolated_images (IsolatedHostsFilter).",
    ),
    cfg.StrOpt(
        "aggregate_image_properties_isolation_namespace",
        help="Prefix of the metadata keys that AggregateImagePropertiesIsolation reads.",
    ),
    cfg.StrOpt(
        "aggregate_image_properties_isolation_separator",
        default=".",
        help="Separator between namespace and key for AggregateImagePropertiesIsolation.",
    ),
)

METRICS = (
    cfg.FloatOpt("weight_multiplier", default=1.0, help="Multiplier for the weighted sum of a host's metrics."),
    cfg.ListOpt("weight_setting", default=[], help="Host metrics that MetricsWeigher sums, each as name=ratio."),
    cfg.BoolOpt(
        "required", default=True, help="Whether scheduling fails if a host does not report a metric in weight_setting."
    ),
    cfg.FloatOpt(
        "weight_of_unavailable",
        default=-10000.0,
        help="Weight of a host that does not report a metric in weight_setting, if `required` is false.",
    ),
)
WORKAROUNDS = (
    cfg.BoolOpt(
        "disable_fallback_pcpu_query",
        default=False,
        help="For pinned CPUs, do not query Placement for hosts that report all their CPUs as VCPU.",
    ),
)
