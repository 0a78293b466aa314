"""The connection to a libvirt daemon that hangs, with a stand-in for the binding."""

from __future__ import annotations

import threading
from contextlib import suppress
from unittest.mock import Mock

import pytest

from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host import connection
from tests.support.waiting import wait_until


@pytest.mark.integration
def test_callers_do_not_pile_up_behind_a_daemon_that_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    awake, daemon = threading.Event(), connection.Connection("qemu:///system", patience=0.02)
    binding = Mock(libvirtError=OSError, openAuth=Mock(side_effect=lambda *_: awake.wait() and Mock()))
    monkeypatch.setattr(connection, "libvirt", binding)
    monkeypatch.setattr(connection, "_start_event_loop", lambda: None)
    monkeypatch.setattr(connection, "clock", Mock(monotonic=lambda: 0.0))  # the next attempt is never due

    def answers() -> bool:
        with suppress(HypervisorUnreachable):
            return bool(daemon.get())
        return False

    assert not any(answers() for _ in range(3))
    awake.set()
    wait_until(answers)
    assert binding.openAuth.call_count == 1
