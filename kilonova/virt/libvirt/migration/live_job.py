"""Monitors a running live migration on the source: progress, interventions, and which host has the guest.

Each call reads libvirt's job, the domain and the migration state file, so it also works after an agent restart. If the
job ended without success, the destination is queried too, because a daemon may have died at the last moment.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import Any, Final, Literal

import msgspec
from msgspec.structs import replace

from kilonova.bus.live_migration import Amounts, Phase, Plan, Progress
from kilonova.core import clock
from kilonova.core.errors import KilonovaError
from kilonova.disk_images.files import GIB
from kilonova.virt.driver import GuestFailed, HypervisorSilent
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host.binding import Domain, libvirt
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.migration import live_call
from kilonova.virt.libvirt.migration.live_state import (
    Destination,
    Outgoing,
    has_arrived,
    in_post_copy,
    note_path,
    post_copy_interrupted,
    read_note,
    write_note,
)
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.live_migration import Intervention, MigrationAborted

LOG = logging.getLogger(__name__)

_PATIENCE: Final = 300.0
"""Seconds to wait for an unreachable destination when the outcome is unknown, or post-copy is interrupted."""

_calls: dict[tuple[Hypervisor, str], Future[None]] = {}
"""The libvirt migration calls that this process has started, by host and migration id."""


def migrate(host: Hypervisor, server: str, plan: Plan) -> Progress:
    """Start the live migration unless it has started, and return its progress without waiting."""
    domain, to = domains.get(host, server), msgspec.convert(plan.data, Destination)
    note = read_note(note_path(host, server), plan.migration)
    if not isinstance(note, Outgoing):
        ran = domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING
        write_note(host, server, Outgoing(plan.migration, clock.utcnow(), ran, to.host if to.shared else None))
        _calls[host, plan.migration] = live_call.begin(host, domain, to)
        return Progress("pre-copy")
    try:
        return _Look(host, domain, plan, to, note).progress()
    except libvirt.libvirtError as error:  # a failed poll does not mean a failed migration
        LOG.info("The migration of guest %s cannot be monitored: %s", server, error)
        raise HypervisorSilent from error


def outgoing(host: Hypervisor) -> Mapping[str, Phase]:
    """Return the phase of each outgoing live migration of the host, by migration id."""
    notes = (read_note(note_path(host, domain.UUIDString())) for domain in host.connection.get().listAllDomains())
    return {note.migration: note.phase for note in notes if isinstance(note, Outgoing)}


def steer(host: Hypervisor, server: str, migration: str, how: Intervention) -> None:
    """Abort a live migration, switch it to post-copy, or pause its guest. Has an effect only in pre-copy.

    If libvirt is not ready for the intervention yet, `migrate` retries it.
    """
    note = read_note(note_path(host, server), migration)
    if isinstance(note, Outgoing) and note.phase == "pre-copy" and note.intervention not in (how, "abort"):
        with suppress(OSError):  # on a full disk, the agent's retries call this again
            write_note(host, server, replace(note, intervention=how))
        _intervene(domains.get(host, server), how)


def allowed_downtime(settings: LibvirtSettings, plan: Plan, seconds: float) -> int:
    """Return the maximum downtime in milliseconds after `seconds` of migration. It increases in steps."""
    steps, maximum = settings.live_migration_downtime_steps, settings.live_migration_downtime
    step = int(seconds / (settings.live_migration_downtime_delay * max(2.0, (plan.memory + sum(plan.disks)) / GIB)))
    return int(maximum / steps + (maximum - maximum / steps) * min(step, steps) / steps)


def _job(domain: Domain) -> Mapping[str, Any]:
    """Return the job statistics of the domain's outgoing migration; empty if there is none."""
    with errors.ignoring(libvirt.VIR_ERR_OPERATION_INVALID):  # the domain is off
        job: dict[str, Any] = domain.jobStats()
        if job.get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT:
            return job
    return {}


def _intervene(domain: Domain, how: Intervention | None) -> None:
    with suppress(libvirt.libvirtError):  # too early, or too late
        job = _job(domain) if how is not None and not in_post_copy(domain) else {}
        if how == "abort" and job:
            domain.abortJob()
        elif how == "post-copy" and job.get("memory_total"):
            domain.migrateStartPostCopy()
        elif how == "pause" and job.get("data_total"):  # any earlier, the guest would stay paused at the destination
            domain.suspend()


@dataclass(slots=True)
class _Look:
    """A single poll of a started live migration on its source host."""

    host: Hypervisor
    domain: Domain
    plan: Plan
    to: Destination
    note: Outgoing

    def progress(self) -> Progress:
        if self.note.phase == "left":
            return self._left()
        call = _calls.get((self.host, self.plan.migration))
        calling = call is not None and not call.done()
        if in_post_copy(self.domain):
            self._remember(phase="post-copy")
        if post_copy_interrupted(self.domain):
            return self._repair_post_copy(calling=calling)
        if (job := _job(self.domain)) or calling:
            return self._go_on(job)
        if self.domain.state() == [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_MIGRATED]:
            return self._left()
        return self._verdict(call.exception() if call else None)

    def _go_on(self, job: Mapping[str, Any]) -> Progress:
        self._remember(trouble_since=None)
        if not job:  # the call is beginning or ending
            return Progress(self.note.phase, seconds=self._seconds)
        if self.note.phase == "pre-copy":
            with suppress(libvirt.libvirtError):  # the job has just ended
                self.domain.migrateSetMaxDowntime(allowed_downtime(self.host.settings, self.plan, self._seconds))
            _intervene(self.domain, self.note.intervention)
        not_begun = {"memory_total": self.plan.memory, "memory_remaining": self.plan.memory}
        amounts = Amounts(*(job.get(name, 0) for name in Amounts.__struct_fields__))  # libvirt has the same names
        return Progress(
            self.note.phase, amounts if amounts.memory_total else replace(amounts, **not_begun), self._seconds
        )

    def _repair_post_copy(self, *, calling: bool) -> Progress:
        """Try to resume an interrupted post-copy, for up to `_RECOVERY_TIMEOUT` seconds."""
        resume = getattr(libvirt, "VIR_MIGRATE_POSTCOPY_RESUME", 0)  # since libvirt 8.5
        if self._ask_destination() == "absent" or self._patience_is_over():
            return self._left()
        if resume and not calling:
            _calls[self.host, self.plan.migration] = live_call.begin(self.host, self.domain, self.to, resume)
        return Progress("post-copy", seconds=self._seconds)

    def _verdict(self, error: BaseException | None) -> Progress:
        """Determine which host has the guest after libvirt's job ended without reporting success."""
        if self.note.phase == "post-copy" or (at_destination := self._ask_destination()) == "arrived":
            return self._left()
        state, _reason = self.domain.state()
        rolled_back = state == libvirt.VIR_DOMAIN_RUNNING or (error is not None and not errors.connection_lost(error))
        certain = rolled_back or at_destination == "absent"
        if not certain and not self._patience_is_over():
            return Progress("pre-copy", seconds=self._seconds)
        if certain and self.note.ran and state == libvirt.VIR_DOMAIN_PAUSED:
            with errors.translated(self.domain.UUIDString()):
                self.domain.resume()
        _calls.pop((self.host, self.plan.migration), None)
        note_path(self.host, self.domain.UUIDString()).unlink(missing_ok=True)
        if not certain:  # the errors below would tell the conductor that the guest has stayed
            raise KilonovaError("The destination does not say whether the guest has arrived there.")
        if self.note.intervention == "abort":
            raise MigrationAborted
        raise GuestFailed(reason=errors.reason(error) if error else "the live migration was interrupted")

    def _left(self) -> Progress:
        if self.note.phase != "left":
            domains.stop(self.domain)
            if self.to.shared:
                with suppress(OSError):  # `withdraw` does it again
                    self.host.directory(self.domain.UUIDString()).pass_on(self.host.name, self.to.host)
            self._remember(phase="left")
        _calls.pop((self.host, self.plan.migration), None)
        memory, disks = self.plan.memory, sum(self.plan.disks)
        return Progress("left", Amounts(memory, memory, 0, disks, disks, 0), self._seconds, {"ran": self.note.ran})

    def _ask_destination(self) -> Literal["arrived", "absent", "unknown"]:
        with closing(Connection(self.to.uri)) as peer, suppress(HypervisorSilent, libvirt.libvirtError):
            with errors.ignoring(libvirt.VIR_ERR_NO_DOMAIN):
                remote_domain = peer.get().lookupByUUIDString(self.domain.UUIDString())
                if has_arrived(remote_domain):
                    return "arrived"
                if remote_domain.isActive():
                    return "unknown"
            return "absent"
        return "unknown"

    def _patience_is_over(self) -> bool:
        since = self.note.trouble_since or clock.utcnow()
        self._remember(trouble_since=since)
        return clock.age(since) > _PATIENCE

    def _remember(self, **changes: Any) -> None:
        if (changed := replace(self.note, **changes)) != self.note:
            self.note = changed
            with suppress(OSError):  # a full disk is a good reason to migrate, and must not stop the monitoring
                write_note(self.host, self.domain.UUIDString(), changed)

    @property
    def _seconds(self) -> float:
        return clock.age(self.note.begun)
