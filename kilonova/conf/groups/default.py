"""`[DEFAULT]`: options without a group of their own. `load` sets the defaults of `host` and `my_ip`."""

from __future__ import annotations

from oslo_config import cfg, types

STATE_PATH = cfg.StrOpt(
    "state_path",
    default="/var/lib/kilonova",
    help="Directory for a process's local state, such as SQLite files and the guests of simulated hypervisors.",
)

SQLITE_SYNCHRONOUS = cfg.StrOpt(
    "sqlite_synchronous",
    default="full",
    choices=("normal", "full"),
    help="Durability of SQLite commits: `full` syncs each commit to disk and loses nothing at a power failure;"
    " `normal` may lose the most recent commits. `kilonova up` and agents default to `normal` if their guests are"
    " simulated.",
)

IGNORED_OPTIONS = cfg.ListOpt(
    "ignored_options",
    default=[],
    help="Unsupported or unknown options that you knowingly leave in the files, each as group.name, such as"
    " libvirt.images_type. They still have no effect, but neither stop a process nor cause a warning. Not in Nova.",
)

OPTS = (
    STATE_PATH,
    SQLITE_SYNCHRONOUS,
    IGNORED_OPTIONS,
    cfg.HostDomainOpt(
        "host",
        sample_default="<this host's name>",
        help="Name of this host in the services table; agents of several simulated hosts append a number.",
    ),
    cfg.StrOpt(
        "compute_driver",
        help="Hypervisor driver of agents: the name of an installed one, or package.module:factory. Unset, or with"
        " Nova's fake.FakeDriver, hypervisors are simulated.",
    ),
    cfg.StrOpt("my_ip", help="Address of this host on the management network."),
    cfg.StrOpt(
        "my_shared_fs_storage_ip",
        default="$my_ip",
        help="Address from which this host mounts shares; the shared file system service gives it access to them.",
    ),
    cfg.StrOpt(
        "internal_service_availability_zone",
        default="internal",
        help="Availability zone of services other than compute services.",
    ),
    cfg.StrOpt(
        "default_availability_zone", default="nova", help="Availability zone of hosts whose aggregates set none."
    ),
    cfg.BoolOpt(
        "restrict_zones",
        default=False,
        help="Restrict projects to the zones in their attribute compute_zones (RestrictedZoneFilter).",
    ),
    cfg.StrOpt(
        "default_schedule_zone",
        help="Availability zone of a server whose request names none; unset means any zone.",
    ),
    cfg.StrOpt(
        "osapi_compute_unique_server_name_scope",
        default="",
        choices=("", "project", "global"),
        help="Scope in which server names must be unique, ignoring case: the project, or the whole"
        " cloud (global). Empty allows duplicates. All API processes need the same value.",
    ),
    cfg.IntOpt("password_length", default=12, min=0, help="Length of generated administrator passwords of servers."),
    cfg.ListOpt(
        "password_keys",
        default=[],
        secret=True,
        help="Keys that encrypt administrators' passwords and users' tokens while workflows need them: 32 random bytes "
        "each, in base64. The first encrypts, all decrypt. APIs and conductors need the same keys. With none, servers "
        "get no password, and workflows do not act as their users.",
    ),
    cfg.StrOpt(
        "instance_name_template",
        default="instance-%08x",
        help="Template for the instance names that administrators see. It has the server's number, as in %08x, or the "
        "named fields id, uuid, hostname and display_name, as in %(uuid)s.",
    ),
    cfg.IntOpt(
        "max_local_block_devices",
        default=3,
        help="Maximum number of local disks per server; 0 allows volumes only, -1 any number.",
    ),
    cfg.BoolOpt(
        "allow_resize_to_same_host",
        default=False,
        help="Whether a resize may choose the server's current host, which then needs room for both flavors. The API"
        " reads it.",
    ),
    cfg.BoolOpt(
        "force_config_drive",
        default=False,
        help="Give every new server a config drive, even if neither its request nor its image asks for one.",
    ),
    cfg.IntOpt(
        "shutdown_timeout",
        default=60,
        min=0,
        help="Seconds that a guest has to shut down before it is powered off; 0 powers it off at once. The image"
        " property os_shutdown_timeout takes precedence. Values above 500 count as 500.",
    ),
    cfg.IntOpt(
        "reclaim_instance_interval",
        default=0,
        help="Seconds for which deleted servers can be restored; 0 deletes them at once. APIs and conductors read it.",
    ),
    cfg.IntOpt(
        "vif_plugging_timeout",
        default=300,
        min=0,
        help="Seconds to wait for Neutron's network-vif-plugged events; 0 does not wait.",
    ),
    cfg.BoolOpt(
        "vif_plugging_is_fatal", default=True, help="Whether a missing network-vif-plugged event fails the build."
    ),
    cfg.IntOpt("arq_binding_timeout", default=300, min=1, help="Seconds to wait until accelerators are bound."),
    cfg.IntOpt(
        "network_allocate_retries", default=0, min=0, help="Number of retries when creating a server's ports fails."
    ),
    cfg.IntOpt(
        "block_device_allocate_retries",
        default=60,
        min=0,
        help="Maximum number of checks whether a new volume is available.",
    ),
    cfg.IntOpt(
        "block_device_allocate_retries_interval",
        default=3,
        min=0,
        help="Seconds between checks whether a new volume is available.",
    ),
    cfg.IntOpt(
        "reimage_timeout_per_gb",
        default=20,
        min=1,
        help="Seconds to wait for a volume to be reimaged, per GiB of the image.",
    ),
    cfg.ListOpt(
        "non_inheritable_image_properties",
        default=["cache_in_nova", "bittorrent"],
        help="Properties of a server's image that its snapshots do not inherit.",
    ),
    cfg.IntOpt(
        "max_concurrent_snapshots",
        default=5,
        min=0,
        help="Maximum number of concurrent snapshots per agent; 0 is unlimited.",
    ),
    cfg.IntOpt(
        "max_concurrent_builds",
        default=10,
        min=0,
        help="Maximum number of concurrent server builds per agent; 0 is unlimited.",
    ),
    cfg.IntOpt("reserved_host_memory_mb", default=512, min=0, help="MiB of memory reserved for the host."),
    cfg.IntOpt("reserved_host_disk_mb", default=0, min=0, help="MiB of disk reserved for the host."),
    cfg.MultiOpt(
        "reserved_huge_pages",
        item_type=types.Dict(),
        help="Huge pages reserved for the host, as node:number,size:KiB,count:pages. The size may have a unit, as"
        " in 2MB or 1GB.",
    ),
    cfg.StrOpt(
        "vcpu_pin_set",
        help="Host CPUs for both pinned and unpinned guests, such as 4-12,^8. Deprecated: use [compute] cpu_shared_set"
        " and cpu_dedicated_set. It cannot be combined with the latter.",
    ),
    cfg.IntOpt("reserved_host_cpus", default=0, min=0, help="Number of CPUs reserved for the host."),
    cfg.FloatOpt(
        "cpu_allocation_ratio",
        min=0.0,
        help="Ratio of virtual to physical CPUs; unset or 0 keeps the ratio that Placement has.",
    ),
    cfg.FloatOpt(
        "ram_allocation_ratio",
        min=0.0,
        help="Ratio of virtual to physical memory; unset or 0 keeps the ratio that Placement has.",
    ),
    cfg.FloatOpt(
        "disk_allocation_ratio",
        min=0.0,
        help="Ratio of virtual to physical disk space; unset or 0 keeps the ratio that Placement has.",
    ),
    cfg.FloatOpt(
        "initial_cpu_allocation_ratio",
        default=4.0,
        min=0.0,
        help="CPU allocation ratio of a new resource provider, if cpu_allocation_ratio is unset.",
    ),
    cfg.FloatOpt(
        "initial_ram_allocation_ratio",
        default=1.0,
        min=0.0,
        help="Memory allocation ratio of a new resource provider, if ram_allocation_ratio is unset.",
    ),
    cfg.FloatOpt(
        "initial_disk_allocation_ratio",
        default=1.0,
        min=0.0,
        help="Disk allocation ratio of a new resource provider, if disk_allocation_ratio is unset.",
    ),
    cfg.IntOpt("report_interval", default=10, help="Seconds between heartbeats of a service."),
    cfg.IntOpt("service_down_time", default=60, help="Seconds without a heartbeat after which a service is down."),
    cfg.IntOpt(
        "broker_outage_grace_period",
        default=300,
        min=0,
        help="The most seconds that conductors add to service_down_time while an outage of the broker or the"
        " database loses the heartbeats of hosts, and while hosts reconnect afterwards. With 0, these hosts are down,"
        " as in Nova.",
    ),
    cfg.BoolOpt("enable_new_services", default=True, help="Whether a new compute service starts enabled."),
    cfg.IntOpt("long_rpc_timeout", default=1800, help="Timeout in seconds for long RPC calls, which transfer data."),
    cfg.ListOpt(
        "compute_monitors",
        default=[],
        help="Monitors whose metrics hosts report at each update_resources_interval. The only one is cpu.virt_driver.",
    ),
    cfg.IntOpt(
        "update_resources_interval",
        default=0,
        help="Seconds between updates of a host's inventory; 0 means 60, -1 never.",
    ),
    cfg.BoolOpt(
        "instance_usage_audit",
        default=False,
        help="Send an instance.exists notification for each server after each audit period. Conductors read it.",
    ),
    cfg.StrOpt(
        "instance_usage_audit_period",
        default="month",
        help="Usage audit period: hour, day, month or year; @N sets the minute, hour, day or month of its start.",
    ),
    cfg.BoolOpt("periodic_enable", default=True, help="Run periodic tasks."),
    cfg.StrOpt(
        "transport_url",
        secret=True,
        help="URL of the message broker in oslo.messaging's format; unset means an in-process bus.",
    ),
    cfg.IntOpt("rpc_response_timeout", default=60, min=1, help="Seconds to wait for the response to an RPC call."),
)
