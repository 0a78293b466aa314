"""Provides QEMU with the passphrases of LUKS volumes, as private libvirt secrets.

A secret stays on the host while the volume is attached, so that a guest can restart without its owner's token.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.bus.guest import Disk
from kilonova.disk_images.files import GIB
from kilonova.virt.driver import GuestAborted
from kilonova.virt.libvirt.host import guest_secrets
from kilonova.virt.libvirt.host.hypervisor import Hypervisor

_LUKS: Final = ("luks", "LuksEncryptor")
_QEMU_HEADER_SIZE: Final = 4040 * 512  # of the largest LUKS header that qemu-img writes


def get_parameters(disk: Disk) -> dict[str, Any]:
    """Return Cinder's encryption metadata of a volume that the host decrypts; empty for any other disk.

    Raises GuestAborted if QEMU cannot open the volume.
    """
    if not disk.connection_data.get("encrypted"):
        return {}
    parameters: dict[str, Any] | None = (disk.connection or {}).get("encryption")
    if parameters is None:
        raise GuestAborted(reason=f"Volume {disk.volume_id} is encrypted, and the conductor is too old to describe it.")
    provider = str(parameters.get("provider"))
    if provider.rpartition(".")[2] in _LUKS:
        return parameters
    if parameters.get("encryption_key_id") and parameters.get("control_location") != "back-end":
        raise GuestAborted(reason=f"Volume {disk.volume_id} is encrypted with {provider}; only luks is supported.")
    return {}  # the storage system encrypts it


def get_purpose(disk: Disk) -> str:
    """Return the purpose of a volume's libvirt secret. It changes if Cinder gives the volume another key."""
    return f"{disk.volume_id}.{_get_key_id(disk)}"


def read_passphrase(host: Hypervisor, disk: Disk) -> str:
    """Read a LUKS volume's passphrase, which is its key in hexadecimal. Raises GuestAborted or GuestFailed."""
    with guest_secrets.use_key_manager(host, f"The key of volume {disk.volume_id} cannot be read") as keys:
        return keys.read(_get_key_id(disk)).hex()


def define_secret(host: Hypervisor, server: str, disk: Disk, prepare: Callable[[str], None]) -> str:
    """Return the UUID of a LUKS volume's libvirt secret, which is defined unless the host has it.

    prepare: called with the passphrase before the secret is defined.
    """
    purpose = get_purpose(disk)
    if (secret := guest_secrets.find_uuid(host, server, purpose)) is None:
        secret = guest_secrets.get_uuid(server, purpose)
        passphrase = read_passphrase(host, disk)
        prepare(passphrase)
        connection, for_nova = host.connection.get(), secret if host.adopted else None
        guest_secrets.define(connection, server, purpose, passphrase.encode(), ephemeral=False, for_nova=for_nova)
    return secret


def get_header_size(capacity: int) -> int:
    """Return the bytes that the header takes from a raw LUKS volume of which the guest sees `capacity` bytes.

    Volumes have whole GiB. Only a blank Ceph volume that was never extended has the header in addition to these.
    """
    return -capacity % GIB or _QEMU_HEADER_SIZE


def _get_key_id(disk: Disk) -> str:
    return str(((disk.connection or {}).get("encryption") or {}).get("encryption_key_id"))
