"""The test cloud's Nova, Neutron and Cinder, as the oddities and the remedies use them."""

import json
import shutil
import socket

from tests.openstack.access import ETC, User, output, wait_long
from tests.takeover.aging import pristine
from tests.takeover.aging.old_cloud import LONG_AGO, Database
from tests.takeover.deployment import get_url

DATABASES = ("nova_api", "nova_cell0", "nova", "placement")
NEIGHBOURS = ("glance", "neutron", "cinder")
PROGRAMS = ETC.parent / "nova-venv/bin"
_REQUESTS = {"stop": "os-stop", "start": "os-start"}
_IMAGES, _SAVED_IMAGES = ETC.parent / "state/glance/images", ETC.parent / "state/saved-images"


class RealNeighbours:
    """Changes the databases of Neutron and Cinder, because their APIs would send events to Nova."""

    def __init__(self, neutron, cinder):
        self._neutron, self._cinder = neutron, cinder

    def delete_port(self, port):
        self._neutron.delete("ports", id=port)

    def update_port(self, port, **values):
        if owner := {name: values.pop(name) for name in ("device_id", "device_owner") if name in values}:
            self._neutron.update("ports", {"id": port}, **owner)
        if "profile" in values:
            values["profile"] = json.dumps(values["profile"])
        self._neutron.update("ml2_port_bindings", {"port_id": port}, **values)
        if "host" in values:
            self._neutron.update("ml2_port_binding_levels", {"port_id": port}, host=values["host"])

    def free_volume(self, volume):
        self._cinder.update("volume_attachment", {"volume_id": volume}, deleted=1, attach_status="detached")
        self._cinder.update("volumes", {"id": volume}, status="available", attach_status="detached")

    def delete_volume(self, volume):
        self.free_volume(volume)
        self._cinder.update("volumes", {"id": volume}, status="deleted", deleted=1, deleted_at=LONG_AGO)

    def set_volume_status(self, volume, status):
        self._cinder.update("volumes", {"id": volume}, status=status)

    def add_attachment(self, volume, attachment, server):
        row = {"volume_id": volume, "instance_uuid": server, "attach_status": "reserved", "created_at": LONG_AGO}
        self._cinder.insert("volume_attachment", id=attachment, deleted=0, **row)


class RealNova:
    """Nova with the servers of `pristine`, which it creates and saves at the first use of a test cloud."""

    def __init__(self, mariadb):
        self._mariadb, self.admin = mariadb, User("admin", "admin")
        self.databases = {name: Database(get_url(name)) for name in DATABASES}
        self.neighbours = RealNeighbours(*(Database(get_url(name)) for name in ("neutron", "cinder")))
        pristine.start_cache()
        if not mariadb.is_saved(NEIGHBOURS[-1]):
            pristine.PristineCloud().fill()
            shutil.copytree(_IMAGES, _SAVED_IMAGES, dirs_exist_ok=True)
            mariadb.save(*DATABASES, *NEIGHBOURS)

    def restore(self):
        self._mariadb.restore(*DATABASES, *NEIGHBOURS)
        shutil.copytree(_SAVED_IMAGES, _IMAGES, dirs_exist_ok=True)  # unshelving deletes an image
        self.clear_cache()

    def clear_cache(self):
        with socket.create_connection(("127.0.0.1", pristine.CACHE_PORT)) as cache:
            cache.sendall(b"flush_all\r\n")
            assert cache.recv(16) == b"OK\r\n"

    def checksum(self):
        return {(name, table): value for name in DATABASES for table, value in self._mariadb.checksum(name).items()}

    def require_shown(self, servers):
        """Raise AssertionError unless Nova lists and shows each existing server."""
        compute = self.admin.compute
        listed = {row["id"] for row in compute.get("/servers/detail?all_tenants=1")["servers"]}
        for server in servers:
            if not server.deleted:
                is_hidden = server.select("instances")[0]["vm_state"] == "soft-delete"
                assert is_hidden or server.uuid in listed, f"Nova does not list server {server.uuid}"
                if not server.only_listed:
                    compute.get(f"/servers/{server.uuid}")

    def reset_state(self, server, state):
        self.admin.compute.post(f"/servers/{server.uuid}/action", {"os-resetState": {"state": state}})

    def unrescue(self, server):
        self._act(server, "unrescue")

    def confirm_resize(self, server):
        self._act(server, "confirmResize")

    def change_power(self, server, action):
        self._act(server, action)

    def delete(self, uuid):
        self.admin.compute.delete(f"/servers/{uuid}")
        wait_long(lambda: self.admin.compute.lacks(f"/servers/{uuid}"))

    def bind_port(self, port, host):
        self.admin.network.put(f"/ports/{port}", {"port": {"binding:host_id": host}})

    def set_image_property(self, server, name, value):
        words = ("image_property", "set", server.uuid, "--property", f"{name}={value}")
        output(PROGRAMS / "nova-manage", "--config-file", ETC / "nova.conf", *words)

    def _act(self, server, action):
        def has_ended():
            actions = server.select("instance_actions", action=action)
            events = server.cell.select("instance_actions_events", action_id=actions[-1]["id"])
            return len(actions) > before and events and all(event["finish_time"] for event in events)

        before = len(server.select("instance_actions", action=action))
        self.admin.compute.post(f"/servers/{server.uuid}/action", {_REQUESTS.get(action, action): None})
        wait_long(has_ended, seconds=60)
