"""Commands to agents are understood by a process of release 0.1.0, and understand what it sends."""

from __future__ import annotations

from typing import Any

import msgspec

from kilonova.bus import calls
from kilonova.bus.guest import Disk, FixedIp, GuestSpec, Image, Vif, VifNetwork
from kilonova.bus.guest_commands import CommandId, DeviceChange, Power, Spawn

TICKET = {
    "database": "c", "workflow": "w", "step": "s", "attempt": 1, "epoch": 1, "server": "u", "host": "h",
}  # fmt: skip
OLD_VIF = {
    "id": "port-1", "network": {"id": "n", "label": "private", "mtu": 1450}, "mac": "fa:16:3e:00:00:01",
    "fixed_ips": [{"address": "10.0.0.7", "subnet_id": "s", "version": 4}], "floating_ips": [], "vnic_type": "normal",
    "vif_type": "ovs", "tag": None, "ours": True, "active": True,
}  # fmt: skip
OLD_DISK = {
    "device": "/dev/vdb", "source": "volume", "volume_id": "v", "image_id": None, "size": 3, "boot_index": None,
    "bus": None, "connection": {"driver_volume_type": "iscsi"}, "tag": None,
}  # fmt: skip
OLD_GUEST = {
    "uuid": "u", "name": "n", "hostname": "n", "project_id": "p", "user_id": "u", "vcpus": 1, "memory_mb": 64,
    "root_gb": 1, "image": {"id": "i", "properties": {"os_type": "linux"}}, "vifs": [OLD_VIF], "disks": [OLD_DISK],
}  # fmt: skip
DISK = Disk(device="/dev/vdb", volume_id="v", size=3, connection={"driver_volume_type": "iscsi"})


class OldGuest(msgspec.Struct, frozen=True, omit_defaults=True):
    """The guest fields whose shape has changed, as release 0.1.0 reads them."""

    uuid: str
    image: dict[str, Any] = {}
    vifs: tuple[dict[str, Any], ...] = ()
    disks: tuple[dict[str, Any], ...] = ()


class OldSpawn(msgspec.Struct, frozen=True):
    ticket: CommandId
    guest: OldGuest


class OldDisk(msgspec.Struct, frozen=True):
    ticket: CommandId
    disk: dict[str, Any]
    attach: bool = True


def test_messages_of_the_release_before_are_understood() -> None:
    guest = msgspec.convert({"ticket": TICKET, "guest": OLD_GUEST}, Spawn).guest
    address = FixedIp("10.0.0.7", "s")
    network = VifNetwork("n", "private", 1450)
    assert guest.vifs == (Vif("port-1", "fa:16:3e:00:00:01", network, (address,), vif_type="ovs"),)
    assert guest.disks == (DISK,)
    assert guest.image == Image("i", {"os_type": "linux"})
    change = msgspec.convert({"ticket": TICKET, "disk": OLD_DISK, "attach": False}, DeviceChange)
    assert (change.disk, change.attach) == (DISK, False)
    assert msgspec.convert({"ticket": TICKET, "state": "reboot-hard"}, Power).guest is None


def test_the_release_before_understands_our_messages() -> None:
    ticket = CommandId(**TICKET)
    guest = GuestSpec("u", "n", "n", "p", "u", 1, 64, 1, vifs=(Vif("port-1", "fa:16:3e:00:00:01"),), disks=(DISK,))
    read = msgspec.json.decode(msgspec.json.encode(Spawn(ticket, guest)), type=OldSpawn).guest
    assert [vif["mac"] for vif in read.vifs] == ["fa:16:3e:00:00:01"]
    assert [disk["volume_id"] for disk in read.disks] == ["v"]
    change = msgspec.json.decode(msgspec.json.encode(DeviceChange(ticket, DISK, attach=False)), type=OldDisk)
    assert (change.disk["volume_id"], change.attach) == ("v", False)


def test_commands_keep_their_names_on_the_wire() -> None:
    assert {"guest_spawn", "guest_destroy", "guest_power", "guest_disk"} <= set(calls.COMMANDS)
