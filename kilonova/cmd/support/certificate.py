"""The HTTPS certificate of an all-in-one cloud: either supplied by the user, or generated and stored.

A generated certificate is replaced at start-up if it expires soon or the host's names have changed.
"""

from __future__ import annotations

import argparse
import socket
from datetime import timedelta
from pathlib import Path
from typing import Final

from kilonova.cmd.support.state_dir import write_private
from kilonova.conf.all_in_one import Certificate
from kilonova.core import clock, errors

_RENEW_BEFORE: Final = timedelta(days=30)  # before it expires


class KeyWithoutCertificate(errors.Invalid):
    code, message = "key_without_certificate", "--tls-key requires --tls-cert."


class CertificateUnusable(errors.Invalid):
    code, message = "certificate_unusable", "{reason}"


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options --tls, --tls-cert and --tls-key to a command's argument parser."""
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--tls", action="store_true", help="serve HTTPS with a generated certificate")
    text = "serve HTTPS with this certificate (PEM, including intermediate certificates)"
    choice.add_argument("--tls-cert", type=Path, metavar="FILE", help=text)
    parser.add_argument(
        "--tls-key", type=Path, metavar="FILE", help="private key of --tls-cert, if that file does not contain it"
    )


def from_arguments(arguments: argparse.Namespace) -> Certificate | None:
    """Return the certificate that --tls-cert and --tls-key name, or None without these options.

    Raises KeyWithoutCertificate or CertificateUnusable.
    """
    if arguments.tls_cert is None:
        if arguments.tls_key is not None:
            raise KeyWithoutCertificate
        return None
    from kilonova.cmd.support.certificate_generation import is_self_signed
    from kilonova.conf.load import ConfigError
    from kilonova.http.server.settings import create_tls_context

    file = arguments.tls_cert.absolute()
    key = arguments.tls_key.absolute() if arguments.tls_key else file
    try:
        create_tls_context(str(file), str(key))
    except ConfigError as error:
        raise CertificateUnusable(reason=str(error)) from error
    return Certificate(file, key, file if is_self_signed(file.read_bytes()) else None)


def ensure_generated(directory: Path, host: str) -> Certificate:
    """Return a certificate for `host` and this machine's names, generating it in `directory` if needed."""
    from kilonova.cmd.support.certificate_generation import generate

    authority, file, key = (directory / name for name in ("authority.pem", "server.pem", "server.key"))
    names = sorted({"localhost", "127.0.0.1", "::1", socket.gethostname(), host} - {"0.0.0.0", "::"})
    if not (authority.exists() and key.exists() and _is_valid_for(file, names)):
        directory.mkdir(mode=0o700, exist_ok=True)
        for path, text in zip((authority, file, key), generate(names), strict=True):
            write_private(path, text)
    return Certificate(file, key, authority)


def _is_valid_for(file: Path, names: list[str]) -> bool:
    from kilonova.cmd.support.certificate_generation import parse_names_and_expiry

    try:
        known, expires = parse_names_and_expiry(file.read_bytes())
    except (FileNotFoundError, ValueError):
        return False
    return known == names and expires - clock.utcnow() > _RENEW_BEFORE
