"""A new project with one plain member, a routed network, and servers of the image tiny."""

import os
import re
import socket
import uuid
from contextlib import ExitStack, contextmanager
from functools import cached_property

from kilonova.tiny_image.build import PROPERTIES
from tests.openstack.access import ETC, HOSTS, User, output, wait_long

BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
MIGRATE = {"host": None, "block_migration": "auto"}
NANO, MICRO = "42", "84"
NEW_VOLUME = {"destination_type": "volume", "volume_size": 1, "delete_on_termination": True}
SSH_OPTIONS = ("BatchMode=yes", "StrictHostKeyChecking=no", "UserKnownHostsFile=/dev/null", "LogLevel=ERROR")


@contextmanager
def new_project(folder):
    """Yield a Project, and delete it with all that it has. folder: for its SSH key."""
    with ExitStack() as undo:
        yield Project(folder, undo)


class Project:
    """A test project. `volumes`, `ports`, `images` and `shares` hold the ids that the test created: no leaks.

    profiles: the number of devices of each device profile that the test created. hosts: those that the test may use.
    """

    def __init__(self, folder, undo):
        self._undo, self.key = undo, folder / "key"
        self.volumes, self.ports, self.images, self.shares = set(), set(), set(), set()
        self.profiles, self.hosts = {}, HOSTS
        self.admin = User("admin", "admin")
        self._add_member(f"test-{uuid.uuid4().hex[:8]}")
        self._add_network()
        output("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key)
        public_key = self.key.with_suffix(".pub").read_text()
        self.member.compute.post("/os-keypairs", {"keypair": {"name": "key", "public_key": public_key}})
        undo.callback(self.member.compute.delete, "/os-keypairs/key")
        self.tiny = self.member.image.get("/images?name=tiny")["images"][0]["id"]
        undo.callback(self.clear)

    def _create(self, service, kind, **fields):
        made = service.create(kind, **fields)["id"]
        self._undo.callback(service.delete, f"/{kind}s/{made}")
        return made

    def _add_member(self, name):
        identity = self.admin.identity
        self.id = self._create(identity, "project", name=name, domain_id="default")
        self.user_id = self._create(identity, "user", name=name, password=os.environ["OS_PASSWORD"])
        role = identity.get("/roles?name=member")["roles"][0]["id"]
        identity.put(f"/projects/{self.id}/users/{self.user_id}/roles/{role}")
        self.member = User(name, name)

    def _add_network(self):
        neutron = self.member.network
        self.public = neutron.get("/networks?name=public")["networks"][0]["id"]
        group = neutron.get(f"/security-groups?project_id={self.id}")["security_groups"][0]["id"]
        self._undo.callback(self.admin.network.delete, f"/security-groups/{group}")
        neutron.create("security_group_rule", security_group_id=group, direction="ingress")
        self.network = self._create(neutron, "network", name="private")
        subnet = neutron.create("subnet", network_id=self.network, cidr="192.0.2.0/24", ip_version=4)["id"]
        router = self._create(neutron, "router", external_gateway_info={"network_id": self.public})
        neutron.put(f"/routers/{router}/add_router_interface", {"subnet_id": subnet})
        self._undo.callback(neutron.put, f"/routers/{router}/remove_router_interface", {"subnet_id": subnet})

    def clear(self):
        """Delete the project's servers, floating IPs, ports, images and volumes, whoever created them, and `shares`."""
        member = self.member
        for server in member.compute.get("/servers")["servers"]:
            Server(self, server["id"]).delete()
        for address in member.network.get("/floatingips")["floatingips"]:
            member.network.delete(f"/floatingips/{address['id']}")
        for port in member.network.get("/ports")["ports"]:
            if not port["device_owner"].startswith("network:"):
                member.network.delete(f"/ports/{port['id']}")
        for image in member.image.get(f"/images?owner={self.id}")["images"]:
            member.image.delete(f"/images/{image['id']}")
        wait_long(self._delete_volumes, explain=lambda: member.volume.get("/volumes/detail"))
        for share in self.shares:
            self.delete_share(share)
        for ids in (self.volumes, self.ports, self.images, self.shares):
            ids.clear()

    def _delete_volumes(self):
        """Cinder refuses to delete a volume from which another was cloned, or which is busy, so this is repeated."""
        volumes = self.member.volume.get("/volumes")["volumes"]
        for volume in volumes:
            self.member.volume.send("DELETE", f"/volumes/{volume['id']}?cascade=true")
        return not volumes

    def volume(self, volume_id):
        return self.member.volume.get(f"/volumes/{volume_id}")["volume"]

    def await_volume(self, volume_id, **fields):
        def reached():
            shown = self.volume(volume_id)
            assert shown["status"] != "error" or fields.get("status") == "error", shown
            return fields.items() <= shown.items()

        wait_long(reached, explain=lambda: self.volume(volume_id))

    def new_volume(self, **fields):
        made = self.member.volume.create("volume", size=1, **fields)["id"]
        self.volumes.add(made)
        self.await_volume(made, status="available")
        return made

    def new_image(self, **properties):
        """Return a copy of tiny with more properties."""
        fields = {"name": "copy", "disk_format": "qcow2", "container_format": "bare"} | PROPERTIES | properties
        made = self.member.image.post("/images", fields)["id"]
        self.images.add(made)
        self.member.image.upload(f"/images/{made}/file", (ETC.parent / "tiny.qcow2").read_bytes())
        return made

    def new_port(self, **fields):
        made = self.member.network.create("port", **{"network_id": self.network} | fields)["id"]
        self.ports.add(made)
        return made

    def new_isolated_network(self, physical=None):
        """Return a network without a gateway. physical: the physical network of a flat one."""
        flat = {"provider:network_type": "flat", "provider:physical_network": physical} if physical else {}
        made = self._create(self.admin.network, "network", name="isolated", project_id=self.id, **flat)
        self.member.network.create("subnet", network_id=made, cidr="10.9.0.0/24", ip_version=4, gateway_ip=None)
        self._undo.callback(self.clear)  # its ports go first
        return made

    def new_share(self, protocol="NFS"):
        manila = self.member.share
        made = manila.create("share", share_proto=protocol, size=1)["id"]
        self.shares.add(made)
        wait_long(lambda: manila.get(f"/shares/{made}")["share"]["status"] == "available")
        return made

    def delete_share(self, share):
        """Manila refuses while the share has a locked access rule, so this is repeated."""
        manila, path = self.member.share, f"/shares/{share}"
        wait_long(lambda: manila.send("DELETE", path).status_code == 404, explain=lambda: manila.get(path))

    def new_accelerator_flavor(self, *amounts):
        return self.new_flavor({"accel:device_profile": self.new_device_profile(*amounts)})

    def new_device_profile(self, *amounts):
        """Return the name of a new device profile, which has a group of Cyborg's fake devices for each amount."""
        name, cyborg = f"profile-{uuid.uuid4().hex[:8]}", self.admin.accelerator
        groups = [{"resources:FPGA": str(amount), "trait:CUSTOM_FAKE_DEVICE": "required"} for amount in amounts]
        cyborg.post("/device_profiles", [{"name": name, "groups": groups}])
        self._undo.callback(cyborg.delete, f"/device_profiles?value={name}")
        self.profiles[name] = sum(amounts)
        return name

    def new_flavor(self, specs=None, **sizes):
        sizes = {"vcpus": 1, "ram": 128, "disk": 1} | sizes
        flavor = self._create(self.admin.compute, "flavor", name=f"flavor-{uuid.uuid4().hex[:8]}", **sizes)
        if specs:
            self.admin.compute.post(f"/flavors/{flavor}/os-extra_specs", {"extra_specs": specs})
        return flavor

    def root_volume(self):
        """The fields of a server that boots from a new volume, which is deleted with it."""
        source = {"source_type": "image", "uuid": self.tiny, "boot_index": 0}
        return {"imageRef": "", "block_device_mapping_v2": [source | NEW_VOLUME]}

    def create(self, hints=None, **fields):
        """Ask for a server as the member. hints: for the scheduler."""
        usual = {"name": "guest", "flavorRef": NANO, "imageRef": self.tiny, "key_name": "key"}
        body = {"server": usual | {"networks": [{"uuid": self.network}]} | fields, "os:scheduler_hints": hints or {}}
        return Server(self, self.member.compute.post("/servers", body)["server"]["id"])

    def boot(self, **fields):
        return self.create(**fields).booted()


class Server:
    """A server, and the guest in it. The member sends all requests, unless another user is named."""

    def __init__(self, project, server_id):
        self.project, self.id, self.path = project, server_id, f"/servers/{server_id}"
        self._compute, self._boot_ids = project.member.compute, set()

    def show(self):
        """The server as an administrator sees it."""
        return self.project.admin.compute.get(self.path)["server"]

    @property
    def host(self):
        return self.show()["OS-EXT-SRV-ATTR:host"]

    @property
    def domain(self):
        return self.show()["OS-EXT-SRV-ATTR:instance_name"]

    @property
    def volumes(self):
        return [row["volumeId"] for row in self._compute.get(f"{self.path}/os-volume_attachments")["volumeAttachments"]]

    @cached_property
    def address(self):
        """The floating IP of the first port, preferably in the routed network, which is created if it has none."""
        neutron = self.project.member.network
        ports = neutron.get(f"/ports?device_id={self.id}")["ports"]
        port = min(ports, key=lambda row: row["network_id"] != self.project.network)["id"]
        found = neutron.get(f"/floatingips?port_id={port}")["floatingips"] or [
            neutron.create("floatingip", floating_network_id=self.project.public, port_id=port)
        ]
        return found[0]["floating_ip_address"]

    def becomes(self, status):
        """Wait until the server has this status and no task."""

        def reached():
            shown = self.show()
            assert shown["status"] != "ERROR", shown.get("fault")
            return shown["status"] == status and shown["OS-EXT-STS:task_state"] is None

        wait_long(reached, explain=self.show)
        return self

    def act(self, action, value=None, *, then="ACTIVE", user=None):
        """Send an action, wait for the status that follows, and return the body of the response."""
        body = (user or self.project.member).compute.post(f"{self.path}/action", {action: value})
        self.becomes(then)
        return body

    def act_on_its_host(self):
        """Run actions that keep a server on its host, and yield the name of each when it has ended."""
        for action, value, status in (
            ("pause", None, "PAUSED"),
            ("unpause", None, "ACTIVE"),
            ("os-stop", None, "SHUTOFF"),
            ("os-start", None, "ACTIVE"),
            ("reboot", {"type": "HARD"}, "ACTIVE"),
            ("rescue", {}, "RESCUE"),
            ("unrescue", None, "ACTIVE"),
            ("rebuild", {"imageRef": self.project.tiny}, "ACTIVE"),
        ):
            self.act(action, value, then=status)
            yield action

    def console(self):
        response = self._compute.send("POST", f"{self.path}/action", {"os-getConsoleOutput": {}})
        return response.json()["output"] if response.ok else ""

    def booted(self, status="ACTIVE"):
        """Wait for the end of a boot that no earlier call has seen."""
        self.becomes(status)
        ready = re.compile(r"GUEST: ready .* boot id ([-\w]{36})")
        self._boot_ids |= wait_long(lambda: set(ready.findall(self.console())) - self._boot_ids, explain=self.console)
        return self

    def run(self, command, user="root"):
        """Return what a shell command prints in the guest, where it must succeed."""
        wait_long(lambda: _greets(self.address), explain=self.console)
        options = [f"-o{option}" for option in SSH_OPTIONS]
        return output("ssh", "-F/dev/null", *options, f"-i{self.project.key}", f"{user}@{self.address}", command)

    def write(self, path, text):
        """Write to the beginning of a file or disk."""
        self.run(f"echo {text} | dd of={path} bs=512 conv=sync,fsync && sync")

    def read(self, path):
        """Return what `write` has written, from the disk and not from the guest's cache."""
        return self.run(f"echo 3 >/proc/sys/vm/drop_caches; test ! -e {path} || head -c 512 {path}").strip("\0\n")

    def fill(self, path="/random"):
        """Write a MiB of random data to the beginning of a file or disk, and return its checksum."""
        self.run(f"dd if=/dev/urandom of={path} bs=64k count=16 conv=fsync && sync")
        return self.checksum(path)

    def checksum(self, path="/random"):
        return self.run(f"echo 3 >/proc/sys/vm/drop_caches; head -c 1048576 {path} | sha256sum")

    def disk_of(self, volume):
        """The path of a volume in the guest, found by its serial number; empty if the guest does not have it."""
        found = self.run(f"grep -ls {volume[:20]} /sys/block/*/serial || true")
        return found and f"/dev/{found.split('/')[3]}"

    def attach(self, volume):
        """Attach a volume, and return its path in the guest."""
        self._compute.post(f"{self.path}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume}})
        self.project.await_volume(volume, status="in-use")
        return wait_long(lambda: self.disk_of(volume), explain=self.console)

    def detach(self, volume):
        self._compute.delete(f"{self.path}/os-volume_attachments/{volume}")
        self.project.await_volume(volume, status="available")
        wait_long(lambda: volume not in self.volumes)

    def snapshot(self, **metadata):
        """Return the id of a new, active image of the server."""
        image = self.act("createImage", {"name": "snapshot", "metadata": metadata})["image_id"]
        self.project.images.add(image)
        wait_long(lambda: self.project.member.image.get(f"/images/{image}")["status"] == "active")
        return image

    def delete(self):
        self._compute.delete(self.path)
        wait_long(lambda: self._compute.lacks(self.path), explain=self.show)


def _greets(address):
    try:
        with socket.create_connection((address, 22), timeout=3) as connection:
            return connection.recv(64).startswith(b"SSH-2.0-")
    except OSError:
        return False
