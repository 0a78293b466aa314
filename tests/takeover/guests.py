"""Guests with data on each disk, and the operations that must leave it intact."""

import subprocess
from contextlib import contextmanager

from tests.openstack import ceph
from tests.openstack.access import control, virsh
from tests.openstack.project import BOOT_ID, MIGRATE, SSH_OPTIONS

# The name of an interface follows from its PCI address, or from the order of the addresses.
INTERFACES = "for n in /sys/class/net/*/device; do echo $n $(cat ${n%/*}/address) $(readlink -f $n/..); done"
BOOT_COUNTER = "MTC".encode("utf-16-le").hex()  # OVMF appends a new value of this variable at each boot


class Guest:
    """A booted server. larger: the flavors to resize it to, in order."""

    def __init__(self, name, server, larger):
        self.name, self.server, self.larger, self.admin = name, server, list(larger), server.project.admin
        self._flavor = self.larger[-1]
        disks = server.run("cd /sys/block; echo vd*").split()
        self._places = ["/random", *(f"/dev/{disk}" for disk in disks[1:2])]  # a later disk is swap
        self._contents = [server.fill(place) for place in self._places]
        self._interfaces, self._disks = server.run(INTERFACES), disks

    def assert_intact(self):
        assert [self.server.checksum(place) for place in self._places] == self._contents, self.name
        assert self.server.run(INTERFACES) == self._interfaces, self.name
        assert self.server.run("cd /sys/block; echo vd*").split() == self._disks, self.name

    def get_process(self):
        """Return the host, QEMU's process id and the guest's boot id."""
        host, domain = self.server.host, self.server.domain
        return host, control("on", host, "cat", f"/run/libvirt/qemu/{domain}.pid"), self.server.run(BOOT_ID)

    def count_boots(self):
        """Return how many boots the UEFI variables have recorded, or None for a guest with a BIOS."""
        host = self.server.host
        _, found, rest = virsh(host, "dumpxml", self.server.domain).partition("<nvram")
        if not found:
            return None
        path = rest.partition(">")[2].partition("<")[0]
        return control("on", host, "sh", "-c", 'od -An -v -tx1 "$0" | tr -d " \n"', path).count(BOOT_COUNTER)

    def start(self):
        self.server.act("os-start")
        self.server.booted()

    def resume(self):
        self.server.act("resume")

    def stop_and_start(self):
        self.server.act("os-stop", then="SHUTOFF")
        self.start()

    def suspend_and_resume(self):
        self.server.act("suspend", then="SUSPENDED")
        self.resume()

    def hard_reboot(self):
        self.server.act("reboot", {"type": "HARD"})
        self.server.booted()

    def migrate_live(self):
        source, _, boot = self.get_process()
        self.server.act("os-migrateLive", MIGRATE, user=self.admin)
        assert self.server.host != source, self.admin.compute.get(f"/os-migrations?instance_uuid={self.server.id}")
        assert self.server.run(BOOT_ID) == boot

    def update_ports(self):
        """Until an update, Neutron's Open vSwitch agent misses the end of Nova's live migration, and skips the port."""
        for port in self.admin.network.get(f"/ports?device_id={self.server.id}")["ports"]:
            self.admin.network.put(f"/ports/{port['id']}", {"port": {}})

    def resize(self):
        self.server.act("resize", {"flavorRef": self.larger.pop(0)}, then="VERIFY_RESIZE")
        self.server.booted("VERIFY_RESIZE").act("confirmResize")

    def snapshot(self):
        """Check the snapshot by booting a server from it."""
        copy = self.server.project.boot(imageRef=self.server.snapshot(), flavorRef=self._flavor)
        assert copy.checksum() == self._contents[0], self.name
        copy.delete()

    def operate(self, *operations):
        for operation in operations:
            getattr(self, operation)()
            self.assert_intact()
            print(f"{self.name}: {operation}")

    @contextmanager
    def connected(self):
        """Yield a function that sends a line through one SSH connection, and checks that it comes back."""
        options = [f"-o{option}" for option in SSH_OPTIONS]
        words = ("ssh", "-F/dev/null", *options, f"-i{self.server.project.key}", f"root@{self.server.address}", "cat")
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as ssh:

            def echo():
                print(self.name, file=ssh.stdin)
                assert ssh.stdout.readline() == f"{self.name}\n"

            try:
                echo()
                yield echo
            finally:
                ssh.kill()


def boot(project, kinds):
    """Boot a guest of each kind at once. Kinds: `plain`, `disks`, `volume` and `uefi`."""
    sizes = {"disks": {"OS-FLV-EXT-DATA:ephemeral": 1, "swap": 16}, "uefi": {"ram": 256}}
    servers = []
    for kind in kinds:
        size = {"ram": 128} | sizes.get(kind, {})
        flavors = [project.new_flavor(**size | {"ram": size["ram"] + extra}) for extra in (0, 16, 32)]
        fields = {"name": kind, "flavorRef": flavors[0]}
        if kind == "disks":
            fields |= {
                "networks": [{"port": project.new_port()}, {"uuid": project.new_isolated_network()}],
                "config_drive": True,
            }
        elif kind == "volume":
            fields |= project.root_volume()
        elif kind == "uefi":
            fields["imageRef"] = _upload_uefi_image(project)
        servers.append((kind, project.create(**fields), flavors[1:]))
    return [Guest(kind, server.booted(), larger) for kind, server, larger in servers]


def _upload_uefi_image(project):
    raw = ceph.write_raw_tiny(project.key.with_name("uefi.raw"))
    return ceph.upload(project.member, raw, "files", hw_firmware_type="uefi", hw_machine_type="q35")
