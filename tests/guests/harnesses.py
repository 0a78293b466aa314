"""Hosts in a rootless namespace, with images, volumes and ports, to test the libvirt driver without a cloud."""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

import msgspec

from kilonova.bus.guest import Disk, GuestSpec, Image, Vif, VifNetwork
from kilonova.core import ids
from kilonova.rootless.client import RootlessNamespace
from kilonova.rootless.libvirtd import Libvirtd
from kilonova.virt.driver import ImageData
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.network import interfaces
from kilonova.virt.libvirt.settings import LibvirtSettings
from tests.guests import boot_sector

BRIDGE = "bench0"


class Images:
    """The `Sources` of a driver, in memory."""

    def __init__(self) -> None:
        self._stored: dict[str, tuple[str, bytes]] = {}

    def add(self, data: bytes, disk_format: str = "raw", **properties: str) -> Image:
        image = Image(ids.new_uuid(), properties)
        self._stored[image.id] = disk_format, data
        return image

    def image(self, image: str) -> ImageData:
        disk_format, data = self._stored[image]
        return ImageData(disk_format, "bare", len(data), None, iter([data]))

    def upload(self, image: str, data: ImageData) -> None:
        if image not in self._stored:
            self._stored[image] = data.disk_format, b"".join(data.pieces)

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        return {
            "openstack/latest/meta_data.json": msgspec.json.encode({"uuid": guest.uuid, "devices": guest.addresses})
        }


class Hosts:
    """Hosts with these names. Their guests boot from `boot_sector`."""

    def __init__(self, rootless: RootlessNamespace, libvirtd: Callable[[str], Libvirtd], *names: str) -> None:
        self.rootless, self.directory, self.images = rootless, rootless.directory.parent, Images()
        self.image = self.images.add(boot_sector.DISK)
        self._hosts = [self._host(name, number, libvirtd(name)) for number, name in enumerate(names, 1)]
        rootless.run(["ip", "link", "add", BRIDGE, "up", "type", "bridge"])

    def driver(self, patience: int = 120) -> LibvirtDriver:
        """A new driver for all of them. It has cleaned the image caches, and does not do so again."""
        earlier = set(threading.enumerate())
        driver = LibvirtDriver(
            replace(
                host,
                connection=Connection(host.connection.uri, patience),
                settings=replace(host.settings, image_cache_interval=-1),
            )
            for host in self._hosts
        )
        for thread in set(threading.enumerate()) - earlier:
            if thread.name.startswith("image-cache-"):
                thread.join()
        return driver

    def clear(self, driver: LibvirtDriver) -> list[object]:
        """Remove all guests. Returns what the hosts had: guests, taps, sockets and directories."""
        found: list[object] = []
        for host in map(driver.hypervisor, driver.hosts()):
            sockets = host.socket_dir.iterdir() if host.socket_dir else ()
            found += [*interfaces.list_taps(host), *sockets, *host.instances_path.glob("[!_]*")]
            for guest in driver.guests(host.name):
                found.append(guest)
                driver.remove(host.name, guest.server, ())
        return found

    def guest(self, **changes: Any) -> GuestSpec:
        spec = GuestSpec(ids.new_uuid(), "a guest", "guest", "project", "user", 1, 32, 1, image=self.image)
        return msgspec.structs.replace(spec, **changes)

    def port(self) -> Vif:
        port = ids.new_uuid()
        mac = "fa:16:3e:" + bytes.fromhex(port[:6]).hex(":")
        return Vif(port, mac, VifNetwork(mtu=1400), vif_type="bridge", details={"bridge_name": BRIDGE})

    def volume(self, volume_id: str | None = None) -> Disk:
        path = self.directory / "volumes" / ids.new_uuid() / "volume"
        path.parent.mkdir(parents=True)
        path.write_bytes(bytes(1 << 20))
        connection = {"driver_volume_type": "local", "data": {"device_path": str(path)}}
        return Disk(device="/dev/vdb", volume_id=volume_id or ids.new_uuid(), size=1, connection=connection)

    def _host(self, name: str, number: int, daemon: Libvirtd) -> Hypervisor:
        home = self.directory / "hosts" / name
        return Hypervisor(
            name=name,
            connection=Connection(daemon.uri),
            settings=LibvirtSettings(virt_type="qemu", serial_enabled=True, swtpm_enabled=True),
            sources=self.images,
            instances_path=home / "instances",
            socket_dir=daemon.socket_dir,
            tpm_path=home / "libvirt/qemu/swtpm",
            save_path=home / "libvirt/qemu/save",
            peer_uri=daemon.uri,
            run=self.rootless.run,
            tap_prefix=f"t{number:03}",
            tap_owner=0,
        )
