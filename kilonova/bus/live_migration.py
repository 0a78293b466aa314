"""The messages of a live migration, and their rows of the table of calls.

`migration` is always the uuid of the migration. Messages grow by optional fields only, as in `bus.calls`.
"""

from __future__ import annotations

from typing import Any, Final, Literal

import msgspec

from kilonova.bus.call import Call
from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.guest_commands import Ticket

ABORTED: Final = "migration_aborted"
"""The error_code of `guest_migrate` after an abort, by order or at the time limit."""
POST_COPY: Final = "post-copy"
"""The event, key = migration, by which the source says that the guest runs on the destination already."""

Phase = Literal["queued", "pre-copy", "post-copy", "left"]
Steering = Literal["abort", "force_complete"]
DriverData = dict[str, Any]
"""JSON that the driver on one host writes for the driver on the other. It is journaled, so it holds no secrets."""


class Plan(msgspec.Struct, frozen=True, omit_defaults=True):
    """How a guest is to be migrated. Sizes in bytes; disks: of each local disk that is copied."""

    migration: str
    memory: int
    disks: tuple[int, ...] = ()
    data: DriverData = {}


class Amounts(msgspec.Struct, frozen=True):
    """Bytes, under the names of a migration's record. Pages that are sent again count as processed again."""

    memory_total: int
    memory_processed: int
    memory_remaining: int
    disk_total: int
    disk_processed: int
    disk_remaining: int

    @property
    def percent(self) -> int:
        """How much of memory and disks the destination has."""
        total, left = self.memory_total + self.disk_total, self.memory_remaining + self.disk_remaining
        return 100 * max(0, total - left) // max(1, total)


class Progress(msgspec.Struct, frozen=True, omit_defaults=True):
    """How far a migration is. seconds: since it began. handover: for `Land`, when the guest has left."""

    phase: Phase
    amounts: Amounts | None = None
    seconds: float = 0.0
    handover: DriverData = {}


class Describe(msgspec.Struct, frozen=True):
    """Have the source tell what a destination must know of its guest."""

    ticket: Ticket


class Offer(msgspec.Struct, frozen=True):
    """Prepare the destination. guest: with its connections there. limits, devices_from: as in `Spawn`."""

    ticket: Ticket
    migration: str
    guest: GuestSpec
    limits: dict[str, float] = {}
    devices_from: dict[str, list[str]] = {}
    description: DriverData = {}


class Check(msgspec.Struct, frozen=True):
    """Have the source compare its guest with an offer. block: whether to copy local disks; None: if necessary."""

    ticket: Ticket
    migration: str
    offer: DriverData
    block: bool | None = None


class Migrate(msgspec.Struct, frozen=True):
    """Send the guest when its turn has come. The report says whether it has left the source.

    steering: as ordered so far, so that an aborted migration never begins.
    """

    ticket: Ticket
    plan: Plan
    steering: Steering | None = None


class Land(msgspec.Struct, frozen=True):
    """Make the guest that has arrived a guest of the destination."""

    ticket: Ticket
    migration: str
    handover: DriverData


class Withdraw(msgspec.Struct, frozen=True):
    """Clean up the host that does not have the guest. disks: as they are connected there."""

    ticket: Ticket
    migration: str
    disks: tuple[Disk, ...] = ()


class Steer(msgspec.Struct, frozen=True):
    """Abort a migration or force it to complete. It waits for no command, and the report of `Migrate` answers it."""

    host: str
    migration: str
    how: Steering


class ProgressReport(msgspec.Struct, frozen=True):
    """The source tells how far a migration is."""

    migration: str
    progress: Progress


guest_describe: Call[Describe, None] = Call("guest_describe", "agent", Describe)
guest_offer: Call[Offer, None] = Call("guest_offer", "agent", Offer)
guest_check: Call[Check, None] = Call("guest_check", "agent", Check)
guest_migrate: Call[Migrate, None] = Call("guest_migrate", "agent", Migrate)
guest_land: Call[Land, None] = Call("guest_land", "agent", Land)
guest_withdraw: Call[Withdraw, None] = Call("guest_withdraw", "agent", Withdraw)
steer_migration: Call[Steer, None] = Call("steer_migration", "agent", Steer)
migration_progress: Call[ProgressReport, None] = Call("migration_progress", "conductor", ProgressReport)
