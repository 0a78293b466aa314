"""An iSCSI array, and a host whose kernel gives each new device the lowest free name. Devices are files."""

from __future__ import annotations

import subprocess
from contextlib import nullcontext
from dataclasses import replace
from itertools import count
from pathlib import Path
from string import ascii_lowercase

from kilonova.bus.guest import Disk
from kilonova.virt.libvirt.storage import device_links, os_brick_volumes
from tests.unit.virt.libvirt.sample_domains import HOST

PORTAL, IQN = "array:3260", "iqn.2000-01.com.example:array"


class FakeInitiator:
    """Stands in for os-brick's iSCSI connector. The first line of a device is the volume that it was made for."""

    def __init__(self, directory, monkeypatch):
        self.host, self.dev = replace(HOST, instances_path=directory / "instances"), directory / "dev"
        self.dev.mkdir()
        self.mapped, self.devices, self.calls, self.failing = {}, {}, [], set()
        self._sequence = count()
        monkeypatch.setattr(device_links, "DIRECTORY", self.dev / "links")
        monkeypatch.setattr(device_links, "identify", self._identify)
        monkeypatch.setattr(os_brick_volumes, "_open_connector", lambda *_: nullcontext(self))
        monkeypatch.setattr(os_brick_volumes, "run_as_root", lambda _host, *argv: subprocess.run(argv, check=True))

    def export(self, volume, lun, **more):
        """Map a volume to a LUN, and return the disk as the conductor sends it."""
        self.mapped[lun] = volume
        data = {"target_portal": PORTAL, "target_iqn": IQN, "target_lun": lun}
        data |= {"auth_method": "CHAP", "auth_username": "user", "auth_password": "password"} | more
        return Disk(device="/dev/vdb", volume_id=volume, connection={"driver_volume_type": "iscsi", "data": data})

    def lose_session(self):
        while self.devices:
            self.devices.popitem()[1].unlink()

    def reboot(self):
        self.lose_session()
        for link in self.links():
            link.unlink()

    def links(self):
        return sorted(self.dev.glob("links/*"))

    def leftovers(self):
        return [*self.devices.values(), *self.links(), *self.host.instances_path.glob("_connections/*/*")]

    def connect_volume(self, data):
        self._call("connect", data)
        lun = data["target_lun"]
        if lun not in self.mapped or ("auth_method" in data and data["auth_password"] != "password"):
            raise OSError("VolumeDeviceNotFound")
        if lun not in self.devices:
            self.devices[lun] = next(path for name in ascii_lowercase if not (path := self.dev / f"sd{name}").exists())
            self.devices[lun].write_text(f"{self.mapped[lun]}\n{next(self._sequence)}")
        return {"path": str(self.devices[lun])}

    def disconnect_volume(self, data, _device, force):
        self._call("disconnect", data)
        if device := self.devices.pop(data["target_lun"], None):
            device.unlink()

    def extend_volume(self, data):
        self._call("extend", data)

    def _call(self, name, data):
        self.calls.append((name, data))
        if name in self.failing:
            raise OSError(f"{name} failed")

    def _identify(self, path):
        return Path(path).read_text() if Path(path).is_file() else ""


def read_volume(path):
    """The volume that a guest with this source gets; None if it gets none."""
    return Path(path).read_text().split()[0] if Path(path).exists() else None
