"""Volumes as QEMU gets them: LUKS secrets, refused encryption and I/O modes."""

from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.bus.guest import Disk
from kilonova.clients.keys import KeyForbidden
from kilonova.clients.rest import RemoteUnavailable
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.host import guest_secrets
from kilonova.virt.libvirt.storage import os_brick_volumes, volume_encryption, volumes
from kilonova.virt.libvirt.storage.prepared_disk import Drive
from tests.unit.virt.libvirt.sample_domains import HOST, SETTINGS, domain, values

SERVER = "11111111-2222-4333-8444-555555555555"  # with a random one, the UUID of a secret can contain the passphrase
GIB = 2**30
LUKS = {"provider": "luks", "control_location": "front-end", "encryption_key_id": "key"}


@pytest.fixture
def defined(monkeypatch):
    """The values of libvirt's secrets, by purpose."""
    found = {}
    monkeypatch.setattr(
        guest_secrets, "find_uuid", lambda _host, *names: guest_secrets.get_uuid(*names) if names[1] in found else None
    )
    monkeypatch.setattr(guest_secrets, "define", lambda _c, _s, purpose, value, **_: found.update({purpose: value}))
    return found


def connect(encryption, keys):
    connection = {"driver_volume_type": "rbd", "name": "pool/volume", "encrypted": True, "encryption": encryption}
    return volumes.connect(replace(HOST, keys=keys), SERVER, Disk(volume_id="v", connection=connection))


@pytest.mark.parametrize("provider", ["luks", "os_brick.encryptors.luks.LuksEncryptor"])
def test_the_passphrase_is_the_key_in_hexadecimal_and_is_read_once(defined, provider):
    drive = connect(LUKS | {"provider": provider}, Mock(read=lambda _: b"\x00\xff"))
    assert defined == {"v.key": b"00ff"}
    assert connect(LUKS, None).luks_secret == drive.luks_secret
    made = domain({}, (drive,))
    assert values(made, "devices/disk/source/encryption[@format='luks']/secret/@uuid") == [drive.luks_secret]
    assert b"00ff" not in ET.tostring(made)


@pytest.mark.parametrize(
    ("encryption", "failure", "error", "words"),
    [
        (LUKS, KeyForbidden(reason="no"), GuestAborted, "The key of volume v cannot be read: no"),
        (LUKS, RemoteUnavailable(service="key-manager", reason="x"), GuestFailed, "key manager is unreachable"),
        (LUKS, None, GuestFailed, "the extra `keys`"),
        (LUKS | {"provider": "luks2"}, None, GuestAborted, "encrypted with luks2; only luks"),
        (LUKS | {"provider": "plain"}, None, GuestAborted, "encrypted with plain; only luks"),
        (None, None, GuestAborted, "conductor is too old"),
    ],
)
def test_a_volume_that_cannot_be_decrypted_is_refused(defined, encryption, failure, error, words):
    with pytest.raises(error, match=words):
        connect(encryption, failure and Mock(read=Mock(side_effect=failure)))
    assert defined == {}


def test_a_volume_that_its_storage_system_encrypts_needs_no_key():
    assert connect(LUKS | {"provider": "plain", "control_location": "back-end"}, None).luks_secret is None


@pytest.mark.parametrize(("capacity", "header"), [(GIB - 2**21, 2**21), (GIB, 2068480)])
def test_an_extended_volume_keeps_room_for_its_header(capacity, header):
    assert volume_encryption.get_header_size(capacity) == header


@pytest.mark.parametrize(
    ("kind", "settings", "mode"),
    [
        ("iscsi", {}, "native"),
        ("iscsi", {"use_default_aio_mode_for_volumes": True}, None),
        ("iscsi", {"disk_cachemodes": ("block=writeback",)}, "threads"),
        ("scaleio", {"use_default_aio_mode_for_volumes": True}, "native"),
        ("nvmeof", {}, None),
    ],
)
def test_block_volumes_have_novas_io_mode(monkeypatch, kind, settings, mode):
    transport = Mock(connect=lambda *_: Drive("volume", "/dev/sdx", type="block"))
    monkeypatch.setattr(volumes, "_OS_BRICK", transport)
    host = replace(HOST, settings=replace(SETTINGS, **settings))
    drive = volumes.connect(host, SERVER, Disk(volume_id="v", connection={"driver_volume_type": kind}))
    assert values(domain({}, (drive,), host), "devices/disk/driver/@io") == [mode]


def test_cinder_gets_the_address_on_the_storage_network(monkeypatch):
    monkeypatch.setattr(os_brick_volumes, "get_connector_properties", lambda *_: {})
    host = replace(HOST, settings=replace(SETTINGS, my_ip="192.0.2.1", my_block_storage_ip="192.0.2.2"))
    assert volumes.get_connector(host)["ip"] == "192.0.2.2"
