"""nova-compute lets libvirt create the taps on Linux bridges, and libvirt refuses if one exists.

This libvirt is unprivileged and cannot create them, so only `make takeover-guests` starts such domains.
"""

from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest

from kilonova.virt.libvirt.guest import domains, lifecycle, nova_definitions
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.nova import release
from tests.guests.takeovers import takeover

__all__ = ["takeover"]


@pytest.fixture
def guest(hosts, takeover):
    """A running guest whose tap outlasts it, with its host as if that had a privileged libvirt."""
    (domain,) = takeover.boot(spec := hosts.guest(vifs=(hosts.port(),)))
    return replace(takeover.host, tap_owner=None), domain, spec


def assert_libvirt_would_create_the_tap(host, domain, vif):
    saved = [domain.managedSaveGetXMLDesc()] if domain.hasManagedSaveImage() else []
    for text in (domain.XMLDesc(), *saved):
        interface = interfaces.find_element(ET.fromstring(text), vif)
        assert (interface.get("type"), interface.find("source").attrib) == ("bridge", {"bridge": "bench0"})
        assert interface.find("target").attrib == {"dev": host.get_tap_name(vif.id)}
    assert host.get_tap_name(vif.id) not in host.run(["ip", "link"])


@pytest.mark.parametrize("is_suspended", [False, True])
def test_an_adopted_host_leaves_the_tap_to_libvirt_at_the_next_start(guest, is_suspended):
    host, domain, spec = guest
    interfaces.plug(host, spec, *spec.vifs)
    assert host.get_tap_name(spec.vifs[0].id) in interfaces.list_links_with_carrier(host)
    if is_suspended:
        domain.managedSave()
        nova_definitions.convert(host, domain)
    else:
        domain.destroy()
        lifecycle.define(host, spec)
    interfaces.plug(host, spec, *spec.vifs)
    assert_libvirt_would_create_the_tap(host, domain, *spec.vifs)


@pytest.mark.parametrize("is_suspended", [False, True])
def test_a_tap_that_would_outlast_its_guest_is_an_obstacle_until_that_is_inactive(guest, is_suspended):
    host, domain, spec = guest
    added_later = replace(host, adopted=None)
    assert ["tap on a Linux bridge" in row.problem for row in release.find_obstacles(added_later)[1]] == [True]
    domain.managedSave() if is_suspended else domains.stop(domain)
    assert release.find_obstacles(added_later)[1] == []
    release.release(added_later)
    assert_libvirt_would_create_the_tap(added_later, domain, *spec.vifs)


def test_a_suspended_guest_gets_back_the_tap_that_libvirt_has_deleted(hosts, takeover):
    (domain,) = takeover.boot(spec := hosts.guest(vifs=(hosts.port(),)))
    domain.managedSave()
    takeover.host.run(["ip", "link", "delete", takeover.host.get_tap_name(spec.vifs[0].id)])
    release.release(takeover.host)
    domain.create()
    assert domain.isActive()
