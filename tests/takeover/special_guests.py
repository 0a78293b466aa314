"""Guests with a TPM, an encrypted volume, a share or Nova's `disk.local`, each with data in it."""

from tests.openstack import tpm
from tests.openstack.access import control, wait_long
from tests.openstack.barbican import Barbican
from tests.takeover.guests import Guest


def create(project, name, specs=None, **fields):
    """Ask for a server, and return it with the flavors to resize it to."""
    flavors = [project.new_flavor(specs, ram=128 + extra) for extra in (0, 16, 32)]
    return name, project.create(name=name, flavorRef=flavors[0], **fields), flavors[1:]


def create_with_tpm(project, security):
    specs = {"hw:tpm_version": "2.0"} | ({"hw:tpm_secret_security": security} if security != "user" else {})
    return create(project, f"tpm-{security}", specs)


class GuestWithKeys(Guest):
    """A guest whose TPM has an index. volume_type: of a volume to attach, whose key the administrator may read."""

    def __init__(self, name, server, larger, volume_type=None):
        project, self.volume = server.booted().project, None
        if volume_type:
            self.volume = project.new_volume(volume_type=volume_type)
            key = project.volume(self.volume)["encryption_key_id"]
            Barbican.of_member(project).share(key, Barbican("admin", "admin").user_id)
            server.attach(self.volume)
        super().__init__(name, server, larger)
        assert not tpm.succeeds(server, tpm.READ)
        assert tpm.succeeds(server, tpm.DEFINE)

    def assert_intact(self):
        super().assert_intact()
        assert tpm.succeeds(self.server, tpm.READ), self.name

    def reattach(self):
        self.server.detach(self.volume)
        assert self.volume not in list_secrets(self.server.host)
        self.server.attach(self.volume)


class GuestWithShare(Guest):
    """A guest that has written a file to a share."""

    def __init__(self, name, server, larger, protocol):
        self.share, compute = server.project.new_share(protocol), server.project.member.compute
        server.booted().act("os-stop", then="SHUTOFF")
        compute.post(f"{server.path}/shares", {"share": {"share_id": self.share, "tag": "data"}})
        wait_long(lambda: compute.get(f"{server.path}/shares")["shares"][0]["status"] == "inactive")
        server.act("os-start")
        super().__init__(name, server.booted(), larger)
        self._mount()
        self._file = server.fill("/mnt/file")

    def _mount(self):
        self.server.run(
            "grep -q virtiofs /proc/mounts || { modprobe virtiofs; mkdir -p /mnt; mount -t virtiofs data /mnt; }"
        )

    def assert_intact(self):
        super().assert_intact()
        self._mount()
        assert self.server.checksum("/mnt/file") == self._file, self.name

    def list_rules(self):
        rules = self.admin.share.get(f"/share-access-rules?share_id={self.share}")["access_list"]
        return [rule["access_to"] for rule in rules]

    def detach(self):
        """Stop the server, and take the share from it."""
        compute = self.server.project.member.compute
        self.server.act("os-stop", then="SHUTOFF")
        compute.delete(f"{self.server.path}/shares/{self.share}")
        wait_long(lambda: not compute.get(f"{self.server.path}/shares")["shares"])


def resize_to_ephemeral(name, server):
    """Return the guest of a server after a resize to a flavor with an ephemeral disk."""
    first, *larger = (server.project.new_flavor(ram=ram, **{"OS-FLV-EXT-DATA:ephemeral": 1}) for ram in (128, 144, 160))
    server.booted().act("resize", {"flavorRef": first}, then="VERIFY_RESIZE")
    server.booted("VERIFY_RESIZE").act("confirmResize")
    return Guest(name, server, larger)


def list_secrets(host):
    """Return the usage names of a host's secrets of volumes and TPMs."""
    rows = (line.split() for line in control("on", host, "virsh", "secret-list").splitlines()[2:])
    return [row[2] for row in rows if row[1] != "ceph"]
