"""Two hosts of the libvirt driver, and the calls with which workflows move a guest between them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kilonova.bus.guest import GuestSpec
from kilonova.bus.live_migration import Progress
from kilonova.core import ids, states
from kilonova.core.errors import TryAgain
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.migration import live_monitor
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.live_migration import Intervention
from tests.guests import boot_sector
from tests.guests.cloud import PATIENCE, output, wait_long

SLOW_LINK: dict[str, Any] = {"live_migration_bandwidth": 1, "live_migration_downtime": 100}
"""Options with which the migration of `boot_sector.BUSY` never ends by itself."""


def long(*values: object) -> Any:
    """Parameters of a test that only `make guests-long` runs."""
    return pytest.param(*values, marks=pytest.mark.full)


def call_with_retries(call: Callable[[], Any]) -> Any:
    """Return the result of a call, retrying like an agent while the hypervisor is unreachable."""

    def once() -> list[Any]:
        try:
            return [call()]
        except TryAgain:
            return []

    return wait_long(once)[0]


def _json_round_trip(data: Any) -> Any:
    return msgspec.json.decode(msgspec.json.encode(data))


class HostPair:
    """The hosts `one` and `two`."""

    def __init__(self, hosts: list[Hypervisor]) -> None:
        self._hosts, self.driver = hosts, LibvirtDriver(hosts)
        self.one, self.two = self.driver.hosts()

    def restart_agent(self, **options: Any) -> None:
        """Forget all that was in memory. options: new values of settings."""
        self.driver.close()
        live_monitor._calls.clear()
        self.driver = LibvirtDriver(replace(host, settings=replace(host.settings, **options)) for host in self._hosts)

    def boot(self, spec: GuestSpec) -> GuestSpec:
        self.driver.start(self.one, spec)
        wait_long(lambda: boot_sector.READY in self.driver.console_output(self.one, spec.uuid))
        return spec

    def domain(self, host: str, spec: GuestSpec) -> Any:
        return call_with_retries(lambda: domains.get(self.driver.hypervisor(host), spec.uuid))

    def file(self, host: str, spec: GuestSpec, name: str = "disk") -> Path:
        return self.driver.hypervisor(host).get_directory(spec.uuid).path / name

    def write(self, host: str, spec: GuestSpec, byte: int, name: str = "disk") -> None:
        """Change a disk while the guest is switched off for it."""
        self.driver.power(host, spec.uuid, "shutdown", 0)
        output(["qemu-io", "-fqcow2", "-c", f"write -P {byte} 512k 4k", self.file(host, spec, name)])

    def read(self, host: str, spec: GuestSpec, name: str = "disk") -> int:
        """The byte that `write` has written."""
        return int(output(["qemu-io", "-rUfqcow2", "-c", "read -v 512k 1", self.file(host, spec, name)]).split()[1], 16)

    def resize(self, source: str, to: str, spec: GuestSpec) -> str:
        """Make the copy, which stays off; the migration's id."""
        migration = ids.new_uuid()
        self.driver.power(source, spec.uuid, "shutdown", 0)
        self.driver.unpack(to, spec, migration, _json_round_trip(self.driver.pack(source, spec.uuid, migration)))
        return migration

    def remains(self, name: str) -> list[object]:
        """The guests, taps, sockets, TPMs and files that a host has."""
        host = self.driver.hypervisor(name)
        guests = call_with_retries(lambda: self.driver.guests(name))
        locations = ((host.socket_dir, "*"), (host.tpm_path, "*"), (host.instances_path, f"*/migration.{name}.*"))
        files = [path for place, pattern in locations if place for path in place.glob(pattern)]
        return [*guests, *interfaces.list_taps(host), *files]


@contextmanager
def paired(driver: LibvirtDriver, *, shared: bool = False, **options: Any) -> Iterator[HostPair]:
    """The two hosts of a driver, with other options. In the end their guests are removed, which must leave nothing."""
    driver.close()
    hosts = [driver.hypervisor(name) for name in driver.hosts()]
    pair = HostPair(
        [
            replace(
                host,
                connection=Connection(host.connection.uri, int(PATIENCE)),
                settings=replace(host.settings, **options),
                instances_path=(hosts[0] if shared else host).instances_path,
            )
            for host in hosts
        ]
    )
    try:
        yield pair
    finally:
        for host in hosts:
            for guest in pair.driver.guests(host.name):
                pair.driver.remove(host.name, guest.server, ())
    assert [*pair.remains(pair.one), *pair.remains(pair.two)] == []
    assert [path for host in hosts for path in host.instances_path.glob("[!_]*/")] == []
    pair.driver.close()


class LiveMigrationRun:
    """A live migration from `one` to `two`, or back. spec: the guest as the destination gets it."""

    def __init__(self, pair: HostPair, spec: GuestSpec, *, back: bool = False) -> None:
        self.pair, self.spec, self.id = pair, spec, ids.new_uuid()
        self.source, self.to = (pair.two, pair.one) if back else (pair.one, pair.two)
        self._run = pair.domain(self.source, spec).ID()

    def prepare(self, block: bool | None = None, **described: str) -> LiveMigrationRun:
        driver = self.pair.driver
        description = _json_round_trip(driver.describe(self.source, self.spec.uuid)) | described
        offer = _json_round_trip(driver.offer(self.to, self.id, self.spec, description))
        self.plan = driver.check(self.source, self.spec.uuid, self.id, offer, block)
        return self

    def look(self) -> Progress:
        return call_with_retries(lambda: self.pair.driver.migrate(self.source, self.spec.uuid, self.plan))

    def under_way(self) -> LiveMigrationRun:
        """Return when a part of the memory has been sent."""
        wait_long(lambda: (amounts := self.look().amounts) and amounts.memory_processed, explain=self.look)
        return self

    def steer(self, how: Intervention) -> None:
        self.pair.driver.steer(self.source, self.spec.uuid, self.id, how)

    def finish(self) -> int:
        """Complete it, which must leave nothing on the source; the guest's power state."""
        driver, server = self.pair.driver, self.spec.uuid
        wait_long(lambda: self.look().phase == "left", explain=self.look)
        landed = call_with_retries(lambda: driver.land(self.to, server, self.id, self.look().handover))
        assert driver.withdraw(self.source, server, self.id, self.spec.disks)
        assert self.pair.remains(self.source) == []
        return int(landed.power_state)

    def roll_back(self) -> None:
        """Withdraw the offer. That must leave nothing on the destination, and the guest must never have stopped."""
        driver = self.pair.driver
        assert call_with_retries(lambda: driver.withdraw(self.to, self.spec.uuid, self.id, self.spec.disks))
        assert self.pair.remains(self.to) == []
        assert driver.outgoing(self.source) == {}
        assert driver.guest(self.source, self.spec.uuid).power_state == states.RUNNING
        assert self.pair.domain(self.source, self.spec).ID() == self._run
        assert self.pair.file(self.source, self.spec).exists()
