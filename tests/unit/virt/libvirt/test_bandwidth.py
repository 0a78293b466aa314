"""The outbound limit of a tap on Open vSwitch is in that database. tests/guests/system/test_bandwidth.py uses both."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from unittest.mock import MagicMock, Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Vif
from kilonova.virt.libvirt.domain_xml.domain import build_interface_xml
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.migration.destination_xml import rewrite
from kilonova.virt.libvirt.network import bandwidth, interfaces
from tests.unit.virt.libvirt.sample_domains import HOST, guest

PLAIN = Vif("port", "fa:16:3e:00:00:01", vif_type="ovs")
HYBRID = Vif("port", "fa:16:3e:00:00:01", vif_type="ovs", details={"ovs_hybrid_plug": True})


class Switch:
    """Stands for `ovs-vsctl` and `ip` on a host with one port."""

    def __init__(self):
        self.limit, self.written, self.commands = (0, 0), [], []
        self.host = replace(HOST, run=self.run, connection=MagicMock())

    def run(self, argv):
        self.commands.append(" ".join(argv))
        if argv[2:4] == ["set", "Interface"]:
            self.limit = tuple(int(word.partition("=")[2]) for word in argv[5:])
            self.written.append(self.limit)
        if argv[2:4] == ["get", "Interface"]:
            return "{}\n{}\n".format(*self.limit)
        return "" if "find" in argv else "[]"


def limited(vif=PLAIN, **limits):
    return guest({f"quota:vif_{name}": str(value) for name, value in limits.items()}, vifs=(vif,))


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (limited(outbound_average=100), [(800, 800)]),
        (limited(outbound_average=100, outbound_peak=200, outbound_burst=64), [(800, 512)]),
        (limited(outbound_average=10**9), [(34_000_000, 4_000_000)]),
        (limited(outbound_average=0), []),
        (limited(inbound_average=100), []),
        (limited(HYBRID, outbound_average=100), []),
    ],
)
def test_the_outbound_limit_of_a_tap_on_open_vswitch_becomes_its_policing(spec, expected):
    bandwidth.apply((switch := Switch()).host, spec, spec.vifs)
    assert switch.written == expected


def test_the_policing_is_off_while_libvirt_sets_qdiscs_and_is_renewed_afterwards():
    switch, spec = Switch(), limited(outbound_average=100)
    for _ in range(2):
        bandwidth.apply(switch.host, spec, spec.vifs)
    interfaces.plug(switch.host, spec, PLAIN)
    assert switch.written == [(800, 800), (0, 0)] * 2


@pytest.mark.parametrize(("found", "expected"), [(0, [(800, 800)]), (900, [(800, 800)]), (800, []), (700, [])])
def test_a_repair_restores_the_limit_of_running_guests_and_keeps_a_stricter_one(monkeypatch, found, expected):
    switch, record = Switch(), Record.from_spec(limited(outbound_average=100))
    switch.limit = found, found
    for run, written in ((-1, []), (1, expected)):
        guests = [(Mock(ID=Mock(return_value=run)), record)]
        monkeypatch.setattr(bandwidth.domains, "list_with_records", Mock(return_value=guests))
        bandwidth.repair(switch.host)
        assert switch.written == written


def test_a_switch_that_does_not_answer_does_not_fail_a_running_guest(caplog):
    host = replace(HOST, run=Mock(side_effect=subprocess.TimeoutExpired("ovs-vsctl", 60)))
    bandwidth.apply(host, limited(outbound_average=100), [PLAIN])
    assert "has no outbound limit yet" in caplog.text


@pytest.mark.parametrize(("limits", "expected"), [({"inbound_average": 100}, True), ({}, False)])
def test_open_vswitch_is_told_to_leave_the_qdisc_of_an_inbound_limit(limits, expected):
    interfaces.plug((switch := Switch()).host, limited(**limits), PLAIN)
    assert any("type=linux-noop" in command for command in switch.commands) == expected


def test_libvirt_applies_the_limits_that_open_vswitch_leaves_alone_also_after_a_live_migration():
    def build(vif):
        interface = build_interface_xml(HOST, limited(inbound_average=1, outbound_average=2), vif)
        return f"<domain><devices>{interface}</devices></domain>"

    def list_limits(xml):
        return [limit.tag for limit in ET.fromstring(xml).iterfind("devices/interface/bandwidth/*")]

    assert list_limits(rewrite(build(HYBRID), build(PLAIN), "/a", "/b")) == ["inbound"]
    assert list_limits(rewrite(build(PLAIN), build(HYBRID), "/a", "/b")) == ["inbound", "outbound"]
