"""Driver conformance rules for setting the admin password and triggering a crash dump."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.virt.conformance.harness import DriverHarness, raises
from kilonova.virt.driver import CrashDumps, GuestNotFound, GuestUnharmed, Passwords, need


def only_a_running_guest_changes_its_password(harness: DriverHarness) -> None:
    """Check that `set_password` can be repeated on a running guest, and fails on a stopped or removed guest."""
    passwords = need(harness.driver, Passwords)
    _check_requires_running_guest(harness, lambda server: passwords.set_password(harness.host, server, "a new one"))


def only_a_running_guest_writes_a_crash_dump(harness: DriverHarness) -> None:
    """Check that `crash_dump` can be repeated on a running guest, and fails on a stopped or removed guest."""
    dumps = need(harness.driver, CrashDumps)
    _check_requires_running_guest(harness, lambda server: dumps.crash_dump(harness.host, server))


def _check_requires_running_guest(harness: DriverHarness, command: Callable[[str], object]) -> None:
    spec = harness.started()
    for _ in range(2):
        command(spec.uuid)
    harness.lifecycle.power(harness.host, spec.uuid, "shutdown", 0)
    assert raises(lambda: command(spec.uuid), GuestUnharmed), "a guest that is off carries out an order"
    harness.clean(spec)
    assert raises(lambda: command(spec.uuid), GuestNotFound), "a guest that is gone carries out an order"
