"""The diagnostics of a simulated guest. It runs nothing, so its counters stay at zero."""

from __future__ import annotations

from datetime import datetime

from kilonova.bus.diagnostics import Cpu, Diagnostics, DiskUse, Memory, Nic
from kilonova.bus.guest import Disk
from kilonova.core import clock
from kilonova.virt.simulated.store import Guest


def build_diagnostics(guest: Guest) -> Diagnostics:
    """Build a simulated guest's diagnostics from its spec and its last start time."""
    spec = guest.spec
    return Diagnostics(
        power_state=guest.power_state,
        driver="libvirt",  # clients accept no other name that fits
        hypervisor="simulated",
        uptime=max(0, int((clock.utcnow() - datetime.fromisoformat(guest.started_at)).total_seconds())),
        config_drive=spec.config_drive,
        cpus=tuple(Cpu(number, 0, 0) for number in range(spec.vcpus)),
        nics=tuple(Nic(vif.mac, *[0] * 10) for vif in spec.vifs),
        disks=tuple(DiskUse(0, 0, 0, 0, 0, disk.volume_id) for disk in spec.disks or (Disk("image"),)),
        memory=Memory(spec.memory_mb, 0),
    )
