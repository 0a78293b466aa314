"""The `[simulated]` options: the number, size, delays and injected faults of simulated hosts."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import astuple, field
from typing import Any

from kilonova.conf.settings import option, read_settings
from kilonova.core.data_classes import dataclass
from kilonova.virt.host import HostIdentity, HostState
from kilonova.virt.simulated import faults, hardware
from kilonova.virt.simulated.cpu_load import CpuLoad
from kilonova.virt.simulated.faults import InjectedFault
from kilonova.virt.simulated.hardware import Hardware


@dataclass(frozen=True, slots=True)
class Sizes:
    """The capacity of each simulated host. The defaults fit ten m1.xlarge (8 vCPUs, 16 GiB, 160 GB)."""

    vcpus: int = option("simulated.vcpus")
    memory_mb: int = option("simulated.memory_mb")
    local_gb: int = option("simulated.local_gb")


@dataclass(frozen=True, slots=True)
class Delays:
    """The simulated duration of each kind of driver command, in seconds."""

    spawn: float = option("simulated.spawn_delay")
    destroy: float = option("simulated.destroy_delay")
    power: float = option("simulated.power_delay")
    disk: float = option("simulated.disk_delay")
    snapshot: float = option("simulated.snapshot_delay")

    @property
    def none(self) -> bool:
        return not (self.spawn or self.destroy or self.power or self.disk or self.snapshot)


@dataclass(frozen=True, slots=True)
class MigrationLink:
    """The settings of simulated live migrations.

    Rates are in MiB/s; a speed of 0 completes at once. shared_storage: the name of the host's shared storage, if any.
    """

    speed: float = option("simulated.migration_speed")
    dirty_rate: float = option("simulated.dirty_rate")
    shared_storage: str = option("simulated.shared_storage")


@dataclass(frozen=True, slots=True)
class ConsoleAddresses:
    """Where the consoles of guests listen, and the addresses at which the console proxy reaches them."""

    listen: str = option("vnc.server_listen")
    vnc: str = option("vnc.server_proxyclient_address")
    serial: str = option("serial_console.proxyclient_address")


@dataclass(frozen=True, slots=True)
class SimulatedSettings:
    """The simulated driver's settings: the number of hosts, and their size, delays and injected faults.

    copies: the hosts of another cloud by name, which take the place of the configured ones.
    """

    hosts: int = option("simulated.hosts")
    prefix: str = option("simulated.host_prefix")
    sizes: Sizes = Sizes()
    delays: Delays = Delays()
    faults: tuple[InjectedFault, ...] = ()
    host_ip: str | None = option("DEFAULT.my_ip")
    hardware: Hardware = field(default_factory=Hardware)
    synchronous: str = option("DEFAULT.sqlite_synchronous", default="normal")
    consoles: ConsoleAddresses = field(default_factory=ConsoleAddresses)
    link: MigrationLink = MigrationLink()
    cpu_load: CpuLoad = field(default_factory=CpuLoad)
    named_hosts: tuple[str, ...] = option("simulated.named_hosts")
    copies: Mapping[str, tuple[HostIdentity, HostState]] | None = None
    assume_guest_agent: bool = option("simulated.assume_guest_agent")

    def list_hosts(self) -> dict[str, Sizes]:
        """Return the size of each host by its name. Raises HardwareInvalid."""
        if self.copies is not None:
            return {name: Sizes(row.vcpus, row.memory_mb, row.local_gb) for name, (_, row) in self.copies.items()}
        hosts = {}
        for text in self.named_hosts:
            name, *sizes = text.split(":")
            if name in hosts or not re.fullmatch(r"[\w.-]+((:([1-9][0-9]{0,9})?){3})?", text, re.ASCII):
                why = "expected a new name, or name:vcpus:memory_mb:local_gb"
                raise hardware.HardwareInvalid(option="named_hosts", value=text, why=why)
            pairs = zip(sizes or ("", "", ""), astuple(self.sizes), strict=True)
            hosts[name] = Sizes(*(int(given or default) for given, default in pairs))
        return hosts or dict.fromkeys(generate_host_names(self.hosts, self.prefix), self.sizes)

    @classmethod
    def from_conf(cls, conf: Any) -> SimulatedSettings:
        """Read the settings from the configuration. Raises FaultInvalid or HardwareInvalid."""
        return read_settings(
            cls,
            conf,
            sizes=read_settings(Sizes, conf),
            delays=read_settings(Delays, conf),
            faults=tuple(faults.parse(text) for text in conf.simulated.faults),
            consoles=read_settings(ConsoleAddresses, conf),
            hardware=hardware.from_conf(conf.simulated),
            link=read_settings(MigrationLink, conf),
            cpu_load=CpuLoad.from_conf(conf),
        )


def generate_host_names(count: int, prefix: str = "sim-") -> tuple[str, ...]:
    """Return `count` host names from `sim-0001` on. Existing names are stable when the count grows."""
    return tuple(f"{prefix}{number:04d}" for number in range(1, count + 1))
