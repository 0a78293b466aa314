"""The certificate of `kilonova up --tls`: kept, renewed in time, and good for the names that the cloud has."""

from __future__ import annotations

import argparse
import socket
import ssl
from pathlib import Path

import pytest

from kilonova.cmd.support import certificate, certificate_generation
from kilonova.core import clock
from tests.support.clock import AdjustableClock


def test_it_is_kept_from_start_to_start_and_renewed_before_it_expires(tmp_path: Path) -> None:
    made = certificate.ensure_generated(tmp_path / "tls", "127.0.0.1")
    first = made.file.read_bytes()
    assert certificate.ensure_generated(tmp_path / "tls", "127.0.0.1") == made
    assert made.file.read_bytes() == first
    with clock.use(AdjustableClock(seconds=380 * 86400)):
        certificate.ensure_generated(tmp_path / "tls", "127.0.0.1")
    assert made.file.read_bytes() != first


def test_another_address_gets_another_certificate(tmp_path: Path) -> None:
    made = certificate.ensure_generated(tmp_path, "127.0.0.1")
    first = made.file.read_bytes()
    names, _ = certificate_generation.parse_names_and_expiry(
        certificate.ensure_generated(tmp_path, "cloud.example.org").file.read_bytes()
    )
    assert names == sorted({"127.0.0.1", "::1", "localhost", "cloud.example.org", socket.gethostname()})
    assert made.file.read_bytes() != first


def test_only_the_owner_can_read_the_key(tmp_path: Path) -> None:
    assert certificate.ensure_generated(tmp_path, "127.0.0.1").key.stat().st_mode & 0o777 == 0o600


def test_a_strict_client_that_trusts_the_authority_accepts_it(tmp_path: Path) -> None:
    made = certificate.ensure_generated(tmp_path, "127.0.0.1")
    trusting = ssl.create_default_context(cafile=str(made.authority))
    trusting.verify_flags |= ssl.VERIFY_X509_STRICT
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(made.file, made.key)
    to_client, to_server = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trusting.wrap_bio(to_client, to_server, server_hostname="127.0.0.1")
    server = serving.wrap_bio(to_server, to_client, server_side=True)
    for _ in range(3):
        for side in (client, server):
            try:
                side.do_handshake()
            except ssl.SSLWantReadError:
                continue
    assert client.getpeercert()


def given(*options: str) -> object:
    parser = argparse.ArgumentParser()
    certificate.configure(parser)
    return certificate.from_arguments(parser.parse_args(options))


def test_a_custom_certificate_says_whether_clients_must_be_configured_to_trust_it(tmp_path: Path) -> None:
    authority, server, key = certificate_generation.generate(["localhost"])
    for name, text in (("chain", server + authority), ("server", server), ("key", key)):
        (tmp_path / name).write_text(text)
    chain, alone, its_key = (str(tmp_path / name) for name in ("chain", "server", "key"))
    assert given("--tls-cert", chain, "--tls-key", its_key).authority == tmp_path / "chain"
    assert given("--tls-cert", alone, "--tls-key", its_key).authority is None


def test_a_certificate_that_only_openssl_reads_is_accepted(tmp_path: Path) -> None:
    made = certificate.ensure_generated(tmp_path, "127.0.0.1")
    made.file.write_text(made.file.read_text().replace(" CERTIFICATE", " TRUSTED CERTIFICATE"))
    assert given("--tls-cert", str(made.file), "--tls-key", str(made.key)).authority is None


def test_what_cannot_be_used_is_refused_before_the_start(tmp_path: Path) -> None:
    (tmp_path / "words").write_text("no certificate")
    with pytest.raises(certificate.CertificateUnusable, match="HTTPS cannot be served with"):
        given("--tls-cert", str(tmp_path / "words"))
    with pytest.raises(certificate.CertificateUnusable, match="no such file"):
        given("--tls-cert", str(tmp_path / "nothing"))
    with pytest.raises(certificate.KeyWithoutCertificate):
        given("--tls-key", str(tmp_path / "words"))
