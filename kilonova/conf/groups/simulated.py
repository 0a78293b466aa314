"""`[simulated]`: the hypervisors of the simulated driver. Not in Nova."""

from __future__ import annotations

from oslo_config import cfg

OPTS = (
    cfg.IntOpt("hosts", default=1, min=1, help="Number of simulated hypervisors in one agent process."),
    cfg.StrOpt("host_prefix", default="sim-", help="Prefix of simulated host names, which end in a four-digit number."),
    cfg.ListOpt(
        "named_hosts", default=[],
        help="Simulated hosts as name or name:vcpus:memory_mb:local_gb, in place of the numbered ones. An empty size "
        "stands for the option of that name. Only for an agent that runs alone; `kilonova up` takes a cloud file.",
    ),
    cfg.IntOpt("vcpus", default=32, min=1, help="Number of CPUs of each simulated host."),
    cfg.IntOpt("memory_mb", default=196608, min=1, help="Memory of each simulated host in MiB."),
    cfg.IntOpt("local_gb", default=4096, min=1, help="Disk size of each simulated host in GiB."),
    cfg.IntOpt("numa_cells", default=0, min=0, max=64, help="NUMA nodes per simulated host; 0 reports none."),
    cfg.IntOpt("cpu_sockets", default=0, min=0, help="Sockets per simulated NUMA host; 0 means one per node."),
    cfg.IntOpt("cpu_threads", default=1, min=1, help="Number of threads per core of simulated hosts with NUMA nodes."),
    cfg.ListOpt("hugepages", default=[], help="Huge pages of each simulated NUMA node, as size in KiB:count."),
    cfg.ListOpt(
        "pci_devices", default=[],
        help="PCI cards of each simulated host, as preset:count. Presets: gpu (10de:20b5), nvme (144d:a80a), nic "
        "(8086:1572 with four virtual functions 8086:154c), switchdev (15b3:1017 with four 15b3:1018 for Open "
        "vSwitch), vdpa (15b3:101d with four vDPA functions 15b3:101e), vgpu (10de:1eb8 with 16 mediated devices "
        "nvidia-222, 8 nvidia-231 or 2 nvidia-233). Guests get the devices that [pci] device_spec or [devices] "
        "enabled_mdev_types offers.",
    ),
    cfg.ListOpt(
        "memory_encryption", default=[],
        help="Number of guests with encrypted memory that each simulated host can run, as model:count. Models: "
        "amd-sev, amd-sev-es, amd-sev-snp.",
    ),
    cfg.BoolOpt("tpm", default=False, help="Simulated hosts offer emulated TPMs, with every hw:tpm_secret_security."),
    cfg.BoolOpt(
        "assume_guest_agent", default=False,
        help="Simulated guests accept new passwords and freeze their file systems even if their image lacks "
        "hw_qemu_guest_agent=yes, which a libvirt host requires.",
    ),
    cfg.IntOpt(
        "guest_cpu_load", default=50, min=0, max=100,
        help="Percentage of the time that each vCPU of a running simulated guest is busy, for compute_monitors.",
    ),
    cfg.DictOpt(
        "host_cpu_load", default={},
        help="CPU load that simulated hosts have without guests, as host:percent, for compute_monitors.",
    ),
    cfg.FloatOpt("spawn_delay", default=0.0, min=0.0, help="Seconds that creating a simulated guest takes."),
    cfg.FloatOpt("destroy_delay", default=0.0, min=0.0, help="Seconds that destroying a simulated guest takes."),
    cfg.FloatOpt("power_delay", default=0.0, min=0.0, help="Seconds that a simulated power state change takes."),
    cfg.FloatOpt("snapshot_delay", default=0.0, min=0, help="Seconds that a simulated root disk snapshot takes."),
    cfg.FloatOpt("disk_delay", default=0.0, min=0.0, help="Seconds that a simulated disk attach or detach takes."),
    cfg.FloatOpt("migration_speed", default=0.0, min=0.0, help="MiB/s of simulated live migrations; 0 is instant."),
    cfg.FloatOpt(
        "dirty_rate", default=0.0, min=0.0,
        help="MiB/s of memory that a simulated guest dirties. At migration_speed or more, migrations never converge.",
    ),
    cfg.StrOpt("shared_storage", default="", help="Simulated hosts with the same value share their guests' disks."),
    cfg.ListOpt(
        "faults", default=[],
        help="Simulated driver calls that fail: command@N (the Nth call), command@N-M or command@N:host. Append ! if "
        "no other host should be tried, or ~ if the guest stays unchanged. The "
        "commands are spawn, destroy, power, rescue, pack, unpack, snapshot, disk, vif, share, order, console; "
        "for live migrations offer, land, and transfer, which cuts the network and is called once a second.",
    ),
)  # fmt: skip
