"""Checks and deletes the keys of guests (`virt.guest_keys`), and removes the libvirt secrets that no guest needs."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager, suppress

from kilonova.bus.guest import GuestSpec
from kilonova.virt.driver import GuestAborted, GuestFailed, GuestUnharmed, HypervisorUnreachable
from kilonova.virt.libvirt.guest import domains, tpm_encryption
from kilonova.virt.libvirt.host import guest_secrets
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt
from kilonova.virt.libvirt.storage import volume_encryption


def get_traits(host: Hypervisor) -> dict[str, bool]:
    """Map the traits that depend on the key manager to whether the host has them.

    The scheduler requires the policy `user` if a flavor names none, so hosts with plain TPMs have it too.
    """
    offered = host.settings.supported_tpm_secret_security if host.settings.swtpm_enabled else ()
    return {"COMPUTE_TRUSTED_CERTS": host.keys is not None} | {
        f"COMPUTE_SECURITY_TPM_SECRET_SECURITY_{name.upper()}": name in offered and (name == "user" or bool(host.keys))
        for name in ("user", "host", "deployment")
    }


def check_keys(host: Hypervisor, server: str, guest: GuestSpec | None, *, cached: bool = True) -> None:
    """Raise GuestUnharmed if the key of one of the guest's volumes, or of its TPM, cannot be read."""
    if guest is None:
        if (domain := domains.find(host, server)) is None:
            return
        guest = domains.read_record(domain).spec
    try:
        tpm_encryption.check(host, guest)
        for disk in filter(volume_encryption.get_parameters, guest.disks):
            if not (cached and guest_secrets.exists(host, server, volume_encryption.get_purpose(disk))):
                volume_encryption.read_passphrase(host, disk)
    except (GuestAborted, GuestFailed) as error:
        raise GuestUnharmed(reason=error.details["reason"]) from error


def delete_keys(host: Hypervisor, server: str) -> None:
    """Delete the key of the guest's TPM from the key manager."""
    tpm_encryption.delete_key(host, host.get_directory(server))


@contextmanager
def pruning(host: Hypervisor, server: str) -> Iterator[None]:
    """Delete the guest's unneeded secrets after the block, whether it succeeds or fails."""
    try:
        yield
    except Exception:
        with suppress(libvirt.libvirtError, HypervisorUnreachable):  # the next command or `sweep` deletes them
            _prune(host, server)
        raise
    _prune(host, server)


def sweep(host: Hypervisor) -> None:
    """Delete the secrets that a killed agent has left. No other driver call may be running."""
    for server, purpose in guest_secrets.list_all(host) if host.keys else ():
        if not _is_needed(host, server, purpose) and host.may_clean(f"The secret {purpose} of guest {server}"):
            guest_secrets.delete(host.connection.get(), server, purpose)


def _prune(host: Hypervisor, server: str) -> None:
    for owner, purpose in guest_secrets.list_all(host) if host.keys else ():
        if owner == server and not _is_needed(host, server, purpose):
            guest_secrets.delete(host.connection.get(), server, purpose)


def _is_needed(host: Hypervisor, server: str, purpose: str) -> bool:
    """Return whether a guest may need a secret. During a hard reboot or a resize, only its directory shows that."""
    if server in host.set_aside or host.list_inactive_versions(server):
        return True
    if (domain := domains.find(host, server)) is None:
        return host.get_directory(server).owner == host.name
    spec = domains.read_record(domain).spec
    if purpose == guest_secrets.TPM:
        return tpm_encryption.get_security(spec) == "host"
    return purpose in map(volume_encryption.get_purpose, spec.disks)
