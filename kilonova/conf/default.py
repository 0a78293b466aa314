"""`[DEFAULT]`: options without a group of their own. `load` sets the defaults of `host` and `my_ip`."""

from __future__ import annotations

from oslo_config import cfg, types

STATE_PATH = cfg.StrOpt(
    "state_path",
    default="/var/lib/kilonova",
    help="Directory for what a process keeps on this host: SQLite files, guests of simulated hypervisors.",
)

SQLITE_SYNCHRONOUS = cfg.StrOpt(
    "sqlite_synchronous",
    default="normal",
    choices=("normal", "full"),
    help="Whether each commit to an SQLite file waits until the disk has it: `full` loses nothing at a power failure,"
    " `normal` may lose the last moments.",
)

OPTS = (
    STATE_PATH,
    SQLITE_SYNCHRONOUS,
    cfg.HostDomainOpt(
        "host",
        sample_default="<this host's name>",
        help="Name of this host in the services table; agents of several simulated hosts append a number.",
    ),
    cfg.StrOpt(
        "compute_driver",
        help="Hypervisor driver of agents: the name of an installed one, or package.module:factory. Unset, hypervisors"
        " are simulated.",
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
    cfg.StrOpt("default_availability_zone", default="nova", help="Zone of hosts whose aggregates set none."),
    cfg.BoolOpt(
        "restrict_zones",
        default=False,
        help="Restrict projects to the zones in their attribute compute_zones (RestrictedZoneFilter).",
    ),
    cfg.StrOpt(
        "default_schedule_zone",
        help="Zone of a server whose request names none; unset means any zone.",
    ),
    cfg.StrOpt(
        "osapi_compute_unique_server_name_scope",
        default="",
        choices=("", "project", "global"),
        help="Where servers must have different names, upper and lower case apart: in their project, or in the whole"
        " cloud (global). Empty: nowhere. Every API needs the same value.",
    ),
    cfg.IntOpt("password_length", default=12, min=0, help="Letters and digits of a generated administrator password."),
    cfg.ListOpt(
        "password_keys",
        default=[],
        secret=True,
        help="Keys that encrypt administrators' passwords and users' tokens while workflows need them: 32 random bytes "
        "each, in base64. The first encrypts, all decrypt. APIs and conductors need the same; without any, servers get "
        "no password, and workflows do not act as their users.",
    ),
    cfg.StrOpt(
        "instance_name_template",
        default="instance-%08x",
        help="Name of the guest at the hypervisor; %08x takes the number, %(uuid)s the id.",
    ),
    cfg.IntOpt(
        "max_local_block_devices",
        default=3,
        help="Local disks a request may ask for; 0 allows volumes only, -1 any number.",
    ),
    cfg.BoolOpt(
        "allow_resize_to_same_host",
        default=False,
        help="Whether a resize may choose the host that the server is on, which needs room for both flavors. The API"
        " reads it.",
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
        help="Seconds to wait for network-vif-plugged; 0 does not wait.",
    ),
    cfg.BoolOpt("vif_plugging_is_fatal", default=True, help="Whether a missing network-vif-plugged fails the build."),
    cfg.IntOpt("arq_binding_timeout", default=300, min=1, help="Seconds to wait until accelerators are bound."),
    cfg.IntOpt("network_allocate_retries", default=0, min=0, help="Further tries to make ports for a server."),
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
        help="Seconds between these checks.",
    ),
    cfg.IntOpt(
        "reimage_timeout_per_gb",
        default=20,
        min=1,
        help="Seconds to wait until a volume has another image, for each GiB of the image.",
    ),
    cfg.ListOpt(
        "non_inheritable_image_properties",
        default=["cache_in_nova", "bittorrent"],
        help="Properties of a server's image that its snapshots do not get.",
    ),
    cfg.IntOpt("max_concurrent_snapshots", default=5, min=0, help="Snapshots an agent takes at once; 0 is no limit."),
    cfg.IntOpt("max_concurrent_builds", default=10, min=0, help="Builds an agent runs at once; 0 is no limit."),
    cfg.IntOpt("reserved_host_memory_mb", default=512, min=0, help="MiB of memory kept for the host."),
    cfg.IntOpt("reserved_host_disk_mb", default=0, min=0, help="MiB of disk kept for the host."),
    cfg.MultiOpt(
        "reserved_huge_pages",
        item_type=types.Dict(),
        help="Memory pages kept for the host, as node:number,size:KiB,count:pages.",
    ),
    cfg.IntOpt("reserved_host_cpus", default=0, min=0, help="CPUs kept for the host."),
    cfg.FloatOpt(
        "cpu_allocation_ratio",
        min=0.0,
        help="Virtual CPUs offered per physical one; unset or 0 keeps the ratio that Placement has.",
    ),
    cfg.FloatOpt(
        "ram_allocation_ratio",
        min=0.0,
        help="Memory offered per physical memory; unset or 0 keeps the ratio that Placement has.",
    ),
    cfg.FloatOpt(
        "disk_allocation_ratio",
        min=0.0,
        help="Disk offered per physical disk; unset or 0 keeps the ratio that Placement has.",
    ),
    cfg.FloatOpt(
        "initial_cpu_allocation_ratio",
        default=4.0,
        min=0.0,
        help="cpu_allocation_ratio of a new provider where that is unset.",
    ),
    cfg.FloatOpt(
        "initial_ram_allocation_ratio",
        default=1.0,
        min=0.0,
        help="ram_allocation_ratio of a new provider where that is unset.",
    ),
    cfg.FloatOpt(
        "initial_disk_allocation_ratio",
        default=1.0,
        min=0.0,
        help="disk_allocation_ratio of a new provider where that is unset.",
    ),
    cfg.IntOpt("report_interval", default=10, help="Seconds between heart-beats of a service."),
    cfg.IntOpt("service_down_time", default=60, help="Seconds without a heart-beat after which a service is down."),
    cfg.BoolOpt("enable_new_services", default=True, help="Whether a new compute service starts enabled."),
    cfg.IntOpt("long_rpc_timeout", default=1800, help="Seconds to wait for calls that move data."),
    cfg.IntOpt(
        "update_resources_interval",
        default=0,
        help="Seconds between updates of a host's inventory; 0 means 60, -1 never.",
    ),
    cfg.BoolOpt(
        "instance_usage_audit",
        default=False,
        help="Send instance.exists for each server after each audit period. Conductors read it.",
    ),
    cfg.StrOpt(
        "instance_usage_audit_period",
        default="month",
        help="Audit period: hour, day, month or year; after @ the minute, hour, day or month in which it begins.",
    ),
    cfg.BoolOpt("periodic_enable", default=True, help="Run periodic tasks."),
    cfg.StrOpt(
        "transport_url",
        secret=True,
        help="Message broker, as oslo.messaging writes it; unset is the bus inside this process.",
    ),
    cfg.IntOpt("rpc_response_timeout", default=60, min=1, help="Seconds to wait for an answer over the bus."),
)
