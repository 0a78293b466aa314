"""The image tiny on other virtual hardware than its own properties ask for, and on networks without DHCP."""

from __future__ import annotations

from base64 import b64encode

import pytest

from kilonova.tiny_image import build
from tests.guests.cloud import GuestCloud
from tests.support import resources

pytestmark = pytest.mark.full
HARDWARE = {
    "ide": (["hw_disk_bus=ide"], "/sys/module/ata_piix"),
    "uefi": (["hw_firmware_type=uefi", "hw_machine_type=q35", "hw_disk_bus=scsi"], "/sys/firmware/efi"),
    "plain": ([], "/dev/vda"),
}


@pytest.mark.parametrize("name", HARDWARE)
def test_it_boots_and_takes_address_and_files_from_a_config_drive(cloud: GuestCloud, name: str) -> None:
    properties, sign = HARDWARE[name]
    cloud.kilonova(
        "image", "add", build.get_cache_path(), f"--name={name}", *(f"--property={one}" for one in properties)
    )
    network = cloud.add("network", name=name)
    cloud.add("subnet", network_id=network, ip_version=4, cidr="10.78.0.0/23", enable_dhcp=False)
    files = [{"path": "/srv/a note", "contents": b64encode(b"hello").decode()}]
    image = resources.image(cloud.demo, name)
    guest = cloud.boot(
        name, imageRef=image, flavorRef="1", networks=[{"uuid": network}], config_drive=True, personality=files
    )
    said = cloud.kilonova("ssh", name, f"test -e {sign} && cat '/srv/a note' && ip address")
    assert said.startswith("hello")
    assert f"{guest.fixed_ip}/23" in said
    guest.delete()


def test_it_makes_a_host_key_beside_what_an_interrupted_attempt_has_left(cloud: GuestCloud) -> None:
    """A snapshot of a guest that has just booted has dropbearkey's temporary file, whose name has a process id."""
    guest = cloud.boot("leftovers")
    guest.run("cd /etc/dropbear && rm host_key && for pid in $(seq 2000); do : >host_key.tmp$pid; done && sync")
    guest.act("reboot", {"type": "HARD"}).booted()
    assert guest.run("ls /etc/dropbear").split() == ["host_key"]
    guest.delete()
