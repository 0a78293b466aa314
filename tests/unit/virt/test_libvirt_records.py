"""The libvirt driver's guest records and error messages. These tests need no libvirt."""

from __future__ import annotations

from pathlib import Path
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Disk, GuestSpec, Share
from kilonova.virt.driver import Keep
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import domain_metadata
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory


def test_a_record_has_no_secrets_and_survives_any_name() -> None:
    disk = Disk(connection={"data": {"auth_password": "SECRET", "keyring": "SECRET", "secret_uuid": "u"}})
    share = Share("s", "tag", "CEPHFS", "export", key="SECRET")
    spec = GuestSpec(
        "id", "<&\x01\uffff", "h", "p", "u", 1, 1, 1,
        admin_password="SECRET", user_data="SECRET", disks=(disk,), shares=(share,),
    )  # fmt: skip
    text = ET.tostring(domain_metadata.to_element(Record(spec)), encoding="unicode")
    read = domain_metadata.from_element(ET.fromstring(text)).spec
    assert "SECRET" not in text
    assert (read.name, read.disks[0].connection) == (spec.name, {"data": {"secret_uuid": "u"}})


def test_a_reason_names_no_places_of_the_host() -> None:
    error = OSError("I/O error on '/srv/my guests/disk' and /dev/sdb: no route to 10.0.0.1 by qemu+tcp://b/system")
    assert errors.format_reason(error) == "I/O error on '…' and …: no route to … by …"


@pytest.mark.parametrize(
    ("keep", "left"),
    [("all", "disk disk.eph0 nvram.fd"), ("root", "disk nvram.fd"), ("ephemeral", "disk.eph0"), ("nothing", "")],
)
def test_a_removal_keeps_the_disks_that_it_is_told_to(tmp_path: Path, keep: Keep, left: str) -> None:
    directory = GuestDirectory(tmp_path / "server")
    directory.claim("host")
    for name in ("disk", "disk.eph0", "disk.rescue", "nvram.fd"):
        (directory.path / name).touch()
    directory.delete(keep)
    assert sorted(path.name for path in directory.list_files()) == left.split()
    assert directory.path.exists() == bool(left)
