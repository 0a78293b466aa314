"""The messages and RPC methods of a live migration.

`migration` is always the migration's UUID. Messages may gain only optional fields, as in `bus.calls`.
"""

from __future__ import annotations

from typing import Any, Final, Literal

import msgspec

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.guest_commands import CommandId
from kilonova.bus.rpc_method import Call
from kilonova.core import aliases

ABORTED: Final = "migration_aborted"
"""The error_code of `guest_migrate` after an abort, either on request or on timeout."""
POST_COPY: Final = "post-copy"
"""The event (keyed by migration) by which the source reports that the guest already runs on the destination."""

Phase = Literal["queued", "pre-copy", "post-copy", "left"]
Steering = Literal["abort", "force_complete"]
DriverData = dict[str, Any]
"""JSON that the driver on one host writes for the driver on the other. It is journaled, so it holds no secrets."""


class Plan(msgspec.Struct, frozen=True, omit_defaults=True):
    """The parameters of a live migration. memory: in bytes. disks: the size in bytes of each local disk to copy."""

    migration: str
    memory: int
    disks: tuple[int, ...] = ()
    data: DriverData = {}


class Amounts(msgspec.Struct, frozen=True):
    """The memory and disk byte counters of a live migration. Memory pages that are resent count again.

    The fields are named as in the migration's database record.
    """

    memory_total: int
    memory_processed: int
    memory_remaining: int
    disk_total: int
    disk_processed: int
    disk_remaining: int

    @property
    def percent(self) -> int:
        """The percentage of memory and disk data that the destination has received."""
        total, remaining = self.memory_total + self.disk_total, self.memory_remaining + self.disk_remaining
        return 100 * max(0, total - remaining) // max(1, total)


class Progress(msgspec.Struct, frozen=True, omit_defaults=True):
    """The progress of a live migration.

    seconds: the time since it began.
    handover: data for `PostLiveMigrationAtDestination`, set once the guest has left the source.
    """

    phase: Phase
    amounts: Amounts | None = None
    seconds: float = 0.0
    handover: DriverData = {}


class Describe(msgspec.Struct, frozen=True):
    """A command that asks a live migration's source host for the guest details that the destination needs."""

    ticket: CommandId


class PreLiveMigration(msgspec.Struct, frozen=True):
    """A command to prepare the destination host for a live migration.

    guest: the guest's spec, with the volume connections and port bindings for the destination.
    limits: the scheduler's limits for the NUMA claim.
    devices_from: the resource providers claimed for each PCI request.
    """

    ticket: CommandId
    migration: str
    guest: GuestSpec
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}
    description: DriverData = {}


class Check(msgspec.Struct, frozen=True):
    """A command to the source host to check that its guest is compatible with the prepared destination.

    offer: the result of `PreLiveMigration`.
    block: whether to copy local disks; None copies them if necessary.
    """

    ticket: CommandId
    migration: str
    offer: DriverData
    block: bool | None = None


class Migrate(msgspec.Struct, frozen=True):
    """A command to the source host to queue and run a live migration. Its result says whether the guest moved.

    steering: any abort or force-complete requested so far, so that an aborted migration never starts.
    """

    ticket: CommandId
    plan: Plan
    steering: Steering | None = None


class PostLiveMigrationAtDestination(msgspec.Struct, frozen=True):
    """A command to the destination host to take over the guest after it has arrived."""

    ticket: CommandId
    migration: str
    handover: DriverData


class CleanupLiveMigration(msgspec.Struct, frozen=True):
    """A command to clean up after a live migration: on the source after success, else on the destination.

    disks: the guest's disks as they are connected on that host.
    """

    ticket: CommandId
    migration: str
    disks: tuple[Disk, ...] = ()


class ControlLiveMigration(msgspec.Struct, frozen=True):
    """A request to abort a live migration or force it to complete.

    The agent handles it at once, without queueing. The outcome appears in the result of the `Migrate` command.
    """

    host: str
    migration: str
    how: Steering


class ProgressReport(msgspec.Struct, frozen=True):
    """The source host's report on the progress of a live migration."""

    migration: str
    progress: Progress


guest_describe: Call[Describe, None] = Call("guest_describe", "agent", Describe)
guest_offer: Call[PreLiveMigration, None] = Call("guest_offer", "agent", PreLiveMigration)
guest_check: Call[Check, None] = Call("guest_check", "agent", Check)
guest_migrate: Call[Migrate, None] = Call("guest_migrate", "agent", Migrate)
guest_land: Call[PostLiveMigrationAtDestination, None] = Call("guest_land", "agent", PostLiveMigrationAtDestination)
guest_withdraw: Call[CleanupLiveMigration, None] = Call("guest_withdraw", "agent", CleanupLiveMigration)
steer_migration: Call[ControlLiveMigration, None] = Call("steer_migration", "agent", ControlLiveMigration)
migration_progress: Call[ProgressReport, None] = Call("migration_progress", "conductor", ProgressReport)


aliases.install(globals())
