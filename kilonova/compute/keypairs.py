"""Key pairs of users: generate, import, show and delete. Each server stores a copy of its public key."""

from __future__ import annotations

import base64
import hashlib
from typing import Any

from kilonova.compute import quotas
from kilonova.compute.api_context import ApiContext
from kilonova.compute.notifications import resources
from kilonova.compute.pagination import MarkerNotFound
from kilonova.core import lazy_imports
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, Invalid, NotFound, OverQuota
from kilonova.db.queries import keypairs
from kilonova.db.queries import quotas as quota_rows
from kilonova.sql.connection import Connection
from kilonova.sql.upsert import is_duplicate

with lazy_imports.postpone():
    from kilonova.compute import keypair_generation


class KeypairUnusable(Invalid):
    """A new server names a key pair that its user does not have."""

    code, message = "keypair_unusable", "Invalid key_name provided: there is no key pair {name!r}."


class KeypairNotFound(NotFound):
    """The user has no such key pair."""

    code, message = "keypair_not_found", "Keypair {name} not found for user {user}"


class KeypairExists(Conflict):
    """The user has a key pair of this name."""

    code, message = "keypair_exists", "Key pair '{name}' already exists."


class PublicKeyInvalid(Invalid):
    """The public key cannot be read."""

    code, message = "public_key_invalid", "Keypair data is invalid: {why}"


class KeypairsOverQuota(OverQuota):
    """The user has as many key pairs as the quota allows."""

    code = "keypairs_over_quota"
    message = (
        "Quota exceeded, too many key pairs: the limit of key_pairs is {limit}. "
        "An administrator raises it with: {command}"
    )


def get_for_boot(api: ApiContext, ctx: Context, name: str | None) -> Any | None:
    """Return the caller's key pair for a new server, or None if no name is given. Raises KeypairUnusable."""
    if not name:
        return None
    keypair = keypairs.get(api.cells.api, ctx.user_id, name)
    if keypair is None:
        raise KeypairUnusable(name=name)
    return keypair


def find(api: ApiContext, user_id: str, name: str) -> Any:
    """Return a user's key pair. Raises KeypairNotFound."""
    keypair = keypairs.get(api.cells.api, user_id, name)
    if keypair is None:
        raise KeypairNotFound(name=name, user=user_id)
    return keypair


def list_page(api: ApiContext, user_id: str, limit: int, marker: str | None) -> list[Any]:
    """Return a page of a user's key pairs, by name. Raises MarkerNotFound."""
    if marker is not None and keypairs.get(api.cells.api, user_id, marker) is None:
        raise MarkerNotFound(marker=marker)
    return keypairs.list_page(api.cells.api, user_id, limit, marker or "") if limit else []


def create(
    api: ApiContext, ctx: Context, user_id: str, name: str, kind: str, public_key: str | None
) -> tuple[Any, str | None]:
    """Import a public key, or generate a pair. Returns the row, and the private key if one was generated.

    An imported key is stored unchanged, because clients compare it with their file.
    kind: ssh or x509. The quota is checked before the key, and again under the user's lock when the pair is stored.
    Raises KeypairsOverQuota, PublicKeyInvalid and KeypairExists.
    """
    with resources.report_errors(api):
        return _create(api, ctx, user_id, name, kind, public_key)


def _create(
    api: ApiContext, ctx: Context, user_id: str, name: str, kind: str, public_key: str | None
) -> tuple[Any, str | None]:
    database, read_limits = api.cells.api, quotas.build_caller_limits_reader(api, ctx)
    with database.read() as connection:
        check_quota(api, connection, read_limits(connection), ctx, user_id)
    private, event = None, "create" if public_key is None else "import"
    row = {"user_id": user_id, "name": name, "type": kind, "public_key": public_key}
    resources.send_keypair(api, f"{event}.start", row)
    if public_key is None:
        if keypairs.get(database, user_id, name) is not None:  # before a pair is generated, which is expensive
            raise KeypairExists(name=name)
        private, public_key, fingerprint = _generate_pair(kind, user_id)
    else:
        fingerprint = compute_fingerprint(kind, public_key)
        if kind != "x509":
            _check_ssh_key(public_key)
    row |= {"public_key": public_key, "fingerprint": fingerprint}
    try:
        with database.write() as connection:
            quota_rows.lock(connection, user_id)
            check_quota(api, connection, read_limits(connection), ctx, user_id)
            keypairs.insert(connection, row)
    except Exception as error:
        if not is_duplicate(error):
            raise
        raise KeypairExists(name=name) from None
    resources.send_keypair(api, f"{event}.end", row)
    return find(api, user_id, name), private


def check_quota(api: ApiContext, connection: Connection, limits: quotas.Limits, ctx: Context, user_id: str) -> None:
    """Raise KeypairsOverQuota unless a user may have another key pair."""
    limit = limits["key_pairs"]
    if 0 <= limit <= keypairs.count(connection, user_id):
        command = quotas.format_raise_command(api.settings, "key_pairs", ctx.project_id)
        raise KeypairsOverQuota(limit=limit, command=command)


def delete(api: ApiContext, user_id: str, name: str) -> None:
    """Remove a key pair. Raises KeypairNotFound."""
    with resources.report_errors(api):
        row = find(api, user_id, name)._asdict() if api.notifications.enabled else {}
        resources.send_keypair(api, "delete.start", row)
        with api.cells.api.write() as connection:
            if not keypairs.delete(connection, user_id, name):
                raise KeypairNotFound(name=name, user=user_id)
    resources.send_keypair(api, "delete.end", row)


def _format_digest(digest: str) -> str:
    return ":".join(digest[index : index + 2] for index in range(0, len(digest), 2))


def compute_fingerprint(kind: str, public_key: str) -> str:
    """Return the fingerprint of a public key: MD5 for SSH, SHA-1 for X.509. Raises PublicKeyInvalid.

    It does not look into an SSH key, so it also accepts the damaged ones that earlier releases have stored.
    """
    return _compute_certificate_fingerprint(public_key) if kind == "x509" else _compute_ssh_fingerprint(public_key)


def _compute_ssh_fingerprint(public_key: str) -> str:
    if public_key[:1].isspace():
        raise PublicKeyInvalid(why="it begins with white space.")
    try:
        data = base64.b64decode(public_key.split(None, 2)[1], validate=True)
    except (IndexError, ValueError):
        raise PublicKeyInvalid(why="it is not of the form '<type> <base64> [comment]'.") from None
    return _format_digest(hashlib.md5(data, usedforsecurity=False).hexdigest())


def _check_ssh_key(public_key: str) -> None:
    from cryptography.hazmat.primitives.serialization import load_ssh_public_key

    try:
        load_ssh_public_key(public_key.encode())
    except Exception:  # the kind of error depends on the key's type
        raise PublicKeyInvalid(why="it is not an SSH public key.") from None


def _compute_certificate_fingerprint(public_key: str) -> str:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes

    try:
        certificate = x509.load_pem_x509_certificate(public_key.encode())
    except (ValueError, x509.InvalidVersion):
        raise PublicKeyInvalid(why="it is not a certificate in PEM form.") from None
    return _format_digest(certificate.fingerprint(hashes.SHA1()).hex())  # SHA-1, as in Nova's API


def _generate_pair(kind: str, user_id: str) -> tuple[str, str, str]:
    pair = keypair_generation.generate_x509_pair(user_id) if kind == "x509" else keypair_generation.generate_ssh_pair()
    return pair[0], pair[1], compute_fingerprint(kind, pair[1])
