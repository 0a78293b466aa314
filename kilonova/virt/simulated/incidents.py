"""Applies the incidents that another process has queued for simulated guests, such as a crash."""

from __future__ import annotations

import logging
from collections.abc import Container
from dataclasses import replace
from typing import Final

from kilonova.core import states
from kilonova.core.errors import TryAgain
from kilonova.virt.driver import Changed, GuestState
from kilonova.virt.simulated.store import Guest, GuestStore

LOG = logging.getLogger(__name__)

OFF_STATES: Final = frozenset({states.SHUTDOWN, states.CRASHED, states.NOSTATE})


def apply(store: GuestStore, hosts: Container[str], changed: Changed) -> None:
    """Apply the queued incidents to the active guests of these hosts, and report each change."""
    try:
        for number, incident in store.list_incidents():
            for host in store.find_hosts(incident.server):
                guest = store.get(host, incident.server)
                if host in hosts and guest is not None and guest.power_state not in OFF_STATES:
                    store.update(guest := replace(guest, power_state=incident.power_state))
                    changed(host, to_guest_state(guest), incident.reason)
            store.remove_incident(number)
    except TryAgain as error:
        LOG.debug("Failed to apply incidents of simulated guests; will retry: %s", error.text)


def to_guest_state(guest: Guest) -> GuestState:
    """Return a guest as the driver reports it."""
    return GuestState(guest.spec.uuid, guest.spec.name, guest.power_state)
