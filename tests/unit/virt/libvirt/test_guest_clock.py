"""The guest agent sets a guest's clock."""

from datetime import UTC
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.core import clock, states
from kilonova.virt.libvirt.guest import guest_agent

CHANNEL = "<channel><target name='org.qemu.guest_agent.0' state='{}'/></channel>"


@pytest.mark.parametrize(
    ("channel", "is_set"), [(CHANNEL.format("connected"), True), (CHANNEL.format("disconnected"), False), ("", False)]
)
def test_a_guest_with_an_agent_gets_the_hosts_time(monkeypatch, caplog, channel, is_set):
    caplog.set_level("INFO", guest_agent.LOG.name)
    xml = ET.fromstring(f"<domain><devices>{channel}</devices></domain>")
    monkeypatch.setattr(guest_agent, "domains", Mock(read_xml=lambda _: xml, get_power_state=lambda _: states.RUNNING))
    domain, before = Mock(), int(clock.utcnow().replace(tzinfo=UTC).timestamp())
    guest_agent.set_clock(domain)
    assert domain.setTime.called is is_set
    assert not caplog.records
    if is_set:
        (moment,) = domain.setTime.call_args.args
        assert before <= moment["seconds"] <= clock.utcnow().replace(tzinfo=UTC).timestamp()
        assert 0 <= moment["nseconds"] < 10**9
