"""A clean shutdown asks the guest agent, and presses the power button."""

import threading
from types import SimpleNamespace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.core import states
from kilonova.virt.libvirt.guest import domains, guest_agent, power
from kilonova.virt.libvirt.host import offline_guest_control

pytestmark = pytest.mark.integration
AGENT, BUTTON = "agent", "button"
PATIENCE = 20  # seconds


class Guest:
    """A domain that shuts down by the means `obeys`. As in libvirt, a call to its agent lasts until it is off."""

    def __init__(self, obeys, channel):
        self.obeys, self.channel, self.requests, self.off = obeys, channel, [], threading.Event()
        self.was_clean = False

    def shutdownFlags(self, means):  # libvirt's name
        self.requests.append(means)
        if means == self.obeys:
            self.was_clean = not self.off.is_set()
            self.off.set()
        elif means == AGENT:
            self.off.wait(PATIENCE)

    def __getattr__(self, name):
        return {"UUIDString": lambda: "server", "ID": lambda: 1, "state": lambda: ["running"]}[name]


@pytest.fixture(autouse=True)
def without_libvirt(monkeypatch):
    binding = Mock(libvirtError=OSError, VIR_DOMAIN_SHUTDOWN_GUEST_AGENT=AGENT)
    binding.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN = BUTTON
    for module in (power, guest_agent, offline_guest_control):
        monkeypatch.setattr(module, "libvirt", binding)
    channel = "<d><devices><channel><target name='org.qemu.guest_agent.0' state='{}'/></channel></devices></d>"
    replaced = {
        "find": lambda host, _server: host,
        "get_power_state": lambda guest: states.SHUTDOWN if guest.off.is_set() else states.RUNNING,
        "read_xml": lambda guest: ET.fromstring(channel.format(guest.channel)),
        "read_record": lambda _guest: SimpleNamespace(spec=None),
        "stop": lambda guest: guest.off.set(),
    }
    for name, function in replaced.items():
        monkeypatch.setattr(domains, name, function)
    monkeypatch.setattr(power, "get_shutdown_timeout", lambda _spec, timeout: timeout)
    monkeypatch.setattr(power, "_POWER_BUTTON_INTERVAL", 0.01)
    monkeypatch.setattr(offline_guest_control, "_BUTTON_INTERVAL", 0.01)


def stop(guest, timeout):
    power.shut_down(guest, guest, timeout)


def stop_without_host_agent(guest, timeout):
    daemon = Mock(listAllDomains=lambda _flags: [] if guest.off.is_set() else [guest])
    daemon.lookupByUUIDString.return_value = guest
    offline_guest_control.shut_down([Mock(get=lambda: daemon, open_separate=lambda: daemon)], timeout)


@pytest.mark.parametrize("shut_down", [stop, stop_without_host_agent])
@pytest.mark.parametrize(("obeys", "channel"), [(AGENT, "connected"), (BUTTON, "connected"), (BUTTON, "disconnected")])
def test_a_guest_that_obeys_only_its_agent_or_only_the_button_shuts_down(shut_down, obeys, channel):
    guest = Guest(obeys, channel)
    shut_down(guest, PATIENCE / 2)
    assert guest.was_clean
    assert guest.requests.count(AGENT) <= (channel == "connected")


def test_a_guest_agent_that_hangs_does_not_prolong_the_timeout():
    guest = Guest(None, "connected")
    stopping = threading.Thread(target=stop, args=(guest, 0.05))
    stopping.start()
    stopping.join(PATIENCE / 2)
    assert guest.off.is_set()
