"""Ports on a host with Open vSwitch, plugged with and without os-vif."""

import itertools
import json
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
from msgspec import structs

from kilonova.bus.guest import Vif, VifNetwork
from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import bandwidth, interfaces
from kilonova.virt.libvirt.network.settings import OsVifSettings
from kilonova.virt.libvirt.settings import LibvirtSettings
from tests.guests.system.machines import two_machines
from tests.unit.virt.libvirt.sample_domains import guest

pytestmark = pytest.mark.root

PORT, MAC, TRUNK = "0123abcd-4567-4000-8000-000000000001", "fa:16:3e:00:00:01", "tbr-0123abcd-4"
TAP, BRIDGE, INNER, OUTER = (prefix + PORT[:11] for prefix in ("tap", "qbr", "qvb", "qvo"))
SPEC = structs.replace(guest({}), uuid="99999999-4567-4000-8000-000000000002")
BINDINGS = {
    "plain": {},
    "hybrid": {"ovs_hybrid_plug": True},
    "trunk": {"bridge_name": TRUNK, "datapath_type": "netdev"},
    "hybrid trunk": {"bridge_name": TRUNK, "datapath_type": "netdev", "ovs_hybrid_plug": True},
}


class Killed(BaseException):
    """Ends a call as the end of the process would."""


@pytest.fixture(scope="module")
def machine(qemu_cache):
    pytest.importorskip("os_vif")
    with two_machines(qemu_cache) as (one, _), one.network():
        yield one


@pytest.fixture
def host(machine, tmp_path):
    """A host with os-vif. The test's guest is unplugged at the end, and nothing may be left of it."""
    made = Hypervisor(
        name="one",
        connection=Mock(),
        settings=LibvirtSettings(),
        sources=Mock(),
        instances_path=tmp_path,
        run=machine.run,
        os_vif=OsVifSettings(),
    )
    before = inventory(made)
    yield made
    interfaces.unplug_guest(made, SPEC.uuid, ())
    assert inventory(made) == before


def port(binding="plain", mtu=1400):
    return Vif(PORT, MAC, VifNetwork("network", mtu=mtu), vif_type="ovs", details=BINDINGS[binding])


def configured(host, **options):
    return replace(host, os_vif=OsVifSettings(**options))


def vsctl(host, *words):
    return host.run(["ovs-vsctl", *words]).strip()


def inventory(host):
    """The host's links with their bridges, MTUs and states, Open vSwitch's ports, and the records of ports."""
    links = json.loads(host.run(["ip", "-json", "link", "show"]))
    return SimpleNamespace(
        links={link["ifname"]: (link.get("master"), link["mtu"], "UP" in link["flags"]) for link in links},
        ports={bridge: vsctl(host, "list-ports", bridge).split() for bridge in vsctl(host, "list-br").split()},
        records=list(host.instances_path.rglob("*.json")),
    )


@pytest.mark.parametrize("binding", BINDINGS)
def test_a_port_is_plugged_as_neutron_expects_however_often(host, binding):
    interfaces.plug(host, SPEC, port(binding))
    found, name = inventory(host), OUTER if "hybrid" in binding else TAP
    row = vsctl(host, "get", "Port", name, "_uuid")
    assert name in found.ports[TRUNK if "trunk" in binding else "br-int"]
    ids = (f"external_ids:{key}" for key in ("iface-id", "attached-mac", "vm-uuid"))
    assert vsctl(host, "get", "Interface", name, *ids).replace('"', "").split() == [PORT, MAC, SPEC.uuid]
    assert vsctl(host, "get", "Bridge", "br-int", "datapath_type") == "netdev"
    if "hybrid" in binding:
        assert [found.links[link] for link in (TAP, INNER)] == [(BRIDGE, 1400, True)] * 2
    interfaces.plug(host, SPEC, port(binding))
    assert (inventory(host), vsctl(host, "get", "Port", name, "_uuid")) == (found, row)


def test_the_options_of_os_vif_apply_and_a_port_is_removed_after_they_change(host):
    vsctl(host, "add-br", "br-own", "--", "set", "Bridge", "br-own", "datapath_type=netdev")
    isolating = replace(configured(host, isolate_vif=True), settings=LibvirtSettings(ovs_bridge="br-own"))
    interfaces.plug(isolating, SPEC, port())
    assert (vsctl(host, "port-to-br", TAP), vsctl(host, "get", "Port", TAP, "tag")) == ("br-own", "4095")
    interfaces.plug(configured(host, per_port_bridge=True), SPEC, port())
    assert vsctl(host, "port-to-br", TAP) == f"pb{PORT[:12]}"
    vsctl(host, "del-br", "br-own")


@pytest.mark.parametrize(("old", "new"), [("plain", "hybrid"), ("hybrid trunk", "plain"), ("trunk", "hybrid")])
def test_a_port_whose_binding_has_changed_is_plugged_anew(host, old, new):
    interfaces.plug(host, SPEC, port(new))
    wanted = inventory(host)
    interfaces.plug(host, SPEC, port(old, mtu=1300))
    interfaces.plug(host, SPEC, port(new))
    assert inventory(host) == wanted


@pytest.mark.parametrize("binding", ["plain", "trunk"])
def test_a_port_that_was_plugged_without_os_vif_is_removed_with_or_without_it(host, binding):
    without, before = replace(host, os_vif=None), inventory(host)
    for remover in (without, host):
        interfaces.plug(without, SPEC, port(binding))
        assert TAP in inventory(host).ports[TRUNK if binding == "trunk" else "br-int"]
        host.run(["ip", "link", "delete", TAP])  # as a reboot of the host does
        interfaces.unplug_guest(remover, SPEC.uuid, [port(binding)])
        assert inventory(host) == before
    interfaces.plug(without, SPEC, port(binding))
    interfaces.plug(host, SPEC, port("hybrid"))
    assert inventory(host).ports == {"br-int": ["fabric", OUTER]}


def test_the_patch_port_of_a_trunk_is_left_to_neutron(host):
    patch = f"tpi-{PORT[:11]}"
    interfaces.plug(host, SPEC, port("trunk"))
    vsctl(host, "add-port", "br-int", patch, "--", "set", "Interface", patch, "type=internal")
    interfaces.unplug_guest(host, SPEC.uuid, ())
    assert inventory(host).ports == {"br-int": ["fabric", patch]}
    vsctl(host, "del-port", patch)


@pytest.mark.parametrize("with_os_vif", [True, False])
def test_open_vswitch_gets_the_outbound_limit_and_leaves_the_inbound_one_to_libvirt(host, with_os_vif):
    host = host if with_os_vif else replace(host, os_vif=None)
    limits = {"quota:vif_outbound_average": "250", "quota:vif_inbound_average": "500"}
    spec = structs.replace(SPEC, flavor={"extra_specs": limits})
    for _ in range(2):
        interfaces.plug(host, spec, port())
        assert vsctl(host, "get", "Interface", TAP, "ingress_policing_rate") == "0"
        bandwidth.apply(host, spec, [port()])
        assert vsctl(host, "get", "Interface", TAP, "ingress_policing_rate") == "2000"
    if not with_os_vif:  # os-vif does this only on the kernel datapath
        assert vsctl(host, "get", "QoS", TAP, "type") == "linux-noop"


def test_a_host_without_os_vif_names_the_extra_that_a_hybrid_port_needs(host):
    with pytest.raises(GuestFailed, match="lacks the extra ports"):
        interfaces.plug(replace(host, os_vif=None), SPEC, port("hybrid"))


def test_a_database_that_does_not_answer_is_an_error(host):
    with pytest.raises(OSError, match="os-vif failed"):
        interfaces.plug(configured(host, ovsdb_connection="tcp:127.0.0.1:6641"), SPEC, port())


def test_a_vhost_user_port_gets_its_socket(host):
    details = {"vhostuser_ovs_plug": True, "vhostuser_socket": "/run/vhu", "vhostuser_mode": "server"}
    interfaces.plug(host, SPEC, Vif(PORT, MAC, vif_type="vhostuser", details=details))
    columns = vsctl(host, "get", "Interface", f"vhu{PORT[:11]}", "type", "options:vhost-server-path")
    assert columns.split() == ["dpdkvhostuserclient", '"/run/vhu"']
    assert TAP not in inventory(host).links


@pytest.mark.full
@pytest.mark.parametrize("then", ["plug", "unplug"])
def test_a_hybrid_port_is_completed_or_removed_after_the_agent_was_killed_at_any_step(host, monkeypatch, then):
    from os_vif.internal.ip.api import ip

    vif, before, left = port("hybrid"), inventory(host), [-1]
    interfaces.plug(host, SPEC, vif)
    wanted = inventory(host)

    def mortal(function):
        def call(*arguments, **keywords):
            left[0] -= 1
            if left[0] == 0:
                raise Killed
            return function(*arguments, **keywords)

        return call

    for name in ("add", "set", "delete"):
        monkeypatch.setattr(ip, name, mortal(getattr(ip, name)))
    dying = replace(host, run=mortal(host.run))
    for steps in itertools.count(1):
        interfaces.unplug_guest(host, SPEC.uuid, ())
        left[0] = steps
        try:
            interfaces.plug(dying, SPEC, vif)
            interfaces.unplug_guest(dying, SPEC.uuid, ())
        except Killed:
            if then == "plug":
                interfaces.plug(host, SPEC, vif)
            else:
                interfaces.unplug_guest(host, SPEC.uuid, ())
            assert inventory(host) == (wanted if then == "plug" else before), steps
        else:
            left[0] = -1
            break
    assert steps > 15
