"""Decides which host may use and delete a guest's disks in Ceph, and fences the previous host.

All hosts see the same RBD images, so the pool records their owner. A host takes them only when the guest arrives, so a
late command to a former host cannot take them back. The takeover is tentative until the guest may run: if the move is
undone before, the disks go back to the previous owner, the lender.

The functions do nothing for a guest whose disks are files, and raise OSError.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Final

import msgspec

from kilonova.virt.driver import GuestFailed
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.ceph import blocklist, cluster, guest_object, rbd_snapshots
from kilonova.virt.libvirt.storage.ceph.cluster import Pool
from kilonova.virt.libvirt.storage.guest_files import GuestDirectory

_NO_HOST: Final = "(unknown)"  # the lender of disks that Kilonova has not created


class _Claim(msgspec.Struct, frozen=True, tag="claim"):
    owner: str
    lender: str | None = None


def expect(host: Hypervisor, directory: GuestDirectory) -> None:
    """Allow the host to take the disks of a guest that is arriving."""
    if host.settings.uses_ceph or directory.pool:
        directory.path.mkdir(parents=True, exist_ok=True)
        directory.get_arrival_marker(host.name).touch()


def take(host: Hypervisor, directory: GuestDirectory, *, replace_disks: bool = False) -> None:
    """Make the host the tentative owner of the disks, unless it owns them. No other host can write afterwards.

    replace_disks: delete the disks of another owner. Raises GuestFailed if the guest has left this host.
    """
    if not (url := directory.pool):
        return
    with cluster.open_pool(host, url) as pool:
        pool.require_space()
        server, claim = directory.server, guest_object.read(pool, directory.server, _Claim)
        if claim is not None and claim.owner == host.name:
            return
        marker, disks = directory.get_arrival_marker(host.name), pool.list_disks(server)
        if claim is not None and claim.lender != host.name and not marker.exists():
            raise GuestFailed(reason="another host has taken over the server's disks in Ceph")
        marker.touch()
        blocklist.fence(pool, server, disks, claim.owner if claim else None)
        lender = (claim.lender or claim.owner) if claim else _NO_HOST if disks else None
        if replace_disks:
            _delete_all(pool, server)
        guest_object.write(pool, server, _Claim(host.name, None if replace_disks or lender == host.name else lender))


def confirm(host: Hypervisor, directory: GuestDirectory) -> None:
    """Make the host's takeover permanent. Contacts Ceph only if the guest has just arrived."""
    if (marker := directory.get_arrival_marker(host.name)).exists():
        if url := directory.pool:
            with cluster.open_pool(host, url) as pool:
                claim = guest_object.read(pool, directory.server, _Claim)
                if claim is None or claim.owner != host.name:  # a live migration has not ended
                    return
                if claim.lender:
                    guest_object.write(pool, directory.server, _Claim(host.name))
        marker.unlink(missing_ok=True)


def take_running(host: Hypervisor, directory: GuestDirectory) -> None:
    """Make the host the permanent owner after a live migration or an adoption. Its own QEMU must not be fenced."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            guest_object.write(pool, directory.server, _Claim(host.name))
        record_clients(host, directory, running=True)
    directory.get_arrival_marker(host.name).unlink(missing_ok=True)


def begin_migration(host: Hypervisor, directory: GuestDirectory) -> None:
    """Record that the destination of a live migration has the disks open too, so that a takeover fences both hosts."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            blocklist.expect_other_hosts(pool, directory.server)


def hand_over(host: Hypervisor, directory: GuestDirectory, to: str) -> None:
    """Give the disks to the destination of a live migration, if this host still owns them."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            if (claim := guest_object.read(pool, directory.server, _Claim)) and claim.owner == host.name:
                guest_object.write(pool, directory.server, _Claim(to))


def release(host: Hypervisor, directory: GuestDirectory, *, delete: bool) -> None:
    """End the host's part in the disks. delete: delete them if no other host owns or has lent them."""
    if directory.pool:
        _release(host, directory.server, directory.pool, delete=delete)
    elif host.settings.uses_ceph and not directory.path.exists():  # the directory may have been lost
        with suppress(cluster.CephFailed):
            _release(host, directory.server, None, delete=delete)


def forget(host: Hypervisor, directory: GuestDirectory) -> None:
    """Delete the record of the disks' owner, because Nova takes them."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            guest_object.delete(pool, directory.server)


def delete_some(host: Hypervisor, directory: GuestDirectory, patterns: Iterable[str]) -> None:
    """Delete the disks whose names match a glob pattern, if the host owns them."""
    if url := directory.pool:
        with cluster.open_pool(host, url) as pool:
            if (claim := guest_object.read(pool, directory.server, _Claim)) and claim.owner == host.name:
                for pattern in patterns:
                    rbd_snapshots.remove_disks(pool, directory.server, pattern)


def is_shared(host: Hypervisor, server: str) -> bool:
    """Return whether the host's pool has disks of a guest that another host owns or has lent."""
    if not host.settings.uses_ceph:
        return False
    with cluster.open_pool(host) as pool:
        return guest_object.read(pool, server, _Claim) not in (None, _Claim(host.name))


def record_clients(host: Hypervisor, directory: GuestDirectory, *, running: bool) -> None:
    """Record the clients that have the disks open, after QEMU has started or stopped. Only logs a failure."""
    if url := directory.pool:
        with suppress(cluster.CephFailed), cluster.open_pool(host, url) as pool:
            if (claim := guest_object.read(pool, directory.server, _Claim)) and claim.owner == host.name:
                blocklist.record(pool, directory.server, running=running)


def _release(host: Hypervisor, server: str, url: str | None, *, delete: bool) -> None:
    with cluster.open_pool(host, url) as pool:
        blocklist.lift(pool, server)
        claim = guest_object.read(pool, server, _Claim)
        if claim is None or host.name not in (claim.owner, claim.lender):
            return
        if claim.lender:
            guest_object.write(pool, server, _Claim(claim.lender if claim.owner == host.name else claim.owner))
        elif delete:
            _delete_all(pool, server)


def _delete_all(pool: Pool, server: str) -> None:
    rbd_snapshots.remove_disks(pool, server, "disk*")
    guest_object.delete(pool, server)
