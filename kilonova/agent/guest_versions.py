"""Protects the version of a resized guest that the server uses from late commands, and reports its mark."""

from __future__ import annotations

import logging
from contextlib import suppress

import msgspec

from kilonova.bus.calls import Guest
from kilonova.bus.guest import Version, format_mark
from kilonova.core import states
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, GuestNotFound, Lifecycle, need, offers
from kilonova.virt.resize_marks import ResizeMarks
from kilonova.virt.shared_storage import SharedStorage

LOG = logging.getLogger(__name__)


def keep_original(driver: Driver, host: str, server: str, migration: str) -> None:
    """Record that the server has returned to the original guest of a resize for good."""
    if offers(driver, ResizeMarks):
        need(driver, ResizeMarks).keep_original(host, server, migration)


def is_in_use(driver: Driver, host: str, server: str, migration: str, version: Version) -> bool:
    """Return whether a version must not be discarded, because it is kept, or is active and has been started.

    A workflow only discards a guest that is off or has never left its pause. Earlier releases marked none as kept.
    """
    mark = need(driver, ResizeMarks).mark(host, server) if offers(driver, ResizeMarks) else ""
    in_use = version == "original" and mark == format_mark(migration, "kept")
    if mark == format_mark(migration, version):
        with suppress(GuestNotFound):
            in_use = need(driver, Lifecycle).guest(host, server).power_state in (states.RUNNING, states.POWER_SUSPENDED)
    if in_use:
        LOG.warning("Guest %s on %s stays: it is the %s of migration %s, but in use", server, host, version, migration)
    return in_use


def describe(driver: Driver, guest: Guest) -> Guest:
    """Return a listed guest with its mark, and whether its host reaches the server's disks on another host."""
    if offers(driver, ResizeMarks):
        guest = msgspec.structs.replace(guest, mark=need(driver, ResizeMarks).mark(guest.host, guest.server))
    with suppress(KilonovaError):
        if offers(driver, SharedStorage) and need(driver, SharedStorage).has_shared_files(guest.host, guest.server):
            guest = msgspec.structs.replace(guest, shared_disks=True)
    return guest
