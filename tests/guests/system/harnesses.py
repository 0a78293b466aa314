"""The libvirt driver on two system hosts, with ports of Open vSwitch."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from kilonova.bus.guest import Vif
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings
from tests.guests import boot_sector
from tests.guests.harnesses import Hosts, Images
from tests.guests.system.machines import QEMU_USER, Machine, two_machines


class SystemHosts(Hosts):
    """Two system hosts. shared: both use the same instances directory. options: of `[libvirt]`."""

    def __init__(self, machines: Sequence[Machine], *, shared: bool, **options: Any) -> None:
        self.machines, self.directory, self.images = machines, machines[0].root.parent, Images()
        self.image = self.images.add(boot_sector.DISK)
        self._hosts = [self._on(machine, self.directory if shared else machine.root, options) for machine in machines]

    def port(self) -> Vif:
        return replace(super().port(), vif_type="ovs", details={"bridge_name": "br-int"})

    def _on(self, machine: Machine, storage: Path, options: dict[str, Any]) -> Hypervisor:
        options = options | dict.fromkeys(("my_ip", "vnc_listen", "vnc_address", "serial_address"), machine.address)
        return Hypervisor(
            name=machine.name,
            connection=Connection(machine.uri),
            settings=LibvirtSettings(virt_type="qemu", serial_enabled=True, swtpm_enabled=True, **options),
            sources=self.images,
            instances_path=storage / "instances",
            tpm_path=machine.root / "var/lib/libvirt/swtpm",
            save_path=machine.root / "var/lib/libvirt/qemu/save",
            peer_uri=f"qemu+tcp://{machine.address}/system",
            address=machine.address,
            run=machine.run,
        )


@contextmanager
def system_hosts(cache: Path, *, shared: bool, qemu_user: str = QEMU_USER, **options: Any) -> Iterator[SystemHosts]:
    """The hosts "one" and "two". Meanwhile this thread is in their network."""
    with two_machines(cache, qemu_user) as machines, machines[0].network():
        yield SystemHosts(machines, shared=shared, **options)
