"""The simulated driver, which records guests without running them, for thousands of hosts in one process.

It implements every protocol of `virt.driver`, with configurable sizes, delays and failures. Guests are stored in a
separate SQLite file, so they survive a restart of the agent, and another process can inject incidents there. It must
not depend on workflows, command ids or the control plane.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import astuple, replace
from functools import cached_property, partial
from typing import Any

import msgspec

from kilonova.bus.consoles import ConsoleAddress, ConsoleKind
from kilonova.bus.diagnostics import Diagnostics
from kilonova.bus.guest import Disk, GuestSpec, Image, Share, Version
from kilonova.bus.live_migration import DriverData, Phase, Plan, Progress
from kilonova.core import clock, ids, lazy_imports, states
from kilonova.core.concurrency import run_token
from kilonova.core.concurrency.periodic import PeriodicTasks, Task
from kilonova.sql.transient_errors import log_failure
from kilonova.virt.cpu_statistics import CpuTimes
from kilonova.virt.driver import (
    Changed,
    ConsoleUnavailable,
    Device,
    GuestFailed,
    GuestNotFound,
    GuestNotRunning,
    GuestOff,
    GuestState,
    GuestUnharmed,
    HostUnknown,
    Keep,
    PowerTarget,
    ShareFailed,
    Sources,
)
from kilonova.virt.host import DedicatedResources, HostIdentity, HostState, Usage
from kilonova.virt.live_migration import Intervention
from kilonova.virt.simulated import cold_migration, incidents, snapshots
from kilonova.virt.simulated import hardware as simulated_hardware
from kilonova.virt.simulated.boot_log import build_boot_log
from kilonova.virt.simulated.capabilities import list_capabilities
from kilonova.virt.simulated.console_server import KINDS as CONSOLE_KINDS
from kilonova.virt.simulated.console_server import ConsoleServer
from kilonova.virt.simulated.cpu_load import CpuCounters
from kilonova.virt.simulated.diagnostics import build_diagnostics
from kilonova.virt.simulated.faults import FaultPlan
from kilonova.virt.simulated.incidents import OFF_STATES, to_guest_state
from kilonova.virt.simulated.live_migration import SimulatedMigrations
from kilonova.virt.simulated.settings import SimulatedSettings
from kilonova.virt.simulated.shell import Shell
from kilonova.virt.simulated.store import Guest, GuestStore, Incident

with lazy_imports.postpone():
    from kilonova.virt.simulated.refusals import Refusals  # imports modules of the libvirt driver

_NAMESPACE = "7b1f4c0e-52a4-5f0f-9f3c-0d5a6a2f6f11"  # node uuids derive from it and the host's name; never change it
_SUPPORTED_INSTANCES = tuple(("x86_64", kind, "hvm") for kind in ("fake", "qemu", "kvm"))
_DEFAULTS = SimulatedSettings()
POLL_INTERVAL = 0.2  # seconds between polls for incidents that another process has injected


_TARGETS: Mapping[str, tuple[int, bool]] = {
    "running": (states.RUNNING, True),
    "paused": (states.POWER_PAUSED, False),
    "suspended": (states.POWER_SUSPENDED, False),
    "shutdown": (states.SHUTDOWN, True),
    "reboot-soft": (states.RUNNING, True),
}
"""For each power target: its `core.states` constant, and whether a stopped guest can reach it."""


class SimulatedDriver:
    """The driver for all simulated hosts of one process.

    path: the SQLite file of the guests, created if missing.
    sources: provides config drives and image uploads; without it, guests have neither config drives nor snapshots.
    """

    name = "simulated"

    def __init__(
        self,
        path: str,
        hosts: int | None = None,
        settings: SimulatedSettings = _DEFAULTS,
        sources: Sources | None = None,
    ) -> None:
        self._settings = settings if hosts is None else replace(settings, hosts=hosts)
        self._hosts = self._settings.list_hosts()
        self._faults = FaultPlan(self._settings.faults)
        self._faults.warn_of_unknown_hosts(self._hosts)
        self._store = GuestStore(path, self._settings.synchronous)
        self._sources = sources
        self.quick = self._settings.delays.none
        hardware, cpus = self._settings.hardware, {host: sizes.vcpus for host, sizes in self._hosts.items()}
        self._states = {one: simulated_hardware.build_state(hardware, *astuple(one)) for one in {*self._hosts.values()}}
        self._cpu_counters = CpuCounters(self._settings.cpu_load, cpus)
        self._consoles = ConsoleServer(self._settings.consoles.listen, self._open_shell)
        self._migrations = SimulatedMigrations(self._store, self._settings.link, self._faults.check)
        self.look_each = POLL_INTERVAL
        self._closing = threading.Event()
        self._watchers: list[PeriodicTasks] = []

    @cached_property
    def _refusals(self) -> Refusals:
        return Refusals(self._sources, assume_agent=self._settings.assume_guest_agent)

    def capabilities(self) -> frozenset[str]:
        return list_capabilities(
            numa=any(state.cells for state in self._states.values()), tpm=self._settings.hardware.tpm
        )

    def end_delays(self) -> None:
        """Cut short the simulated delays of running calls, because the driver is about to be closed."""
        self._closing.set()

    def close(self) -> None:
        self._closing.set()
        for watcher in self._watchers:
            watcher.stop(5)
        self._consoles.close()
        self._store.close()

    # -- inventory

    def hosts(self) -> Sequence[str]:
        return tuple(self._hosts)

    def identity(self, host: str) -> HostIdentity:
        self._check_host(host)
        if self._settings.copies:
            return replace(self._settings.copies[host][0], booted_at=self._store.created_at)
        return HostIdentity(
            host=host,
            node=host,
            uuid=ids.derived_uuid(_NAMESPACE, host),
            hypervisor_type="fake",
            hypervisor_version=1000,
            host_ip=self._settings.host_ip,
            cpu_info=simulated_hardware.CPU_INFO,
            supported_instances=_SUPPORTED_INSTANCES,
            booted_at=self._store.created_at,
        )

    def state(self, host: str) -> HostState:
        self._check_host(host)
        return self._settings.copies[host][1] if self._settings.copies else self._states[self._hosts[host]]

    def connector(self, host: str) -> Mapping[str, Any]:
        self._check_host(host)
        return {
            "host": host,
            "ip": self._settings.host_ip or "127.0.0.1",
            "initiator": f"iqn.2026-11.kilonova:{host}",
            "nqn": f"nqn.2014-08.org.nvmexpress:uuid:{ids.derived_uuid(_NAMESPACE, host)}",
            "multipath": False,
        }

    def usage(self, hosts: Iterable[str]) -> Mapping[str, Usage]:
        return self._store.get_usage(hosts)

    def held(self, hosts: Iterable[str]) -> Mapping[str, Sequence[DedicatedResources]]:
        return self._store.held(hosts)

    def cpu_times(self, hosts: Iterable[str]) -> Mapping[str, CpuTimes]:
        names = list(hosts)
        for host in names:
            self._check_host(host)
        return self._cpu_counters.advance(names, self._store.count_running_vcpus())

    # -- lifecycle

    def start(self, host: str, guest: GuestSpec, *, paused: bool = False) -> GuestState:
        self._begin("spawn", host, self._settings.delays.spawn)
        known = self._store.get(host, guest.uuid)
        if known is not None and known.power_state not in OFF_STATES:
            return to_guest_state(known)
        if known is None and not guest.existing:
            self._refusals.check_new(guest)
        return self._boot(host, guest, known, paused=paused)

    def validate(self, host: str, guest: GuestSpec) -> None:
        self._refusals.check_hardware(guest)

    def _boot(
        self, host: str, guest: GuestSpec, known: Guest | None, *, paused: bool = False, rescue: str | None = None
    ) -> GuestState:
        if guest.config_drive and self._sources is not None:
            self._sources.config_drive(guest)
        if not {share.id for share in guest.shares} <= self._store.list_mounted_shares(host, guest.uuid):
            raise GuestFailed(reason="a share of the guest is not mounted")
        boots = known.boots if known is not None else self._store.get_preserved_boot_count(host, guest.uuid)
        if not boots and guest.existing and self.has_shared_files(host, guest.uuid):
            boots = self._store.get_highest_boot_count(guest.uuid)
        boots = boots or snapshots.read_boot_count(self._sources, guest.image)
        spec = msgspec.structs.replace(guest, admin_password=None)
        started = Guest(host, spec, states.POWER_PAUSED if paused else states.RUNNING, boots + 1, _now())
        self._store.put(started, rescue)
        return to_guest_state(started)

    def remove(self, host: str, server: str, disks: Sequence[Disk], *, keep: Keep = "nothing") -> None:
        self._begin("destroy", host, self._settings.delays.destroy)
        self._store.remove(host, server, keep_disks=keep in ("root", "all"))

    def power(self, host: str, server: str, state: PowerTarget, timeout: int) -> GuestState:
        delay = min(self._settings.delays.power, float(timeout))
        boots = self._get_guest(host, server).boots if delay else None
        self._begin("power", host, delay)
        guest = self._get_guest(host, server)
        if boots not in (None, guest.boots):  # it was restarted meanwhile, which takes precedence
            return to_guest_state(guest)
        target, from_off = _TARGETS[state]
        off = guest.power_state in OFF_STATES
        if off and not from_off:
            raise GuestNotRunning(server=server, state=state)
        starts = state == "reboot-soft" or (off and target == states.RUNNING)
        if starts:
            guest = replace(guest, boots=guest.boots + 1, started_at=_now())
        if starts or guest.power_state != target:
            guest = replace(guest, power_state=target)
            self._store.update(guest)
        return to_guest_state(guest)

    def guest(self, host: str, server: str) -> GuestState:
        return to_guest_state(self._get_guest(host, server))

    def guests(self, host: str) -> Sequence[GuestState]:
        self._check_host(host)
        return [to_guest_state(guest) for guest in self._store.list_guests(host)]

    def spec(self, host: str, server: str) -> GuestSpec:
        return self._get_guest(host, server).spec

    def has_shared_files(self, host: str, server: str) -> bool:
        self._check_host(host)
        return bool(self._settings.link.shared_storage)  # the old host is down, and cannot name its storage

    # -- resize and cold migration

    def pack(self, host: str, server: str, migration: str) -> Mapping[str, Any]:
        self._begin("pack", host, 0.0)
        return cold_migration.pack(self._store, self._get_guest(host, server), migration)

    def unpack(self, host: str, guest: GuestSpec, migration: str, packed: Mapping[str, Any]) -> None:
        self._begin("unpack", host, self._settings.delays.disk)
        self._refusals.check_hardware(guest)
        cold_migration.unpack(self._store, host, guest, migration, packed)

    def activate(self, host: str, server: str, migration: str, version: Version) -> None:
        cold_migration.activate(self._store, host, server, migration, version)

    def discard(self, host: str, server: str, migration: str, version: Version, disks: Sequence[Disk]) -> None:
        cold_migration.discard(self._store, host, server, migration, version)

    def mark(self, host: str, server: str) -> str:
        return cold_migration.get_mark(self._store, host, server)

    def keep_original(self, host: str, server: str, migration: str) -> None:
        cold_migration.keep_original(self._store, host, server, migration)

    # -- rescue

    def rescue(self, host: str, guest: GuestSpec, with_image: Image, device: str | None, bus: str | None) -> GuestState:
        self._begin("rescue", host, self._settings.delays.spawn)
        known = self._store.get(host, guest.uuid)
        if known is not None and self._store.get_rescue_image(host, guest.uuid) == with_image.id:
            return to_guest_state(known)
        self._refusals.check_rescue(guest, with_image, device, bus)
        return self._boot(host, guest, known, rescue=with_image.id)

    def unrescue(self, host: str, guest: GuestSpec) -> GuestState:
        self._begin("rescue", host, self._settings.delays.spawn)
        known = self._get_guest(host, guest.uuid)
        if self._store.get_rescue_image(host, guest.uuid) is None:
            return to_guest_state(known)
        return self._boot(host, guest, known)

    # -- snapshots

    def snapshot(self, host: str, server: str, image: str) -> None:
        self._begin("snapshot", host, self._settings.delays.snapshot)
        self._refusals.check_snapshot(guest := self._get_guest(host, server))
        snapshots.upload(self._sources, guest, image)

    def quiesce(self, host: str, server: str, on: bool) -> None:
        self._begin("order", host, 0.0)
        guest = self._get_guest(host, server)
        if on:
            self._refusals.require_agent(guest.spec)
        snapshots.quiesce(self._store, guest, on)

    # -- commands to the guest's operating system

    def set_password(self, host: str, server: str, password: str) -> None:
        self._refusals.require_agent(self._get_guest(host, server).spec)
        self._run_in_guest(host, server, "the administrator's password was changed")

    def crash_dump(self, host: str, server: str) -> None:
        self._run_in_guest(host, server, "NMI received: the kernel has written a crash dump")

    def _run_in_guest(self, host: str, server: str, line: str) -> None:
        """Simulate a command to an active guest by writing `line` to its console log."""
        self._begin("order", host, 0.0)
        if self._get_guest(host, server).power_state in OFF_STATES:
            raise GuestUnharmed(reason=f"guest {server} is not running")
        self._store.append_console_line(host, server, line)

    # -- shares

    def mount(self, host: str, server: str, share: Share) -> None:
        self._change_mount(host, share, "mounted")
        self._store.mount(host, server, share.id)

    def unmount(self, host: str, server: str, share: Share) -> None:
        self._check_host(host)
        known = self._store.get(host, server)
        if (
            known is not None
            and known.power_state not in OFF_STATES
            and share.id in self._store.list_mounted_shares(host, server)
        ):
            raise GuestUnharmed(reason=f"guest {server} is not off and uses share {share.id}")
        self._change_mount(host, share, "unmounted")
        self._store.unmount(host, server, share.id)

    def _change_mount(self, host: str, share: Share, done: str) -> None:
        try:
            self._begin("share", host, 0.0)
        except GuestFailed as error:
            raise ShareFailed(share=share.id, done=done, host=host, reason=error.text) from error

    # -- images

    def cache_image(self, host: str, image: str) -> None:
        self._check_host(host)
        self._store.add_image(host, image)

    def cached_images(self, host: str) -> Collection[str]:
        self._check_host(host)
        return self._store.list_images(host)

    # -- devices, console

    def attach(self, host: str, server: str, device: Device) -> None:
        self._change(host, server, device, present=True)

    def detach(self, host: str, server: str, device: Device, timeout: int) -> None:
        self._change(host, server, device, present=False)

    def _change(self, host: str, server: str, device: Device, *, present: bool) -> None:
        if isinstance(device, Disk):
            self._begin("disk", host, self._settings.delays.disk)
            guest = self._get_guest(host, server)
            disks = tuple(disk for disk in guest.spec.disks if disk.volume_id != device.volume_id)
            spec = msgspec.structs.replace(guest.spec, disks=(*disks, device) if present else disks)
            self._refusals.check_devices(guest, spec, attach=present)
            if present:
                self._refusals.check_hardware(spec)
            self._store.update(replace(guest, spec=spec))
        else:
            self._begin("vif", host, 0.0)
            guest = self._get_guest(host, server)
            vifs = tuple(vif for vif in guest.spec.vifs if vif.id != device.id)
            spec = msgspec.structs.replace(guest.spec, vifs=(*vifs, device) if present else vifs)
            self._refusals.check_devices(guest, spec, attach=present)
            self._store.update_ports(replace(guest, spec=spec))

    def grow(self, host: str, server: str, disk: Disk) -> None:
        self._change_disk(host, server, disk.volume_id, lambda known: msgspec.structs.replace(known, size=disk.size))

    def swap(self, host: str, server: str, old: Disk, new: Disk) -> None:
        if not any(disk.connection == new.connection for disk in self._get_guest(host, server).spec.disks):
            self._change_disk(host, server, old.volume_id, lambda known: new)

    def take_snapshot(self, host: str, server: str, volume: str, file: str) -> None:
        self._change_disk(host, server, volume, partial(snapshots.set_active_file, lambda _now: file))

    def merge_snapshot(self, host: str, server: str, volume: str, file: str | None, into: str | None) -> None:
        merge = partial(snapshots.set_active_file, lambda now: into if now == file else now)
        self._change_disk(host, server, volume, merge)

    def _change_disk(self, host: str, server: str, volume: str | None, changed: Callable[[Disk], Disk]) -> None:
        self._begin("disk", host, self._settings.delays.disk)
        guest = self._get_guest(host, server)
        disk = next((disk for disk in guest.spec.disks if disk.volume_id == volume), None)
        if disk is None:
            raise GuestUnharmed(reason=f"it has no volume {volume}")
        disks = tuple(changed(other) if other is disk else other for other in guest.spec.disks)
        self._store.update(replace(guest, spec=msgspec.structs.replace(guest.spec, disks=disks)))

    def console_output(self, host: str, server: str) -> str:
        self._begin("console", host, 0.0)
        guest = self._get_guest(host, server)
        log = build_boot_log(guest.spec, guest.boots, guest.started_at, self._store.get_rescue_image(host, server))
        return log + "".join(f"{line}\n" for line in self._store.list_console_lines(host, server))

    def console_address(self, host: str, server: str, kind: ConsoleKind) -> ConsoleAddress:
        if kind not in CONSOLE_KINDS:
            raise ConsoleUnavailable(type=kind)
        if self._get_guest(host, server).power_state in OFF_STATES:
            raise GuestOff(server=server)
        address = getattr(self._settings.consoles, kind)
        return ConsoleAddress(address, self._consoles.get_port(), path=self._consoles.get_path(host, server, kind))

    def _open_shell(self, host: str, server: str) -> Shell | None:
        guest = self._store.get(host, server)
        if guest is None or guest.power_state in OFF_STATES:
            return None
        off = Incident(server, states.SHUTDOWN, "shut down by the guest")
        return Shell(guest, self._store.get_rescue_image(host, server), partial(self._store.add_incident, off))

    def diagnostics(self, host: str, server: str) -> Diagnostics:
        return build_diagnostics(self._get_guest(host, server))

    # -- live migration

    def describe(self, host: str, server: str) -> DriverData:
        self._get_guest(host, server)
        return {}  # the spec fully describes a simulated guest

    def offer(self, host: str, migration: str, guest: GuestSpec, description: DriverData) -> DriverData:
        self._begin("offer", host, 0.0)
        return self._migrations.offer(host, migration, guest)

    def check(self, host: str, server: str, migration: str, offer: DriverData, block: bool | None) -> Plan:
        return self._migrations.check(self._get_guest(host, server), migration, offer, block)

    def migrate(self, host: str, server: str, plan: Plan) -> Progress:
        return self._migrations.migrate(self._get_guest(host, server), plan)

    def outgoing(self, host: str) -> Mapping[str, Phase]:
        return self._migrations.outgoing(host)

    def steer(self, host: str, server: str, migration: str, how: Intervention) -> None:
        self._migrations.steer(self._get_guest(host, server), migration, how)

    def land(self, host: str, server: str, migration: str, handover: DriverData) -> GuestState:
        self._begin("land", host, 0.0)
        return to_guest_state(self._migrations.land(self._get_guest(host, server), migration, handover))

    def withdraw(self, host: str, server: str, migration: str, disks: Sequence[Disk]) -> bool:
        return self._migrations.withdraw(host, server, migration)

    # -- incidents

    def watch(self, changed: Changed) -> None:
        task = Task("simulated-guests", self.look_each, partial(self._apply_incidents, changed), adaptive=True)
        self._watchers.append(PeriodicTasks([task], log_failure))
        self._watchers[-1].start()

    def _apply_incidents(self, changed: Changed) -> float:
        incidents.apply(self._store, self._hosts, changed)
        return self.look_each

    # -- common to all commands

    def _begin(self, command: str, host: str, delay: float) -> None:
        self._check_host(host)
        if delay:
            with run_token.release():
                clock.sleep_unless(self._closing, delay)
        self._faults.check(command, host)

    def _check_host(self, host: str) -> None:
        if host not in self._hosts:
            raise HostUnknown(host=host)

    def _get_guest(self, host: str, server: str) -> Guest:
        self._check_host(host)
        guest = self._store.get(host, server)
        if guest is None:
            raise GuestNotFound(server=server, host=host)
        return guest


def _now() -> str:
    return str(clock.iso_micro(clock.utcnow()))
