"""Simulated hypervisors whose commands have yield points at their start and end, and fail at random."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from kilonova.bus.guest import Disk, GuestSpec
from kilonova.bus.live_migration import DriverData, Plan, Progress
from kilonova.virt.driver import Device, GuestFailed, GuestState, Keep, PowerTarget
from kilonova.virt.simulated.settings import MigrationLink
from tests.workflows.faulty_services import FaultyDriver

EFFECT: Final = "effect"
"""The kind of the points just after something outside was changed."""

if TYPE_CHECKING:
    from tests.sim.cloud import SimulatedCloud


class Hypervisors(FaultyDriver):
    """All hosts of a cloud. They outlive the agent."""

    cloud: SimulatedCloud

    def start(self, host: str, guest: GuestSpec, *, paused: bool = False) -> GuestState:
        self._before("start", host)
        made = super().start(host, guest, paused=paused)
        self.cloud.runner.pause(f"start on {host}: done", EFFECT)
        return made

    def remove(self, host: str, server: str, disks: Sequence[Disk], *, keep: Keep = "nothing") -> None:
        self._before("remove", host)
        super().remove(host, server, disks, keep=keep)
        self.cloud.runner.pause(f"remove on {host}: done", EFFECT)

    def power(self, host: str, server: str, state: PowerTarget, timeout: int) -> GuestState:
        self._before(f"power {state}", host)
        reached = super().power(host, server, state, timeout)
        self.cloud.runner.pause(f"power {state} on {host}: done", EFFECT)
        return reached

    def attach(self, host: str, server: str, device: Device) -> None:
        self._before("attach", host)
        super().attach(host, server, device)
        self.cloud.runner.pause(f"attach on {host}: done", EFFECT)

    def detach(self, host: str, server: str, device: Device, timeout: int) -> None:
        self._before("detach", host)
        super().detach(host, server, device, timeout)
        self.cloud.runner.pause(f"detach on {host}: done", EFFECT)

    def offer(self, host: str, migration: str, guest: GuestSpec, description: DriverData) -> DriverData:
        self._before("offer", host)
        offered = super().offer(host, migration, guest, description)
        self.cloud.runner.pause(f"offer on {host}: done", EFFECT)
        return offered

    def migrate(self, host: str, server: str, plan: Plan) -> Progress:
        """It takes three seconds, and the network may be cut."""
        self._migrations._link = MigrationLink(speed=(plan.memory + sum(plan.disks)) / 2**20 / 3)
        self._migrations._fault = self._cut
        progress = super().migrate(host, server, plan)
        self.cloud.runner.pause(f"migrate on {host}: {progress.phase}", EFFECT)
        return progress

    def _cut(self, _command: str, host: str) -> None:
        if self.cloud.runner.happens(self.cloud.troubles.failing_commands):
            raise GuestFailed(host=host, reason="no luck")

    def land(self, host: str, server: str, migration: str, handover: DriverData) -> GuestState:
        self.cloud.runner.pause(f"land on {host}")
        landed = super().land(host, server, migration, handover)
        self.cloud.runner.pause(f"land on {host}: done", EFFECT)
        return landed

    def disks(self, host: str, server: str) -> tuple[Disk, ...]:
        """Return the disks attached to a guest."""
        return self._get_guest(host, server).spec.disks

    def _before(self, command: str, host: str) -> None:
        runner, troubles = self.cloud.runner, self.cloud.troubles
        runner.pause(f"{command} on {host}")
        if runner.happens(troubles.slow_commands):
            runner.sleep(runner.random.uniform(0.1, 10.0))
        if runner.happens(troubles.failing_commands):
            raise GuestFailed(host=host, reason="no luck")
