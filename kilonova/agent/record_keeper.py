"""Saves the record that comes with each command, and answers the conductors' requests for these records."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import cache

import msgspec

from kilonova.agent.commands import Command, Result
from kilonova.agent.persistent_state import AgentState
from kilonova.agent.record_checks import MAX_STAMPS, RecordChecks
from kilonova.bus import saved_records
from kilonova.bus.calls import Guest
from kilonova.bus.guest_commands import CLOSING, CommandId, guest_discard
from kilonova.bus.interface import Handler
from kilonova.bus.live_migration import guest_withdraw
from kilonova.bus.saved_records import HostStamp, ListStamps, ServerOnHost, Stamps
from kilonova.core.context import Context
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, GuestFailed, GuestNotFound, HypervisorUnreachable, Inventory, Lifecycle, need

LOG = logging.getLogger(__name__)


class RecordKeeper:
    """An agent's saved records, with the checks of the database against them. ask: has a heartbeat sent soon."""

    def __init__(self, driver: Driver, state: AgentState, epoch: int, ask: Callable[[], object]) -> None:
        self._driver, self._state, self._records, self._ask = driver, state, state.records, ask
        self._stored = state.get_stored_beat()
        self.checks = RecordChecks(epoch, self._stored, self._records.list_since(self._stored, MAX_STAMPS), ask)

    def handlers(self) -> dict[str, Handler]:
        """Return the RPC handlers by method name, for `Bus.serve`."""
        return {
            saved_records.list_stamps.name: self._list_stamps,
            saved_records.get_saved_record.name: lambda _ctx, request: self._records.get(request.server, request.host),
            saved_records.keep_guest.name: self._keep_guest,
            saved_records.request_heartbeat.name: self._request_heartbeat,
        }

    def admit(self, command: Command, ticket: CommandId) -> Result | None:
        """Return None if a command may run, or its result if it must leave a guest alone that is kept.

        Raises the errors of `RecordChecks.check`, and GuestFailed for a command that needs the place of such a guest.
        """
        last, is_kept = self._records.get_stamp(ticket.server, ticket.host)
        if last is None or ticket.stamp is None or last.time != ticket.stamp.time or self.checks.is_outdated:
            self.checks.check(ticket, last)  # unless it is running already, and is polled
        if not (is_kept and self._has_guest(ticket.host, ticket.server)):
            return None
        LOG.warning("Command %s is skipped: guest %s is kept for an operator", ticket.id, ticket.server)
        if command.row is guest_withdraw:
            return {"withdrawn": True}
        if ticket.undoing or command.removes or command.row is guest_discard:
            return {}
        raise GuestFailed(reason="the host keeps another guest of this server: see `kilonova reconcile --pending`")

    def save(self, command: Command, ticket: CommandId) -> None:
        """Store the record of a command that is about to run, unless that of a later command is there."""
        stamp, last = ticket.stamp, self._records.get_stamp(ticket.server, ticket.host)[0]
        if stamp is None:
            if last is not None and ticket.step != CLOSING:  # from an older conductor: the record is outdated now
                self._records.delete(ticket.server, ticket.host)
        elif ticket.record and (last is None or stamp.time > last.time or stamp.version > last.version):
            self._records.store(ticket, stamp, command.row.name, self.checks.sent)
            self.checks.add(HostStamp(ticket.server, ticket.host, stamp))

    def add_stamp(self, guest: Guest) -> Guest:
        """Return a listed guest with the stamp of its last command."""
        stamp, is_kept = self._records.get_stamp(guest.server, guest.host)
        return msgspec.structs.replace(guest, stamp=stamp, kept=is_kept)

    def store_beat(self) -> None:
        """Write down the last heartbeat that the database has stored, for the agent's next start."""
        if (stored := self.checks.stored) != self._stored:
            with suppress(KilonovaError):  # the disk may be full
                self._state.set_stored_beat(stored)
                self._stored = stored

    def prune(self) -> None:
        """Delete the old records of guests that are gone."""
        served = set(need(self._driver, Inventory).hosts())
        list_guests = cache(lambda host: {guest.server for guest in need(self._driver, Lifecycle).guests(host)})
        with suppress(HypervisorUnreachable):
            self._records.prune(lambda host, server: host in served and server in list_guests(host))

    def _has_guest(self, host: str, server: str) -> bool:
        try:
            need(self._driver, Lifecycle).guest(host, server)
        except GuestNotFound:
            return False
        return True

    def _list_stamps(self, _ctx: Context, request: ListStamps) -> Stamps:
        return Stamps(tuple(self._records.list_stamps(request.hosts, request.servers)))

    def _keep_guest(self, _ctx: Context, request: ServerOnHost) -> None:
        self._records.set_kept(request.server, request.host, kept=True)

    def _request_heartbeat(self, _ctx: Context, _request: object) -> None:
        self._ask()
