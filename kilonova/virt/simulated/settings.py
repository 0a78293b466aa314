"""How many simulated hypervisors there are, how large, how slow and how broken: the option group `[simulated]`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from kilonova.virt.simulated import faults, hardware
from kilonova.virt.simulated.faults import InjectedFault
from kilonova.virt.simulated.hardware import Hardware


@dataclass(frozen=True, slots=True)
class Sizes:
    """One host. memory in MiB, disk in GiB. The defaults hold ten m1.xlarge (8 vCPU, 16 GiB, 160 GB)."""

    vcpus: int = 32
    memory_mb: int = 196608
    local_gb: int = 4096


@dataclass(frozen=True, slots=True)
class Delays:
    """Seconds that a command takes."""

    spawn: float = 0.0
    destroy: float = 0.0
    power: float = 0.0
    disk: float = 0.0
    snapshot: float = 0.0

    @property
    def none(self) -> bool:
        return not (self.spawn or self.destroy or self.power or self.disk or self.snapshot)


@dataclass(frozen=True, slots=True)
class MigrationLink:
    """How guests move while they run. Rates in MiB/s; a speed of 0 takes no time. shared_storage: its name, if any."""

    speed: float = 0.0
    dirty_rate: float = 0.0
    shared_storage: str = ""


@dataclass(frozen=True, slots=True)
class ConsoleAddresses:
    """Where the consoles of guests listen, and the addresses at which the console proxy reaches them."""

    listen: str = "127.0.0.1"
    vnc: str = "127.0.0.1"
    serial: str = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class SimulatedSettings:
    """How many hosts, how large, how slow, how broken."""

    hosts: int = 1
    prefix: str = "sim-"
    sizes: Sizes = Sizes()
    delays: Delays = Delays()
    faults: tuple[InjectedFault, ...] = ()
    host_ip: str | None = None
    hardware: Hardware = field(default_factory=Hardware)
    synchronous: str = "normal"
    consoles: ConsoleAddresses = field(default_factory=ConsoleAddresses)
    link: MigrationLink = MigrationLink()

    @classmethod
    def from_conf(cls, conf: Any) -> SimulatedSettings:
        """From the option group `[simulated]` and `my_ip`. FaultInvalid for a fault that cannot be read."""
        group = conf.simulated
        return cls(
            hosts=group.hosts,
            prefix=group.host_prefix,
            sizes=Sizes(group.vcpus, group.memory_mb, group.local_gb),
            delays=Delays(
                group.spawn_delay, group.destroy_delay, group.power_delay, group.disk_delay, group.snapshot_delay
            ),
            faults=tuple(faults.parse(text) for text in group.faults),
            host_ip=conf.my_ip,
            synchronous=conf.sqlite_synchronous,
            consoles=ConsoleAddresses(
                conf.vnc.server_listen, conf.vnc.server_proxyclient_address, conf.serial_console.proxyclient_address
            ),
            hardware=hardware.from_conf(group),
            link=MigrationLink(group.migration_speed, group.dirty_rate, group.shared_storage),
        )


def host_names(count: int, prefix: str = "sim-") -> tuple[str, ...]:
    """`sim-0001` and on; the first names stay the same when the count grows."""
    return tuple(f"{prefix}{number:04d}" for number in range(1, count + 1))
