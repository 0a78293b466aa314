"""Key pairs are imported only with a complete public key."""

from __future__ import annotations

import base64
import struct

import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

from kilonova.compute.keypair_generation import generate_x509_pair
from kilonova.compute.keypairs import compute_fingerprint
from tests.support.cloud import cloud_fixture

cloud = cloud_fixture()


def to_line(key) -> str:
    return key.public_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH).decode()


def to_security_key(key) -> str:
    name, text = to_line(key).split()
    kind, numbers = f"sk-{name}@openssh.com", base64.b64decode(text)[4 + len(name) :]
    data = struct.pack(">I", len(kind)) + kind.encode() + numbers + struct.pack(">I", 4) + b"ssh:"
    return f"{kind} {base64.b64encode(data).decode()}"


def to_certificate(key) -> str:
    builder = serialization.SSHCertificateBuilder().public_key(key.public_key()).valid_for_all_principals()
    builder = builder.type(serialization.SSHCertificateType.USER).valid_after(0).valid_before(1)
    return builder.sign(key).public_bytes().decode()


KEYS = {
    "rsa": lambda: to_line(rsa.generate_private_key(65537, 1024)),
    "ecdsa": lambda: to_line(ec.generate_private_key(ec.SECP384R1())),
    "ed25519": lambda: to_line(ed25519.Ed25519PrivateKey.generate()),
    "sk-ecdsa": lambda: to_security_key(ec.generate_private_key(ec.SECP256R1())),
    "sk-ed25519": lambda: to_security_key(ed25519.Ed25519PrivateKey.generate()),
    "certificate": lambda: to_certificate(ed25519.Ed25519PrivateKey.generate()),
}


def import_key(cloud, name: str, text: str, kind: str = "ssh") -> int:
    body = {"keypair": {"name": name, "public_key": text, "type": kind}}
    return cloud.demo.at("2.2").status("POST", "/os-keypairs", body)


@pytest.mark.parametrize("name", KEYS)
def test_an_ssh_key_that_is_cut_short_is_refused(cloud, name):
    line = KEYS[name]()
    for length in (1, 2, 3, 4, 8, 12, 20, 40):
        for comment in ("", " me@home"):
            assert import_key(cloud, name, line[:-length] + comment) == 400, length
    assert import_key(cloud, name, line) == 201


def test_a_key_of_an_unknown_type_is_refused(cloud):
    assert import_key(cloud, "unknown", "sk-unknown AAAA") == 400


def test_a_certificate_that_is_cut_short_or_has_an_unknown_version_is_refused(cloud):
    whole = generate_x509_pair("user")[1]
    first, *body, last = whole.splitlines()
    version_6 = base64.b64decode("".join(body)).replace(b"\xa0\x03\x02\x01\x02", b"\xa0\x03\x02\x01\x05", 1)
    for lines in ([first, *body], [first, *body[:-1], last], [first, base64.b64encode(version_6).decode(), last]):
        assert import_key(cloud, "x509", "\n".join(lines), "x509") == 400
    assert import_key(cloud, "x509", whole, "x509") == 201


def test_a_damaged_key_that_an_earlier_release_stored_still_has_a_fingerprint():
    assert len(compute_fingerprint("ssh", KEYS["sk-ed25519"]()[:-20])) == 47
