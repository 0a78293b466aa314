"""One attempt to check a silent host and to fence it, made by the conductor that holds the recovery's lease.

Two conductors may make attempts at once if a lease has expired. That is harmless: only the owner can store a result,
and each repeats all checks just before it uses a device.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import field
from typing import Final

from kilonova.clients.fencing import FenceDevice, Fencing, FencingFailed
from kilonova.compute.api_context import ApiContext
from kilonova.compute.ha import modes, transitions
from kilonova.conductor.ha.failed_checks import WAITING
from kilonova.conductor.ha.metrics import FENCE_ATTEMPTS
from kilonova.conductor.ha.silence import Silence
from kilonova.core import clock, lazy_imports
from kilonova.core.context import service_context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.metrics import Meters
from kilonova.db.queries import host_recoveries, takeover
from kilonova.db.queries.host_recoveries import PENDING, Recovery
from kilonova.sql.connection import Connection

with lazy_imports.postpone():
    from kilonova.compute.ha import plan

RETURNED: Final = ("returned", "The host sends heartbeats again.")
RECOVERED: Final = ("returned", "The fault of the host has ended.")
SWITCHED_OFF: Final = ("cancelled", "High availability was switched off for the host.")
CHECK_VALID_S: Final = 5.0
"""Seconds after a check without response in which a fence device may be started."""
_CONTROL_HOSTS: Final = 3
_CONFIRM: Final = "If the host is off, confirm that with `kilonova ha confirm-off`."

Verdict = tuple[str, str]
"""A recovery's next status, and the reason."""


class _Stop(Exception):
    """Ends an attempt without fencing. args: the verdict, or nothing if the status stays."""


def _find_hold(api: ApiContext, all_modes: modes.Modes, silence: Silence, host: str) -> Verdict | None:
    """Return why no conductor may fence a host now that does not respond."""
    if all_modes.get(host).mode == modes.OFF:
        return SWITCHED_OFF
    if not all_modes.paused and (outage := silence.find_outage(host)):
        return "held", outage
    return _find_general_hold(api, all_modes)


def _find_general_hold(api: ApiContext, all_modes: modes.Modes) -> Verdict | None:
    """Return why no host may be fenced now, even by an operator's order."""
    if all_modes.paused:
        return "held", "An operator has paused all fencing."
    return ("held", "The takeover from Nova is not finished.") if takeover.is_unfinished(api.cells.api) else None


@dataclass(slots=True)
class Attempt:
    """An attempt. The host is checked also if it may not be fenced, because an operator's confirmation relies on that.

    recovery: as it was claimed, with this attempt as its owner.
    get_silence: returns the latest reading of the heartbeats.
    is_early: the conductor's `startup_delay` has not passed.
    awaits_failures: the host has responded earlier, and has not failed the checks for `service_down_time` yet.
    result: the column `responds` after this attempt's last check, if it has made one.
    """

    api: ApiContext
    cell: str
    fencing: Fencing
    meters: Meters
    get_silence: Callable[[], Silence]
    recovery: Recovery
    is_early: bool = False
    awaits_failures: bool = False
    checked_at: float = float("-inf")
    result: dict[str, bool | None] = field(default_factory=dict)

    def run(self) -> None:
        """Check the host, fence it if nothing forbids that, and store the result."""
        try:
            if not self.recovery.ordered:
                self._require_failure()
            self._start_evacuation(self._fence())
        except _Stop as stop:
            self._release(stop.args)

    def _require_failure(self) -> None:
        """Stop unless the host has failed, and may be fenced without an operator."""
        self._require_no_response()
        if self.is_early:
            raise _Stop("held", "The conductor has just started: see [ha] startup_delay.")
        if self.awaits_failures:
            raise _Stop(*(() if self.recovery.responds is False else WAITING))
        if modes.load(self.api.cells.api).get(self.recovery.host).mode == modes.REPORT:
            raise _Stop("reported", "The host does not respond. It would be fenced, but its mode is report.")
        self._require_room()

    def _require_no_response(self) -> None:
        """Stop if the host responds, if a safeguard applies, or if working hosts do not respond either."""
        silence, host = self.get_silence(), self.recovery.host
        if host not in silence.heartbeats:
            raise _Stop
        try:
            response = self.fencing.check(host, silence.heartbeats[host].address)
        except FencingFailed as error:
            self.result = {"responds": self.recovery.responds or None}
            raise _Stop("held", f"The host cannot be checked. {error.text}") from None
        self.checked_at, self.result = clock.monotonic(), {"responds": None if response is None else True}
        if response is not None:
            raise _Stop("responding", f"The host is not fenced: only its agent is down or cut off. {response}")
        if hold := _find_hold(self.api, modes.load(self.api.cells.api), self.get_silence(), host):
            raise _Stop(*hold)
        self._require_working_check(silence)
        self.result = {"responds": False}

    def _require_working_check(self, silence: Silence) -> None:
        """Stop unless a host that sends heartbeats responds to the same check."""
        reason = "Working hosts do not respond to the check either: see [ha] check_ports and the firewalls."
        for beat in silence.list_reporting()[:_CONTROL_HOSTS]:
            try:
                if self.fencing.check(beat.host, beat.address) is not None:
                    return
            except FencingFailed as error:
                reason = f"The working host {beat.host} cannot be checked for comparison. {error.text}"
        raise _Stop("held", reason)

    def _require_room(self) -> None:
        """Stop unless a server would be recovered. A host that is only cut off may still run them all."""
        try:
            members = plan.plan_recovery(self.api, service_context(overwrite=False), self.recovery.host)
        except KilonovaError as error:
            raise _Stop("held", f"The recovery cannot be planned: {error.text}") from None
        protected = [member for member in members if member.priority is not None]
        if not protected:
            raise _Stop("reported", "The host does not respond, and has no protected server.")
        if not any(member.destination for member in protected):
            raise _Stop("held", "None of its protected servers could be evacuated: see `kilonova ha plan`.")

    def _fence(self) -> FenceDevice:
        """Try the host's fence devices in order, and return the one that has confirmed that it is off."""
        try:
            devices = self.fencing.list_devices(self.recovery.host)
        except FencingFailed as error:
            raise _Stop("unfenced", f"{error.text} {_CONFIRM}") from None
        failures = []
        begin = self._begin_ordered_fencing if self.recovery.ordered else self._begin_fencing
        for device in devices:
            begin()
            try:
                device.power_off()
            except FencingFailed as error:
                failures.append(error.text)
                self.checked_at = float("-inf")
                self.meters.record(FENCE_ATTEMPTS, 1, "failed")
            else:
                self.meters.record(FENCE_ATTEMPTS, 1, "off")
                return device
        raise _Stop("unfenced", f"{' '.join(failures) or 'The host has no fence device.'} {_CONFIRM}")

    def _begin_fencing(self) -> None:
        """Repeat every check whose result may have changed, and store that a device is about to be used."""
        if clock.monotonic() - self.checked_at > CHECK_VALID_S / 2:
            self._require_no_response()
        silence, all_modes, host = self.get_silence(), modes.load(self.api.cells.api), self.recovery.host
        if hold := _find_hold(self.api, all_modes, silence, host):
            raise _Stop(*hold)
        if not (silence.is_fresh and silence.is_silent(host) and all_modes.get(host).mode == modes.RECOVER):
            raise _Stop
        with self._lock() as (connection, recovery):
            if host_recoveries.lock_agent(connection, host) != (recovery.last_heartbeat, recovery.agent_epoch):
                raise _Stop(*RETURNED)
            if recovery.status != "unfenced":  # which needs an operator also while the devices are tried again
                transitions.set_status(
                    connection, self.api, recovery, "fencing", "The host does not respond.", responds=False
                )
        if clock.monotonic() - self.checked_at > CHECK_VALID_S:  # this process or the database has stalled
            raise _Stop

    def _begin_ordered_fencing(self) -> None:
        """Check that the host still has its fault, and store that a device is about to be used."""
        started_at = clock.monotonic()
        if hold := _find_general_hold(self.api, modes.load(self.api.cells.api)):
            raise _Stop(*hold)
        with self._lock() as (connection, locked):
            recovery = transitions.follow_heartbeat(connection, locked)
            if host_recoveries.get_fault(connection, recovery.host) is None:
                raise _Stop(*RECOVERED)
            if recovery.status != "unfenced":
                transitions.set_status(connection, self.api, recovery, "fencing", "The host still has its fault.")
        if clock.monotonic() - started_at > CHECK_VALID_S:  # this process or the database has stalled
            raise _Stop

    def _start_evacuation(self, device: FenceDevice) -> None:
        """Evacuate the host, also if an operator has cancelled meanwhile, for its servers would stay down.

        A late heartbeat changes nothing, but one of a new process shows that the host is on again.
        """
        with self._lock((*PENDING, "cancelled")) as (connection, locked):
            heartbeat = host_recoveries.lock_agent(connection, locked.host)
            # Epoch 0 is that of `assign_to_offline_agent`, which is no process.
            if heartbeat is None or heartbeat[1] not in (locked.agent_epoch, 0):
                raise _Stop(*RETURNED)
            recovery = transitions.follow_heartbeat(connection, locked) if locked.ordered else locked
            ctx, reason = service_context(overwrite=False), f"{device.name} has confirmed that the host is off."
            transitions.start_evacuation(connection, self.api, ctx, self.cell, recovery, reason)

    def _release(self, verdict: Sequence[str]) -> None:
        """Store the check's result, also if an operator has cancelled meanwhile: `confirm-off` relies on it."""
        try:
            with self._lock((*PENDING, "cancelled")) as (connection, recovery):
                recovery = host_recoveries.update(
                    connection, recovery, owner=None, attempted_at=clock.utcnow(), **self.result
                )
                if not verdict and recovery.status == "fencing":
                    verdict = ("held", "The fencing was interrupted, and the host is checked again.")
                if verdict and recovery.status != "cancelled":
                    transitions.set_status(connection, self.api, recovery, verdict[0], verdict[1])
        except _Stop:
            return

    @contextmanager
    def _lock(self, statuses: Sequence[str] = PENDING) -> Iterator[tuple[Connection, Recovery]]:
        """Open a transaction with the recovery locked. Stop if an operator or another conductor has taken it."""
        with self.api.cells.database(self.cell).write() as connection:
            recovery = host_recoveries.lock(connection, self.recovery.uuid)
            if recovery is None or recovery.owner != self.recovery.owner or recovery.status not in statuses:
                raise _Stop
            yield connection, recovery
