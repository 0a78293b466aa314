"""The protocol of drivers whose guests can move to another host while they run. The rules of `virt.driver` apply."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal, Protocol, runtime_checkable

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.live_migration import ABORTED, DriverData, Phase, Plan, Progress
from kilonova.core.errors import Conflict
from kilonova.virt.driver import GuestState

Intervention = Literal["abort", "post-copy", "pause"]


class CannotMigrate(Conflict):
    """The two hosts do not go together for this guest; another destination may."""

    code, message = "cannot_migrate", "Migration pre-check error: {reason}."


class MigrationAborted(Conflict):
    """The guest runs on the source as before."""

    code, message = ABORTED, "The live migration was aborted."


@runtime_checkable
class LiveMigration(Protocol):
    """The order is `describe`, `offer`, `check`, `migrate`, `land`, and `withdraw` on the host without the guest.

    Every call may be repeated, also after a restart of the agent. Until `withdraw`, both hosts list the guest in
    `Lifecycle.guests`, and at most one as running. `Lifecycle.remove` on the other one leaves shared disks alone.
    """

    def describe(self, host: str, server: str) -> DriverData:
        """Source: what a destination must know of the guest beyond its spec, such as its CPU and its disk files.

        Changes nothing. CannotMigrate, GuestNotFound.
        """
        ...

    def offer(self, host: str, migration: str, guest: GuestSpec, description: DriverData) -> DriverData:
        """Destination: connect the guest's volumes and interfaces, keep its CPUs and devices, and wait for it.

        Returns what `check` needs, such as its address. CannotMigrate, GuestFailed.
        """
        ...

    def check(self, host: str, server: str, migration: str, offer: DriverData, block: bool | None) -> Plan:
        """Source: whether the guest can go there. Changes nothing. CannotMigrate, GuestNotFound.

        block: whether local disks are copied, which is right exactly if the hosts do not share them. None: find out.
        """
        ...

    def migrate(self, host: str, server: str, plan: Plan) -> Progress:
        """Source: begin to send the guest, unless that has begun, and say how far it is. Does not wait for the end.

        MigrationAborted, GuestFailed, GuestNotFound: the migration is over, and the guest has not left. After a switch
        to post-copy it always ends as "left", because the destination has the newer disks; `land` tells of a loss.
        """
        ...

    def outgoing(self, host: str) -> Mapping[str, Phase]:
        """Source: the migrations that have begun, and have neither failed nor been withdrawn."""
        ...

    def steer(self, host: str, server: str, migration: str, how: Intervention) -> None:
        """Source: abort, switch to post-copy, or pause the guest until the end. Does nothing unless in pre-copy."""
        ...

    def land(self, host: str, server: str, migration: str, handover: DriverData) -> GuestState:
        """Destination: the guest has left the source, and is this host's from now on. It is off if it was lost.

        handover: from the source's last `Progress`; empty if the source has not reported. GuestFailed, GuestNotFound.
        """
        ...

    def withdraw(self, host: str, server: str, migration: str, disks: Sequence[Disk]) -> bool:
        """Remove what the migration has on a host, so that the guest can no longer run there. Shared disks stay.

        Returns False, and changes nothing, if the guest has arrived at this host, or is still being sent from it.
        """
        ...
