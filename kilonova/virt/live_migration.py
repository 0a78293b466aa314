"""The driver protocol for live migration. The rules of `virt.driver` apply to it too."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Literal, Protocol, runtime_checkable

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.live_migration import ABORTED, DriverData, Phase, Plan, Progress
from kilonova.core.errors import Conflict
from kilonova.virt.driver import GuestState

Intervention = Literal["abort", "post-copy", "pause"]


class CannotMigrate(Conflict):
    """The guest cannot live-migrate between these two hosts; another destination may work."""

    code, message = "cannot_migrate", "Migration pre-check error: {reason}."


class MigrationAborted(Conflict):
    """The live migration was aborted, and the guest still runs on the source."""

    code, message = ABORTED, "The live migration was aborted."


@runtime_checkable
class LiveMigration(Protocol):
    """Driver protocol to move a running guest to another host.

    The call order is `describe`, `offer`, `check`, `migrate`, `land`, and then `withdraw` on the host that does not
    have the guest. Every call is idempotent, also across a restart of the agent. Until `withdraw`, both hosts list the
    guest in `Lifecycle.guests`, and at most one lists it as running. `Lifecycle.remove` on the other host does not
    delete shared disks.
    """

    def describe(self, host: str, server: str) -> DriverData:
        """Return the details of the guest that a destination needs beyond its spec, such as CPU and disk files.

        Runs on the source and changes nothing. Raises CannotMigrate or GuestNotFound.
        """
        ...

    def offer(self, host: str, migration: str, guest: GuestSpec, description: DriverData) -> DriverData:
        """Prepare the destination: connect the guest's volumes and interfaces, and reserve its CPUs and devices.

        Returns the data that `check` needs, such as the destination's address. Raises CannotMigrate or GuestFailed.
        """
        ...

    def check(self, host: str, server: str, migration: str, offer: DriverData, block: bool | None) -> Plan:
        """Check on the source that the guest can migrate to the prepared destination, and return the plan.

        offer: the result of `offer` on the destination.
        block: whether to copy local disks, which must be true exactly if the hosts do not share them; None detects it.
            Changes nothing.
        Raises CannotMigrate or GuestNotFound.
        """
        ...

    def migrate(self, host: str, server: str, plan: Plan) -> Progress:
        """Start the transfer on the source unless it has started, and return its progress without waiting.

        Raises MigrationAborted, GuestFailed or GuestNotFound if the migration has ended with the guest still on the
        source.

        After a switch to post-copy, the final phase is always "left" (the guest has left the source), because the
        destination has the newer disks. `land` on the destination then reports whether the guest was lost.
        """
        ...

    def outgoing(self, host: str) -> Mapping[str, Phase]:
        """Return the phase of each started outgoing migration of the host, except failed or cleaned-up ones."""
        ...

    def steer(self, host: str, server: str, migration: str, how: Intervention) -> None:
        """Abort the migration, switch it to post-copy, or pause the guest until it completes.

        Runs on the source, and has an effect only in pre-copy.
        """
        ...

    def land(self, host: str, server: str, migration: str, handover: DriverData) -> GuestState:
        """Complete the migration on the destination, after the guest has left the source.

        A guest that was lost in the transfer is reported as off. handover: the data of the source's last `Progress`;
        empty if the source has not reported. Raises GuestFailed or GuestNotFound.
        """
        ...

    def withdraw(self, host: str, server: str, migration: str, disks: Sequence[Disk]) -> bool:
        """Clean up after a live migration on the host that does not have the guest.

        Removes the leftover guest and its volume and network connections, but no disks on shared storage. Returns False
        and changes nothing if the guest has arrived on this host, or is still being sent from it.
        """
        ...
