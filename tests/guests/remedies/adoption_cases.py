"""The obstacles to an adoption. A case brings one about, reads its text, and does as it says."""

import os
import re
import shutil
import threading
from unittest.mock import Mock
from xml.etree import ElementTree as ET

from msgspec import structs

from kilonova.bus.guest import Disk, Image
from kilonova.core import ids
from kilonova.disk_images import qemu_img
from kilonova.virt.libvirt.guest import domains
from kilonova.virt.libvirt.host import compute_id, resources
from kilonova.virt.libvirt.nova import inspection, remedies
from tests.guests.remedies.operators import ASIDE, BEFORE, TPM, case, fake_ceph, resize
from tests.guests.takeovers import HOST
from tests.support.waiting import wait_until

EPHEMERAL = Disk("blank", "/dev/vdb", size=1)
LUKS = f"<encryption format='luks'><secret type='passphrase' uuid='{'1' * 32}'/></encryption>"


def find_disk(xml, target):
    return xml.find(f"devices/disk/target[@dev='{target}']/..")


def set_file(target, path, disk_format):
    def change(xml):
        disk = find_disk(xml, target)
        disk[:] = [child for child in disk if child.tag not in ("source", "backingStore")]
        disk.set("type", "file")
        disk.find("driver").set("type", disk_format)
        ET.SubElement(disk, "source", file=str(path))

    return change


def format_disk(target, path, more=""):
    return f"<disk type='file'><driver type='raw'/><source file='{path}'/><target dev='{target}'/>{more}</disk>"


def create_file(op, path):
    qemu_img.create(path, "raw", 1 << 20)
    op.write_data(path, "raw")
    return path


def use_device(op, target, device):
    """Replace a disk with a character device, which QEMU takes for a block device. Those need root."""

    def change(xml):
        disk = find_disk(xml, target)
        disk.set("type", "block")
        disk.find("driver").attrib = {"name": "qemu", "type": "raw"}
        disk.find("source").attrib = {"dev": device}
        ET.SubElement(disk, "readonly")

    op.redefine(change)


def fake_dm_crypt(op, target):
    """Give a running guest a device that a copy of sysfs describes as one of dm-crypt."""
    (mapping := op.state / "block/zero/dm").mkdir(parents=True)
    (mapping / "uuid").write_text("CRYPT-LUKS1-0123-crypt-disk\n")
    (mapping / "name").write_text("crypt-disk\n")
    op.patch(inspection, "_BLOCK_DEVICES", op.state / "block")
    use_device(op, target, "/dev/zero")
    op.domain.create()


def suspend(op):
    op.domain.create()
    op.domain.managedSave()


def undefine(op):
    assert op.uuid in op.run("virsh dumpxml")
    op.shut_down()
    op.run("virsh undefine")


@case(remedies.UNDEFINE, BEFORE, state="off")
@case(remedies.UNDEFINE, full=[ASIDE], state="suspended")
def leftover(op, state):
    op.create(**TPM)
    (tpm := op.host.tpm_path / op.uuid / "tpm2").mkdir(parents=True)
    op.takeover.run(f"virsh snapshot-create-as {op.uuid} earlier")
    if state == "suspended":
        suspend(op)
    op.takeover.specs.clear()
    op.see("Its server is deleted")
    undefine(op)
    op.check_data(*op.disks["vda"])
    assert tpm.exists()


@case(remedies.REPLACE, BEFORE, ASIDE, feature="encrypted")
@case(remedies.REPLACE, full=[BEFORE], feature="dm-crypt")
@case(remedies.REPLACE, full=[BEFORE], feature="i686")
@case(remedies.REPLACE, full=[ASIDE], feature="tpm")
@case(remedies.REPLACE, full=[ASIDE], feature="nvdimm")
def unsupported(op, feature):
    op.create(disks=(EPHEMERAL,) if feature == "dm-crypt" else ())
    if feature == "encrypted":
        op.redefine(lambda xml: find_disk(xml, "vda").append(ET.fromstring(LUKS)))
    elif feature == "dm-crypt":
        fake_dm_crypt(op, "vdb")
    elif feature == "i686":
        op.redefine(lambda xml: xml.find("os/type").set("arch", "i686"))
    elif feature == "tpm":
        op.add_device(f"<tpm><backend type='passthrough'><device path='{op.state}/tpm0'/></backend></tpm>")
    else:
        op.redefine(lambda xml: add_nvdimm(xml, op.state / "pmem"))
    op.see({"i686": "not an x86_64", "tpm": "TPM of its host", "nvdimm": "persistent"}.get(feature, "is encrypted"))
    if op.stage == BEFORE:
        op.delete_domain()
        shutil.rmtree(op.directory)
    else:
        undefine(op)
        assert op.list_obstacles() == []
        with op.takeover.open_driver() as driver:
            driver.remove(HOST, op.uuid, ())
        op.check_data(*op.disks["vda"])
        shutil.rmtree(re.search(r"delete its server and then (\S+)\.", op.text)[1])
    op.takeover.specs.clear()
    assert not op.directory.exists()


def add_nvdimm(xml, path):
    ET.SubElement(xml, "maxMemory", slots="1", unit="GiB").text = "1"
    xml.find("cpu").append(ET.fromstring("<numa><cell cpus='0' memory='32' unit='MiB'/></numa>"))
    target = "<target><size unit='MiB'>4</size><node>0</node></target>"
    xml.find("devices").append(
        ET.fromstring(f"<memory model='nvdimm'><source><path>{path}</path></source>{target}</memory>")
    )


@case(remedies.CHANGE_SETTINGS, ASIDE, full=[BEFORE])
def missing_option(op):
    op.create(**TPM)
    op.takeover.change(swtpm_enabled=False)
    op.see("could not start it again")
    op.takeover.change(swtpm_enabled=True)


@case(remedies.CHANGE_SETTINGS, ASIDE, full=[BEFORE])
def unsupported_flavor(op):
    op.create()
    op.change_server(strict=True, flavor={"extra_specs": {"hw:pmem": "4GB"}})
    op.see("could not start it again")
    if op.stage == ASIDE:
        op.takeover.run(f"touch {re.search('Create the file (.*?) ', op.text)[1]}")
        assert op.list_obstacles() == []
    op.change_server(flavor={})
    if op.stage == ASIDE:
        with op.takeover.open_driver() as driver:
            driver.discard(HOST, op.uuid, resize(op, driver), "original", ())


@case(remedies.CHANGE_TYPE, ASIDE, full=[BEFORE])
def other_virt_type(op):
    op.create()
    op.patch(resources, "get_cells", Mock(return_value=resources.get_cells(op.host)))  # the machine may lack KVM
    op.takeover.change(virt_type="kvm")
    op.see("Its type is qemu, but virt_type is kvm")
    op.takeover.change(virt_type="qemu")


@case(remedies.HARD_REBOOT, full=[BEFORE, ASIDE])
def other_target(op):
    op.create(disks=(EPHEMERAL,))
    op.redefine(lambda xml: find_disk(xml, "vdb").find("target").set("dev", "vdc"))
    suspend(op)
    op.see("Its disk.eph0 is vdc, and its server says vdb")
    if op.stage == BEFORE:
        op.hard_reboot()
    else:
        op.resume()
        op.shut_down()
        op.edit(lambda xml: find_disk(xml, "vdc").find("target").set("dev", "vdb"))
        op.domain.create()


@case(remedies.CHECK_VOLUMES, ASIDE, full=[BEFORE])
def confused_volumes(op):
    op.create(disks=(op.hosts.volume(), structs.replace(op.hosts.volume(), device="/dev/vdc")))
    for target in ("vdb", "vdc"):
        use_device(op, target, "/dev/zero")
    op.domain.create()
    op.see("which a guest also has for another volume")
    if op.stage == ASIDE:
        op.run("virsh destroy")
    op.hard_reboot()


@case(remedies.USE_NATIVE_LUKS, ASIDE, full=[BEFORE])
def dm_crypt_volume(op):
    op.create(disks=(op.hosts.volume(),))
    fake_dm_crypt(op, "vdb")
    op.see("vdb with the dm-crypt device crypt-disk")
    if op.stage == ASIDE:
        op.shut_down()
    op.hard_reboot()


def rescue_as_nova(op):
    """Nova saves the running domain's XML, and starts the guest from a new disk, with its root disk behind that."""
    op.domain.create()
    (op.directory / "unrescue.xml").write_text(op.domain.XMLDesc())
    op.domain.destroy()
    qemu_img.create(op.directory / "disk.rescue", "qcow2", 1 << 20)
    op.redefine(set_file("vda", op.directory / "disk.rescue", "qcow2"))
    op.add_device(format_disk("vdb", op.directory / "disk").replace("'raw'", "'qcow2'"))


@case(remedies.UNRESCUE, ASIDE, full=[BEFORE], server="rescued")
@case(remedies.UNRESCUE, full=[BEFORE], server="reset")
def rescue(op, server):
    op.create()
    rescue_as_nova(op)
    op.see("It is in rescue")
    saved = op.directory / "unrescue.xml"
    if op.stage == ASIDE:
        op.shut_down()
        op.run("virsh define")
    elif server == "reset":
        op.hard_reboot()
    else:
        op.host.connection.get().defineXML(saved.read_text()).create()
        (op.directory / "disk.rescue").unlink()
    saved.unlink()
    if op.stage == ASIDE:
        assert op.list_obstacles() == []
        with op.takeover.open_driver() as driver:
            driver.unrescue(HOST, op.spec)
        assert (op.domain.isActive(), list(op.directory.glob("*.rescue"))) == (True, [])


@case(remedies.HARD_REBOOT, ASIDE, full=[BEFORE])
def rescue_disk_alone(op):
    op.create()
    rescue_as_nova(op)
    (op.directory / "unrescue.xml").unlink()
    op.see("It has the rescue disk")
    assert not any("qemu-img convert" in text for text in op.list_obstacles())
    if op.stage == BEFORE:
        op.hard_reboot()
    else:
        op.edit(lambda xml: xml.find("devices").remove(find_disk(xml, "vda")))
        assert op.list_obstacles() == []
        with op.takeover.open_driver() as driver:
            driver.start(HOST, op.spec)


@case(remedies.REBIND, ASIDE, full=[BEFORE])
def unbound_port(op):
    op.create()
    op.change_server(vifs=(structs.replace(port := op.hosts.port(), vif_type="binding_failed"),))
    op.see("has the binding type binding_failed")
    op.change_server(vifs=(port,))
    if op.stage == BEFORE:
        op.hard_reboot()


def name_converted_file(op, target):
    op.edit(set_file(target, *op.disks[target]))
    (op.directory / re.search(r"Delete (\S+) in its directory", op.text)[1]).unlink()
    op.domain.create()


@case(remedies.MOVE_DISK, ASIDE, full=[BEFORE])
def disk_elsewhere(op):
    op.create()
    qemu_img.convert(disk := op.directory / "disk", "qcow2", source := op.state / "volume", "raw")
    disk.unlink()
    op.redefine(set_file("vda", source, "raw"))
    suspend(op)
    op.see("Its disk vda is neither a file in its directory nor in Ceph")
    op.resume()
    op.shut_down()
    op.run("qemu-img convert", OLD_FORMAT="raw", FORMAT="qcow2", SOURCE=source, FILE=disk)
    source.unlink()
    name_converted_file(op, "vda")


@case(remedies.MOVE_DISK, ASIDE)
def foreign_disk(op):
    op.create()
    op.add_device(format_disk("vdb", path := create_file(op, op.directory / "extra.img")))
    op.see("Its disk vdb is extra.img")
    op.run("virsh detach-disk", TARGET="vdb")
    op.check_data(path, "raw")


@case(remedies.UNIFY_FORMATS, ASIDE)
def mixed_formats(op):
    op.create(disks=(EPHEMERAL,))
    op.redefine(set_file("vdb", disk := create_file(op, op.directory / "disk.eph0"), "raw"))
    op.see("different formats")
    op.run("qemu-img convert", OLD_FORMAT="raw", FORMAT="qcow2", SOURCE=disk, FILE=(new := op.state / "new"))
    shutil.move(new, disk)
    name_converted_file(op, "vdb")


@case(remedies.PULL_BASE, ASIDE, state="running")
@case(remedies.FLATTEN, ASIDE, state="off")
def base_outside_the_cache(op, state):
    op.create()
    qemu_img.convert(disk := op.directory / "disk", "qcow2", base := op.state / "base", "raw")
    qemu_img.create(disk, "qcow2", backing=base)
    if state == "running":
        op.domain.create()
    op.see("is not based on a raw file", domain=op.domain.name(), target="vda", path=disk)
    op.run("virsh blockpull" if state == "running" else "qemu-img rebase")
    domains.stop(op.domain)
    base.unlink()


@case(remedies.DETACH_DISK, BEFORE, state="off")
@case(remedies.DETACH_VOLUME, BEFORE, state="half-detached")
@case(remedies.DETACH_VOLUME, full=[ASIDE], state="suspended")
def surplus_disk(op, state):
    op.create()
    is_volume = op.remedy == remedies.DETACH_VOLUME
    path = create_file(op, op.state / "volume" if is_volume else op.directory / "disk.eph0")
    op.add_device(format_disk("vdb", path, f"<serial>{ids.new_uuid()}</serial>" if is_volume else ""))
    if not is_volume:
        qemu_img.convert(path, "raw", converted := op.state / "converted", "qcow2")
        op.redefine(set_file("vdb", shutil.move(converted, path), "qcow2"))
    if state != "off":
        op.domain.create()
        wait_until(lambda: "#" in (op.directory / "console.log").read_text(errors="replace"))
    if state == "half-detached":  # Nova detaches from the definition first, and the guest may refuse the rest
        op.takeover.run(f"virsh detach-disk --config {op.uuid} vdb")
    elif state == "suspended":
        op.domain.managedSave()
    op.see("as vdb, and its server has not")
    op.resume()
    if op.domain.isActive():
        op.run("virsh detach-disk --live", TARGET="vdb")
    if "vdb" in op.run("virsh domblklist").split():
        op.run("virsh detach-disk --config", TARGET="vdb")
    assert find_disk(domains.read_xml(op.domain, inactive=True), "vdb") is None
    op.check_data(path, "raw" if is_volume else "qcow2")


@case(remedies.END_COPY, ASIDE)
@case(remedies.DEFINE, full=[BEFORE])
def interrupted_snapshot(op):
    """For a live snapshot, Nova undefines the domain and copies its disk."""
    op.create()
    op.domain.create()
    op.domain.undefine()
    op.takeover.run(f"virsh blockcopy {op.uuid} vda {op.state}/copy")
    op.see("Its disk vda is being copied" if op.remedy == remedies.END_COPY else "no persistent definition")
    op.text = " ".join(op.list_obstacles())
    op.run("virsh blockjob", TARGET="vda")
    op.run("virsh dumpxml", FILE=op.state / "domain.xml")
    op.run("virsh define", FILE=op.state / "domain.xml")
    op.domain.destroy()
    op.domain.create()


@case(remedies.WAIT, full=[ASIDE])
def job(op):
    op.create()
    op.domain.create()
    os.mkfifo(pipe := op.state / "dump")
    dump = threading.Thread(target=op.takeover.run, args=(f"virsh dump --live {op.uuid} {pipe}",))
    dump.start()
    with pipe.open("rb") as reader:
        try:
            reader.read(1)
            op.see("It is being migrated or saved")
        finally:
            reader.read()
    dump.join()


@case(remedies.END_RESIZE, ASIDE, full=[BEFORE])
def directory_of_a_resize(op):
    op.create()
    shutil.copytree(op.directory, f"{op.directory}_resize")
    op.see("of a resize")
    shutil.move(re.search(r"of a resize, (\S+)\.", op.text)[1], op.state)


@case(remedies.RENAME_DIRECTORY, ASIDE, full=[BEFORE])
def renamed_directory(op):
    op.create()
    op.directory.rename(f"{op.directory}_resize")
    op.see("A resize has renamed")
    os.rename(old := re.search(r"its directory to (\S+)\.", op.text)[1], old.removesuffix("_resize"))


@case(remedies.FIND_DIRECTORY, ASIDE, full=[BEFORE])
def other_instances_path(op):
    op.create()
    right = op.host.instances_path
    op.takeover.change_host(instances_path=op.state / "instances")
    op.see("is missing")
    op.takeover.change_host(instances_path=right)


@case(remedies.FIND_DIRECTORY, ASIDE)
def lost_directory(op):
    op.create(disks=(structs.replace(op.hosts.volume(), device="/dev/vda", boot_index=0),), image=Image())
    shutil.rmtree(op.directory)
    op.see("is missing")
    op.directory.mkdir()


@case(remedies.REPAIR, ASIDE, full=[BEFORE])
def missing_disk(op):
    op.create()
    shutil.move(disk := op.directory / "disk", op.state / "backup")
    op.see(str(disk))
    shutil.move(op.state / "backup", disk)


@case(remedies.INSTALL_KEYS, BEFORE)
def missing_extra(op):
    op.create(disks=(op.hosts.volume(),))
    op.redefine(lambda xml: find_disk(xml, "vdb").append(ET.fromstring(LUKS)))
    op.patch(inspection.keys, "is_installed", is_installed := Mock(return_value=False))
    op.see("It has an encrypted volume")
    is_installed.return_value = True


@case(remedies.SET_POOL, BEFORE)
def disks_in_ceph(op):
    def move_to_ceph(xml):
        find_disk(xml, "vda").set("type", "network")
        find_disk(xml, "vda").find("source").attrib = {"protocol": "rbd", "name": f"vms/{op.uuid}_disk"}

    op.create()
    fake_ceph(op)
    op.patch("kilonova.virt.libvirt.storage.ceph.ownership.take_running", Mock())
    op.redefine(move_to_ceph)
    del op.disks["vda"]
    op.see("in the Ceph pool vms")
    op.takeover.change(images_type="rbd", images_rbd_pool="vms")


@case(remedies.SET_STATE_PATH, BEFORE)
def other_state_path(op):
    op.create()
    op.takeover.change_host(node_uuid=compute_id.find(op.state / "elsewhere", ()))
    op.see("no file compute_id")
    op.takeover.change_host(node_uuid=compute_id.find(op.state, ()))
