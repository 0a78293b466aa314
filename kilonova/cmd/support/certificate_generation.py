"""Generation of a TLS server certificate and a single-use CA, whose key is discarded after signing.

Import this module lazily, because few starts need it.
"""

from __future__ import annotations

from datetime import datetime, timedelta
from ipaddress import ip_address
from typing import Final

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from kilonova.core import clock

_VALIDITY: Final = timedelta(days=397)  # browsers accept no more
_CLOCK_SKEW: Final = timedelta(days=1)  # tolerance for clients whose clocks are behind


def generate(names: list[str]) -> tuple[str, str, str]:
    """Generate a CA certificate, a server certificate and the server's key, and return them as PEM.

    names: the server's host names and IP addresses.
    """
    authority_key, key = ec.generate_private_key(ec.SECP256R1()), ec.generate_private_key(ec.SECP256R1())
    issuer = _to_x509_name(f"Kilonova authority {x509.random_serial_number():x}")
    signer = x509.SubjectKeyIdentifier.from_public_key(authority_key.public_key())
    authority = (
        _create_builder(issuer, issuer, authority_key)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_build_key_usage("key_cert_sign"), critical=True)
        .add_extension(signer, critical=False)
        .sign(authority_key, hashes.SHA256())
    )
    server = (
        _create_builder(_to_x509_name("Kilonova"), issuer, key)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_build_key_usage("digital_signature"), critical=True)
        .add_extension(x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH]), critical=False)
        .add_extension(x509.SubjectAlternativeName([_to_alternative_name(name) for name in names]), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(signer), critical=False)
        .sign(authority_key, hashes.SHA256())
    )
    private = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return authority.public_bytes(Encoding.PEM).decode(), server.public_bytes(Encoding.PEM).decode(), private.decode()


def parse_names_and_expiry(pem: bytes) -> tuple[list[str], datetime]:
    """Return the subject alternative names of a generated certificate, and its expiry time in UTC.

    Raises ValueError if the PEM is invalid or has no such names.
    """
    certificate = x509.load_pem_x509_certificate(pem)
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound as error:
        raise ValueError(str(error)) from error
    return [str(name.value) for name in names], certificate.not_valid_after_utc.replace(tzinfo=None)


def is_self_signed(pem: bytes) -> bool:
    """Return whether the last certificate of a PEM chain is self-signed, so that clients need it as their CA.

    It is False for a certificate that only OpenSSL can read, such as one labelled `TRUSTED CERTIFICATE`.
    """
    try:
        last = x509.load_pem_x509_certificates(pem)[-1]
        return last.issuer == last.subject
    except (ValueError, x509.InvalidVersion):
        return False


def _create_builder(subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePrivateKey) -> x509.CertificateBuilder:
    now = clock.utcnow()
    return x509.CertificateBuilder(
        issuer, subject, key.public_key(), x509.random_serial_number(), now - _CLOCK_SKEW, now + _VALIDITY
    )


def _to_x509_name(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])


def _to_alternative_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ip_address(name))
    except ValueError:
        return x509.DNSName(name)


def _build_key_usage(chosen: str) -> x509.KeyUsage:
    names = (
        "digital_signature",
        "content_commitment",
        "key_encipherment",
        "data_encipherment",
        "key_agreement",
        "key_cert_sign",
        "crl_sign",
        "encipher_only",
        "decipher_only",
    )
    return x509.KeyUsage(**{name: name == chosen for name in names})
