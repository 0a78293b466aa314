"""Verifies the signatures of images, and the certificates that signed them, with cursive (the extra `keys`).

The agent reads the image itself, because a driver may have it in a cache, or clone it without a download.
"""

from __future__ import annotations

import hashlib
import logging
import threading
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from kilonova.clients.images import Images
from kilonova.clients.keys import KeyManager, KeyUnreadable
from kilonova.conf.settings import option
from kilonova.core import phases
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.image_data import ImageData

if TYPE_CHECKING:
    from cryptography import x509

LOG = logging.getLogger(__name__)

_PROPERTIES: Final = (
    "img_signature", "img_signature_hash_method", "img_signature_key_type", "img_signature_certificate_uuid"
)  # fmt: skip
_REMEMBERED: Final = 1000


class ImageUntrusted(Invalid):
    """An image's signature or certificate is not valid. No other host is tried."""

    code, message = "image_untrusted", "Signature verification for image {image} failed: {reason}."


@dataclass(frozen=True, slots=True, kw_only=True)
class SignatureSettings:
    """The options for the verification of images."""

    verify_all: bool = option("glance.verify_glance_signatures")
    validate_certificates: bool = option("glance.enable_certificate_validation")
    default_certificates: tuple[str, ...] = option("glance.default_trusted_certificate_ids")

    def get_trusted(self, requested: Sequence[str]) -> Sequence[str]:
        """Return the trusted certificates for a server that has the `requested` ones."""
        return requested or (self.default_certificates if self.validate_certificates else ())


class ImageVerifier:
    """Verifies images. The certificates are checked each time, but an image with a valid signature is read once."""

    def __init__(self, keys: KeyManager, images: Images, settings: SignatureSettings) -> None:
        self.keys, self._images, self._settings = keys, images, settings
        self._lock = threading.Lock()
        self._verified: dict[tuple[object, ...], None] = {}

    def verify(self, image: str, trusted: Sequence[str]) -> None:
        """Raise ImageUntrusted unless the image has a valid signature that leads to the `trusted` certificates.

        Also raises the errors of the image service, and Unavailable.
        """
        from cryptography.exceptions import InvalidSignature
        from cursive.exception import SignatureVerificationError

        record = self._images.show(image)
        if missing := [name for name in _PROPERTIES if not record.get(name)]:
            raise ImageUntrusted(image=image, reason=f"it lacks the property {missing[0]}")
        if self._settings.validate_certificates and not trusted:
            raise ImageUntrusted(image=image, reason="the cloud requires trusted_image_certificates")
        try:
            certificate = self._read_certificate(record["img_signature_certificate_uuid"])
            if trusted:
                self._check_chain(certificate, trusted)
            self._check_data(record, certificate)
        except KeyUnreadable as error:
            raise ImageUntrusted(image=image, reason=error.text) from error
        except SignatureVerificationError as error:
            reason = str(error).removeprefix("Signature verification for the image failed: ").rstrip(".")
            raise ImageUntrusted(image=image, reason=reason) from error
        except InvalidSignature as error:
            raise ImageUntrusted(image=image, reason="the signature does not match the image's data") from error

    def _read_certificate(self, secret: str) -> x509.Certificate:
        from cryptography import x509

        try:
            return x509.load_der_x509_certificate(self.keys.read(secret, public=True))
        except (ValueError, x509.InvalidVersion):
            raise KeyUnreadable(reason=f"secret {secret} is not an X.509 certificate") from None

    def _check_chain(self, certificate: x509.Certificate, trusted: Sequence[str]) -> None:
        """Check a certificate against the trusted ones. Those that cannot be read are skipped, as in Nova."""
        from cursive.certificate_utils import CertificateVerificationContext
        from cursive.exception import SignatureVerificationError

        readable, problems = [], []
        for secret in trusted:
            try:
                readable.append((secret, self._read_certificate(secret)))
            except KeyUnreadable as error:
                problems.append(error.text)
        try:
            chain = CertificateVerificationContext(_order_from_roots(readable))
            chain.update(certificate)
            chain.verify()
        except SignatureVerificationError as error:
            raise KeyUnreadable(reason="; ".join([str(error).rstrip("."), *problems])) from error

    def _check_data(self, record: dict[str, Any], certificate: x509.Certificate) -> None:
        """Check the signature, and that the signed data has the checksum with which drivers check their downloads."""
        checksum = ImageData.of(record, iter(())).checksum
        known = (record["id"], checksum, certificate, *(record[name] for name in _PROPERTIES))
        if known in self._verified:
            return
        verifier, digest = _create_verifier(record, certificate), hashlib.new(checksum[0] if checksum else "sha512")
        with phases.timed(phases.IMAGE_DOWNLOAD):
            for piece in self._images.download(record["id"]):
                verifier.update(piece)
                digest.update(piece)
        verifier.verify()
        if checksum is None or checksum[1] != digest.hexdigest():
            raise ImageUntrusted(image=record["id"], reason="its checksum is missing or does not match its data")
        LOG.info("The signature of image %s is valid", record["id"])
        with self._lock:
            self._verified[known] = None
            if len(self._verified) > _REMEMBERED:
                del self._verified[next(iter(self._verified))]


def _create_verifier(record: dict[str, Any], certificate: x509.Certificate) -> Any:
    from cursive import signature_utils

    key_type = signature_utils.SignatureKeyType.lookup(record["img_signature_key_type"])
    if not isinstance(certificate.public_key(), key_type.public_key_type):
        raise ImageUntrusted(image=record["id"], reason=f"its certificate has no key of the type {key_type.name}")
    signature = signature_utils.get_signature(record["img_signature"])
    hash_method = signature_utils.get_hash_method(record["img_signature_hash_method"])
    return key_type.create_verifier(signature, hash_method, certificate.public_key())


def _order_from_roots(certificates: list[tuple[str, x509.Certificate]]) -> list[tuple[str, x509.Certificate]]:
    """Return the usable CA certificates that lead to a self-signed one, each after its issuer.

    cursive follows the first issuer in the list, and would never end with certificates that sign each other.
    """
    from cursive.certificate_utils import can_sign_certificates, is_issuer, is_within_valid_dates

    usable = [(name, ca) for name, ca in certificates if is_within_valid_dates(ca) and can_sign_certificates(ca, name)]
    ordered = [(name, ca) for name, ca in usable if is_issuer(ca, ca)]
    for _, issuer in ordered:  # it grows
        ordered += [pair for pair in usable if pair not in ordered and is_issuer(issuer, pair[1])]
    return ordered
