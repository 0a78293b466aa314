"""A guest with data on a real libvirt, and an operator who has only the text of its obstacles."""

import re
from pathlib import Path
from xml.etree import ElementTree as ET

import pytest
from msgspec import structs

from kilonova.core import ids
from kilonova.virt.libvirt.guest import consoles, domains, lifecycle
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.nova import guest_facts, host_report, inspection, release, remedies
from tests.guests.takeovers import HOST

BEFORE, ASIDE, BACK = "before_the_switch", "set_aside", "way_back"
_DATA = "-P 0x5a 512k 4k"


TPM = {"strict": True, "flavor": {"extra_specs": {"hw:tpm_version": "2.0"}}}
CASES = []


def case(remedy, *stages, full=(), **arguments):
    """Register a case for each stage. full: the stages that run only in the full tier."""

    def register(function):
        for stage in (*stages, *full):
            name = "-".join((function.__name__, *map(str, arguments.values()), stage))
            marks = [pytest.mark.full] if stage in full else []
            CASES.append(pytest.param(function, remedy, stage, arguments, id=name, marks=marks))
        return function

    return register


def fake_ceph(op):
    """Make the pool `vms` the only one of a cluster."""

    def get_pool_url(host):
        if host.settings.images_rbd_pool != "vms":
            raise OSError("no such pool")
        return "rbd://cluster/vms"

    op.patch(inspection.cluster, "get_pool_url", get_pool_url)


def resize(op, driver):
    driver.unpack(HOST, op.spec, migration := ids.new_uuid(), driver.pack(HOST, op.uuid, migration))
    return migration


class Operator:
    """stage: BEFORE, ASIDE or BACK. remedy: the one that the guest must get. text: its obstacle, as last printed."""

    def __init__(self, takeover, stage, remedy, monkeypatch):
        self.takeover, self.hosts, self.stage, self.remedy = takeover, takeover.hosts, stage, remedy
        self.patch, self.state, self.text = monkeypatch.setattr, takeover.state, None

    @property
    def host(self):
        return self.takeover.host

    @property
    def domain(self):
        return self.host.connection.get().lookupByUUIDString(self.uuid)

    @property
    def spec(self):
        return self.takeover.specs[self.uuid]

    def create(self, spec=None, **changes):
        """Define a guest, and write data to its disks. It is Nova's, except on the way back."""
        spec = structs.replace(spec or self.hosts.guest(), root_gb=0, **changes)
        self.uuid, self.directory = spec.uuid, self.host.get_directory(spec.uuid).path
        self.takeover.specs[spec.uuid] = spec
        lifecycle.define(self.host, spec)
        consoles.create_log(self.host, spec.uuid)
        self.disks = self.list_disks()
        for disk in self.disks.values():
            self.write_data(*disk)
        if self.stage != BACK:
            release.release(self.host)
            self.host.adopted.delete()
        self._servers_xml = self.domain.XMLDesc()

    def list_disks(self):
        """Return the file and the format of each disk of the domain, by its target."""
        return {
            disk.find("target").get("dev"): (Path(disk.find("source").get("file")), disk.find("driver").get("type"))
            for disk in domains.read_xml(self.domain).iterfind("devices/disk/source[@file]/..")
        }

    def write_data(self, path, disk_format):
        self.takeover.run(f"qemu-io -t unsafe -f {disk_format} -c 'write {_DATA}' {path}")

    def check_data(self, path, disk_format):
        self.takeover.run(f"qemu-io -r -U -f {disk_format} -c 'read {_DATA}' {path}")

    def change_server(self, **changes):
        self.takeover.specs[self.uuid] = structs.replace(self.spec, **changes)

    def redefine(self, change):
        """Bring about a condition. change: a function of the domain's XML."""
        change(xml := domains.read_xml(self.domain, inactive=True))
        self.host.connection.get().defineXML(ET.tostring(xml, encoding="unicode"))

    def add_device(self, text):
        self.redefine(lambda xml: xml.find("devices").append(ET.fromstring(text)))

    def list_obstacles(self):
        if self.stage == ASIDE:
            self.takeover.start_agent()
            return list(self.takeover.reasons.values())
        if self.stage == BACK:
            return [f"{row.problem} {row.remedy}" for row in release.find_obstacles(self.host)[1]]
        report = host_report.create(self.host)
        rows = [row[1:] for row in report.obstacles]
        for facts in report.guests:
            spec = self.takeover.specs.get(facts.uuid)
            conflicts = spec and guest_facts.find_conflicts(report.restore_host(), report.cells, facts, spec)
            rows += conflicts or [guest_facts.UNKNOWN_SERVER]
        return [" ".join(row) for row in rows]

    def see(self, problem, **fields):
        """Find the problem among the obstacles, with the expected remedy. fields: those in the remedy's text."""
        remedy = self.remedy.format(**fields)
        if self.stage == ASIDE:
            remedy = remedies.describe([("", remedy)], self.directory).removesuffix(" Then restart the agent.")
        found = self.list_obstacles()
        self.text = next((text for text in found if problem in text and remedy in text), None)
        assert self.text, found

    def run(self, start, editor="false", **words):
        """Run the command of the text that starts so. words: the values of those in capitals."""
        (command,) = {row for row in re.findall("`(.*?)`", self.text) if row.startswith(start)}
        words["DOMAIN"] = self.uuid
        command = re.sub(r"\b[A-Z_]{4,}\b", lambda match: str(words.get(match[0], match[0])), command)
        return self.takeover.run(command, VISUAL=editor, TMPDIR=str(self.state))

    def edit(self, change):
        """Run the text's `virsh edit`. change: a function of the domain's XML."""
        change(xml := domains.read_xml(self.domain, inactive=True))
        (edited := self.state / "edited.xml").write_bytes(ET.tostring(xml))
        self.run("virsh edit", editor=f"cp {edited}")

    def resume(self):
        if self.domain.hasManagedSaveImage():
            if self.stage == ASIDE:
                self.run("virsh start")
            else:
                assert "Resume it" in self.text
                self.domain.create()

    def shut_down(self):
        assert "shut it down" in self.text.lower()
        if self.domain.isActive():
            self.domain.destroy()

    def delete_domain(self):
        """Do what Nova does to the domain for a deletion or a hard reboot."""
        domains.stop(self.domain)
        self.domain.undefineFlags(libvirt.VIR_DOMAIN_UNDEFINE_KEEP_NVRAM)

    def hard_reboot(self):
        """Nova defines the domain anew from its server. So does Kilonova, once it has adopted the guest."""
        assert "hard-reboot" in self.text.lower()
        if self.stage == BEFORE:
            self.delete_domain()
            self.host.connection.get().defineXML(self._servers_xml).create()
            return
        assert self.list_obstacles() == []
        with self.takeover.open_driver() as driver:
            driver.remove(HOST, self.uuid, (), keep="all")
            driver.start(HOST, structs.replace(self.spec, existing=True))

    def check_result(self):
        """Check that the obstacle is gone, that the host changes hands, and that the server's disks have their data."""
        assert self.text
        assert self.list_obstacles() == []
        if self.stage == BACK:
            self.takeover.give_back()
        elif self.takeover.specs:
            assert self.takeover.start_agent() == set()
        for uuid in self.takeover.specs:
            assert (domains.find(self.host, uuid) is None) == (self.stage == BACK)
        if self.uuid in self.takeover.specs:
            found = self.list_disks()
            assert found.keys() == self.disks.keys()
            for disk in found.values():
                self.check_data(*disk)
