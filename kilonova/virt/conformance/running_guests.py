"""Rules of the conformance suite about what a running guest is told to do. `conformance` lists them."""

from __future__ import annotations

from collections.abc import Callable

from kilonova.virt.conformance.harness import Bench, refused
from kilonova.virt.driver import CrashDumps, GuestNotFound, GuestUnharmed, Passwords, need


def only_a_running_guest_changes_its_password(bench: Bench) -> None:
    """Each may be asked for twice."""
    passwords = need(bench.driver, Passwords)
    _only_while_it_runs(bench, lambda server: passwords.set_password(bench.host, server, "a new one"))


def only_a_running_guest_writes_a_crash_dump(bench: Bench) -> None:
    """Each may be asked for twice."""
    dumps = need(bench.driver, CrashDumps)
    _only_while_it_runs(bench, lambda server: dumps.crash_dump(bench.host, server))


def _only_while_it_runs(bench: Bench, order: Callable[[str], object]) -> None:
    spec = bench.started()
    for _ in range(2):
        order(spec.uuid)
    bench.lifecycle.power(bench.host, spec.uuid, "shutdown", 0)
    assert refused(lambda: order(spec.uuid), GuestUnharmed), "a guest that is off carries out an order"
    bench.clean(spec)
    assert refused(lambda: order(spec.uuid), GuestNotFound), "a guest that is gone carries out an order"
