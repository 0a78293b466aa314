"""Monitors a running live migration on the source: progress, interventions, and which host has the guest.

Each call reads libvirt's job, the domain and the migration state file, so it also works after an agent restart. If the
job ended without success, the destination is queried too, because a daemon may have died at the last moment.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from concurrent.futures import Future
from contextlib import closing, suppress
from typing import Any, Final, Literal

import msgspec
from msgspec.structs import replace

from kilonova.bus.live_migration import Amounts, Phase, Plan, Progress
from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.disk_images.files import GIB
from kilonova.virt.driver import GuestFailed, HypervisorUnreachable
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domains, passthrough
from kilonova.virt.libvirt.host import guest_list
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import Domain, libvirt
from kilonova.virt.libvirt.migration import live_thread
from kilonova.virt.libvirt.migration.live_migration_data import (
    Destination,
    OutgoingState,
    get_state_path,
    has_arrived,
    is_in_post_copy,
    is_post_copy_interrupted,
    read_state,
    write_state,
)
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.live_migration import Intervention, MigrationAborted

LOG = logging.getLogger(__name__)

_RECOVERY_TIMEOUT: Final = 300.0
"""Seconds to wait for an unreachable destination when the outcome is unknown, or post-copy is interrupted."""

_ARRIVED: Final = ("receiving", "arrived")

_calls: dict[tuple[Hypervisor, str], Future[None]] = {}
"""The libvirt migration calls that this process has started, by host and migration id."""


def migrate(host: Hypervisor, server: str, plan: Plan) -> Progress:
    """Start the live migration unless it has started, and return its progress without waiting."""
    domain, to = domains.get(host, server), msgspec.convert(plan.data, Destination)
    note = read_state(get_state_path(host, server), plan.migration)
    if not isinstance(note, OutgoingState):
        ran = domain.state()[0] == libvirt.VIR_DOMAIN_RUNNING
        shared_with = to.host if to.shared else None
        write_state(host, server, OutgoingState(plan.migration, clock.utcnow(), ran, shared_with, destination=to.host))
        _calls[host, plan.migration] = live_thread.start(host, domain, to)
        return Progress("pre-copy")
    try:
        return _MigrationPoll(host, domain, plan, to, note).get_progress()
    except libvirt.libvirtError as error:  # a failed poll does not mean a failed migration
        LOG.info("The migration of guest %s cannot be monitored: %s", server, error)
        raise HypervisorUnreachable from error


def outgoing(host: Hypervisor) -> Mapping[str, Phase]:
    """Return the phase of each outgoing live migration of the host, by migration id."""
    notes = (read_state(get_state_path(host, server)) for server in guest_list.get(host).read())
    return {note.migration: note.phase for note in notes if isinstance(note, OutgoingState)}


def steer(host: Hypervisor, server: str, migration: str, how: Intervention) -> None:
    """Abort a live migration, switch it to post-copy, or pause its guest, as `how` says.

    This has an effect only in the pre-copy phase. If libvirt is not ready yet, the next call of `migrate` tries again.
    """
    note = read_state(get_state_path(host, server), migration)
    if isinstance(note, OutgoingState) and note.phase == "pre-copy" and note.intervention not in (how, "abort"):
        with suppress(OSError):  # on a full disk, the agent's retries call this again
            write_state(host, server, replace(note, intervention=how))
        _intervene(domains.get(host, server), how)


def compute_max_downtime(settings: LibvirtSettings, plan: Plan, seconds: float) -> int:
    """Return the maximum downtime in milliseconds after `seconds` of migration. It increases in steps."""
    steps, maximum = settings.live_migration_downtime_steps, settings.live_migration_downtime
    step = int(seconds / (settings.live_migration_downtime_delay * max(2.0, (plan.memory + sum(plan.disks)) / GIB)))
    return int(maximum / steps + (maximum - maximum / steps) * min(step, steps) / steps)


def _get_job_stats(domain: Domain) -> Mapping[str, Any]:
    """Return the job statistics of the domain's outgoing migration; empty if there is none."""
    with errors.ignore(libvirt.VIR_ERR_OPERATION_INVALID):  # the domain is off
        job: dict[str, Any] = domain.jobStats()
        if job.get("operation") == libvirt.VIR_DOMAIN_JOB_OPERATION_MIGRATION_OUT:
            return job
    return {}


def _intervene(domain: Domain, how: Intervention | None) -> None:
    with suppress(libvirt.libvirtError):  # too early, or too late
        job = _get_job_stats(domain) if how is not None and not is_in_post_copy(domain) else {}
        if how == "abort" and job:
            domain.abortJob()
        elif how == "post-copy" and job.get("memory_total"):
            domain.migrateStartPostCopy()
        elif how == "pause" and job.get("data_total"):  # any earlier, the guest would stay paused at the destination
            domain.suspend()


@dataclass(slots=True)
class _MigrationPoll:
    """A single poll of a started live migration on its source host."""

    host: Hypervisor
    domain: Domain
    plan: Plan
    to: Destination
    note: OutgoingState

    def get_progress(self) -> Progress:
        if self.note.phase == "left":
            return self._complete()
        call = _calls.get((self.host, self.plan.migration))
        calling = call is not None and not call.done()
        if is_in_post_copy(self.domain):
            self._update_state(phase="post-copy")
        if is_post_copy_interrupted(self.domain):
            return self._repair_post_copy(calling=calling)
        if self.note.phase == "post-copy" and not self.domain.isActive():
            return self._complete()  # libvirt's call may wait for the destination, until `land` forces its guest off
        if (job := _get_job_stats(self.domain)) or calling:
            return self._advance(job)
        if self.domain.state() == [libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_MIGRATED]:
            return self._complete()
        return self._resolve_outcome(call.exception() if call else None)

    def _advance(self, job: Mapping[str, Any]) -> Progress:
        self._update_state(trouble_since=None)
        if not job:  # the call is beginning or ending
            return Progress(self.note.phase, seconds=self._seconds)
        if self.note.phase == "pre-copy":
            with suppress(libvirt.libvirtError):  # the job has just ended
                self.domain.migrateSetMaxDowntime(compute_max_downtime(self.host.settings, self.plan, self._seconds))
            _intervene(self.domain, self.note.intervention)
        not_begun = {"memory_total": self.plan.memory, "memory_remaining": self.plan.memory}
        amounts = Amounts(*(job.get(name, 0) for name in Amounts.__struct_fields__))  # libvirt has the same names
        return Progress(
            self.note.phase, amounts if amounts.memory_total else replace(amounts, **not_begun), self._seconds
        )

    def _repair_post_copy(self, *, calling: bool) -> Progress:
        """Try to resume an interrupted post-copy, for up to `_RECOVERY_TIMEOUT` seconds.

        The timeout starts when the destination notices the failure, which is when its guest needs a missing page.
        Until then the guest runs, and libvirt can neither resume the migration nor unlock the source's domain.
        """
        resume = getattr(libvirt, "VIR_MIGRATE_POSTCOPY_RESUME", 0)  # since libvirt 8.5
        at_destination = self._query_destination()
        if at_destination == "receiving":
            self._update_state(trouble_since=None)
        elif at_destination == "absent" or self._has_timed_out():
            return self._complete()
        if resume and not calling:
            _calls[self.host, self.plan.migration] = live_thread.start(self.host, self.domain, self.to, resume)
        return Progress("post-copy", seconds=self._seconds)

    def _resolve_outcome(self, error: BaseException | None) -> Progress:
        """Determine which host has the guest after libvirt's job ended without reporting success."""
        if self.note.phase == "post-copy" or (at_destination := self._query_destination()) in _ARRIVED:
            return self._complete()
        state, _reason = self.domain.state()
        rolled_back = state == libvirt.VIR_DOMAIN_RUNNING or (
            error is not None and not errors.is_connection_lost(error)
        )
        certain = rolled_back or at_destination == "absent"
        if not certain and not self._has_timed_out():
            return Progress("pre-copy", seconds=self._seconds)
        if certain and self.note.ran and state == libvirt.VIR_DOMAIN_PAUSED:
            with errors.translate(self.domain.UUIDString()):
                self.domain.resume()
        if certain:
            passthrough.restore(self.host, self.domain)
        _calls.pop((self.host, self.plan.migration), None)
        get_state_path(self.host, self.domain.UUIDString()).unlink(missing_ok=True)
        if not certain:  # the errors below would tell the conductor that the guest has stayed
            raise KilonovaError("The destination does not say whether the guest has arrived there.")
        if self.note.intervention == "abort":
            raise MigrationAborted
        raise GuestFailed(reason=errors.format_reason(error) if error else "the live migration was interrupted")

    def _complete(self) -> Progress:
        if self.note.phase != "left":
            domains.stop(self.domain)
            if self.to.shared:
                with suppress(OSError):  # `withdraw` does it again
                    self.host.get_directory(self.domain.UUIDString()).transfer_ownership(self.host.name, self.to.host)
            self._update_state(phase="left")
        _calls.pop((self.host, self.plan.migration), None)
        memory, disks = self.plan.memory, sum(self.plan.disks)
        return Progress("left", Amounts(memory, memory, 0, disks, disks, 0), self._seconds, {"ran": self.note.ran})

    def _query_destination(self) -> Literal["receiving", "arrived", "absent", "unknown"]:
        with closing(Connection(self.to.uri)) as peer, suppress(HypervisorUnreachable, libvirt.libvirtError):
            with errors.ignore(libvirt.VIR_ERR_NO_DOMAIN):
                remote_domain = peer.get().lookupByUUIDString(self.domain.UUIDString())
                if has_arrived(remote_domain):
                    is_receiving = is_in_post_copy(remote_domain) and not is_post_copy_interrupted(remote_domain)
                    return "receiving" if is_receiving else "arrived"
                if remote_domain.isActive():
                    return "unknown"
            return "absent"
        return "unknown"

    def _has_timed_out(self) -> bool:
        since = self.note.trouble_since or clock.utcnow()
        self._update_state(trouble_since=since)
        return clock.age(since) > _RECOVERY_TIMEOUT

    def _update_state(self, **changes: Any) -> None:
        if (changed := replace(self.note, **changes)) != self.note:
            self.note = changed
            with suppress(OSError):  # a full disk is a good reason to migrate, and must not stop the monitoring
                write_state(self.host, self.domain.UUIDString(), changed)

    @property
    def _seconds(self) -> float:
        return clock.age(self.note.begun)
