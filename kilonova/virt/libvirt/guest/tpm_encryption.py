"""Encrypts the state of emulated TPMs with a passphrase in the key manager.

A file in the guest's directory names the secret, so it moves with the state. A state without this file is plain.

`hw:tpm_secret_security` decides who has the passphrase:
user: the server's project. libvirt has it only while the guest starts.
host: the server's project, and the libvirt of its host, which passes it on in a live migration.
deployment: the service user. libvirt has it only while the guest starts.
"""

from __future__ import annotations

import base64
import logging
import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any, Final

import msgspec

from kilonova.bus.guest import GuestSpec
from kilonova.clients.keys import NO_TOKEN, KeyUnreadable
from kilonova.core import context
from kilonova.disk_images import files
from kilonova.virt.driver import GuestAborted, GuestFailed
from kilonova.virt.libvirt.domain_xml.properties import TPM_VERSION, read_setting
from kilonova.virt.libvirt.host import guest_secrets
from kilonova.virt.libvirt.host.connection import open_uri
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.storage.guest_files import TPM_KEY, GuestDirectory
from kilonova.virt.live_migration import CannotMigrate

LOG = logging.getLogger(__name__)

_SECURITY: Final = "hw:tpm_secret_security"
_PASSPHRASE_BYTES: Final = 384
_CANNOT_CREATE: Final = "The key of the TPM cannot be created"


class _Key(msgspec.Struct, frozen=True):
    """The reference to a TPM's passphrase.

    secret: its id in the key manager.
    of_service: whether the service user owns it.
    version: the version of the guest's directory when the secret was created.
    for_nova: its libvirt secret is defined as nova-compute needs it, with `secret` as its UUID.
    """

    secret: str
    of_service: bool
    version: str | None
    for_nova: bool = False

    def get_libvirt_uuid(self, server: str) -> str:
        return self.secret if self.for_nova else guest_secrets.get_uuid(server, guest_secrets.TPM)


def get_security(spec: GuestSpec) -> str:
    """Return the guest's secret security policy."""
    return str(read_setting(spec, _SECURITY) or "user")


def get_secret_uuid(host: Hypervisor, spec: GuestSpec) -> str | None:
    """Return the UUID of the libvirt secret of a guest's TPM; None unless it has an encrypted TPM."""
    return key.get_libvirt_uuid(spec.uuid) if (key := _find_used_key(host, spec)) else None


def get_key_id(host: Hypervisor, spec: GuestSpec) -> str | None:
    """Return the id of the passphrase in the key manager; None unless the guest has an encrypted TPM."""
    return key.secret if (key := _find_used_key(host, spec)) else None


def adopt(host: Hypervisor, spec: GuestSpec, secret: str) -> None:
    """Record the key of a TPM that nova-compute has created. secret: its id, in the key manager and in libvirt."""
    if secret != guest_secrets.get_uuid(spec.uuid, guest_secrets.TPM):  # else Kilonova has created it
        _write_key(host.get_directory(spec.uuid), _Key(secret, get_security(spec) == "deployment", None, for_nova=True))
        guest_secrets.adopt(host, spec.uuid, guest_secrets.TPM)


def convert_for_nova(host: Hypervisor, spec: GuestSpec) -> None:
    """Define the libvirt secret of an inactive guest as nova-compute needs it. The caller changes the domain."""
    if (key := _find_used_key(host, spec)) is not None and not key.for_nova:
        converted = msgspec.structs.replace(key, for_nova=True)
        if _is_kept(host, spec, key):
            secret = host.connection.get().secretLookupByUUIDString(key.get_libvirt_uuid(spec.uuid))
            _define_secret(host.connection.get(), spec, converted, secret.value())
        _write_key(host.get_directory(spec.uuid), converted)


def prepare(host: Hypervisor, spec: GuestSpec) -> None:
    """Create the key of a new TPM, unless the cloud has no key manager and the flavor names no policy.

    Raises GuestAborted or GuestFailed, also if an existing TPM cannot have the flavor's policy.
    """
    if not (TPM_VERSION.get_value(spec) and host.settings.swtpm_enabled):
        return
    directory, security = host.get_directory(spec.uuid), get_security(spec)
    required = spec.strict and bool(read_setting(spec, _SECURITY))
    if (key := _read_key(directory)) is not None:
        if key.of_service != (security == "deployment"):
            raise GuestAborted(reason=f"{_SECURITY} cannot change to or from deployment.")
        if security == "host" and not _is_kept(host, spec, key):
            _define_secret(host.connection.get(), spec, key, _read_passphrase(host, key))
    elif directory.tpm.exists() or (host.tpm_path / spec.uuid).exists():
        if required:
            raise GuestAborted(reason=f"The server's TPM is not encrypted, so it cannot get {_SECURITY}.")
    elif required or (spec.strict and _has_key_manager(host)):
        _create_key(host, spec, directory)


def check(host: Hypervisor, spec: GuestSpec) -> None:
    """Raise GuestAborted or GuestFailed if the guest's TPM could not be unlocked."""
    if (key := _find_used_key(host, spec)) and not _is_kept(host, spec, key):
        _read_passphrase(host, key)


@contextmanager
def unlocked(host: Hypervisor, spec: GuestSpec) -> Iterator[None]:
    """Give libvirt the passphrase of the guest's TPM for the block, or for good with the policy `host`."""
    key = _find_used_key(host, spec)
    if key is None or _is_kept(host, spec, key):
        yield
        return
    _define_secret(host.connection.get(), spec, key, _read_passphrase(host, key))
    try:
        yield
    finally:
        if get_security(spec) != "host":
            guest_secrets.delete(host.connection.get(), spec.uuid, guest_secrets.TPM)


def check_migratable(host: Hypervisor, spec: GuestSpec) -> None:
    """Raise CannotMigrate if the guest has an encrypted TPM whose passphrase the host does not have."""
    if (key := _find_used_key(host, spec)) and not _is_kept(host, spec, key):
        raise CannotMigrate(reason=f"the guest's TPM is encrypted, and its {_SECURITY} is not host")


def send_secret(host: Hypervisor, spec: GuestSpec, uri: str) -> None:
    """Copy the passphrase of a migrating guest's TPM to the libvirt at `uri`, past the journal and the message bus."""
    if key := _find_used_key(host, spec):
        passphrase = host.connection.get().secretLookupByUUIDString(key.get_libvirt_uuid(spec.uuid)).value()
        try:
            with closing(open_uri(uri)) as peer:
                _define_secret(peer, spec, key, passphrase)
        except libvirt.libvirtError as error:
            LOG.warning("The key of the TPM of guest %s was not sent to %s: %s", spec.uuid, uri, error)
            raise CannotMigrate(reason="the destination's libvirt does not take the key of the guest's TPM") from error


def delete_key(host: Hypervisor, directory: GuestDirectory, *, only_new: bool = False) -> None:
    """Delete the key of a guest directory's TPM from the key manager. Raises GuestFailed if that is unreachable.

    only_new: only if it was created for this version of the directory, in a resize.
    """
    key = _read_key(directory)
    if key is None or directory.owner != host.name or (only_new and key.version != directory.version):
        return
    try:
        with guest_secrets.use_key_manager(host, "The key of the TPM cannot be deleted") as keys:
            keys.delete(key.secret)
    except (GuestAborted, GuestFailed) as error:
        if isinstance(error, GuestFailed) and host.keys is not None and not only_new:
            raise
        LOG.warning("Secret %s stays in the key manager: %s", key.secret, error.details["reason"])


def _has_key_manager(host: Hypervisor) -> bool:
    if host.keys is None:
        return False
    with guest_secrets.use_key_manager(host, _CANNOT_CREATE) as keys:
        return keys.exists()


def _create_key(host: Hypervisor, spec: GuestSpec, directory: GuestDirectory) -> None:
    security, passphrase = get_security(spec), base64.b64encode(os.urandom(_PASSPHRASE_BYTES))
    if security not in host.settings.supported_tpm_secret_security:
        raise GuestFailed(reason=f"The host does not offer the {_SECURITY} {security}.")
    with guest_secrets.use_key_manager(host, _CANNOT_CREATE) as keys:
        token = None if security == "deployment" else _get_owner_token(spec)
        secret = keys.store(f"vTPM secret for instance {spec.uuid}", passphrase, token)
    _write_key(directory, key := _Key(secret, token is None, directory.version, for_nova=host.adopted is not None))
    if security == "host":
        _define_secret(host.connection.get(), spec, key, passphrase)


def _write_key(directory: GuestDirectory, key: _Key) -> None:
    with files.create_atomically(directory.path / TPM_KEY) as partial:
        partial.write_bytes(msgspec.json.encode(key))


def _get_owner_token(spec: GuestSpec) -> str:
    ctx = context.current()
    if ctx is None or not ctx.auth_token:
        raise KeyUnreadable(reason=NO_TOKEN)
    if ctx.project_id != spec.project_id:
        raise KeyUnreadable(reason="it would belong to the requester's project, which is not the server's")
    return str(ctx.auth_token)


def _read_key(directory: GuestDirectory) -> _Key | None:
    try:
        return msgspec.json.decode((directory.path / TPM_KEY).read_bytes(), type=_Key)
    except FileNotFoundError:
        return None


def _find_used_key(host: Hypervisor, spec: GuestSpec) -> _Key | None:
    return _read_key(host.get_directory(spec.uuid)) if TPM_VERSION.get_value(spec) else None


def _is_kept(host: Hypervisor, spec: GuestSpec, key: _Key) -> bool:
    if get_security(spec) != "host":
        return False
    return guest_secrets.find_uuid(host, spec.uuid, guest_secrets.TPM) == key.get_libvirt_uuid(spec.uuid)


def _read_passphrase(host: Hypervisor, key: _Key) -> bytes:
    with guest_secrets.use_key_manager(host, "The key of the TPM cannot be read") as keys:
        return keys.read_own(key.secret) if key.of_service else keys.read(key.secret)


def _define_secret(connection: Any, spec: GuestSpec, key: _Key, passphrase: bytes) -> None:
    transient, for_nova = get_security(spec) != "host", key.secret if key.for_nova else None
    guest_secrets.define(
        connection, spec.uuid, guest_secrets.TPM, passphrase, ephemeral=transient, private=transient, for_nova=for_nova
    )
