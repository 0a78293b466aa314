"""The SSH key for `kilonova ssh`: a file in the state directory, registered as a key pair of demo and admin."""

from __future__ import annotations

from pathlib import Path

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, PublicFormat

from kilonova.compute.keypairs import compute_fingerprint
from kilonova.conf.all_in_one import KEY_PAIR, SSH_KEY
from kilonova.conf.load import ConfigError
from kilonova.db.queries import keypairs
from kilonova.embedded.identity.tables import USERS
from kilonova.sql.engine import Database


def register(state_dir: Path, identity: Database, api: Database) -> None:
    """Create the SSH key and the key pairs of demo and admin if missing. Raises ConfigError for a damaged key."""
    public = _ensure_public_key(state_dir / SSH_KEY)
    pair = {"name": KEY_PAIR, "type": "ssh", "public_key": public, "fingerprint": compute_fingerprint("ssh", public)}
    with identity.read() as connection:
        users = [row["id"] for name in ("demo", "admin") for row in USERS.find(connection, {"name": name})]
    for user in users:
        if keypairs.get(api, user, KEY_PAIR) is None:
            with api.write() as connection:
                keypairs.insert(connection, pair | {"user_id": user})


def _ensure_public_key(file: Path) -> str:
    if not file.exists():
        file.parent.mkdir(mode=0o700, exist_ok=True)
        draft = file.with_suffix(".new")
        draft.touch(mode=0o600)
        draft.write_bytes(
            Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.OpenSSH, NoEncryption())
        )
        draft.replace(file)
    try:
        key = serialization.load_ssh_private_key(file.read_bytes(), None)
    except (ValueError, TypeError) as error:
        raise ConfigError(f"{file} is not an SSH key without a passphrase: delete it to get a new one.") from error
    return key.public_key().public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).decode()
