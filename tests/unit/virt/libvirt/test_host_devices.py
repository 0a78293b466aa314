"""SR-IOV and vDPA ports, mediated devices and encrypted memory, with a fake sysfs tree and a fake domain."""

import logging
from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import msgspec
import pytest

from kilonova.bus.guest import Vif
from kilonova.core import states
from kilonova.core.pci.devices import PciDevice
from kilonova.core.pci.mdev import MdevCapacity, MediatedDevice
from kilonova.core.pci.requests import PciRequest
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestUnharmed
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.domain_xml.domain import build_domain_xml
from kilonova.virt.libvirt.guest import device_paths, domain_metadata, domains, passthrough
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import hardware, mediated_devices, sysfs
from kilonova.virt.libvirt.migration import destination_xml
from kilonova.virt.libvirt.network import sr_iov
from kilonova.virt.live_migration import CannotMigrate
from tests.unit.virt.libvirt.sample_domains import CELLS, HOST, ROOT, domain, guest, values

CARD, PLAIN, OFFLOADED, VDPA = "0000:81:00.0", "0000:81:02.0", "0000:81:02.1", "0000:81:02.2"
GPU, OLD, NEW = "0000:84:00.0", "11111111-0000-4000-8000-000000000000", "22222222-0000-4000-8000-000000000000"
LIVE, CONFIG = 1, 2
ENCRYPTED = {"hw:mem_encryption": "true", "hw_firmware_type": "uefi", "hw_machine_type": "q35"}


@pytest.fixture(autouse=True)
def root(tmp_path, monkeypatch):
    """A card in switchdev mode with three functions, and a GPU with one mediated device."""
    pci, gpu = "bus/pci/devices", f"class/mdev_bus/{GPU}/mdev_supported_types"
    files = {
        f"{pci}/{address}/{name}": text
        for address in (CARD, PLAIN, OFFLOADED, VDPA)
        for name, text in {
            "vendor": "0x15b3",
            "device": "0x101e",
            "numa_node": "1" if address == CARD else "-1",
        }.items()
    } | {
        f"{pci}/{CARD}/sriov_totalvfs": "8",
        f"{pci}/{CARD}/net/ens1/address": "02:00:00:00:00:01",
        f"{pci}/{CARD}/net/ens1/phys_switch_id": "ab",
        f"{pci}/{CARD}/net/a_representor/phys_port_name": "pf0vf1",
        "class/net/a_representor/phys_port_name": "pf0vf1",
        "class/net/a_representor/phys_switch_id": "ab",
        "class/net/of_the_second_port/phys_port_name": "pf1vf0",
        "class/net/of_the_second_port/phys_switch_id": "ab",
        "class/net/of_another_card/phys_port_name": "pf0vf0",
        "class/net/of_another_card/phys_switch_id": "cd",
        f"{pci}/{PLAIN}/net/ens1v0/address": "02:00:00:00:00:02",
        f"{pci}/{VDPA}/vdpa0/vhost-vdpa-3/dev": "",
        f"{gpu}/nvidia-222/available_instances": "15",
        f"{gpu}/nvidia-222/devices/{OLD}": "",
        f"{gpu}/nvidia-233/available_instances": "0",
        f"bus/mdev/devices/{OLD}": "",
    }
    for name, text in files.items():
        write(tmp_path / name, text)
    for number, address in enumerate((PLAIN, OFFLOADED, VDPA)):
        (tmp_path / pci / address / "physfn").symlink_to(tmp_path / pci / CARD)
        (tmp_path / pci / CARD / f"virtfn{number}").symlink_to(tmp_path / pci / address)
    monkeypatch.setattr(sysfs, "ROOT", tmp_path)
    return tmp_path


def write(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text + "\n")


class LibvirtError(Exception):
    def get_error_code(self):
        return self.args[0]


@pytest.fixture
def libvirt(monkeypatch):
    binding = Mock(libvirtError=LibvirtError, VIR_DOMAIN_AFFECT_LIVE=LIVE, VIR_DOMAIN_AFFECT_CONFIG=CONFIG)
    for module in (errors, domains, passthrough, mediated_devices):
        monkeypatch.setattr(module, "libvirt", binding)
    monkeypatch.setattr(errors, "is_connection_lost", lambda _error: False)
    monkeypatch.setattr(domains, "get_power_state", lambda running: running.power_state)
    return binding


def port(vnic_type="direct", slot=PLAIN, vif_type="hw_veb", *, claimed=True, **profile):
    request = PciRequest("id", 1, ({},)) if claimed else None
    fields = {"vnic_type": vnic_type, "vif_type": vif_type, "details": {"vlan": "7"}, "pci_request": request}
    return Vif(vnic_type, f"fa:16:3e:00:00:{len(vnic_type):02}", profile={"pci_slot": slot, **profile}, **fields)


def build_xml(**changes):
    return build_domain_xml(HOST, Record.from_spec(guest({}, **changes)), (ROOT,), cells=CELLS)


# -- the host


def test_sysfs_tells_the_type_number_and_representor_of_each_function():
    ids = "15b3", "101e"
    assert sysfs.list_pci_devices() == (
        PciDevice(CARD, *ids, "type-PF", 1, devname="ens1", mac="02:00:00:00:00:01"),
        PciDevice(PLAIN, *ids, "type-VF", parent=CARD, devname="ens1v0", vf_num=0),
        PciDevice(OFFLOADED, *ids, "type-VF", parent=CARD, vf_num=1, switchdev=True),
        PciDevice(VDPA, *ids, "type-VDPA", parent=CARD, vf_num=2),
    )


def test_sysfs_tells_the_existing_and_possible_mediated_devices():
    expected = MdevCapacity(GPU, "nvidia-222", 15, (OLD,)), MdevCapacity(GPU, "nvidia-233", 0)
    assert sysfs.list_mdev_capacities() == expected


@pytest.mark.parametrize(
    ("enabled", "qemu", "snp", "expected"),
    [
        ("", 9_000_000, True, {}),
        ("sev", 9_000_000, True, {"amd-sev": 100}),
        ("sev sev_es", 7_002_000, True, {"amd-sev": 100}),
        ("sev sev_es", 8_000_000, True, {"amd-sev": 100, "amd-sev-es": 15}),
        ("sev sev_es sev_snp", 9_001_000, True, {"amd-sev": 100, "amd-sev-snp": 15}),
        ("sev sev_es sev_snp", 9_001_000, False, {"amd-sev": 100}),
    ],
)
def test_a_model_of_encryption_needs_the_kernel_qemu_and_libvirt(root, enabled, qemu, snp, expected):
    for name in ("sev", "sev_es", "sev_snp"):
        write(root / "module/kvm_amd/parameters" / name, "Y" if name in enabled.split() else "N")
    capabilities = f"""<domainCapabilities><features>
        <sev supported='yes'><maxGuests>100</maxGuests><maxESGuests>15</maxESGuests></sev>
        <launchSecurity><enum name='sectype'><value>{"sev-snp" if snp else "sev"}</value></enum></launchSecurity>
    </features></domainCapabilities>"""
    assert hardware.count_encrypted_guests(ET.fromstring(capabilities), qemu) == expected
    assert hardware.count_encrypted_guests(ET.fromstring(capabilities.replace("yes", "no")), qemu) == {}


# -- domain XML


@pytest.mark.parametrize(
    ("vif", "facts"),
    [
        (port(), {"./@type": "hostdev", "source/address/@slot": "0x02", "vlan/tag/@id": "7"}),
        (port(slot=OFFLOADED, vif_type="ovs"), {"./@type": "hostdev", "source/address/@function": "0x1", "vlan": None}),
        (port("direct-physical", CARD, "hostdev_physical"), {"./@mode": "subsystem", "source/address/@slot": "0x00"}),
        (port("accelerator-direct", claimed=False), {"./@type": "hostdev", "vlan/tag/@id": "7"}),
        (port("accelerator-direct-physical", CARD, "hostdev_physical", claimed=False), {"./@mode": "subsystem"}),
        (port("macvtap"), {"source/@dev": "ens1v0", "source/@mode": "passthrough", "vlan/tag/@id": "7"}),
        (port("vdpa", VDPA, "ovs"), {"./@type": "vdpa", "source/@dev": "/dev/vhost-vdpa-3", "mtu": None}),
    ],
    ids=["direct", "representor", "physical", "accelerator", "physical accelerator", "macvtap", "vdpa"],
)
def test_a_port_is_the_function_that_its_profile_names(vif, facts):
    other = msgspec.structs.replace(port(slot="0000:82:02.0"), id="other")
    element = sr_iov.find(domain({}, vifs=(other, vif)), vif)
    assert {path: next(iter(values(element, path)), None) for path in facts} == facts


@pytest.mark.parametrize(
    ("vif", "error"),
    [(port(slot=""), GuestAborted), (port("macvtap", VDPA), GuestFailed), (port("vdpa", PLAIN, "ovs"), GuestFailed)],
)
def test_a_port_without_a_suitable_function_is_refused(vif, error):
    with pytest.raises(error, match=f"port {vif.id}"):
        domain({}, vifs=(vif,))


def test_an_accelerator_port_whose_binding_would_not_use_its_function_is_refused():
    with pytest.raises(GuestFailed, match="unsuitable binding type ovs"):
        sr_iov.plug(HOST, port("accelerator-direct", vif_type="ovs", claimed=False))


def test_the_guest_gets_its_own_mediated_devices_and_those_of_cyborg():
    info = {"domain": "0000", "bus": "85", "device": "00", "function": "0", "asked_type": "nvidia-233"}
    handle = {"attach_handle_type": "MDEV", "attach_handle_uuid": NEW, "attach_handle_info": info}
    made = domain({}, mdevs=(MediatedDevice(OLD, GPU, "nvidia-222"),), accelerators=(handle,))
    assert values(made, "devices/hostdev[@type='mdev'][@model='vfio-pci']/source/address/@uuid") == [OLD, NEW]


@pytest.mark.parametrize(
    ("model", "kind", "policy", "locked"),
    [
        ("", "sev", "0x0033", True),
        ("amd-sev-es", "sev", "0x0037", True),
        ("amd-sev-snp", "sev-snp", "0x00030000", False),
    ],
)
def test_encrypted_memory_has_the_policy_of_nova(model, kind, policy, locked):
    made = domain(ENCRYPTED | {"hw:mem_encryption_model": model})
    assert values(made, f"launchSecurity[@type='{kind}']/policy") == [policy]
    assert (made.find("memoryBacking/locked") is not None, made.find("features/vmcoreinfo")) == (locked, None)


def test_a_guest_never_starts_without_the_encryption_that_it_requests():
    with pytest.raises(GuestFailed, match="q35"):
        domain({"hw:mem_encryption": "true"}, strict=False)
    with pytest.raises(GuestAborted, match="intel-tdx"):
        domain(ENCRYPTED | {"hw:mem_encryption_model": "intel-tdx"}, strict=False)


# -- changes of the host


def test_a_claimed_function_is_never_replaced_by_a_tap():
    sr_iov.plug(HOST, port("vdpa", VDPA, "ovs"))
    with pytest.raises(GuestFailed, match="unsuitable binding type ovs"):
        sr_iov.plug(HOST, port("macvtap", vif_type="ovs"))


def test_a_trusted_function_is_trusted_only_while_its_port_has_it():
    host, trusted = replace(HOST, run=Mock()), port(slot=OFFLOADED, trusted="true")
    for vif in (trusted, port(), port(trusted="false"), port(claimed=False, trusted="true")):
        sr_iov.plug(host, vif)
    sr_iov.unplug(host, [trusted], keep=[trusted])
    sr_iov.unplug(host, [trusted, port(slot="0000:99:00.1", trusted="true")], keep=[])
    commands = [" ".join(call.args[0]) for call in host.run.call_args_list]
    assert commands == ["ip link set ens1 vf 1 trust on", "ip link set ens1 vf 1 trust off"]


@pytest.mark.parametrize("defined", [False, True])
def test_a_missing_mediated_device_is_defined_to_start_with_the_host(libvirt, defined):
    host = replace(HOST, connection=Mock())
    connection = host.connection.get()
    if not defined:
        connection.nodeDeviceLookupByName.side_effect = LibvirtError(libvirt.VIR_ERR_NO_NODE_DEVICE)
    mediated_devices.ensure(
        host, guest({}, mdevs=tuple(MediatedDevice(uuid, GPU, "nvidia-222") for uuid in (OLD, NEW)))
    )
    name = "mdev_22222222_0000_4000_8000_000000000000_0000_84_00_0"
    connection.nodeDeviceLookupByName.assert_called_once_with(name)
    xml = f'<device><name>{name}</name><parent>pci_0000_84_00_0</parent><capability type="mdev">'
    xml += f'<type id="nvidia-222" /><uuid>{NEW}</uuid>'
    assert [call.args[0] for call in connection.nodeDeviceDefineXML.call_args_list] == (
        [] if defined else [f"{xml}</capability></device>"]
    )
    device = (connection.nodeDeviceLookupByName if defined else connection.nodeDeviceDefineXML).return_value
    assert [str(call) for call in device.method_calls] == ["call.setAutostart(1)", "call.create(0)"]


# -- suspension and live migration


class RunningDomain:
    """A domain with a live and a persistent XML. stubborn: its guest releases no device."""

    power_state, stubborn, full = states.RUNNING, False, False

    def __init__(self, xml):
        self.xml = {LIVE: ET.fromstring(xml), CONFIG: ET.fromstring(xml)}

    def XMLDesc(self, inactive=0):
        return ET.tostring(self.xml[CONFIG if inactive else LIVE], encoding="unicode")

    def __getattr__(self, name):
        return {"isActive": lambda: True, "UUIDString": lambda: "uuid", "metadata": self._read_record,
                "attachDeviceFlags": self._attach, "detachDeviceFlags": self._detach}[name]  # fmt: skip

    def _read_record(self, *_):
        return ET.tostring(domain_metadata.to_element(domain_metadata.from_xml(self.XMLDesc())))

    def _attach(self, xml, flags):
        if self.full:
            raise LibvirtError("no more available PCI slots")
        self.xml[flags].find("devices").append(ET.fromstring(xml))

    def _detach(self, xml, flags):
        devices = self.xml[flags].find("devices")
        devices[:] = [one for one in devices if self.stubborn or ET.tostring(one, encoding="unicode") != xml]

    def list_kinds(self, which=LIVE):
        return sorted(one.get("type") for one in self.xml[which].find("devices") if one.tag in ("interface", "hostdev"))


PORTS = (
    port(slot=OFFLOADED),
    port("direct-physical", CARD, "hostdev_physical"),
    port("vdpa", VDPA, "ovs"),
    port("macvtap"),
)
ALL_KINDS = ["direct", "hostdev", "mdev", "pci", "vdpa"]


def start(uuid=OLD, kind="nvidia-222", **changes):
    return RunningDomain(build_xml(**{"vifs": PORTS, "mdevs": (MediatedDevice(uuid, GPU, kind),)} | changes))


@pytest.mark.usefixtures("libvirt")
def test_a_suspended_guest_loses_its_host_devices_until_it_is_resumed():
    running = start(pci_devices=("0000:85:00.0",))
    passthrough.detach_all(running)
    assert running.list_kinds() == ["direct"]
    for _ in range(2):
        passthrough.restore(HOST, running)
        assert running.list_kinds() == running.list_kinds(CONFIG) == sorted([*ALL_KINDS, "pci"])


@pytest.mark.usefixtures("libvirt")
def test_a_migrated_guest_gets_the_functions_and_mediated_devices_of_the_destination():
    source, offer = start(), start(NEW, vifs=(port(slot="0000:82:02.3"), *PORTS[1:]))
    passthrough.check_migratable(source)
    passthrough.detach_ports(source)
    arrived = RunningDomain(destination_xml.rewrite(source.XMLDesc(), offer.XMLDesc(), "/old", "/new"))
    assert arrived.list_kinds() == ["direct", "mdev"]
    passthrough.restore(HOST, arrived)
    for which, xml in arrived.xml.items():
        assert arrived.list_kinds(which) == ALL_KINDS
        assert values(xml, "devices/interface[@type='hostdev']/source/address/@bus") == ["0x82"]
        assert values(xml, "devices/hostdev[@type='mdev']/source/address/@uuid") == [NEW]


@pytest.mark.usefixtures("libvirt")
def test_a_guest_cannot_migrate_with_devices_that_the_destination_cannot_replace():
    paused = start()
    paused.power_state = states.POWER_PAUSED
    for running in (start(pci_devices=("0000:85:00.0",)), start(vifs=(port(claimed=False),)), paused):
        with pytest.raises(CannotMigrate, match="paused" if running is paused else "PCI devices of its host"):
            passthrough.check_migratable(running)
    with pytest.raises(CannotMigrate, match="mediated devices of other types"):
        destination_xml.rewrite(start().XMLDesc(), start(NEW, "nvidia-233").XMLDesc(), "/old", "/new")


@pytest.mark.usefixtures("libvirt")
def test_a_guest_that_keeps_a_device_is_unharmed_and_one_that_cannot_get_it_back_runs_on(monkeypatch, caplog):
    monkeypatch.setattr(passthrough, "_DETACH_SECONDS", 0.0)
    monkeypatch.setattr(passthrough, "_RETRY_SECONDS", 0.0)
    stubborn, full = start(), start()
    stubborn.stubborn = full.full = True
    with pytest.raises(GuestUnharmed, match="has not released"):
        passthrough.detach_ports(stubborn)
    passthrough.detach_ports(full)
    with caplog.at_level(logging.ERROR):
        passthrough.restore(HOST, full)
    assert caplog.text.count("lacks a host device until a hard reboot") == 3


# -- after a reboot of the host


def refresh(spec, xml):
    """The definition that an inactive domain gets before it starts; None if it stays."""
    host = replace(HOST, connection=Mock())
    metadata = ET.tostring(domain_metadata.to_element(Record.from_spec(spec), qualified=False))
    stopped = Mock(XMLDesc=lambda _: xml, metadata=lambda *_: metadata, hasManagedSaveImage=lambda: False)
    device_paths.refresh(host, stopped)
    defined = host.connection.get().defineXML.call_args
    return defined and ET.fromstring(defined.args[0])


@pytest.fixture
def flags(libvirt, monkeypatch):
    monkeypatch.setattr(device_paths, "libvirt", Mock(VIR_DOMAIN_XML_INACTIVE=1, VIR_DOMAIN_XML_SECURE=2))


@pytest.mark.usefixtures("flags")
def test_ports_get_the_names_that_their_functions_have_now(root):
    vifs = port("macvtap"), port("vdpa", VDPA, "ovs")
    xml, functions = build_xml(vifs=vifs), root / "bus/pci/devices"
    assert refresh(guest({}, vifs=vifs), xml) is None
    (functions / PLAIN / "net/ens1v0").rename(functions / PLAIN / "net/eth7")
    (functions / VDPA / "vdpa0/vhost-vdpa-3").rename(functions / VDPA / "vdpa0/vhost-vdpa-0")
    assert values(refresh(guest({}, vifs=vifs), xml), "devices/interface/source/@dev") == ["eth7", "/dev/vhost-vdpa-0"]


@pytest.mark.usefixtures("flags")
@pytest.mark.parametrize(
    "devices",
    [
        {"vifs": (port(pci_vendor_info="15b3:101e"),)},
        {
            "pci_devices": (PLAIN,),
            "pci_requests": (PciRequest("id", 1, ({"vendor_id": "15B3", "product_id": "101e"},)),),
        },
    ],
)
def test_another_device_at_the_address_of_a_guests_device_is_refused(root, devices):
    xml = build_xml(**devices)
    assert refresh(guest({}, **devices), xml) is None
    write(root / "bus/pci/devices" / PLAIN / "device", "0x0953")
    with pytest.raises(GuestFailed, match="another device has the address"):
        refresh(guest({}, **devices), xml)
