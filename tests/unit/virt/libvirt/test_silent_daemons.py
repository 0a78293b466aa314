"""The first request to libvirtd or to Open vSwitch's database, which their libraries do not limit, may hang."""

import threading
from unittest.mock import Mock

import pytest

from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host import connection
from kilonova.virt.libvirt.network import os_vif_ports
from kilonova.virt.libvirt.network.settings import OsVifSettings

pytestmark = pytest.mark.integration


@pytest.fixture
def released():
    event = threading.Event()
    yield event
    event.set()


def test_an_attempt_to_connect_to_libvirtd_that_hangs_is_replaced(released, monkeypatch):
    attempts, working = [], Mock()

    def open_uri(_uri):
        attempts.append(threading.current_thread())
        if len(attempts) == 1:
            released.wait()
        return working

    monkeypatch.setattr(connection, "open_uri", open_uri)
    monkeypatch.setattr(connection, "libvirt", Mock(libvirtError=LookupError))
    monkeypatch.setattr(connection, "_start_event_loop", lambda: None)
    link = connection.Connection("qemu+tcp://127.0.0.1/system", patience=0.1)
    with pytest.raises(HypervisorUnreachable):
        link.get()
    link.patience = 60
    released.wait(0.1)
    try:
        assert (link.get(), len(attempts)) == (working, 2)
    finally:
        released.set()
        attempts[0].join()  # while the binding is still replaced


def test_a_port_does_not_wait_for_ever_for_the_first_response_of_ovsdb(released, monkeypatch):
    monkeypatch.setattr(os_vif_ports, "_plugins", {})
    monkeypatch.setattr(os_vif_ports, "_load", lambda _settings: released.wait() and "plugin")
    host = Mock(os_vif=OsVifSettings(ovs_vsctl_timeout=0.1))
    with pytest.raises(OSError, match="does not respond"), os_vif_ports._use_plugin(host, False):
        pass
    released.set()
    with os_vif_ports._loading, os_vif_ports._use_plugin(host, False) as plugin:
        assert plugin == "plugin"
