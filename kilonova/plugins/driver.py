"""The protocols, types and errors with which hypervisor drivers are written."""

from kilonova.bus.consoles import CONSOLE_TYPES, ConsoleAccess, ConsoleAddress, ConsoleKind
from kilonova.bus.diagnostics import Cpu, Diagnostics, DiskUse, Memory, Nic
from kilonova.bus.guest import DeviceAddress, Disk, FixedIp, GuestSpec, Image, Share, Version, Vif, VifNetwork
from kilonova.bus.live_migration import ABORTED, POST_COPY, Amounts, DriverData, Phase, Plan, Progress, Steering
from kilonova.core.errors import (
    Conflict,
    Forbidden,
    Gone,
    Invalid,
    KilonovaError,
    NotFound,
    OverQuota,
    TryAgain,
    Unauthenticated,
    Unavailable,
    Unsupported,
)
from kilonova.core.image_data import ImageData
from kilonova.core.pci.devices import PciDevice
from kilonova.core.phases import IMAGE_DOWNLOAD, IMAGE_UPLOAD, timed
from kilonova.virt.cpu_statistics import CpuStatistics, CpuTimes
from kilonova.virt.driver import (
    Changed,
    ColdMigration,
    Console,
    ConsoleUnavailable,
    CrashDumps,
    Device,
    Devices,
    Driver,
    GuestAborted,
    GuestDiagnostics,
    GuestFailed,
    GuestNotFound,
    GuestNotRunning,
    GuestOff,
    GuestState,
    GuestUnharmed,
    Health,
    HostUnknown,
    HypervisorUnreachable,
    ImageCache,
    Inventory,
    Keep,
    Lifecycle,
    NotInDriver,
    Passwords,
    Pinning,
    PowerTarget,
    Quiescing,
    RemoteConsoles,
    Rescue,
    ShareFailed,
    Shares,
    Snapshots,
    Sources,
    VolumeExtend,
    VolumeSnapshots,
    VolumeSwap,
    Watch,
    need,
    offers,
    silent_hosts,
)
from kilonova.virt.health_details import HealthDetails, HostFault
from kilonova.virt.host import CellFacts, DedicatedResources, HostIdentity, HostState, Usage
from kilonova.virt.live_migration import CannotMigrate, Intervention, LiveMigration, MigrationAborted

__all__ = [
    "ABORTED", "CONSOLE_TYPES", "IMAGE_DOWNLOAD", "IMAGE_UPLOAD", "POST_COPY", "Amounts", "CannotMigrate", "CellFacts",
    "Changed", "ColdMigration", "Conflict", "Console", "ConsoleAccess", "ConsoleAddress", "ConsoleKind",
    "ConsoleUnavailable", "Cpu", "CpuStatistics", "CpuTimes", "CrashDumps", "DedicatedResources", "Device",
    "DeviceAddress", "Devices",
    "Diagnostics", "Disk", "DiskUse", "Driver", "DriverData", "FixedIp", "Forbidden", "Gone", "GuestAborted",
    "GuestDiagnostics", "GuestFailed", "GuestNotFound", "GuestNotRunning", "GuestOff", "GuestSpec", "GuestState",
    "GuestUnharmed", "Health", "HealthDetails", "HostFault",
    "HostIdentity", "HostState", "HostUnknown", "HypervisorUnreachable", "Image",
    "ImageCache", "ImageData", "Intervention", "Invalid", "Inventory", "Keep", "KilonovaError", "Lifecycle",
    "LiveMigration", "Memory", "MigrationAborted", "Nic", "NotFound", "NotInDriver", "OverQuota", "Passwords",
    "PciDevice", "Phase", "Pinning", "Plan", "PowerTarget", "Progress", "Quiescing", "RemoteConsoles", "Rescue",
    "Share", "ShareFailed", "Shares", "Snapshots", "Sources", "Steering", "TryAgain", "Unauthenticated", "Unavailable",
    "Unsupported", "Usage", "Version", "Vif", "VifNetwork", "VolumeExtend", "VolumeSnapshots", "VolumeSwap", "Watch",
    "need", "offers", "silent_hosts", "timed",
]  # fmt: skip
