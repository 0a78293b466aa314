"""Hypervisors whose guests have data, and which treat disks and live migrations as the libvirt driver does.

The simulated driver carries a guest's boot count wherever its root disk goes: through moves, snapshots and removals
that keep it. So a disk's marker is stored in that number, as its thousands. Disks with equal markers have equal data.
"""

import itertools
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import partial

import msgspec

from kilonova.core import states
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestNotFound
from kilonova.virt.simulated import cold_migration, live_migration
from kilonova.virt.simulated.settings import MigrationLink
from kilonova.virt.simulated.store import ASIDE
from tests.sim.hypervisors import EFFECT, Hypervisors
from tests.sim.restores import services
from tests.sim.restores.plan import HOSTS
from tests.sim.scenario import OUTSIDE
from tests.workflows.faulty_services import FaultyDriver

ON = (states.RUNNING, states.POWER_PAUSED)
_PER_MARKER = 1000
_DISKS = "SELECT host, server, boots FROM guests UNION ALL SELECT host, server, boots FROM kept_disks"


def get_marker(guest):
    return guest.boots // _PER_MARKER


def has_local_root(spec):
    return not any(disk.source == "volume" and disk.boot_index == 0 for disk in spec.disks)


def list_volumes(spec):
    return {disk.volume_id for disk in spec.disks if disk.volume_id}


@dataclass
class SharedState:
    """What the drivers of all hosts share.

    copied: the markers that may be on several disks. images: the marker in each snapshot.
    transfers: whether each live migration that has begun is broken. destinations: the host of each.
    """

    markers: itertools.count = field(default_factory=lambda: itertools.count(1))
    copied: set = field(default_factory=set)
    images: dict = field(default_factory=dict)
    transfers: dict = field(default_factory=dict)
    destinations: dict = field(default_factory=dict)


class MarkedHypervisors(Hypervisors):
    """All hosts. Guests write before each command, and the rules are checked after it."""

    def __init__(self, *arguments, **named):
        super().__init__(*arguments, **named)
        self.shared, self.look_each = SharedState(), 1e6
        self._migrations._link = MigrationLink(speed=1e-6)  # `_transfer` ends a migration

    # -- for the simulation

    def list_all_guests(self):
        return [guest for host in HOSTS if host not in self.cloud.lost for guest in self._store.list_guests(host)]

    def list_disks(self):
        """Return (host, server, marker) of each root disk, also of inactive versions and of removed guests."""
        with self._store.file.connection() as db:
            rows = db.execute(_DISKS).fetchall()
        return [
            (host, key.removesuffix(ASIDE), boots // _PER_MARKER)
            for host, key, boots in rows
            if boots >= _PER_MARKER and host not in self.cloud.lost
        ]

    def write(self, guest):
        """Let a guest write, and return its marker. That changes only if another disk may have the old one."""
        if get_marker(guest) not in self.shared.copied or self._is_being_sent(guest):
            return get_marker(guest)
        return get_marker(self._mark(guest))

    def lose_power(self, host):
        for guest in self._store.list_guests(host):
            if guest.power_state in ON:
                self._store.update(replace(guest, power_state=states.SHUTDOWN))
        for migration in self.shared.transfers:
            self.shared.transfers[migration] |= self.shared.destinations.get(migration) == host

    def _mark(self, guest):
        marked = replace(guest, boots=next(self.shared.markers) * _PER_MARKER + guest.boots % _PER_MARKER)
        self._store.update(marked)
        return marked

    # -- commands

    def _before(self, command, host):
        super()._before(command, host)
        self.cloud.before_effect()

    @contextmanager
    def _command(self, command, host):
        self._before(command, host)
        yield
        self.cloud.runner.pause(f"{command} on {host}: done", EFFECT)

    def _boot(self, host, guest, known, **how):
        has_disk = known.boots if known is not None else self._store.get_preserved_boot_count(host, guest.uuid)
        if not has_disk and has_local_root(guest):
            if guest.existing:
                raise GuestFailed(reason="the server's root disk is missing")
            if guest.image.id not in services.list_images(self.cloud):
                raise GuestAborted(reason="the image is missing")
        started = super()._boot(host, guest, known, **how)
        if not get_marker(stored := self._store.get(host, guest.uuid)):
            self._mark(stored)
        return started

    def power(self, host, server, state, timeout):
        if self._get_guest(host, server).power_state == states.NOSTATE:  # it has files, but no domain
            raise GuestNotFound(server=server)
        return super().power(host, server, state, timeout)

    def rescue(self, host, *arguments):
        with self._command("rescue", host):
            return super().rescue(host, *arguments)

    def unrescue(self, host, guest):
        with self._command("unrescue", host):
            return super().unrescue(host, guest)

    def snapshot(self, host, server, image):
        with self._command("snapshot", host):
            if image not in services.list_images(self.cloud):  # else it has its data already
                self.shared.images[image] = marker = get_marker(self._get_guest(host, server))
                self.shared.copied.add(marker)
            super().snapshot(host, server, image)

    def pack(self, host, server, migration):
        with self._command("pack", host):
            return {**super().pack(host, server, migration), "source": host}

    def unpack(self, host, guest, migration, packed):
        """Fetch the disks as they are now on the source, which must be on."""
        with self._command("unpack", host):
            source = packed["source"]
            with self._store.file.connection() as db:
                key = cold_migration._find_key(db, source, guest.uuid, migration, "original")
            original = key and self._store.get(source, key)
            if not original or not self.cloud.machines[source].on:
                raise GuestFailed(reason=f"the disks cannot be fetched from {source}")
            self.shared.copied.add(get_marker(original))
            super().unpack(host, guest, migration, {**packed, "boots": original.boots})

    def activate(self, host, server, migration, version):
        with self._command(f"activate {version}", host):
            return super().activate(host, server, migration, version)

    def discard(self, host, server, migration, version, disks):
        with self._command(f"discard {version}", host):
            return super().discard(host, server, migration, version, disks)

    # -- live migration

    def offer(self, host, migration, guest, description):
        self.shared.destinations[migration] = host
        return super().offer(host, migration, guest, description)

    def migrate(self, host, server, plan):
        """Start a transfer, which goes on without the agents, or report on it."""
        runner, is_new = self.cloud.runner, plan.migration not in self.outgoing(host)
        if is_new:
            self.shared.transfers[plan.migration] = self._find_placeholder(server, plan.migration) is None
        self._migrations._fault = partial(self._require_link, plan.migration)
        before = self._get_guest(host, server)
        progress = FaultyDriver.migrate(self, host, server, plan)
        if progress.phase == "left":
            self._store.update(before)  # asking changes nothing
        if is_new:
            runner.start("transfer", partial(self._transfer, host, server, plan.migration), OUTSIDE)
        runner.pause(f"migrate on {host}: {progress.phase}", EFFECT if is_new else "")
        return progress

    def withdraw(self, host, server, migration, disks):
        with self._command("withdraw", host):
            return super().withdraw(host, server, migration, disks)

    def land(self, host, server, migration, handover):
        if self._find_placeholder(server, migration) is not None:
            raise GuestNotFound(server=server)  # nothing has arrived
        return super().land(host, server, migration, handover)

    def _require_link(self, migration, _command, _host):
        if self.shared.transfers[migration]:
            raise GuestFailed(reason="the connection is lost")

    def _is_being_sent(self, guest):
        stored = self._store.get_migrations(guest.host).get(guest.spec.uuid)
        return stored is not None and getattr(live_migration._decode(stored), "mode", "left") != "left"

    def _find_placeholder(self, server, migration):
        host = self.shared.destinations[migration]
        guest, record = self._store.get(host, server), self._migrations._read_record(host, server, migration)
        is_waiting = record is not None and not record.landed and self.cloud.machines[host].on
        return guest if is_waiting and guest is not None and guest.power_state == states.NOSTATE else None

    def _transfer(self, host, server, migration):
        """Move a guest to the destination in one step, as QEMU does. Only its files stay on the source."""
        runner, migrations = self.cloud.runner, self._migrations
        runner.sleep(runner.random.choice((0.5, 0.5, 2.0, 8.0)))
        self.cloud.before_effect()
        guest, job = self._store.get(host, server), migrations._read_record(host, server, migration)
        if guest is None or job is None or job.mode in ("abort", "left"):
            return
        placeholder = self._find_placeholder(server, migration)
        is_intact = guest.power_state in ON and guest.boots == job.memory.boots
        if self.shared.transfers[migration] or placeholder is None or not is_intact:
            self.shared.transfers[migration] = True
            return
        self.shared.copied.add(get_marker(guest))
        migrations._write_record(host, server, msgspec.structs.replace(job, mode="left"))
        self._store.update(replace(guest, power_state=states.NOSTATE))
        migrations.land(placeholder, migration, msgspec.to_builtins(job.memory))
        runner.pause(f"transfer from {host} to {placeholder.host}: done", EFFECT)
